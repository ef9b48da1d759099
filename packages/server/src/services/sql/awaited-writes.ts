import { forEachLimited } from '@cassiopeia/env'
import { CassioError, ConsistencyLevel, type SqlTerms } from '@cassiopeia/protocol'
import type { NodeContext } from '../keys/node-context'
import type { NodeView, SqlRequest } from './node-view'
import { SCHEMA_KEY } from './sql-access'

/**
 * The option `after` outside the home. A view takes its freshness as proof that it has a write. But
 * a local view is fresh without the writes that have not reached its datacenter. So, for each write:
 *
 * 1. If the view's stamps or marks prove it, nothing crosses the link.
 * 2. Otherwise its keys are read in the home at LOCAL_QUORUM, which stores them in this datacenter.
 *    From then on freshness is a proof, also for the client's later queries.
 * 3. If its token lists no keys, a view that follows the home must answer.
 */

const READS_IN_FLIGHT_MAX = 64

export function hasAfter(params: unknown): boolean {
  return (params as SqlTerms | null | undefined)?.after !== undefined
}

/**
 * Brings the writes of `after` into this datacenter. @returns false in case 3.
 * @throws CassioError CASSIO_UNAVAILABLE if the home does not answer; as `NodeView.ask`.
 */
export async function fetchAwaited(
  { keyService }: NodeContext,
  local: NodeView,
  request: SqlRequest,
): Promise<boolean> {
  const { after } = request.params as SqlTerms
  const { unproven = [] } = await local.ask('unproven', { ...request, params: { after } })
  const areListed = unproven.every((names) => names.length > 0)
  const keys: Buffer[] = [...new Set(unproven.flat())].map((name) => Buffer.from(name))
  // Without the home this read fails early, and the SDK has time to ask a node that has the write.
  if (!areListed) keys.push(SCHEMA_KEY)
  const [error] = await forEachLimited(keys.values(), READS_IN_FLIGHT_MAX, async (key) => {
    await keyService.perform(key, { do: 'get' }, request.deadlineMs, ConsistencyLevel.LOCAL_QUORUM)
  })
  if (error === undefined) return areListed
  const { message, causes } = error as CassioError
  const text = `this datacenter may lack an earlier write, and cannot fetch it: ${message}`
  const advice = 'Try again when the home can be reached.'
  throw new CassioError('CASSIO_UNAVAILABLE', text, { advice, causes })
}
