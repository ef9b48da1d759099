import { CassioError, type ChangesCursor, unpack } from '@cassiopeia/protocol'

/**
 * The cursor of a watch, which the API calls `place`: the position that the watch has reached in
 * each node's journal of changes, by node id. With the cursor, any node can continue the watch's
 * *feed*, which polls these journals.
 */
export interface WatchCursor {
  /** Changes with older stamps are not reported. */
  readonly sinceMs: number
  readonly nodes: ReadonlyMap<string, ChangesCursor>
  /**
   * Which nodes `nodes` lists. With 'all', these are all members that the feed of a prefix follows.
   * With 'key', they are just the replicas of one key, or of datacenters that are changing. A node
   * that has not answered yet is at `UNANSWERED`. Cursors from below feature level 2 have no scope.
   */
  readonly scope?: 'all' | 'key' | undefined
  /** Only after decoding: members not in `nodes` are at the start of a journal of this name. */
  readonly unlisted?: string
  /** Lets a feed find out which nodes have left and whether partitions have moved since. */
  readonly membership?: MapCheckpoint | undefined
}

/** The state of the cluster when a cursor was made. */
export interface MapCheckpoint {
  /** How many nodes had ever left the cluster, except those whose journals were still needed. */
  readonly departed: number
  /**
   * The epoch of the oldest cluster map whose replicas may have acknowledged a write that the feed
   * had not seen. A cursor with a `scope` has `EARLY_EPOCH` if that map was below feature level 2.
   */
  readonly epoch: number
}

/** The epoch of the first cluster map. A partition with this version has never moved. */
export const FIRST_EPOCH = 1
/** Stands for any cluster map that does not record changes of replication factors. */
export const EARLY_EPOCH = 0

/** Stands for the position in the journal of a member that has not answered yet. */
export const UNANSWERED: ChangesCursor = Object.freeze({ journal: '00000000', number: 0 })

/**
 * Cursors as text. Clients keep this text and return it, and need not understand it. Browsers send
 * it in a header, so it must be short even in a large cluster.
 *
 * The text is base64url of one of these forms:
 *
 *   long    MessagePack [1, sinceMs, [[node id, journal, number], …]]: 81 characters for each node.
 *           It is never written.
 *   short   u8 2, f64 sinceMs, and for each node the first 5 bytes of its id, the first 4 of its
 *           journal's name, and the number as a varint (LEB128): 14 to 16 characters for each node.
 *   key     like short with u8 3, for the scope 'key'.
 *   sparse  like short with u8 4, for the scope 'all', and with 4 bytes of a journal's name before
 *           the nodes. Nodes that are at the start of a journal with that name are left out.
 *   dated   like sparse with u8 6, and with the `MapCheckpoint` after that name: u32 and u32.
 *   counted like dated with u8 5, and an unused byte in place of the epoch. It is never written.
 *
 * The first three forms are older than the `MapCheckpoint`, so they have no field for it. A long
 * cursor has [departed, epoch] as a fourth item. A short or key cursor lists its first node twice;
 * the first of these entries has the epoch in place of the journal, and `departed` as its number.
 *
 * The feed that first asks for a filter gives the filter's journals on all members the same name.
 * So a sparse cursor lists only journals that have had a change, or were begun at another time.
 * That hides no loss: after a restart a node's journal has another name, which the feed notices.
 *
 * All forms but the long one have only the beginning of each node id, which `withWholeIds`
 * completes, and of each journal's name, which suffices for `isSameJournal`.
 */
const LONG = 1
const SHORT = 2
const KEY = 3
const SPARSE = 4
const COUNTED = 5
const DATED = 6
const MEMBERSHIP_BYTES: Readonly<Record<number, number>> = { [COUNTED]: 5, [DATED]: 8 }
const ID_BYTES = 5
const JOURNAL_BYTES = 4

export function encodeCursor({ sinceMs, nodes, scope, membership }: WatchCursor): string {
  const head = Buffer.alloc(9)
  head[0] = scope === undefined ? SHORT : scope === 'key' ? KEY : SPARSE
  head.writeDoubleBE(sinceMs, 1)
  const unlisted = scope === 'all' ? commonestUnchanged(nodes.values()) : undefined
  const parts: Buffer[] = unlisted === undefined ? [head] : [head, Buffer.from(unlisted, 'hex')]
  if (scope === 'all' && membership !== undefined) {
    const counts = Buffer.alloc(MEMBERSHIP_BYTES[DATED]!)
    counts.writeUInt32BE(membership.epoch, counts.writeUInt32BE(membership.departed))
    parts.push(counts)
    head[0] = DATED
  }
  const entries = [...nodes]
  if (scope !== 'all' && membership !== undefined && entries.length > 0) {
    const journal = membership.epoch.toString(16).padStart(2 * JOURNAL_BYTES, '0')
    entries.unshift([entries[0]![0], { journal, number: membership.departed }])
  }
  for (const [id, { journal, number }] of entries) {
    if (number === 0 && unlisted !== undefined && journal.startsWith(unlisted)) continue
    parts.push(Buffer.from(id.replaceAll('-', ''), 'hex').subarray(0, ID_BYTES))
    parts.push(Buffer.from(journal, 'hex').subarray(0, JOURNAL_BYTES))
    parts.push(sevenBitBytes(number))
  }
  return Buffer.concat(parts).toString('base64url')
}

/** The most common name, shortened, among the journals that have had no change. */
function commonestUnchanged(cursors: Iterable<ChangesCursor>): string {
  const counts = new Map<string, number>()
  let commonest = UNANSWERED.journal
  for (const { journal, number } of cursors) {
    if (number > 0) continue
    const name = journal.slice(0, 2 * JOURNAL_BYTES)
    counts.set(name, (counts.get(name) ?? 0) + 1)
    if (counts.get(name)! > (counts.get(commonest) ?? 0)) commonest = name
  }
  return commonest
}

/** @throws CassioError CASSIO_INVALID. */
export function decodeCursor(text: string): WatchCursor {
  try {
    // The SDK appends '=' and a text of its own to the cursor of an event.
    const bytes = Buffer.from(text.split('=', 1)[0]!, 'base64url')
    return bytes[0]! >= SHORT && bytes[0]! <= DATED ? decodeShort(bytes) : decodeLong(bytes)
  } catch {
    throw new CassioError('CASSIO_INVALID', 'the given place does not come from a watch')
  }
}

function decodeLong(bytes: Buffer): WatchCursor {
  const [version, sinceMs, entries, counts] = unpack(bytes) as [
    number,
    number,
    readonly [string, string, number][],
    (readonly [number, number])?,
  ]
  if (version !== LONG || !Number.isFinite(sinceMs)) throw new RangeError('unknown version')
  const nodes = entries.map(([id, journal, number]) => {
    if (typeof journal === 'string' && Number.isSafeInteger(number)) {
      return [String(id), { journal, number }] as const
    }
    throw new RangeError('not a cursor')
  })
  if (counts === undefined) return { sinceMs, nodes: new Map(nodes) }
  const [departed, epoch] = counts
  if (![departed, epoch].every(isCount)) throw new RangeError('not a cursor')
  return { sinceMs, nodes: new Map(nodes), membership: { departed, epoch } }
}

function isCount(value: number): boolean {
  return Number.isInteger(value) && value >= 0 && value < 2 ** 32
}

function decodeShort(bytes: Buffer): WatchCursor {
  const sinceMs = bytes.readDoubleBE(1)
  const nodes = new Map<string, ChangesCursor>()
  const countsAt = bytes[0]! >= SPARSE ? 9 + JOURNAL_BYTES : 9
  const nodesAt = countsAt + (MEMBERSHIP_BYTES[bytes[0]!] ?? 0)
  let repeated: ChangesCursor | undefined
  for (let at = nodesAt; at < bytes.length; ) {
    const journalAt = at + ID_BYTES
    const numberAt = journalAt + JOURNAL_BYTES
    const id = bytes.toString('hex', at, journalAt)
    const journal = bytes.toString('hex', journalAt, numberAt)
    let number = 0
    let factor = 1
    for (at = numberAt; ; at += 1, factor *= 128) {
      const byte = bytes.readUInt8(at)
      number += (byte & 127) * factor
      if (byte < 128) break
    }
    at += 1
    if (!Number.isSafeInteger(number)) throw new RangeError('not a cursor')
    if (nodes.size === 1) repeated ??= nodes.get(id)
    nodes.set(id, { journal, number })
  }
  if (!Number.isFinite(sinceMs) || bytes.length < nodesAt) throw new RangeError('not a cursor')
  const added = repeated && {
    membership: { departed: repeated.number, epoch: Number.parseInt(repeated.journal, 16) },
  }
  if (bytes[0] === SHORT) return { sinceMs, nodes, ...added }
  if (bytes[0] === KEY) return { sinceMs, nodes, scope: 'key', ...added }
  const unlisted = bytes.toString('hex', 9, countsAt)
  if (bytes[0] === SPARSE) return { sinceMs, nodes, scope: 'all', unlisted }
  const epoch = bytes[0] === DATED ? bytes.readUInt32BE(countsAt + 4) : FIRST_EPOCH
  const membership = { departed: bytes.readUInt32BE(countsAt), epoch }
  return { sinceMs, nodes, scope: 'all', unlisted, membership }
}

function sevenBitBytes(number: number): Buffer {
  const bytes: number[] = []
  let rest = number
  for (; rest >= 128; rest = Math.floor(rest / 128)) bytes.push((rest % 128) + 128)
  return Buffer.from([...bytes, rest])
}

/**
 * Completes the node ids in a short cursor, and adds the members that a sparse cursor leaves out.
 * Nodes that have left the cluster are dropped, unless the scope is 'key': then the feed must learn
 * that it cannot read their remaining changes. A shortened id that matches two members is treated
 * like a node that has left. Changes may be missing then, and watchers are told so.
 */
export function withWholeIds(cursor: WatchCursor, ids: readonly string[]): WatchCursor {
  const known = new Set(ids)
  const begun = new Map<string, string | undefined>()
  for (const id of ids) {
    const start = id.replaceAll('-', '').slice(0, 2 * ID_BYTES)
    begun.set(start, begun.has(start) ? undefined : id)
  }
  const { unlisted, ...rest } = cursor
  const nodes = new Map<string, ChangesCursor>()
  if (unlisted !== undefined) {
    for (const id of ids) nodes.set(id, UNANSWERED)
    for (const id of begun.values()) if (id) nodes.set(id, { journal: unlisted, number: 0 })
  }
  for (const [id, position] of cursor.nodes) {
    const whole = known.has(id) ? id : begun.get(id)
    if (whole !== undefined || cursor.scope === 'key') nodes.set(whole ?? id, position)
  }
  return { ...rest, nodes }
}

/** Whether two journal names are equal, allowing for the shortened names in short cursors. */
export function isSameJournal(a: string, b: string): boolean {
  if (Math.min(a.length, b.length) < 2 * JOURNAL_BYTES) return false
  return a.startsWith(b) || b.startsWith(a)
}
