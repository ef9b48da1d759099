import {
  cellExpiryMs,
  cellKind,
  cellValue,
  type DoneOperation,
  isNodeName,
  isTombstone,
  type Moment,
  momentOf,
  type SerialRecord,
  type StampText,
  type StoredValue,
  stampTextMs,
} from '@cassiopeia/protocol'

/**
 * Decides on a retry that the key's record does not list. No operation takes effect twice. Pure.
 *
 * The record lists every change after its `since`. A plain cell begins a new record, and old entries
 * are dropped. No attempt takes effect before the time in the operation's name. So if the record
 * reaches back to that time, the retry runs. Otherwise it is *in doubt*, and never runs.
 *
 * A plain write in doubt can still be acknowledged, without any effect, in two cases. If an earlier
 * attempt has taken effect, the acknowledgement is simply true. If none has, none will, because the
 * round's cell lies above them all. The write then needs a place in the key's history that lies
 * within its call, and where no read can tell that it is missing:
 *
 * 1. The key holds exactly what the write would leave (`leavesSame`). The write's place is now.
 *    A set shares the key's stamp. A delete renews the stamp of the absent key.
 * 2. Another plain write has taken effect during the call (`overwrittenStamp`). That write ignores
 *    what it replaces, so the place is directly before it.
 *
 * Rejected: to run the write again if the key's last change was a plain write. A reader may have
 * seen the first attempt before that change, and the retry would undo an acknowledged write.
 */

/** The fields of `Task` that describe the earlier attempts. */
export interface Retry {
  readonly tokens: readonly StampText[]
  readonly written?: Buffer | undefined
  readonly sent?: readonly StampText[] | undefined
  readonly results: ReadonlyMap<Moment, unknown> | undefined
  readonly freshFrom?: Moment | undefined
}

/** The size of a plain write's result in the record. It includes a byte that marks it as plain. */
const PLAIN_RESULT_BYTES = 10
/** Each attempt's node converts a TTL by its own clock. The clocks may differ by this much. */
const EXPIRY_SKEW_MS = 250

/** Whether an attempt that the record does not list may have taken effect. */
export function isInDoubt(
  retry: Retry,
  { since, done }: Pick<SerialRecord, 'since' | 'done'>,
): boolean {
  const began = beginningOf(retry)
  if (began <= since) return true
  if (retry.written === undefined || isNodeName(retry.tokens[0]!)) return false
  // A client names a plain write only in its retries. A node may have finished the first attempt in
  // a round, under a name of its own.
  return done.some((each) => each.at >= began && isPlainEntry(each))
}

/** The earliest moment at which an attempt can have taken effect. */
function beginningOf({ tokens, sent, results }: Retry): Moment {
  const firstAttempt = sent && (sent[0] ?? results?.keys().next().value)
  // The tokens after a plain write's name are its stamps, which are more exact.
  return momentOf(firstAttempt ?? tokens[1] ?? tokens[0]!)
}

/**
 * Case 1. A TTL may count from any moment since the first attempt began.
 * @param stored The key's value, even if it has expired.
 * @param at The moment of the round.
 */
export function leavesSame(
  retry: Retry,
  stored: StoredValue | undefined,
  at: Moment,
  wallMs: number,
): boolean {
  const cell = retry.written!
  if (stored === undefined) return isTombstone(cell, 0)
  if (isTombstone(cell, 0)) return stored.expiryMs > 0 && stored.expiryMs <= wallMs
  // The first attempt's node knows its stamps, and would have recognised its own value by them.
  if (retry.tokens.length > 1) return false
  if (stored.kind !== cellKind(cell, 0) || !cellValue(cell, 0).equals(stored.bytes)) return false
  const expiryMs = cellExpiryMs(cell, 0)
  if (expiryMs === 0 || stored.expiryMs === 0) return expiryMs === stored.expiryMs
  const laterMs = expiryMs - stored.expiryMs
  const tookMs = stampTextMs(at) - stampTextMs(beginningOf(retry))
  return -EXPIRY_SKEW_MS <= laterMs && laterMs <= tookMs + EXPIRY_SKEW_MS
}

/** Case 2. Returns a stamp for the write, just below that of the write which has replaced it. */
export function overwrittenStamp(
  { tokens, freshFrom }: Retry,
  done: readonly DoneOperation[],
): StampText | undefined {
  if (freshFrom === undefined) return undefined
  const later = done.find((each) => each.at >= freshFrom && isPlainEntry(each))
  // A name ends with 5 random bytes. With zeros before them, they are below the tags of nodes.
  return later && `${later.at}000000${tokens[0]!.slice(-10)}`
}

/**
 * Whether the record may end with a plain write. The next change must then be listed, even if no
 * retry asks for it: nodes up to 0.7.0 repeat a write over a record that lists only plain writes.
 * They do not mark the entry of a plain cell, which is a record's first.
 */
export function mayEndWithPlain(done: readonly DoneOperation[]): boolean {
  return done.length === 1 || (done.length > 0 && isPlainEntry(done.at(-1)!))
}

/** Encodes the result of a plain write for the record. */
export function plainResult(stamp: StampText): Buffer {
  return Buffer.from(`00${stamp.slice(momentOf(stamp).length)}01`, 'hex')
}

function isPlainEntry({ result }: DoneOperation): boolean {
  return result[0] === 0 && result.length === PLAIN_RESULT_BYTES
}
