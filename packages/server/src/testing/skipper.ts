import type { SimProcess, Simulation, TimeSkips } from '@cassiopeia/env'

/** A span up to this length is simulated in full. */
const SIMULATED_MS_MAX = 30_000
/** How long to wait for clients before and after the jump. One that is cut off never answers. */
const CLIENTS_MS_MAX = 2_500
/** The simulated part of a longer span: enough to end silent leases and delete their keys. */
const SETTLE_MS = 12_000
/** 1,000 years, which stamps can hold. */
const SKIP_MS_MAX = 1_000 * 365 * 86_400_000

type Listener = Parameters<TimeSkips['listen']>[0]

/**
 * Lets a long time pass by a jump of all wall clocks:
 *
 * 1. Live members of locks extend their entries by the length of the jump.
 * 2. The clocks jump.
 * 3. The members undo step 1, and live holders of leases send a heartbeat.
 * 4. Holders of leases that were being taken during the jump send a heartbeat too.
 * 5. The rest of the time is simulated. Leases without that heartbeat end in it.
 *
 * New members of locks join only after step 3, which would remove their entries as dead.
 *
 * Rejected: a jump of the monotonic clocks. Every timeout would fire, and every holder would lose.
 */
export class Skipper {
  private readonly listeners = new Map<Listener, SimProcess['life']>()
  private lastMs = 0
  private jumping: Promise<unknown> | undefined

  constructor(private readonly simulation: Simulation) {}

  portOf({ life }: SimProcess): TimeSkips {
    return {
      lastMs: () => this.lastMs,
      jumping: () => this.jumping,
      listen: (listener) => {
        this.listeners.set(listener, life)
        return () => this.listeners.delete(listener)
      },
    }
  }

  async skip(ms: number): Promise<void> {
    if (!(ms >= 0 && ms <= SKIP_MS_MAX)) {
      throw new RangeError(`skip takes milliseconds, from 0 to 1,000 years, not ${ms}`)
    }
    const { simulation } = this
    if (ms <= SIMULATED_MS_MAX) return simulation.advance(ms)
    const jumpMs = Math.floor(ms) - SETTLE_MS
    const endMs = simulation.nowMs + ms - jumpMs
    const awaitClients = (work: Promise<unknown>[]) =>
      Promise.race([Promise.allSettled(work), simulation.sleep(CLIENTS_MS_MAX)])
    const prepare = (spanMs: number, listeners: Listener[]) => listeners.map((each) => each(spanMs))
    const finish = (prepared: ReturnType<Listener>[]) =>
      awaitClients(prepared.map((each) => each.then((end) => end())))
    /** Steps 1 to 3. Returns the time by which calls that were in flight have been answered. */
    const jump = async (listeners: Listener[]) => {
      const prepared = prepare(jumpMs, listeners)
      await awaitClients(prepared)
      simulation.jump(jumpMs)
      const answeredMs = simulation.nowMs + CLIENTS_MS_MAX
      await finish(prepared)
      this.jumping = undefined
      return answeredMs
    }
    await simulation.run(async () => {
      const early = new Set(this.liveListeners())
      const jumping = jump([...early])
      this.jumping = jumping
      const answeredMs = await jumping
      const middleMs = simulation.wallMs - jumpMs / 2
      await simulation.sleep(Math.max(0, answeredMs - simulation.nowMs))
      const late = this.liveListeners().filter((each) => !early.has(each))
      await finish(prepare(0, late))
      this.lastMs = middleMs
      await simulation.sleep(endMs - simulation.nowMs)
    })
  }

  private liveListeners(): Listener[] {
    return [...this.listeners].flatMap(([each, life]) => (life.alive && !life.paused ? [each] : []))
  }
}
