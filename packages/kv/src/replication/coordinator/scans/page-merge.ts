import {
  CELL_STAMP_AT,
  type CellPacker,
  cellKey,
  cellSize,
  compareKeyOf,
  compareStamps,
  isDead,
  isOrWasSerial,
  isScanned,
  isSerial,
  isTombstone,
  KeyMap,
  type PackedPage,
  packedSize,
  precedenceOf,
  type ScanCursor,
  stampMs,
  versionOf,
  withoutRecord,
} from '@cassiopeia/protocol'
import { type SkippingCursor, SkippingMerge } from '@cassiopeia/storage'

const NO_KEY = Buffer.alloc(0)

export interface PageLimits {
  readonly cells: number
  readonly bytes: number
}

export interface MergeOptions {
  readonly from: ScanCursor
  /** The last position in the scan that all replicas' pages have reached: see `frontierOf`. */
  readonly frontier: PackedPage['until']
  readonly wallMs: number
  readonly limits: PageLimits
  readonly page: CellPacker
  /** Whether to include hidden keys, which scans usually omit. Replicas may send them anyway. */
  readonly withHidden: boolean
  /** Whether to include all kinds of keys, even those that no client may scan. */
  readonly isInternal?: boolean
  /** Whether tombstones and expired cells are wanted. */
  readonly withDead?: boolean
  /** The client wants only keys. The replicas may have sent values, or `WAS_SERIAL_FLAG`. */
  readonly dropsValues?: boolean
  /**
   * By key (as latin1): the cell to return instead of the replicas' newest cell. It has entries for
   * the keys that `findProposals` or `findHiddenWrites` have found.
   */
  readonly decided: ReadonlyMap<string, Buffer> | undefined
}

/**
 * Merges the scan pages of several replicas. Adds the newest version of each key to `page`, if that
 * version is live. Cells beyond `frontier` are left out, because some replica has not got that far.
 * Pure.
 *
 * @returns the cursor to continue at if `page` is full; undefined if all cells fit.
 */
export function mergePages(
  replicaPages: readonly PackedPage[],
  options: MergeOptions,
): ScanCursor | undefined {
  const { from, frontier, wallMs, limits, page, decided } = options
  const { withHidden, isInternal = false, withDead = false, dropsValues = false } = options
  const merged = new SkippingMerge(replicaPages.map((each) => new PageCursor(each)))
  let last = from
  let hasTaken = false
  const resumeCursor = () =>
    hasTaken ? { ...last, afterKey: Buffer.from(cellKey(page.buffer, page.lastAt)) } : from
  for (merged.skipTo(0, NO_KEY); !merged.ended; merged.advance()) {
    const { partition } = merged
    let { buffer, at } = merged
    if (frontier !== undefined && isBeyond(buffer, at, partition, frontier)) return undefined
    const instead = decided?.get(cellKey(buffer, at).toString('latin1'))
    if (instead !== undefined) [buffer, at] = [instead, 0]
    if (!withDead && isDead(buffer, at, wallMs)) continue
    if (!isInternal && !isScanned(buffer, at, withHidden)) continue
    const plain = isSerial(buffer, at) ? withoutRecord(buffer, at) : undefined
    // A transaction's lock in the Paxos record hides a delete or expiry. So check `plain` too.
    if (plain && !withDead && isDead(plain, 0, wallMs)) continue
    const isFull = page.count >= limits.cells
    // A page with a single cell may have any size.
    const isTooLarge =
      page.count > 0 && page.bytes + packedSize(buffer, at, dropsValues) > limits.bytes
    if (isFull || isTooLarge) return resumeCursor()
    if (plain === undefined) page.add(buffer, at, dropsValues)
    else page.add(plain, 0, dropsValues)
    last = { partition }
    hasTaken = true
  }
  return undefined
}

/**
 * Finds the keys whose newest cell is a Paxos proposal that may not have been decided. The atomic
 * operation that proposed the cell may still fail as "not applied", so a scan must not return the
 * cell. Pure.
 *
 * @param isDecided Called with such a cell, and the number of replicas that have returned it.
 * @returns the positions of the first `countMax` of these keys.
 */
export function findProposals(
  replicaPages: readonly PackedPage[],
  frontier: PackedPage['until'],
  countMax: number,
  isDecided: (cell: Buffer, at: number, replicas: number) => boolean,
): NonNullable<PackedPage['until']>[] {
  const found: NonNullable<PackedPage['until']>[] = []
  if (!replicaPages.some(hasSerialCell)) return found
  const cursors = replicaPages.map((each) => new PageCursor(each))
  const merged = new SkippingMerge(cursors)
  for (merged.skipTo(0, NO_KEY); !merged.ended && found.length < countMax; merged.advance()) {
    const { buffer, at, partition } = merged
    if (!isOrWasSerial(buffer, at)) continue
    if (frontier !== undefined && isBeyond(buffer, at, partition, frontier)) break
    const key = cellKey(buffer, at)
    let replicas = 0
    for (const each of cursors) {
      if (each.ended || each.partition !== partition) continue
      if (compareStamps(each.buffer, each.at + CELL_STAMP_AT, buffer, at + CELL_STAMP_AT) !== 0)
        continue
      if (compareKeyOf(each.buffer, each.at, key) === 0) replicas += 1
    }
    if (!isDecided(buffer, at, replicas)) found.push({ partition, afterKey: Buffer.from(key) })
  }
  return found
}

/**
 * Finds plain (non-Paxos) writes that are the key's newest change, but do not have the highest
 * stamp. This happens when a Paxos round has not seen the write, and writes the old value again
 * under a higher stamp. A round can miss a write that was acknowledged at LOCAL_QUORUM in a
 * datacenter that does not run Paxos, or at ONE. Pure.
 */
export function findHiddenWrites(replicaPages: readonly PackedPage[]): Map<string, Buffer> {
  const found = new KeyMap<Buffer>()
  if (!replicaPages.some(hasSerialCell)) return found
  const cursors = replicaPages.map((each) => new PageCursor(each))
  const merged = new SkippingMerge(cursors)
  for (merged.skipTo(0, NO_KEY); !merged.ended; merged.advance()) {
    if (!isSerial(merged.buffer, merged.at)) continue
    const key = cellKey(merged.buffer, merged.at)
    let newest = precedenceOf(merged.buffer, merged.at)
    for (const { ended, buffer, at } of cursors) {
      if (ended || isSerial(buffer, at) || compareKeyOf(buffer, at, key) !== 0) continue
      if (versionOf(buffer, at) <= newest) continue
      newest = versionOf(buffer, at)
      found.set(key.toString('latin1'), buffer.subarray(at, at + cellSize(buffer, at)))
    }
  }
  return found
}

/**
 * Whether some key is live in one page, and deleted or expired in another. Pure.
 * @param matters Called with such a key. The key counts only if this returns true.
 */
export function hasDisputedKey(
  replicaPages: readonly PackedPage[],
  wallMs: number,
  matters: (key: Buffer) => boolean,
): boolean {
  const cursors = replicaPages.map((each) => new PageCursor(each))
  const merged = new SkippingMerge(cursors)
  for (merged.skipTo(0, NO_KEY); !merged.ended; merged.advance()) {
    const key = cellKey(merged.buffer, merged.at)
    const differs = (each: PageCursor) =>
      !each.ended &&
      isDead(each.buffer, each.at, wallMs) !== isDead(merged.buffer, merged.at, wallMs) &&
      compareKeyOf(each.buffer, each.at, key) === 0
    if (cursors.some(differs) && matters(key)) return true
  }
  return false
}

/**
 * Whether the pages must be read again with all tombstones, because one that was omitted may hide
 * a cell of another page. That other replica may have answered just before repair gave it the
 * tombstone. A cell is beyond doubt if it is newer than all omitted tombstones, or if every replica
 * that was asked has returned its key. Pure.
 *
 * @param askedFor Returns how many replicas were asked for a key.
 * @param mayHideWrite Whether a cell of Paxos may lose against a tombstone with a lower stamp.
 */
export function needsTombstones(
  replicaPages: readonly PackedPage[],
  askedFor: (key: Buffer) => number,
  mayHideWrite: boolean,
): boolean {
  const omittedMs = Math.max(...replicaPages.map((page) => page.omittedMs ?? -1))
  if (omittedMs < 0 || replicaPages.length === 1) return false
  const frontier = frontierOf(replicaPages)
  const cursors = replicaPages.map((each) => new PageCursor(each))
  const merged = new SkippingMerge(cursors)
  for (merged.skipTo(0, NO_KEY); !merged.ended; merged.advance()) {
    const { buffer, at, partition } = merged
    if (frontier !== undefined && isBeyond(buffer, at, partition, frontier)) break
    const isOfPaxos = isOrWasSerial(buffer, at)
    // A lone tombstone of Paxos would be taken for a proposal, and be read atomically.
    if (isTombstone(buffer, at) && !isOfPaxos) continue
    if (stampMs(buffer, at + CELL_STAMP_AT) > omittedMs && !(isOfPaxos && mayHideWrite)) continue
    const key = cellKey(buffer, at)
    const having = cursors.filter((it) => !it.ended && compareKeyOf(it.buffer, it.at, key) === 0)
    if (having.length < cursors.length && having.length < askedFor(key)) return true
  }
  return false
}

/**
 * Returns the partitions whose replicas have sent different cells up to the frontier. Pure.
 * @param asked For each page, the partitions that it was asked for.
 */
export function findDisputedPartitions(
  replicaPages: readonly PackedPage[],
  asked: readonly (readonly number[])[],
  frontier: PackedPage['until'],
): Set<number> {
  const disputed = new Set<number>()
  if (replicaPages.length === 1) return disputed
  const seen = new Map<number, Buffer>()
  for (const [i, { cells, ends }] of replicaPages.entries()) {
    let [entry, from] = [0, 0]
    for (const partition of asked[i]!) {
      if (frontier !== undefined && partition > frontier.partition) break
      let own: Buffer = NO_KEY
      if (entry < ends.length && ends.readUInt32BE(entry) === partition) {
        const end = ends.readUInt32BE(entry + 4)
        let to = partition === frontier?.partition ? from : end
        while (to < end && !isBeyond(cells, to, partition, frontier!)) to += cellSize(cells, to)
        own = cells.subarray(from, to)
        from = end
        entry += 8
      }
      const other = seen.get(partition)
      if (other === undefined) seen.set(partition, own)
      else if (other !== own && !other.equals(own)) disputed.add(partition)
    }
  }
  return disputed
}

export function hasSerialCell({ cells }: PackedPage): boolean {
  for (let at = 0; at < cells.length; at += cellSize(cells, at))
    if (isOrWasSerial(cells, at)) return true
  return false
}

/** Returns the earliest position at which a replica's page was cut off, if any page was. */
export function frontierOf(replicaPages: readonly PackedPage[]): PackedPage['until'] {
  let frontier: PackedPage['until']
  for (const { until } of replicaPages) {
    if (until === undefined) continue
    const order =
      frontier === undefined
        ? -1
        : until.partition - frontier.partition || Buffer.compare(until.afterKey, frontier.afterKey)
    if (order < 0) frontier = until
  }
  return frontier
}

function isBeyond(
  cell: Buffer,
  at: number,
  partition: number,
  frontier: NonNullable<PackedPage['until']>,
): boolean {
  if (partition !== frontier.partition) return partition > frontier.partition
  return compareKeyOf(cell, at, frontier.afterKey) > 0
}

class PageCursor implements SkippingCursor {
  ended = true
  at = 0
  partition = 0
  readonly buffer: Buffer
  private readonly ends: Buffer
  /** The offset of the partition's entry in `ends`, and the offset at which its cells end. */
  private entry = 0
  private end = 0

  constructor({ cells, ends }: PackedPage) {
    this.buffer = cells
    this.ends = ends
  }

  /** Called only once, to position the cursor at the first cell. */
  skipTo(): boolean {
    this.ended = this.buffer.length === 0
    if (!this.ended) this.enter(0)
    return true
  }

  advance(): boolean {
    this.at += cellSize(this.buffer, this.at)
    if (this.at >= this.buffer.length) this.ended = true
    else if (this.at >= this.end) this.enter(this.entry + 8)
    return true
  }

  async load(): Promise<void> {}

  async close(): Promise<void> {}

  private enter(entry: number): void {
    this.entry = entry
    this.partition = this.ends.readUInt32BE(entry)
    this.end = this.ends.readUInt32BE(entry + 4)
  }
}
