import { type Logger, type Random, Sleeper, type Timers } from '@cassiopeia/env'
import { Backoff } from '../../base/transport/backoff'

/**
 * The loop's next action after a step: continue immediately, continue after a pause, or wait for
 * `wake`.
 */
export type StepResult = 'more' | 'later' | 'idle'

export interface WorkLoopParts {
  readonly timers: Timers
  readonly random: Random
  readonly logger: Logger
  /** The log message for a failed step. */
  readonly complaint: string
  /** The pause after a step that returns 'later'. */
  readonly laterMs: number
  readonly step: () => Promise<StepResult>
}

const BACKOFF_MIN_MS = 100
const BACKOFF_MAX_MS = 5_000

/**
 * Takes one step after the other while there is work. A failed step is repeated after a growing
 * pause.
 */
export class WorkLoop {
  private readonly backoff: Backoff
  private running: Promise<void> | undefined
  private isWoken = false
  private closed = false
  private complained = ''
  private readonly rest: Sleeper
  /** Whether the latest pause follows a failure. `wake` does not end such a pause. */
  private isBackingOff = false

  constructor(private readonly parts: WorkLoopParts) {
    this.backoff = new Backoff(BACKOFF_MIN_MS, BACKOFF_MAX_MS, parts.random)
    this.rest = new Sleeper(parts.timers)
  }

  wake(): void {
    if (this.closed) return
    this.isWoken = true
    if (this.running === undefined) this.running = this.run()
    else if (!this.isBackingOff) this.rest.wake()
  }

  /** Resolves when the current step has ended. */
  async close(): Promise<void> {
    this.closed = true
    this.rest.wake()
    await this.running
  }

  private async run(): Promise<void> {
    // Lets the caller of `wake` finish its turn first.
    await Promise.resolve()
    while (!this.closed) {
      this.isWoken = false
      const result = await this.take()
      if (result === 'more' || this.isWoken) continue
      if (result === 'idle') break
      await this.sleep(this.parts.laterMs, false)
    }
    this.running = undefined
  }

  private async take(): Promise<StepResult> {
    const { step, logger, complaint } = this.parts
    try {
      const result = await step()
      this.backoff.reset()
      this.complained = ''
      return result
    } catch (error) {
      const reason = (error as Error).message
      if (!this.closed && reason !== this.complained) logger.warn(complaint, { reason })
      this.complained = reason
      await this.sleep(this.backoff.next(), true)
      return 'more'
    }
  }

  private sleep(ms: number, isFailure: boolean): Promise<void> {
    if (this.closed) return Promise.resolve()
    this.isBackingOff = isFailure
    return this.rest.sleep(ms)
  }
}
