import { invariant } from '@cassiopeia/protocol'

/** The most jobs that may be queued or running. At this limit the sweeper's search pauses. */
export const JOBS_MAX = 16_384
/** How many jobs run at a time. Even a small job spends time waiting for several disk syncs. */
const RUNNING_MAX = 8
/** A job that has failed this often is dropped. The sweeper's next search finds it again. */
const FAILURES_MAX = 3

/** One step of a job. Returns the next step; undefined after the last. */
export type SweepStep = () => Promise<NextStep | undefined>

export interface NextStep {
  readonly step: SweepStep
  /** Whether the step must wait for `delayMs` first. */
  readonly isDelayed?: boolean
}

interface Job {
  step: SweepStep
  dueMs: number
  failures: number
}

export interface SweepJobsParts {
  /** How long a delayed step or a retry waits, by the clock `nowMs`. */
  readonly delayMs: number
  readonly nowMs: () => number
  /** Runs a step, and then pauses to leave time for clients' requests. */
  readonly paced: <Result>(step: () => Promise<Result>) => Promise<Result>
  readonly onFailed: (error: Error) => void
}

/**
 * Runs the sweeper's jobs, one for each generation (the cells of one large collection). Jobs take
 * turns after each step, so a huge generation does not keep the others waiting.
 */
export class SweepJobs {
  private readonly names = new Set<string>()
  /** `ready` and `delayed` both have the oldest job first. */
  private readonly ready = new Map<string, Job>()
  private readonly delayed = new Map<string, Job>()
  private running = 0
  private closed = false

  constructor(private readonly parts: SweepJobsParts) {}

  get size(): number {
    return this.names.size
  }

  /** Adds a job, unless one with this name exists or `JOBS_MAX` is reached. */
  add(name: string, step: SweepStep): void {
    if (this.names.has(name) || this.size >= JOBS_MAX) return
    this.names.add(name)
    this.ready.set(name, { step, dueMs: 0, failures: 0 })
    this.start()
  }

  tick(): void {
    if (this.delayed.size === 0) return
    const nowMs = this.parts.nowMs()
    for (const [name, job] of this.delayed) {
      if (job.dueMs >= nowMs) break
      this.delayed.delete(name)
      this.ready.set(name, job)
    }
    this.start()
  }

  close(): void {
    this.closed = true
  }

  private start(): void {
    for (const [name, job] of this.ready) {
      if (this.running >= RUNNING_MAX || this.closed) return
      this.ready.delete(name)
      void this.run(name, job)
    }
  }

  private async run(name: string, job: Job): Promise<void> {
    const { paced, onFailed, nowMs, delayMs } = this.parts
    this.running += 1
    let next: NextStep | undefined
    try {
      next = await paced(job.step)
      job.failures = 0
    } catch (error) {
      job.failures += 1
      if (job.failures < FAILURES_MAX) next = { step: job.step, isDelayed: true }
      else if (!this.closed) onFailed(error as Error)
    }
    this.running -= 1
    if (next === undefined) this.names.delete(name)
    else {
      job.step = next.step
      job.dueMs = nowMs() + delayMs
      ;(next.isDelayed === true ? this.delayed : this.ready).set(name, job)
    }
    const jobs = this.ready.size + this.delayed.size + this.running
    invariant(jobs === this.size, 'each job is ready, delayed or running')
    this.start()
  }
}
