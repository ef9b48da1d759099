import {
  invalid,
  NO_STAMP,
  type SqlAccess,
  type SqlTerms,
  type StampText,
} from '@cassiopeia/protocol'
import { allows } from '../access'
import type { SqlStore } from '../ports'
import type { View } from '../view/view'

/**
 * A token that identifies a write, so that any view (SQLite copy of the tables) can wait for it. A
 * view has the write once it shows, for each key, a version newer than the stamp in the token.
 *
 * A transaction does not report its new stamps, so only the keys' previous stamps are known. Those
 * are not enough: a view that follows a node of an earlier release may show a competing write that
 * has lost, and whose stamp is newer too. So the first key is read back after the commit, and the
 * token gets a stamp just below that key's new one. The write's other rows become visible together
 * with that key.
 */
export interface SeenToken {
  /** The id in the write's `WriteMark`. Empty if the write changed a single key. */
  readonly writeId: string
  /** The keys, each with a stamp that is older than the write. */
  readonly keys: readonly (readonly [name: string, before: StampText])[]
}

/** If a write has more keys than this, its formatted token has only the write's id. */
const LISTED_KEYS_MAX = 8
/** The most tokens that a request may list in its `after` option. */
const AFTER_MAX = 100

export const NOTHING_SEEN: SeenToken = { writeId: '', keys: [] }

/** The highest stamp. No version is newer, so the view has to catch up in full instead. */
const UNKNOWN_STAMP = 'f'.repeat(NO_STAMP.length)

/**
 * Makes the token of a write. Call it after the commit. It never fails.
 * @param keys The written keys, each with its stamp before the write.
 */
export async function seenOf(
  store: SqlStore,
  writeId: string,
  keys: SeenToken['keys'],
  timeoutMs: number,
): Promise<SeenToken> {
  const [name, before] = keys[0]!
  const stamp = await store.read(Buffer.from(name), Math.max(1, Math.floor(timeoutMs))).then(
    // A deleted key may have lost its stamp with its tombstone. Then keep `before`.
    (found) => (found.stamp > before ? stampBefore(found.stamp) : before),
    () => UNKNOWN_STAMP,
  )
  return { writeId, keys: [[name, stamp], ...keys.slice(1)] }
}

function stampBefore(stamp: StampText): StampText {
  return (BigInt(`0x${stamp}`) - 1n).toString(16).padStart(stamp.length, '0')
}

export function formatSeen({ writeId, keys }: SeenToken): string {
  const listed = keys.length > LISTED_KEYS_MAX ? [] : keys
  return Buffer.from(JSON.stringify([writeId, ...listed])).toString('base64url')
}

/**
 * Parses the tokens in `after`. Drops the keys that the caller may not read, because waiting for
 * them would reveal their changes.
 * @throws CassioError CASSIO_INVALID.
 */
export function parseAfter(after: SqlTerms['after'], access: SqlAccess | undefined): SeenToken[] {
  const texts: unknown[] = [after ?? []].flat()
  if (texts.length > AFTER_MAX) throw invalid(`after may name ${AFTER_MAX} writes`)
  return texts.map((text) => {
    const [writeId, ...keys] = listIn(text)
    if (typeof writeId !== 'string' || !keys.every(isKey)) {
      throw invalid('after is not what a write has returned as seen')
    }
    return { writeId, keys: keys.filter(([name]) => allows(access, 'read', Buffer.from(name))) }
  })
}

/**
 * Whether the view has a write. Stamps cannot always show that, as for a row that was written and
 * deleted before the view saw it. So it also suffices that the view has caught up to `askedMs`.
 * @param askedMs A time after the write was acknowledged.
 */
export function hasSeen(view: View, seen: SeenToken, askedMs: number): boolean {
  return view.state.currentMs >= askedMs || showsWrite(view, seen)
}

/** Whether the view is known to have a write, by the write's id or by the keys' stamps. */
export function showsWrite(view: View, { writeId, keys }: SeenToken): boolean {
  if (writeId !== '' && view.holdBack.hasReleased(writeId)) return true
  if (keys.length === 0) return writeId === ''
  return keys.every(([name, before]) => {
    // The key had no stamp before the write, perhaps because its tombstone was purged. So a delete
    // that the view remembers may be older than the write.
    const isDoubtful = before === NO_STAMP && view.tables.wasDeleted(name)
    return !isDoubtful && (view.lastStampOf(name) ?? '') > before
  })
}

function listIn(text: unknown): unknown[] {
  if (typeof text !== 'string') return []
  try {
    const list: unknown = JSON.parse(Buffer.from(text, 'base64url').toString())
    return Array.isArray(list) && list.length <= LISTED_KEYS_MAX + 1 ? list : []
  } catch {
    return []
  }
}

function isKey(key: unknown): key is [string, string] {
  return Array.isArray(key) && key.length === 2 && key.every((part) => typeof part === 'string')
}
