import { CassioClient } from '@cassiopeia/client'
import { RespClient } from '../../../packages/redis/test/resp-client'
import { type SimulatedCluster, startCluster } from '../../../packages/server/src'
import { ask } from '../../../packages/server/test/protocols/http/http-client'
import { judgeKey } from '../../linearizable/program-judge'
import type { ProgramCall } from '../../linearizable/program-model'
import { testSeeds } from '../../seed'
import { byTier } from '../../tiers'

/** Begins a fault of one node, and returns what ends it. */
type Fault = (cluster: SimulatedCluster, node: number) => () => unknown

const kill: Fault = (cluster, node) => {
  cluster.kill(node)
  return () => cluster.restart(node)
}

const pause: Fault = (cluster, node) => {
  cluster.pause(node)
  return () => cluster.resume(node)
}

const reset: Fault = (cluster, node) => {
  cluster.simulation.resetConnections('program-0', cluster.machine(node))
  return () => {}
}

const slowLink: Fault = (cluster, node) => {
  const { simulation } = cluster
  const machine = cluster.machine(node)
  const setDistance = (ms: number) => {
    for (const other of simulation.processes) {
      if (other !== machine) simulation.setDistance(machine, other, ms)
    }
  }
  setDistance(10 ** simulation.random('slow link').between(1.3, 2.7))
  return () => setDistance(0)
}

const slowDisk: Fault = (cluster, node) => {
  const { faults } = cluster.machine(node).disk
  faults.slowFactor = 10 ** cluster.simulation.random('slow disk').between(1.5, 3.5)
  return () => faults.clear()
}

/** Runs `work` with connected clients, in a new cluster. */
async function inCluster(
  { seed, nodes = 3, programs = 1 }: { seed: number; nodes?: number; programs?: number },
  work: (cluster: SimulatedCluster, clients: CassioClient[]) => Promise<void>,
): Promise<void> {
  const cluster = await startCluster({ simulated: true, seed, nodes, node: { partitionBits: 10 } })
  const { contactPoints } = cluster
  const clients = Array.from({ length: programs }, (_, i) => {
    return new CassioClient({ contactPoints, ports: cluster.clientPorts(`program-${i}`) })
  })
  try {
    await cluster.run(Promise.all(clients.map((client) => client.connect())))
    await cluster.advance(3_000)
    await work(cluster, clients)
  } finally {
    await cluster.run(Promise.all(clients.map((client) => client.disconnect())))
    await cluster.close()
  }
}

/** Writes a key back to back while `fault` strikes each of `victims` in turn, at a random moment. */
async function writeThrough(
  cluster: SimulatedCluster,
  fault: Fault,
  victims: readonly number[],
  write: (key: string, count: number) => Promise<unknown>,
): Promise<void> {
  const { simulation } = cluster
  const random = simulation.random('faults')
  for (const [turn, node] of victims.entries()) {
    let end: (() => unknown) | undefined
    const faultMs = simulation.nowMs + random.between(10, 40)
    simulation.at(faultMs, () => {
      end = fault(cluster, node)
    })
    await cluster.run(async () => {
      for (let count = 0, later = 0; later < 5; count += 1) {
        await write(`key:${turn}`, count)
        if (end !== undefined) later += 1
      }
    })
    await cluster.run(async () => end!())
    await cluster.advance(4_000)
  }
}

describe.each([
  ['a node is killed', kill, 3],
  ['a node is paused', pause, 3],
  ['a connection is reset', reset, 3],
  ['the connection to the only node is reset', reset, 1],
])('%s', (what, fault, nodes) => {
  testSeeds(`lone writer: ${what}: every write succeeds, once`, byTier(1, 20), (seed) =>
    inCluster({ seed, nodes }, async (cluster, [client]) => {
      const random = cluster.simulation.random('calls')
      const values = new Map<string, number | undefined>()
      const victims = Array.from({ length: 9 }, (_, turn) => turn % nodes)
      await writeThrough(cluster, fault, victims, async (key, count) => {
        const [before, value] = [values.get(key), 1_000 * count]
        const set = (options = {}) => client!.set(key, value, options).then(() => value)
        const writes = [
          set,
          set,
          () => set({ ttlMs: 60_000 }),
          () => Promise.all([client!.set(key, -1), client!.del(key), set()]).then(() => value),
          () => client!.del(key).then(() => undefined),
          async () => {
            const sum = await client!.increment(key)
            expect(sum).toBe((before ?? 0) + 1)
            return sum
          },
          async () => {
            const { applied } = await client!.set(key, value, { ifAbsent: true })
            expect(applied).toBe(before === undefined)
            return before ?? value
          },
        ]
        values.set(key, await writes[random.below(writes.length)]!())
      })
      for (const [key, value] of values) expect(await cluster.run(client!.get(key))).toBe(value)
    }),
  )
})

describe.each([
  ['killed', kill],
  ['paused', pause],
])('%s', (what, fault) => {
  testSeeds(
    `lone writer: Redis and HTTP, and another node is ${what}: all succeed`,
    byTier(1, 10),
    (seed) =>
      inCluster({ seed }, async (cluster, [client]) => {
        const random = cluster.simulation.random('calls')
        const redis = await RespClient.dial(cluster, 0)
        await writeThrough(cluster, fault, [1, 2, 1, 2, 1, 2], async (key, count) => {
          // A read at SERIAL may leave a promise, so that the next write goes to the key's leader.
          if (random.chance(0.3)) await client!.get(key, { consistency: 'SERIAL' })
          if (random.chance(0.5)) {
            expect(await redis.ask('SET', key, count)).toBe('OK')
            return
          }
          const question = random.chance(0.3) ? {} : { body: `${count}` }
          const { status, body } = await ask(
            cluster,
            'body' in question ? 'PUT' : 'DELETE',
            `/v1/keys/${key}`,
            question,
          )
          expect([status < 300, body]).toEqual([true, body])
        })
      }),
  )
})

describe.each([
  ['dead', kill],
  ['paused', pause],
  ['behind a slow link', slowLink],
  ['on a slow disk', slowDisk],
])('%s', (what, fault) => {
  testSeeds(
    `eight clients on a key: a node has been ${what} for 1 s: no call fails`,
    byTier(1, 20),
    (seed) =>
      inCluster({ seed, programs: 8 }, async (cluster, clients) => {
        const { simulation } = cluster
        const random = simulation.random('calls')
        const calls: ProgramCall[] = []
        let values = 0
        const call = async (key: string, client: number, verb: 'read' | 'write' | 'delete') => {
          const [sdk, value, begin] = [clients[client]!, `${values++}`, simulation.nowMs]
          const made = { key, client, begin, value, method: verb, outcome: 'ok' } as const
          const answer = verb === 'read' ? ((await sdk.get<string>(key)) ?? null) : undefined
          if (verb !== 'read') await (verb === 'write' ? sdk.set(key, value) : sdk.del(key))
          calls.push({ ...made, verb, answer, end: simulation.nowMs })
        }
        const end = fault(cluster, seed % 3)
        await cluster.run(async () => {
          // Clients and nodes notice a slow node only by using it.
          const untilMs = simulation.nowMs + 1_000
          const early = clients.map(async (client) => {
            while (simulation.nowMs < untilMs) {
              await client.set('early', values++).catch(() => {})
              await simulation.sleep(random.between(0, 40))
            }
          })
          await simulation.sleep(1_000)
          // Each key begins without a past conflict. After a single burst, no later write follows.
          for (const [turn, length] of [1, 1, 1, 10, 1, 10, 1].entries()) {
            const work = async (client: number) => {
              await call(`key:${turn}`, client, 'write')
              for (let count = 1; count < length; count += 1) {
                const verb = (['read', 'write', 'write', 'delete'] as const)[random.below(4)]!
                await call(`key:${turn}`, client, verb)
              }
            }
            await Promise.all([...clients.keys()].map(work))
            await call(`key:${turn}`, 0, 'read')
          }
          await Promise.all([...early, end()])
        })
        for (const key of new Set(calls.map((each) => each.key))) {
          const history = calls.filter((each) => each.key === key).sort((a, b) => a.begin - b.begin)
          expect(judgeKey(history, { faults: [] }).violations).toEqual([])
        }
      }),
  )
})
