/**
 * The cursors of a watch's events. A node's cursor covers a whole answer and lags a little, so a
 * node that continues from it sends some events again. An event's cursor therefore also describes
 * the events up to its own, and a watch that continues from it drops those:
 *
 * - The latest stamps of the last `KEYS_MAX` keys. They cover the event itself, and the lag.
 * - A digest of the changes from the node's cursor up to the event, in the order of their stamps.
 *   It covers a long backlog if the node sends the same changes again. Otherwise they repeat.
 *
 * Rejected: dropping all changes up to the event's stamp. A change of another key may come later
 * with a lower stamp, and would be lost.
 *
 * The text is the node's cursor, '=', and the description. Base64 ends at '=', so nodes ignore the
 * description when an HTTP request passes it on.
 */
import { type StampText, sha256Of, stampTextMs } from '@cassiopeia/protocol'

/** Each key adds 34 characters to a cursor. */
const KEYS_MAX = 8
/** A hash has 9 bytes, as 12 characters. An entry is a key's hash and a stamp of 16 bytes. */
const HASH_BYTES = 9
const HASH_LENGTH = 12
const ENTRY_LENGTH = 34
const CURSOR = /^([^=]+)=([\w-]{12})((?:[\w-]{34})*)$/

export interface StampedKey {
  readonly key: Buffer
  readonly stamp: StampText
}

/** Makes the cursors of one watch. Pure. */
export class EventCursors {
  /** The node's latest cursor. At first it is the one from which the watch begins. */
  ofNode: string | undefined
  /** The digest of the changes that have come with `ofNode`. */
  private digest = ''
  /** The digest in the cursor from which the watch begins; empty once a change is reported. */
  private fromDigest: string
  /** The stamps in the cursor from which the watch begins, by the hashes of their keys. */
  private readonly fromStamps = new Map<string, StampText>()
  /** The entries of the last keys, oldest first. */
  private entries: string[] = []

  constructor(from: string | undefined) {
    const [, ofNode = from, digest = '', entries = ''] = CURSOR.exec(from ?? '') ?? []
    this.ofNode = ofNode
    this.fromDigest = digest
    for (let at = 0; at < entries.length; at += ENTRY_LENGTH) {
      const entry = entries.slice(at, at + ENTRY_LENGTH)
      this.fromStamps.set(entry.slice(0, HASH_LENGTH), stampIn(entry))
      this.entries.push(entry)
    }
  }

  /**
   * Forgets the keys' stamps if one lies ahead of the cluster's clock. Call it at a gap:
   * they may come from another cluster, and would hide new changes of their keys.
   */
  forgetIfAhead(wallMs: number): void {
    const stamps = [...this.fromStamps.values(), ...this.entries.map(stampIn)]
    if (stamps.every((stamp) => stampTextMs(stamp) <= wallMs)) return
    this.fromStamps.clear()
    this.entries = []
  }

  /**
   * Takes the next answer.
   * @param changes Its changes, in the order of `compareChanges`.
   * @param after The node's cursor in the answer.
   * @param isNew Called for each change in turn. False if the watch has reported it already.
   * @returns the cursor of each change; undefined for a change that must be dropped.
   */
  take<Change extends StampedKey>(
    changes: readonly Change[],
    after: string,
    isNew: (change: Change) => boolean,
  ): (string | undefined)[] {
    const before = this.ofNode ?? after
    const hashes = changes.map(({ key }) => hashOf(key))
    const names = changes.map(({ stamp }, i) => hashes[i]! + stamp)
    const digests = names.map((name) => {
      this.digest = hashOf(this.digest + name)
      return this.digest
    })
    // A new cursor of the node usually lies just before the changes of its answer.
    if (after !== before) this.digest = names.reduce((a, b) => hashOf(a + b), '')
    this.ofNode = after
    const lastKnown = digests.indexOf(this.fromDigest)
    return changes.map((change, i) => {
      const hash = hashes[i]!
      const isKnown = i <= lastKnown || change.stamp <= (this.fromStamps.get(hash) ?? '')
      if (!isNew(change) || isKnown) return undefined
      // This change may be a repeat. The newer versions of its key must then be repeated too.
      this.fromDigest = ''
      const others = this.entries.filter((entry) => !entry.startsWith(hash)).slice(1 - KEYS_MAX)
      this.entries = [...others, hash + Buffer.from(change.stamp, 'hex').toString('base64url')]
      // Only the last change gets the node's new cursor, or the rest of the answer could be missed.
      const start = i === changes.length - 1 ? `${after}=${this.digest}` : `${before}=${digests[i]}`
      return start + this.entries.join('')
    })
  }
}

/** An order that does not depend on which replica has answered first. */
export function compareChanges(a: StampedKey, b: StampedKey): number {
  if (a.stamp === b.stamp) return Buffer.compare(a.key, b.key)
  return a.stamp < b.stamp ? -1 : 1
}

function stampIn(entry: string): StampText {
  return Buffer.from(entry.slice(HASH_LENGTH), 'base64url').toString('hex')
}

function hashOf(data: Buffer | string): string {
  return sha256Of(Buffer.from(data)).toString('base64url', 0, HASH_BYTES)
}
