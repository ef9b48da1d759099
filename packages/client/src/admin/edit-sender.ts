import {
  asUnknown,
  type CassioError,
  EDIT_ID_BYTES,
  type EditId,
  isStaleEdit,
} from '@cassiopeia/protocol'
import { type CallOptions, timeoutOf } from '../call-options'
import type { Caller } from '../dispatch/caller'
import { ANY_NODE } from '../dispatch/routing-policy'

/**
 * A script of many edits fetches the map after this many epochs. A leader that has just restarted
 * knows the edits of only the last 256 epochs.
 */
const EPOCHS_BEHIND_MAX = 64

/**
 * Sends a change of users, tokens, the TLS mode or a keyspace, with the `EditId` that makes it safe
 * to resend.
 *
 * The id includes the epoch of the client's map, which may be old: an idle client does not poll. If
 * the leader refuses the edit for that reason, and no attempt can have taken effect, the client
 * fetches the map and sends the edit with a new id.
 */
export class EditSender<Answer extends { readonly epoch: number }> {
  private id: EditId | undefined
  private mayBeApplied = false

  constructor(
    private readonly caller: Caller,
    private readonly method: 'access' | 'keyspaces',
    private readonly edit: object,
  ) {}

  /** May be called again after a failure. The edit still takes effect only once. */
  async send(options: CallOptions = {}): Promise<Answer> {
    const { session, settings } = this.caller
    const { clock } = session.ports
    const startMs = clock.monotonicMs()
    try {
      return await this.call(options)
    } catch (error) {
      if (!isStaleEdit(error) || this.mayBeApplied) throw error
      const endMs = startMs + timeoutOf(options, settings.timeoutMs)
      const leftMs = () => Math.max(1, Math.floor(endMs - clock.monotonicMs()))
      await session.maps().fetchLatest(leftMs(), options.signal)
      this.id = undefined
      return this.call({ ...options, timeoutMs: leftMs() })
    }
  }

  private async call(options: CallOptions): Promise<Answer> {
    const { caller, method } = this
    const { session } = caller
    this.id ??= { editId: session.ports.random.bytes(EDIT_ID_BYTES), sinceEpoch: session.epoch }
    // A keyspace's change without effect is recorded only with `isRepeat`, so it is never hedged.
    const isOnce = method === 'keyspaces'
    const params = { ...this.edit, ...this.id, ...(isOnce && { isRepeat: this.mayBeApplied }) }
    const sent = caller.call<Answer>(method, params, ANY_NODE, options, { isOnce })
    const answer = await sent.catch((error) => {
      this.mayBeApplied ||= (error as CassioError).applied === 'unknown'
      throw this.mayBeApplied ? asUnknown(error) : error
    })
    const isBehind = answer.epoch > session.epoch + EPOCHS_BEHIND_MAX
    if (isBehind && !session.isClosed) session.maps().askLatest()
    return answer
  }
}
