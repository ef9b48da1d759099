import { sleep, type Timers } from '@cassiopeia/env'
import { NEVER } from '@cassiopeia/protocol'
import type { KeyPast } from '../../replica/recent-cells'
import type { AcceptorSet } from './acceptor-set'
import { type Job, lastDeadlineOf } from './key-queue'
import { type Attempts, type Fate, firstMomentOf, Lineage } from './lineage'
import { forgotten } from './round-work'

/** The first pause before a replica that is still writing is asked again. Each pause doubles. */
const PAUSE_MS_MIN = 1
/** The share of an operation's remaining time for which it waits for slow replicas. */
const WAIT_SHARE = 3 / 4

export interface InquiryPorts {
  readonly timers: Timers
  readonly time: { refresh(): number }
}

/**
 * Asks the replicas about operations that a key's record has forgotten: see `lineage.ts`. An
 * operation that has taken effect gets its result, and one that never will runs again.
 */
export class Inquiry {
  private readonly reports: (KeyPast | undefined)[]
  private onEnd = () => {}

  /** @param runAgain Puts an operation back into its key's queue. */
  constructor(
    private jobs: readonly Job[],
    private readonly acceptors: AcceptorSet,
    private readonly runAgain: (job: Job) => void,
    private readonly ports: InquiryPorts,
  ) {
    this.reports = acceptors.replicas.map(() => undefined)
  }

  /**
   * Resolves when every operation is answered or queued. Never rejects.
   * @param ballot The ballot of a decided round above all attempts.
   */
  async run(key: Buffer, ballot: Buffer): Promise<void> {
    const { timers, time } = this.ports
    const { epoch, partition, replicas } = this.acceptors
    const [first] = this.jobs.map((job) => firstMomentOf(attemptsOf(job))).sort()
    const call = { epoch, partition, key, from: Buffer.from(first + NEVER, 'hex'), to: ballot }
    const endMs = lastDeadlineOf(this.jobs)
    const ended = new Promise<void>((resolve) => {
      this.onEnd = resolve
    })
    const limits = this.jobs.map((job) => {
      const waitMs = Math.max(0, job.deadlineMs - time.refresh()) * WAIT_SHARE
      return timers.after(waitMs, () =>
        this.settle((each) => (each === job ? 'unknown' : undefined)),
      )
    })
    const asked = replicas.map(async (acceptor, replica) => {
      for (let pauseMs = PAUSE_MS_MIN; this.jobs.length > 0; pauseMs *= 2) {
        const report = await acceptor.past({ ...call, waitMs: Math.max(1, endMs - time.refresh()) })
        this.reports[replica] = report
        this.judge()
        if (report.isClosed && report.cells.every(({ isCertain }) => isCertain)) return
        if (this.jobs.length > 0) await sleep(timers, pauseMs)
      }
    })
    void Promise.allSettled(asked).then(() => this.giveUp())
    await ended
    for (const limit of limits) limit.cancel()
  }

  giveUp(): void {
    this.settle(() => 'unknown')
  }

  private judge(): void {
    const { quorum, version, onDecided } = this.acceptors
    const lineage = new Lineage(this.reports, quorum, onDecided !== undefined)
    this.settle((job) => {
      const fate = lineage.fateOf(attemptsOf(job))
      // If the replicas have changed, a quorum of the former ones may have chosen an attempt.
      if (fate === 'never' && job.version !== version) return 'unknown'
      return fate === 'unknown' ? undefined : fate
    })
  }

  /** @param fateOf Returns undefined for an operation that goes on waiting. */
  private settle(fateOf: (job: Job) => Fate | undefined): void {
    this.jobs = this.jobs.filter((job) => {
      if (job.isOver) return false
      const fate = fateOf(job)
      if (fate !== undefined) this.conclude(job, fate)
      return fate === undefined
    })
    if (this.jobs.length === 0) this.onEnd()
  }

  private conclude(job: Job, fate: Fate): void {
    const { results, written } = job.task
    if (fate === 'never') {
      job.mayBeDone = false
      this.runAgain(job)
    } else if (fate !== 'unknown') {
      job.resolve(results!.has(fate.by) ? results!.get(fate.by) : { applied: true, stamp: fate.by })
    } else if (written !== undefined) {
      // The write continues like a client's retry: see `retries.ts`.
      job.sent = undefined
      this.runAgain(job)
    } else job.reject(forgotten(job))
  }
}

function attemptsOf({ sent, task }: Job): Attempts {
  return { sent: sent!, rounds: [...task.results!.keys()] }
}
