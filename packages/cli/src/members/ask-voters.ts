import type { MembersOptions } from '@cassiopeia/client'
import { processClock, type RetryClock, RetryPolicy } from '@cassiopeia/env'
import { asUnknown, type CassioError, isTransient, type MembersAnswer } from '@cassiopeia/protocol'
import type { CallRequest, VerbClient } from '../verbs/client'

/** How long to wait for a Raft election. It takes 2 to 4 seconds, or longer on busy nodes. */
const ELECTION_MS = 8_000

/**
 * Sends a membership request, which only the Raft leader can answer. Retries during an election,
 * and for up to a minute while nodes are busy or restarting.
 *
 * If the outcome of a change is unknown, the request is sent again with `isRepeat`. If the cluster
 * map already contains the change, the leader then reports success.
 *
 * @throws CassioError whose `applied` is 'unknown' when the outcome cannot be found out.
 */
export function askVoters(
  client: Pick<VerbClient, 'members'>,
  params: MembersOptions,
  request: CallRequest,
  clock: RetryClock = processClock,
): Promise<MembersAnswer> {
  const startedMs = clock.nowMs()
  const retryPolicy = new RetryPolicy(clock, isTransient, request.timeoutMs)
  const mayChange = params.action === 'change' || params.action === 'cancel'
  let isRepeat = false
  const ask = () => client.members(isRepeat ? { ...params, isRepeat } : params, request)
  return retryPolicy.run(ask, (error) => {
    const { code, applied, isFinal } = error as CassioError
    isRepeat ||= mayChange && applied === 'unknown'
    const mayElect = clock.nowMs() < startedMs + ELECTION_MS
    // The request was planned for an older cluster map. This error proves that nothing changed.
    if (code === 'CASSIO_STALE_MAP' && !isFinal) throw error
    if (code === 'CASSIO_UNAVAILABLE' && !mayElect) retryPolicy.stop()
    return isRepeat ? asUnknown(error) : error
  })
}
