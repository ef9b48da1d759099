import type { CassioError } from '@cassiopeia/protocol'
import { nodeName } from '../faults'
import type { Scene, Workload } from './scene'

const WRITES = 4
const TIMEOUT_MS = 30_000
/** An outage lasts this much longer than `repairLagMs`, so that the cutoffs pass its writes. */
const BEYOND_LAG_MS = [200, 1_500] as const

/**
 * A client loses its network while it writes new keys, and meanwhile the replicas are compared.
 * Nothing else changes these keys, so no write may be refused as possibly done and forgotten.
 */
export function outages(scene: Scene): Workload {
  const { plan, world } = scene
  const written: string[] = []
  // A replica that has joined meanwhile, or could not keep its notes, does not know what was purged.
  const knowsPurges =
    plan.workloads!.names.length === 1 &&
    plan.mood !== 'members' &&
    !plan.kinds.some((kind) => /kill|power|restart|Fail/i.test(kind))
  return {
    async work(worker) {
      const machine = `outage-${worker}`
      const ports = world.clientPorts(machine, scene.datacenterOf(worker))
      const writer = await scene.sdk(worker, { ports, timeoutMs: TIMEOUT_MS })
      const operator = await scene.sdk(worker)
      const nodes = Array.from({ length: world.lives.count }, (_, node) => nodeName(node))
      const write = async (key: string) => {
        const { outcome } = await scene.attempt(`set ${key}`, () =>
          writer.set(key, key).catch((error: CassioError) => {
            const isWrong = scene.isCalm || (knowsPurges && error.isFinal)
            if (isWrong) scene.wrong('repeat-refused', `${key}: ${error.message}`)
            throw error
          }),
        )
        if (outcome === 'ok') written.push(key)
      }
      while (!scene.isOver) {
        await scene.rest()
        // Either the requests are lost, or only their answers.
        const losesRequests = scene.random.chance(0.7)
        const links = nodes.map((node): [string, string] =>
          losesRequests ? [machine, node] : [node, machine],
        )
        for (const link of links) world.simulation.cut(...link, 'one-way')
        const writes = Array.from({ length: WRITES }, () => write(`outage:${scene.unique()}`))
        await scene.sleep(plan.node.repairLagMs + scene.random.between(...BEYOND_LAG_MS))
        if (worker === 0) await scene.attempt('repair', () => operator.repair({ timeoutMs: 3_000 }))
        for (const link of links) world.simulation.heal(...link, 'one-way')
        await Promise.all(writes)
      }
    },
    async finish() {
      const sdk = await scene.sdk(0)
      for (const key of written) {
        const value = await scene.persist(() => sdk.get(key))
        if (value !== key) scene.wrong('acknowledged-write-lost', `${key} is ${value}`)
      }
    },
  }
}
