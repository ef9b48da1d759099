import { processClock, type RetryClock, RetryPolicy } from '@cassiopeia/env'
import { type CassioError, isOfKind, type NodeStatus } from '@cassiopeia/protocol'
import type { CallRequest, VerbClient } from '../verbs/client'

/** Asks a node for its status, and retries while nodes are reachable but too busy to answer. */
export function askStatus(
  client: Pick<VerbClient, 'status'>,
  request: CallRequest,
  clock: RetryClock = processClock,
): Promise<NodeStatus> {
  const isBusy = (error: unknown): boolean => {
    const { code } = error as CassioError
    return code === 'CASSIO_TIMEOUT' || isOfKind(code, 'busy')
  }
  return new RetryPolicy(clock, isBusy, request.timeoutMs).run(() =>
    client.status(undefined, request),
  )
}
