import { type AccessAnswer, type CassioError, EDIT_ID_BYTES } from '@cassiopeia/protocol'
import { type CallOptions, timeoutOf } from '../call-options'
import type { Caller } from '../dispatch/caller'

/**
 * A script of many edits fetches the map after this many epochs. A leader that has just restarted
 * knows the edits of only the last 256 epochs.
 */
const EPOCHS_BEHIND_MAX = 64

/**
 * Sends a change of users, tokens or the TLS mode, with the `EditId` that makes it safe to resend.
 *
 * The id includes the epoch of the client's map, which may be old: an idle client does not poll. If
 * the leader refuses the edit for that reason, and no attempt can have taken effect, the client
 * fetches the map and sends the edit with a new id.
 */
export async function sendAccessEdit(
  caller: Caller,
  edit: object,
  options: CallOptions = {},
): Promise<AccessAnswer> {
  const { session, settings } = caller
  const { clock } = session.ports
  const startMs = clock.monotonicMs()
  try {
    return await sendOnce(caller, edit, options)
  } catch (error) {
    const { code, applied } = error as CassioError
    if (code !== 'CASSIO_STALE_MAP' || applied !== 'none') throw error
    const endMs = startMs + timeoutOf(options, settings.timeoutMs)
    const leftMs = () => Math.max(1, Math.floor(endMs - clock.monotonicMs()))
    await session.maps().fetchLatest(leftMs(), options.signal)
    return sendOnce(caller, edit, { ...options, timeoutMs: leftMs() })
  }
}

async function sendOnce(caller: Caller, edit: object, options: CallOptions): Promise<AccessAnswer> {
  const { session } = caller
  const id = { editId: session.ports.random.bytes(EDIT_ID_BYTES), sinceEpoch: session.epoch }
  const answer = await caller.call<AccessAnswer>('access', { ...edit, ...id }, -1, options)
  const isBehind = answer.epoch > session.epoch + EPOCHS_BEHIND_MAX
  if (isBehind && !session.isClosed) session.maps().askLatest()
  return answer
}
