import { invariant } from '@cassiopeia/protocol'
import { NotForwarded } from '../paxos/forwarder'
import type { Batch, TransactionBatches } from './transaction-batches'
import type { Job } from './transaction-job'

/**
 * Forwards as many transactions of a batch as possible to the *runner*: the one node that runs the
 * contended transactions of all nodes. The other transactions stay in the batch, or go back to the
 * queue.
 *
 * Transactions with the same `line` (such as those of one Redis connection) must take effect in
 * order, but the runner does not know of lines. So it gets only the first transaction of a line,
 * and the rest of the line waits for the answer. If the first one stays here, the line stays too.
 *
 * A forwarded transaction has no timer here. `Job.elsewhere` limits the time, and may need longer
 * than the deadline to find out the outcome.
 * @param onReturned Starts the timer of a transaction that this node must run after all.
 * @param onAnswered Called when waiting transactions may begin.
 */
export function forward(
  batch: Batch<Job>,
  batches: TransactionBatches<Job>,
  onReturned: (job: Job, why: NotForwarded) => void,
  onAnswered: () => void,
): void {
  const isLineForwarded = new Map<object, boolean>()
  const left: Job[] = []
  const later: Job[] = []
  for (const job of batch.jobs) {
    if (job.isOver) continue
    invariant(!job.mayBeDone, 'a transaction that may have taken place is not passed on')
    const { line } = job
    const isBehindForwarded = line && isLineForwarded.get(line)
    const forwarded =
      isBehindForwarded === undefined
        ? job.elsewhere?.(job.deadlineMs, [...job.keys.values()])
        : undefined
    if (line !== undefined && isBehindForwarded === undefined) {
      isLineForwarded.set(line, forwarded !== undefined)
    }
    if (forwarded === undefined) {
      ;(isBehindForwarded === true ? later : left).push(job)
      continue
    }
    job.mayBeDone = true
    job.timer?.cancel()
    const answered = forwarded.then(job.resolve, (error) => {
      if (!(error instanceof NotForwarded)) return job.reject(error)
      // The transaction is carried out here after all, before later ones of its line.
      job.elsewhere = undefined
      job.mayBeDone = false
      batches.putBack([job])
      onReturned(job, error)
    })
    const free = batches.hold(batch, line)
    void answered.then(free).then(onAnswered)
  }
  batch.jobs = left
  batches.putBack(later)
}
