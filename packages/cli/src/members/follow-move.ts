import { processClock, type RetryClock, RetryPolicy } from '@cassiopeia/env'
import { isTransient, type MoveProgress } from '@cassiopeia/protocol'
import type { RequestOptions, VerbClient } from '../verbs/client'

const POLL_MIN_MS = 100
const POLL_MAX_MS = 1_000

/**
 * Shows the progress of a rebalance until all data has moved. Tolerates unreachable nodes for a
 * minute, because nodes that leave the cluster shut down.
 *
 * @param epoch The first cluster map epoch with the membership change. Older answers are ignored.
 * @throws CassioError CASSIO_ABORTED if the request is aborted; the last error if no node answers.
 */
export async function followMove(
  client: Pick<VerbClient, 'members'>,
  epoch: number,
  request: Omit<RequestOptions, 'consistency'>,
  show: (move: MoveProgress) => void,
  clock: RetryClock = processClock,
): Promise<void> {
  const retryPolicy = new RetryPolicy(clock, isTransient)
  for (let pauseMs = POLL_MIN_MS; ; pauseMs = Math.min(POLL_MAX_MS, pauseMs * 1.5)) {
    const answer = await retryPolicy.run(() => client.members({ action: 'progress' }, request))
    if (answer.epoch >= epoch) {
      if (answer.move === null) return
      show(answer.move)
    }
    await clock.pause(pauseMs)
  }
}
