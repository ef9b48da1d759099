import type { Clock, Timers, Usage } from '@cassiopeia/env'
import { CassioError, CELL_HEADER_BYTES, compareKeyOf } from '@cassiopeia/protocol'
import { RangeFinder } from '../../memtable/range-finder'
import type { SkippingCursor } from '../../merge/cell-cursor'
import { SkippingMerge } from '../../merge/skipping-merge'
import type { StoreSettings } from '../../options'
import { Visit } from '../../store'
import type { BlockCache } from '../../table/block-cache'
import type { MemtableWithLog } from '../memtable-with-log'
import { InlineReads } from '../read/inline-reads'
import { distrusted } from '../store-errors'
import { StoreView } from '../store-view'
import type { TableSet } from '../versions/table-set'
import type { Version } from '../versions/version'
import { MemtableCursor } from './memtable-cursor'
import { PrefixFilters } from './prefix-filters'
import { keyAfter, RunCursor } from './run-cursor'
import { type ScanRange, ScanSpan } from './scan-span'
import { ScannedCells, ScanValues } from './scan-values'
import { TimeSlice } from './time-slice'

type OnCell = (cell: Buffer, at: number, partition: number, isKept: boolean) => Visit
type ScanOptions = Omit<ScanRange, 'partitions' | 'lower' | 'upper'>
/** Returns whether the scan continues after this error. */
type IsSkipped = (error: unknown) => boolean

/** Searching this share of a memtable's partitions costs less than one pass over all its keys. */
const NARROW_SHARE = 1 / 16

/** The cells that a scan reads. */
export interface ScanSource {
  readonly version: Version
  readonly memtables: readonly MemtableWithLog[]
  /** Memtables and tables with no stamp after this time are left out; -1 leaves out none. */
  readonly aboveMs: number
  readonly withoutTables?: boolean
}

export interface ScannerParts {
  readonly settings: Pick<StoreSettings, 'partitionOf' | 'partitions' | 'readInPlace'>
  readonly ports: { readonly timers: Timers; readonly clock: Clock; readonly usage?: Usage }
  readonly tables: TableSet
  readonly cache: BlockCache
  readonly memtables: readonly MemtableWithLog[]
}

/**
 * Runs scans: merges memtables and tables, and visits the newest version of each key in order. A
 * scan opens its cursors once, and they skip the partitions that have no cell in the scan's range.
 */
export class Scanner {
  private readonly inlineReads: InlineReads
  private readonly prefixFilters: PrefixFilters
  private running = 0
  private readonly whenIdle: (() => void)[] = []

  /**
   * @param check Throws when the store has been closed.
   * @param errorOf Converts an internal error to the error that a scan throws.
   * @param onSorted Called when sorting the memtables' partitions may have taken more memory.
   */
  constructor(
    private readonly parts: ScannerParts,
    private readonly check: () => void,
    private readonly errorOf: (error: unknown) => Error,
    private readonly onSorted: () => void,
  ) {
    this.inlineReads = new InlineReads(
      parts.ports.clock,
      parts.settings.readInPlace,
      parts.ports.usage,
    )
    this.prefixFilters = new PrefixFilters(parts.ports.timers, check)
  }

  /** See `CellStore`. */
  scan(
    from: number,
    to: number,
    afterKey: Buffer | undefined,
    visit: (cell: Buffer, at: number, partition: number, isKept: boolean) => boolean,
    keeps = false,
    skips?: Omit<ScanRange, 'partitions' | 'lower'>,
  ): Promise<void> {
    const onCell: OnCell = (cell, at, partition, isKept) =>
      visit(cell, at, partition, isKept) ? Visit.next : Visit.stop
    const span = ScanSpan.between(from, to, skips?.upper)
    return this.scanSpan(this.current, span, { ...skips, afterKey }, onCell, keeps)
  }

  /** See `CellStore`. */
  scanRange(range: ScanRange, visit: OnCell): Promise<void> {
    const { version, memtables } = range.view ?? this.current
    const source = { version, memtables, aboveMs: range.aboveMs ?? -1 }
    return this.scanSpan(source, ScanSpan.of(range), range, visit)
  }

  /**
   * Like `scanRange`, but reads only the memtables, in short turns.
   * @param floorsMs For each partition of the range: cells up to this time may be left out.
   */
  scanMemory(range: ScanRange, floorsMs: readonly number[], visit: OnCell): Promise<void> {
    const { memtables } = this.parts
    const partitions = range.partitions.filter((partition, i) =>
      memtables.some(({ memtable }) => memtable.mayHaveAbove(partition, floorsMs[i]!)),
    )
    const afterKey = partitions[0] === range.partitions[0] ? range.afterKey : undefined
    const changed = { ...range, partitions, afterKey, isBackground: true }
    const aboveMs = floorsMs.reduce((a, b) => Math.min(a, b))
    const source = { ...this.current, aboveMs, withoutTables: true }
    return this.scanSpan(source, ScanSpan.of(changed), changed, visit)
  }

  /** See `StorePin`. */
  scanPinned(source: ScanSource, range: ScanRange, visit: OnCell): Promise<void> {
    return this.scanSpan(source, ScanSpan.of(range), range, visit)
  }

  private get current(): ScanSource {
    const { tables, memtables } = this.parts
    return { version: tables.version, memtables, aboveMs: -1 }
  }

  private async scanSpan(
    source: ScanSource,
    span: ScanSpan,
    {
      afterKey,
      withoutValues,
      except,
      isPastEnd,
      isUnwanted,
      skipsDamage,
      isSnapshot,
      isBackground,
      isLate,
      view: given,
    }: ScanOptions,
    visit: OnCell,
    keeps = false,
  ): Promise<void> {
    this.check()
    if (span.isEmpty) return
    const { tables } = this.parts
    for (const partition of source.withoutTables ? [] : tables.damage.distrusted) {
      if (span.next(partition) === partition) throw distrusted()
    }
    const { version, aboveMs } = source
    const memtables = source.memtables.filter(
      ({ memtable }) => aboveMs < 0 || memtable.maxStampMs > aboveMs,
    )
    // A view of no partitions only retains the memtables and tables.
    const view = given ?? new StoreView(memtables, version, span.first, isSnapshot ? span.last : -1)
    this.running += 1
    const check = (): void => {
      this.check()
      if (isLate?.() === true)
        throw new CassioError('CASSIO_TIMEOUT', 'the scan has taken too long')
    }
    const slice = new TimeSlice(this.parts.ports.timers, check, isBackground)
    const isSkipped = skipsDamage ? (error: unknown) => tables.quarantineThrown(error) : undefined
    let merged: SkippingMerge | undefined
    try {
      const inMemory = await this.memoryCursors(span, view, isSnapshot === true, slice)
      const inTables = source.withoutTables ? [] : this.runCursors(span, source, slice, isSkipped)
      merged = new SkippingMerge([...inMemory, ...inTables])
      const values = new ScanValues(version, tables.values, this.inlineReads, slice, keeps)
      const valuesAboveMs = withoutValues ? Number.POSITIVE_INFINITY : aboveMs
      const cells = new ScannedCells(merged, inTables, inMemory.length, values, valuesAboveMs)
      const skips = { afterKey, except, isPastEnd, isUnwanted }
      await this.walk(span, skips, cells, slice, visit, isSkipped)
    } catch (error) {
      tables.quarantineThrown(error)
      throw this.errorOf(error)
    } finally {
      try {
        await merged?.close()
      } finally {
        if (given === undefined) view.release()
        this.running -= 1
        if (this.running === 0) for (const resolve of this.whenIdle.splice(0)) resolve()
      }
      this.onSorted()
    }
  }

  /** Resolves when no scan has a table open. Scans of a closed store end after their next read. */
  async idle(): Promise<void> {
    if (this.running > 0) await new Promise<void>((resolve) => this.whenIdle.push(resolve))
    await this.prefixFilters.making
  }

  private async memoryCursors(
    span: ScanSpan,
    view: StoreView,
    isSnapshot: boolean,
    slice: TimeSlice,
  ): Promise<SkippingCursor[]> {
    const { timers } = this.parts.ports
    const cursors: SkippingCursor[] = []
    for (const [i, mem] of view.memtables.entries()) {
      const { memtable, orders } = mem
      const cells = isSnapshot ? view.cells[i]! : memtable
      const wanted = await this.narrow(span, mem, slice)
      if (!wanted.isEmpty) cursors.push(new MemtableCursor(memtable, orders, wanted, timers, cells))
    }
    return cursors
  }

  /**
   * Restricts the span to the partitions in which the memtable has wanted keys. One pass over the
   * memtable in memory order takes a tenth of the time of searching each partition. When many keys
   * match, the pass stops early and costs little.
   */
  private async narrow(
    span: ScanSpan,
    { memtable, bounds }: MemtableWithLog,
    slice: TimeSlice,
  ): Promise<ScanSpan> {
    const isNarrow = span.width <= this.parts.settings.partitions * NARROW_SHARE
    if (!span.isBounded || span.isInOnePartition || isNarrow) return span
    const finder = new RangeFinder(memtable, bounds, span)
    while (finder.step()) await slice.next()
    return finder.foundMany ? span : span.within(finder.partitions(this.parts.settings.partitionOf))
  }

  /** Uses the scan's own `version`, because the store's tables may have changed during `narrow`. */
  private runCursors(
    span: ScanSpan,
    { version, aboveMs }: ScanSource,
    slice: TimeSlice,
    isSkipped: IsSkipped | undefined,
  ): RunCursor[] {
    const { cache } = this.parts
    return version.runs
      .flatMap((run) => run.above(aboveMs) ?? [])
      .filter(({ firstPartition, lastPartition }) => span.overlaps(firstPartition, lastPartition))
      .flatMap((run) => this.prefixFilters.narrow(run, span) ?? [])
      .map((run) => new RunCursor(run, span, cache, this.inlineReads, slice, isSkipped))
  }

  private async walk(
    span: ScanSpan,
    { afterKey, except, isPastEnd, isUnwanted }: ScanOptions,
    cells: ScannedCells,
    slice: TimeSlice,
    visit: OnCell,
    isSkipped: IsSkipped | undefined,
  ): Promise<void> {
    const { merged } = cells
    let isLoaded = merged.skipTo(span.first, startOf(span, afterKey))
    for (;;) {
      if (!isLoaded) {
        await merged.load()
        slice.check()
      }
      if (merged.ended) return
      if (slice.isOver) await slice.next()
      slice.spend(1)
      if (except !== undefined && isExcepted(merged, except)) {
        isLoaded = merged.skipTo(merged.partition, except.upper)
        continue
      }
      const isPast = isPastEnd?.(merged.buffer, merged.at) === true
      if (!isPast && isUnwanted?.(merged.buffer, merged.at) === true) {
        isLoaded = merged.advance()
        continue
      }
      try {
        const loading = isPast ? undefined : cells.open()
        if (loading !== undefined) {
          await loading
          slice.check()
        }
      } catch (error) {
        if (isSkipped?.(error) !== true) throw error
        isLoaded = merged.advance()
        continue
      }
      const step = isPast
        ? Visit.nextPartition
        : visit(cells.buffer, cells.at, merged.partition, cells.isKept)
      if (step === Visit.stop) return
      if (step === Visit.next) isLoaded = merged.advance()
      else {
        const partition = span.next(merged.partition + 1)
        if (partition < 0) return
        isLoaded = merged.skipTo(partition, span.lower)
      }
    }
  }
}

function isExcepted(
  { buffer, at }: SkippingMerge,
  { lower, upper }: NonNullable<ScanRange['except']>,
): boolean {
  // Quick test for most keys, which lie before the range.
  if (buffer[at + CELL_HEADER_BYTES]! < lower[0]!) return false
  return compareKeyOf(buffer, at, lower) >= 0 && compareKeyOf(buffer, at, upper) < 0
}

function startOf({ lower }: ScanSpan, afterKey: Buffer | undefined): Buffer {
  if (afterKey === undefined || Buffer.compare(afterKey, lower) < 0) return lower
  return keyAfter(afterKey)
}
