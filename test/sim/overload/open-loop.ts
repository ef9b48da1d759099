import type { SimulatedCluster } from '@cassiopeia/server'
import type { Door, Outcome } from './doors'

export interface Call {
  readonly key: string
  readonly startMs: number
  readonly endMs: number
  readonly outcome: Outcome
}

/** Calls are made in groups, this often. */
const STEP_MS = 2

/** Makes calls through a door on new keys, and records what becomes of them. */
export class Load {
  readonly calls: Call[] = []
  private readonly pending: Promise<unknown>[] = []
  private made = 0

  constructor(
    private readonly cluster: SimulatedCluster,
    private readonly door: Door,
  ) {}

  get nowMs(): number {
    return this.cluster.simulation.nowMs
  }

  /** Makes this many calls at the same moment, and waits for them. */
  async burst(calls: number): Promise<void> {
    for (let i = 0; i < calls; i += 1) this.pending.push(this.call())
    await this.settle()
  }

  /** Offers calls at a fixed rate, whether or not earlier ones are answered. */
  async offer(perSecond: number, forMs: number): Promise<void> {
    await this.cluster.run(async () => {
      let made = 0
      for (let ms = STEP_MS; ms <= forMs; ms += STEP_MS) {
        for (; made < (ms * perSecond) / 1_000; made += 1) this.pending.push(this.call())
        await this.cluster.simulation.sleep(STEP_MS)
      }
    })
  }

  /** The calls a second that succeed if each of `workers` waits for its answer before the next. */
  async maximum(workers: number, forMs: number): Promise<number> {
    const startMs = this.nowMs
    const work = async () => {
      while (this.nowMs < startMs + forMs) await this.call()
    }
    await this.cluster.run(Promise.all(Array.from({ length: workers }, work)))
    return this.goodput(startMs, this.nowMs)
  }

  /** Waits for all calls that were offered. */
  async settle(): Promise<void> {
    await this.cluster.run(Promise.all(this.pending.splice(0)))
  }

  /** The calls a second that have succeeded in this time. */
  goodput(fromMs: number, toMs: number): number {
    const done = this.with('ok').filter(({ endMs }) => endMs >= fromMs && endMs <= toMs)
    return (1_000 * done.length) / (toMs - fromMs)
  }

  with(outcome: Outcome): Call[] {
    return this.calls.filter((call) => call.outcome === outcome)
  }

  private async call(): Promise<Outcome> {
    const [key, startMs] = [`key-${this.made}`, this.nowMs]
    this.made += 1
    const outcome = await this.door.call(key)
    this.calls.push({ key, startMs, endMs: this.nowMs, outcome })
    return outcome
  }
}

/** The time within which this share of the calls was answered; 0 if there are none. */
export function timeOf(calls: readonly Call[], share: number): number {
  const times = calls.map(({ startMs, endMs }) => endMs - startMs).sort((a, b) => a - b)
  return times[Math.ceil(share * times.length) - 1] ?? 0
}
