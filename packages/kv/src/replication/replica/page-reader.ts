import { type ConcurrencyLimit, type Ports, tuningOf } from '@cassiopeia/env'
import {
  CassioError,
  CellPacker,
  cellKey,
  hiddenKeysOf,
  invariant,
  type KeyBounds,
  keyspaceIdOfKey,
  type PackedPage,
  type PageParams,
  packedSize,
  shareCqlPartition,
  spanOf,
  WHOLE_BYTES_MAX,
  wantsHiddenKeys,
} from '@cassiopeia/protocol'
import { type CellStore, Visit } from '@cassiopeia/storage'
import { LowestCells } from './lowest-cells'
import type { ScannedTombstones } from './scanned-tombstones'

/** The most bytes of cells in one page, unless a single cell is larger. */
export const PAGE_BYTES_MAX = 1024 * 1024
export const PAGE_CELLS_MAX = 10_000
/**
 * A node reads this many pages of CQL tables at a time for itself, and as many for its peers. Each
 * holds several copies of its largest cells.
 */
export const TABLE_PAGES_MAX = 2

export interface PageOptions {
  readonly bytesMax?: number
  readonly tombstones?: ScannedTombstones | undefined
  /** Ends the read with CASSIO_TIMEOUT. Otherwise retries would pile up behind a slow disk. */
  readonly isLate?: () => boolean
}

/** Begins `read` in its turn. Late reads leave the line without any work, which bounds it. */
export function readInTurn<Page>(
  limit: ConcurrencyLimit,
  isLate: () => boolean,
  read: () => Promise<Page>,
): Promise<Page> {
  return limit.run(() => {
    if (isLate()) throw new CassioError('CASSIO_TIMEOUT', 'the scan has waited too long for others')
    return read()
  })
}

/** The size of the pages that this node sends to others. */
export function pageBytesOf(ports: Pick<Ports, 'tuning'>): number {
  return tuningOf(ports).threshold('replica.page-bytes', PAGE_BYTES_MAX, 1024)
}

/**
 * One replica's part of a scan: its cells of the given partitions, in order, until the page is
 * full. Tombstones and expired cells are included, because another replica may still hold the older
 * values that they hide. With `omitsProven`, `tombstones` leaves out those for which no replica does.
 */
export async function readPage(
  store: CellStore,
  params: PageParams,
  { bytesMax = PAGE_BYTES_MAX, tombstones, isLate }: PageOptions = {},
): Promise<PackedPage> {
  const { partitions, afterKey, limit, keysOnly } = params
  const filter = params.omitsProven === true ? tombstones?.forPage() : undefined
  const cells = new CellPacker(limit, bytesMax, params.marksSerial)
  const ends: number[] = []
  let until: PackedPage['until']
  const wholeBytesMax = Math.min(params.wholeBytesMax ?? 0, WHOLE_BYTES_MAX)
  const mayGrowBy = (cell: Buffer, at: number) =>
    wholeBytesMax > 0 &&
    cells.bytes + packedSize(cell, at, keysOnly) <= bytesMax + wholeBytesMax &&
    shareCqlPartition(cellKey(cell, at), cellKey(cells.buffer, cells.lastAt)) &&
    !shareCqlPartition(cellKey(cell, at), afterKey)
  let last = -1
  const except = params.withHidden === true ? undefined : hiddenFrom(params)
  const wanted = { ...spanOf(params), partitions, afterKey, withoutValues: keysOnly, except }
  // The cells of a CQL statement must be seen together. Other keys have one cell each.
  const isSnapshot = params.withHidden === true
  await store.scanRange({ ...wanted, isSnapshot, isLate }, (cell, at, partition) => {
    if (filter?.omits(cell, at, partition) === true) return Visit.next
    const isTooLarge = cells.bytes + packedSize(cell, at, keysOnly) > bytesMax
    // The first cell is always returned, whatever its size.
    const isFull = cells.count >= limit || (cells.count > 0 && isTooLarge)
    if (isFull && !mayGrowBy(cell, at)) {
      until = { partition: last, afterKey: lastKeyOf(cells) }
      const isCut = wholeBytesMax > 0 && shareCqlPartition(until.afterKey, cellKey(cell, at))
      if (isCut) until = { ...until, isCut }
      return Visit.stop
    }
    invariant(partition >= last, 'a scan visits partitions in order')
    if (partition !== last) ends.push(partition, 0)
    last = partition
    cells.add(cell, at, keysOnly)
    ends[ends.length - 1] = cells.bytes
    if (cells.count < limit || wholeBytesMax > 0) return Visit.next
    until = { partition, afterKey: Buffer.from(cellKey(cell, at)) }
    return Visit.stop
  })
  return {
    cells: cells.finish(),
    ends: encodeEnds(ends),
    ...(until && { until }),
    ...filter?.finish(),
  }
}

/**
 * Like `readPage`, but in the order of keys over all partitions: the cells with the lowest keys
 * above `afterKey`. The page may have fewer cells than asked for even if there are more.
 */
export async function readPageByKey(
  store: CellStore,
  params: PageParams,
  { bytesMax = PAGE_BYTES_MAX, tombstones, isLate }: PageOptions = {},
): Promise<PackedPage> {
  const { partitions, afterKey, limit, keysOnly } = params
  const filter = params.omitsProven === true ? tombstones?.forPage() : undefined
  const { lower, upper } = spanOf(params)
  const above = afterKey && Buffer.concat([afterKey, Buffer.alloc(1)])
  const isAbove = above !== undefined && (lower === undefined || Buffer.compare(above, lower) > 0)
  const lowest = new LowestCells(limit, bytesMax, partitions.length, keysOnly, params.marksSerial)
  const except = hiddenFrom(params)
  const from = isAbove ? above : lower
  // Without this, each page would read one large value of every partition.
  const isPastEnd = (cell: Buffer, at: number) => lowest.isTooHigh(cell, at)
  const range = { partitions, lower: from, upper, withoutValues: keysOnly, except, isPastEnd }
  let index = 0
  await store.scanRange({ ...range, isLate }, (cell, at, partition) => {
    if (filter?.omits(cell, at, partition) === true) return Visit.next
    while (partitions[index]! < partition) index += 1
    lowest.enter(index)
    return lowest.offer(cell, at) ? Visit.next : Visit.nextPartition
  })
  const { cells, until } = lowest.finish()
  const ends = encodeEnds(cells.length > 0 ? [0, cells.length] : [])
  return {
    cells,
    ends,
    ...(until && { until: { partition: 0, afterKey: until } }),
    ...filter?.finish(),
  }
}

/**
 * Answers another node's request for a page.
 * @returns undefined if `method` is not a request for a page. @throws CassioError CASSIO_INVALID.
 */
export function answerPage(
  store: CellStore,
  method: string,
  params: unknown,
  options: PageOptions,
): Promise<PackedPage> | undefined {
  if (method !== 'page' && method !== 'page-by-key') return undefined
  const request = parsePageParams(params)
  const read = method === 'page' ? readPage : readPageByKey
  const bytesMax = Math.min(options.bytesMax ?? PAGE_BYTES_MAX, request.bytesMax ?? Infinity)
  return read(store, request, { ...options, bytesMax })
}

/** Validates the parameters that another node has sent. @throws CassioError CASSIO_INVALID. */
export function parsePageParams(params: unknown): PageParams {
  const page = params as Partial<PageParams> | null
  const isValid =
    Number.isInteger(page?.epoch) &&
    Array.isArray(page?.partitions) &&
    page.partitions.length > 0 &&
    page.partitions.every(
      (partition, i, all) =>
        Number.isInteger(partition) && partition >= 0 && (i === 0 || partition > all[i - 1]),
    ) &&
    Number.isInteger(page.wholeBytesMax ?? 0) &&
    (page.bytesMax === undefined || (Number.isInteger(page.bytesMax) && page.bytesMax >= 1)) &&
    Number.isInteger(page.limit) &&
    page.limit! >= 1 &&
    page.limit! <= PAGE_CELLS_MAX &&
    [page.afterKey, page.prefix, page.from, page.to].every(
      (each) => each === undefined || each instanceof Uint8Array,
    )
  if (!isValid) throw new CassioError('CASSIO_INVALID', 'the page request is malformed')
  return page as PageParams
}

/** The range of reserved keys that a scan skips. The scan's prefix determines the keyspace. */
function hiddenFrom(bounds: KeyBounds): ReturnType<typeof hiddenKeysOf> | undefined {
  if (wantsHiddenKeys(bounds)) return undefined
  return hiddenKeysOf(bounds.prefix === undefined ? 0 : keyspaceIdOfKey(bounds.prefix))
}

function lastKeyOf(cells: CellPacker): Buffer {
  return Buffer.from(cellKey(cells.buffer, cells.lastAt))
}

/** Encodes `PackedPage.ends`: pairs of a partition and the offset at which its cells end. */
export function encodeEnds(ends: readonly number[]): Buffer {
  const bytes = Buffer.allocUnsafe(ends.length * 4)
  ends.forEach((value, i) => void bytes.writeUInt32BE(value, i * 4))
  return bytes
}
