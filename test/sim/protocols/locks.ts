import type { CassioClient } from '@cassiopeia/client'
import type { Scene, Workload } from './scene'

const KEY = 'locks:lock'
const TTL_MS = 4_000
const WAIT_MS = 3_000
const HOLD_MS_MAX = 10
/** Callers take the lock without a pause, but only in bursts, which cost less to simulate. */
const BURST = { everyMs: 2_000, forMs: 600 }
/** Without faults, one caller is on a machine that is this far from the nodes, each way. */
const FAR = { machine: 'far', latencyMinMs: 10, latencyMaxMs: 40 }
/** A call has arrived at the lock after this time, unless there are faults. */
const ARRIVAL_MS = 250

interface Turn {
  readonly worker: number
  readonly calledMs: number
  readonly fence: bigint
  readonly signal: AbortSignal
  isReleased: boolean
}

/**
 * Callers take one lock. It has one holder at a time, and fences rise from holder to holder.
 * Without faults, callers get it in the order of their arrival, even one that is far away.
 */
export function locks(scene: Scene): Workload {
  const turns: Turn[] = []

  function connect(worker: number): Promise<CassioClient> {
    if (worker > 0 || !scene.isCalm) return scene.sdk(worker)
    const { simulation } = scene.world
    const ports = scene.world.clientPorts(FAR.machine, scene.datacenterOf(worker))
    const latencyMs = scene.random.between(FAR.latencyMinMs, FAR.latencyMaxMs)
    const link = { latencyMinMs: latencyMs, latencyMaxMs: latencyMs }
    for (const { name } of simulation.processes) {
      simulation.setLink(link, FAR.machine, name)
      simulation.setLink(link, name, FAR.machine)
    }
    return scene.sdk(worker, { ports })
  }

  /** Without leaders nothing is forwarded, and each phase of a round may cross the long link. */
  function arrivesInTime(worker: number): boolean {
    const hasLeaders = scene.world.simulation.tuning.changed.get('paxos.leaders') !== false
    return hasLeaders || scene.datacenterOf(worker) === undefined
  }

  function judge(turn: Turn): void {
    const last = turns.at(-1)
    if (last === undefined) return
    if (!last.isReleased && !last.signal.aborted) {
      scene.wrong('one-holder', `${turn.worker} has the lock, and so has ${last.worker}`)
    }
    if (turn.fence <= last.fence) {
      scene.wrong('fence-order', `the fence ${turn.fence} follows ${last.fence}`)
    }
    const later = turns.filter(({ calledMs }) => calledMs > turn.calledMs + ARRIVAL_MS)
    if (!scene.isCalm || later.length === 0 || !arrivesInTime(turn.worker)) return
    scene.wrong('lock-order', `${turn.worker} has waited for ${later.length} later callers`)
  }

  return {
    async work(worker) {
      const { coordination } = await connect(worker)
      while (!scene.isOver) {
        const calledMs = scene.nowMs
        const { value: held } = await scene.attempt(`lock by ${worker}`, () =>
          coordination.lock(KEY, { ttlMs: TTL_MS, waitMs: WAIT_MS }),
        )
        if (held === undefined) continue
        const turn = { worker, calledMs, fence: held.fence, signal: held.signal, isReleased: false }
        judge(turn)
        turns.push(turn)
        await scene.sleep(scene.random.between(0, HOLD_MS_MAX))
        turn.isReleased = true
        await scene.attempt(`release by ${worker}`, () => held.release())
        const phaseMs = scene.nowMs % BURST.everyMs
        if (phaseMs > BURST.forMs) await scene.sleep(BURST.everyMs - phaseMs)
      }
    },
    async finish() {},
  }
}
