import type { SimulatedCluster } from '@cassiopeia/server'
import { type Call, CountsFrom } from './callers'

/** The calls of one kind that began in one period. */
export interface Sample {
  /** How long each successful call took, in ascending order. */
  readonly timesMs: readonly number[]
  readonly errors: readonly string[]
}

export function percentile({ timesMs }: Sample, share: number): number {
  return timesMs[Math.ceil(share * timesMs.length) - 1] ?? Number.NaN
}

/** Makes calls of one kind at a steady rate, whether or not earlier ones have ended. */
export class Load {
  private readonly calls: { begunMs: number; tookMs: number; error: string | undefined }[] = []
  private isStopped = false
  private readonly running: Promise<unknown>

  constructor(
    private readonly cluster: SimulatedCluster,
    name: string,
    call: Call,
    perSecond: number,
  ) {
    this.running = this.run(name, call, 1_000 / perSecond)
  }

  /** Resolves when all calls have ended. */
  async stop(): Promise<void> {
    this.isStopped = true
    await this.running
  }

  between(fromMs: number, toMs: number): Sample {
    const calls = this.calls.filter(({ begunMs }) => begunMs >= fromMs && begunMs < toMs)
    const timesMs = calls.flatMap(({ tookMs, error }) => (error === undefined ? tookMs : []))
    return { timesMs: timesMs.sort((a, b) => a - b), errors: calls.flatMap((it) => it.error ?? []) }
  }

  private async run(name: string, call: Call, gapMs: number): Promise<void> {
    const { simulation } = this.cluster
    const random = simulation.random(`load ${name}`)
    const pending: Promise<unknown>[] = []
    for (let i = 0; !this.isStopped; i += 1) {
      const begunMs = simulation.nowMs
      const end = (result: unknown, error?: string) => {
        const tookMs = simulation.nowMs - (result instanceof CountsFrom ? result.ms : begunMs)
        this.calls.push({ begunMs, tookMs, error })
      }
      pending.push(call(i).then(end, (error) => end(undefined, `${error.code} ${error.message}`)))
      await simulation.sleep(gapMs * random.between(0.5, 1.5))
    }
    await Promise.all(pending)
  }
}
