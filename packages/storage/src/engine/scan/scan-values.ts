import { CELL_STAMP_AT, cellWithoutValue, stampMs } from '@cassiopeia/protocol'
import type { SkippingMerge } from '../../merge/skipping-merge'
import { corruption } from '../../table/damage'
import {
  type CellLocation,
  clearReferenceFlag,
  isReference,
  locationFault,
  locationOf,
} from '../../values/reference'
import type { ValueFileId } from '../../values/value-file-id'
import { MISSING } from '../../values/value-source'
import type { InlineReads } from '../read/inline-reads'
import type { ValueFiles } from '../versions/value-files'
import type { Version } from '../versions/version'
import type { RunCursor } from './run-cursor'
import type { TimeSlice } from './time-slice'

/**
 * The most to read ahead when values lie in key order. With a larger limit, or with read-ahead in
 * the background, the buffers live so long that garbage collection takes half of the time.
 */
const AHEAD_BYTES_MAX = 128 * 1024
/** A scan counts its work in visited cells. Reading this many value bytes counts as one cell. */
const BYTES_PER_CELL = 2_048
const NO_MEMORY = Buffer.alloc(0)

/** The bytes that were read from a value file, from the offset `from` on. */
interface Window {
  readonly file: ValueFileId
  readonly from: number
  readonly memory: Buffer
  filled: number
}

const NOTHING: Window = { file: -1, from: 0, memory: NO_MEMORY, filled: 0 }

/**
 * Reads large values from value files for a scan. The values are not added to the cache, so that a
 * long scan does not evict everything else. Reads ahead where values are consecutive.
 */
export class ScanValues {
  /** The last cell that was found, valid until the next call. */
  buffer: Buffer = NO_MEMORY
  at = 0
  /** Whether `buffer` will never be overwritten, so that the caller may keep it. */
  isKept = false
  private window = NOTHING
  /** Memory of the previous window. */
  private spare: Buffer = NO_MEMORY
  /** The file offset at which the last cell ended, and how much to read at a time. */
  private end = 0
  private aheadBytes = 0

  constructor(
    private readonly version: Version,
    private readonly files: ValueFiles,
    private readonly inlineReads: InlineReads,
    private readonly slice: TimeSlice,
    /** Whether the caller keeps the cells, so that their memory must not be reused. */
    private readonly keeps: boolean,
  ) {}

  /**
   * Finds a cell in its value file, given the reference that a table holds in place of the cell.
   * @param table The table with the reference.
   * @param partition The partition of the key.
   * @returns a promise when the caller must wait until `buffer` has the cell.
   * @throws CassioError CASSIO_CORRUPT; the disk's own errors.
   */
  find(reference: Buffer, at: number, table: number, partition: number): Promise<void> | undefined {
    const location = locationOf(reference, at)
    this.slice.spend(location.bytes / BYTES_PER_CELL)
    if (this.takeCached(location)) return undefined
    const finish = (): void => {
      const fault = this.open(location)
      if (fault !== undefined) throw this.damaged(location, table, partition, fault)
    }
    const loading = this.holds(location) ? undefined : this.load(location)
    if (loading !== undefined) return loading.then(finish)
    finish()
    return undefined
  }

  /** Takes the cell from the cache, where a lookup may have put it after verifying it. */
  private takeCached(location: CellLocation): boolean {
    const file = this.version.valueFiles.get(location.file)!
    const entry = file.peek(location)
    if (entry === undefined) return false
    this.buffer = file.cache.buffers[entry]!
    this.at = file.cache.bases[entry]!
    this.isKept = false
    return true
  }

  private holds({ file, at, bytes }: CellLocation): boolean {
    const { window } = this
    return file === window.file && at >= window.from && at + bytes <= window.from + window.filled
  }

  /** Reads the cell. If it directly follows the previous cell, reads ahead too. */
  private load(location: CellLocation): Promise<void> | undefined {
    const { inlineReads } = this
    const file = this.files.open(location.file)
    if (file === undefined) {
      this.window = NOTHING
      return undefined
    }
    const follows = location.file === this.window.file && location.at === this.end
    this.aheadBytes = follows ? Math.min(AHEAD_BYTES_MAX, this.aheadBytes * 2) : location.bytes
    const window = this.begin(location.file, location.at, Math.max(location.bytes, this.aheadBytes))
    if (!inlineReads.isQuick) {
      return file.read(window.memory, location.at).then((filled) => this.take(window, filled))
    }
    inlineReads.time(
      () => this.take(window, file.readSync(window.memory, location.at)),
      window.memory.length,
    )
    return undefined
  }

  /** Takes memory for a new window, reusing the memory of an old window if possible. */
  private begin(file: ValueFileId, from: number, bytes: number): Window {
    const { spare } = this
    const isFree = !this.keeps && spare.length >= bytes
    if (isFree) this.spare = NO_MEMORY
    const memory = isFree ? spare.subarray(0, bytes) : Buffer.allocUnsafeSlow(bytes)
    return { file, from, memory, filled: 0 }
  }

  private take(window: Window, filled: number): void {
    window.filled = filled
    this.spare = Buffer.from(this.window.memory.buffer)
    this.window = window
  }

  /** @returns what is wrong with the cell; undefined when nothing is. */
  private open(location: CellLocation): string | undefined {
    const { window } = this
    if (window === NOTHING) return MISSING
    const at = location.at - window.from
    const cell = window.memory.subarray(at, at + location.bytes)
    const fault = locationFault(cell, Math.min(location.bytes, window.filled - at), location)
    this.buffer = window.memory
    this.at = at
    this.isKept = this.keeps
    this.end = location.at + location.bytes
    return fault
  }

  private damaged(location: CellLocation, table: number, partition: number, what: string): Error {
    const { at, bytes } = location
    const path = this.files.pathOf(location.file)
    return corruption(path, { table, at, bytes, what, partition })
  }
}

/** The cells that a scan's merge yields, with references to large values resolved. */
export class ScannedCells {
  buffer: Buffer = Buffer.alloc(0)
  at = 0
  /** Whether `buffer` will never be overwritten, so that the caller may keep it. */
  isKept = false

  /**
   * @param inTables The cursors over tables. In `merged`, they begin at index `firstInTables`.
   * @param valuesAboveMs Cells with stamps up to this time come without their large values.
   */
  constructor(
    readonly merged: SkippingMerge,
    private readonly inTables: readonly RunCursor[],
    private readonly firstInTables: number,
    private readonly values: ScanValues,
    private readonly valuesAboveMs: number,
  ) {}

  /** Opens the merge's current cell. @returns a promise when the caller must wait for it. */
  open(): Promise<void> | undefined {
    const { buffer, at } = this.merged
    this.buffer = buffer
    this.at = at
    this.isKept = false
    if (!isReference(buffer, at)) return undefined
    if (stampMs(buffer, at + CELL_STAMP_AT) <= this.valuesAboveMs) {
      this.buffer = cellWithoutValue(buffer, at)
      this.at = 0
      clearReferenceFlag(this.buffer, 0)
      return undefined
    }
    const { winnerIndex, partition } = this.merged
    const { table } = this.inTables[winnerIndex - this.firstInTables]!
    const loading = this.values.find(buffer, at, table, partition)
    if (loading !== undefined) return loading.then(() => this.takeValue())
    this.takeValue()
    return undefined
  }

  private takeValue(): void {
    this.buffer = this.values.buffer
    this.at = this.values.at
    this.isKept = this.values.isKept
  }
}
