import type { Timer, Timers } from '../ports/timers'
import type { JobOptions, WorkerHandle } from '../ports/workers'
import { nextTurn } from '../sleep'
import { canceledError } from './job-errors'

/** Runs the jobs of one `WorkerHandle`, on the event loop or on a thread. */
export interface JobRunner {
  /** Runs one job. The next call comes only after this job has settled. */
  perform(job: unknown, options: JobOptions): Promise<unknown>
  /** Asks the running job to end. */
  cancel(): void
  /** Frees the runner's thread, if any. A job that is still running on that thread fails. */
  stop(): Promise<void>
}

interface QueuedJob {
  readonly job: unknown
  readonly options: JobOptions
  resolve(result: unknown): void
  reject(error: unknown): void
}

/** Runs jobs one at a time in the order of their arrival, whichever runner is used. */
export class JobQueue implements WorkerHandle {
  private readonly waiting: QueuedJob[] = []
  private working = false
  private closed: Promise<void> | undefined
  private whenIdle: (() => void) | undefined
  private grace: Timer | undefined

  constructor(
    private readonly runner: JobRunner,
    private readonly timers: Timers,
  ) {}

  run(job: unknown, options: JobOptions = {}): Promise<unknown> {
    return new Promise((resolve, reject) => {
      const queued = { job, options, resolve, reject }
      if (this.closed !== undefined) {
        this.drop(queued)
      } else {
        this.waiting.push(queued)
        if (!this.working) void this.work()
      }
    })
  }

  cancel(graceMs?: number): void {
    for (const queued of this.waiting.splice(0)) this.drop(queued)
    if (!this.working) return
    this.runner.cancel()
    if (graceMs === undefined) return
    this.grace ??= this.timers.after(graceMs, () => void this.runner.stop())
  }

  close(): Promise<void> {
    this.closed ??= this.end()
    return this.closed
  }

  private async work(): Promise<void> {
    this.working = true
    for (;;) {
      const queued = this.waiting.shift()
      if (queued === undefined) break
      try {
        queued.resolve(await this.runner.perform(queued.job, queued.options))
      } catch (error) {
        queued.reject(error)
      }
      this.grace?.cancel()
      this.grace = undefined
    }
    this.working = false
    this.whenIdle?.()
  }

  // Rejects through `timers`, so that no promise settles after a simulated process has ended.
  private drop(queued: QueuedJob): void {
    this.timers.soon(() => queued.reject(canceledError()))
  }

  private async end(): Promise<void> {
    this.cancel()
    if (this.working) {
      await new Promise<void>((resolve) => {
        this.whenIdle = resolve
      })
    }
    await this.runner.stop()
    // Wait for the rejections of the dropped jobs.
    await nextTurn(this.timers)
  }
}
