import { PARTITION_KEY_AT, partAtOf, TOKEN_END } from '@cassiopeia/cql'
import { ConcurrencyLimit, type Tuning } from '@cassiopeia/env'
import { BATCH_BYTES_MAX, type Slice } from '@cassiopeia/kv'
import {
  CassioError,
  CELL_HEADER_BYTES,
  cellKeyLength,
  cellSize,
  copyOf,
  isColocatedKey,
  KeyMap,
  readUint16,
} from '@cassiopeia/protocol'
import type { CellStore } from '@cassiopeia/storage'
import { FilteredRead, type FilteredReadParts, noteInZones } from './filtered-read'
import { TrimmedRows, type TrimmedRowsParts } from './trimmed-rows'
import { ZoneMap } from './zone-map'

/** The memory for the zones of all CQL partitions that are not being read. */
const ALL_ZONES_BYTES_MAX = 4 * 1024 * 1024
/** The memory for the zones of one CQL partition. A read may have to pass all these zones. */
const ZONES_BYTES_MAX = 512 * 1024
const ZONE_CELLS_MIN = 64
/** A read that keeps more bytes begins again as a large one, of which only a few run at a time. */
const SMALL_READ_BYTES = 32 * 1024
const LARGE_READS_MAX = 4

export interface FilteredSlicesParts extends TrimmedRowsParts {
  readonly store: FilteredReadParts['store'] & Pick<CellStore, 'observe'>
  readonly tuning: Tuning
  /** A read ends after this time. Its zones stay, so the next read gets further. */
  readonly timeoutMs: number
  /** Called with the number of cells that a read has passed in vain. */
  readonly onOmitted: (partition: number, cells: number) => void
}

/** A CQL partition whose writes are followed. */
interface Followed {
  readonly prefix: string
  readonly partition: number
  zones: ZoneMap
  readonly reads: Set<FilteredRead>
  /** Its share of `FilteredSlices.bytes`. */
  bytes: number
}

/**
 * Answers slices with filters on a replica (see `cell-rank.ts`). It keeps a `ZoneMap` for the CQL
 * partitions that were read last, and reports the store's writes to these maps and to each
 * `FilteredRead` in progress. So a replica passes deleted rows once, and not for each read.
 *
 * Rejected: skipping the blocks of SSTables by their highest stamps. A block may have a timestamp
 * far above its stamps, and the sweep's tombstones are newer than the delete that caused them.
 */
export class FilteredSlices {
  private readonly byPartition = new Map<number, KeyMap<Followed>>()
  /** The CQL partitions without reads, from the least recently used one. */
  private readonly idle = new Set<Followed>()
  private readonly largeReads = new ConcurrencyLimit(LARGE_READS_MAX)
  private bytes = 0
  private readonly bytesMax: number
  private readonly zonesBytesMax: number
  private readonly readParts: FilteredReadParts

  constructor(private readonly parts: FilteredSlicesParts) {
    const { store, tuning } = parts
    this.bytesMax = tuning.threshold('tables.all-zones-bytes', ALL_ZONES_BYTES_MAX, 4_096)
    this.zonesBytesMax = tuning.threshold('tables.zones-bytes', ZONES_BYTES_MAX, 1_024)
    const zoneCellsMin = tuning.threshold('tables.zone-cells', ZONE_CELLS_MIN, 1)
    const writtenBytesMax = tuning.threshold('tables.written-bytes', BATCH_BYTES_MAX, 1_024)
    this.readParts = { store, zoneCellsMin, writtenBytesMax, trimmed: new TrimmedRows(parts) }
  }

  /** @returns the encoded answer. @throws CassioError, also those of `CellStore.readRange`. */
  async read(slice: Slice, bytesMax: number): Promise<Buffer> {
    const { nowMs, timeoutMs, turns, onOmitted } = this.parts
    const prefix = prefixOf(slice)
    const deadlineMs = nowMs() + timeoutMs
    const pace = async (cells: number) => {
      turns.count(cells)
      while (turns.pause !== undefined) await turns.pause
      if (nowMs() < deadlineMs) return
      throw new CassioError('CASSIO_TIMEOUT', 'the deleted rows could not be passed in time')
    }
    const attempt = async (keptBytesMax: number) => {
      await pace(0)
      const followed = this.follow(slice.partition, prefix)
      const read = new FilteredRead(
        this.readParts,
        slice,
        prefix,
        followed.zones,
        pace,
        keptBytesMax,
      )
      followed.reads.add(read)
      try {
        return await read.answer(bytesMax)
      } finally {
        followed.reads.delete(read)
        if (followed.reads.size === 0) this.release(followed)
        onOmitted(slice.partition, read.omitted)
      }
    }
    let answer = await attempt(SMALL_READ_BYTES)
    while (answer === undefined) {
      answer = await this.largeReads.run(() => attempt(Number.POSITIVE_INFINITY))
    }
    return answer
  }

  /** The store calls this for every write while any CQL partition or trimmed row is followed. */
  onVisible(source: Buffer, at: number, partition: number): void {
    const keyAt = at + CELL_HEADER_BYTES
    if (!isColocatedKey(source, keyAt, keyAt + cellKeyLength(source, at))) return
    const byPrefix = this.byPartition.get(partition)
    const { trimmed } = this.readParts
    if (byPrefix === undefined && !trimmed.hasRowsIn(partition)) return
    const cell = source.subarray(at, at + cellSize(source, at))
    if (trimmed.hasRowsIn(partition)) trimmed.onWritten(cell)
    const followed = byPrefix?.get(cell.toString('latin1', CELL_HEADER_BYTES, partAtOf(cell)))
    if (followed === undefined) return
    noteInZones(followed.zones, followed.prefix, cell)
    if (followed.reads.size > 0) {
      const copy = copyOf(cell, 0, cell.length)
      for (const read of followed.reads) read.onWritten(copy)
    } else if (bytesOf(followed) > followed.bytes) this.release(followed)
  }

  /** Any cell of the partition may have changed, so its zones and running reads are outdated. */
  onIngested(partition: number): void {
    this.readParts.trimmed.outdate(partition)
    for (const followed of [...(this.byPartition.get(partition)?.values() ?? [])]) {
      followed.zones = new ZoneMap(this.zonesBytesMax)
      for (const read of followed.reads) read.giveUp()
      if (followed.reads.size === 0) this.forget(followed)
    }
  }

  private follow(partition: number, prefix: string): Followed {
    const byPrefix = this.byPartition.get(partition) ?? new KeyMap<Followed>()
    let followed = byPrefix.get(prefix)
    if (followed === undefined) {
      const zones = new ZoneMap(this.zonesBytesMax)
      followed = { prefix, partition, zones, reads: new Set(), bytes: 0 }
      byPrefix.set(prefix, followed)
      this.byPartition.set(partition, byPrefix)
      this.parts.store.observe(this)
    }
    this.idle.delete(followed)
    return followed
  }

  /** Counts the memory of a CQL partition without reads, and evicts what no longer fits. */
  private release(followed: Followed): void {
    this.bytes += bytesOf(followed) - followed.bytes
    followed.bytes = bytesOf(followed)
    if (followed.zones.isBlank) this.forget(followed)
    else this.idle.add(followed)
    for (const oldest of this.idle) {
      if (this.bytes <= this.bytesMax) break
      this.forget(oldest)
    }
  }

  private forget(followed: Followed): void {
    const { byPartition } = this
    const byPrefix = byPartition.get(followed.partition)!
    this.bytes -= followed.bytes
    this.idle.delete(followed)
    byPrefix.delete(followed.prefix)
    if (byPrefix.size === 0) byPartition.delete(followed.partition)
    if (byPartition.size === 0 && this.readParts.trimmed.isEmpty)
      this.parts.store.observe(undefined)
  }
}

function bytesOf({ prefix, zones }: Followed): number {
  return prefix.length + zones.bytes
}

/** Returns the prefix of the slice's CQL partition, in latin1. */
function prefixOf({ keys, ranges }: Slice): string {
  const first = ranges[0]!.lower
  const length = PARTITION_KEY_AT + readUint16(first, TOKEN_END)
  const prefix = first.toString('latin1', 0, length)
  const has = (key: Buffer) => key.length > length && key.toString('latin1', 0, length) === prefix
  const isWithin = ranges.every(({ lower, upper }) => has(lower) && has(upper))
  if (isWithin && keys.length === 0 && isColocatedKey(first)) return prefix
  throw new CassioError('CASSIO_INVALID', 'a slice with filters has ranges of one CQL partition')
}
