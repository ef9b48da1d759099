import { compareStamps, invariant, isLocalPartition, stampMs } from '@cassiopeia/protocol'
import type { ManifestTable } from '../../manifest/format'
import { compareBytes } from '../../memtable/key-bytes'
import type { PartitionSet } from '../../table/partition-set'
import { comparePositions, type Position } from '../../table/position'
import type { Table } from '../../table/table'
import { isLocalTable, TableKind } from '../../table/table-info'
import type { ValueFileId } from '../../values/value-file-id'
import type { ValueFile } from './value-files'

/** An open table with its entry in the manifest. */
export interface LiveTable {
  readonly entry: ManifestTable
  readonly table: Table
  /**
   * The partitions that were dropped after the table was written; undefined when there are none.
   */
  readonly hidden: PartitionSet | undefined
}

/** Tables that do not overlap, in order. A read searches at most one of them. */
export class SortedRun {
  readonly kind: TableKind
  readonly maxStamp: Buffer
  readonly maxStampMs: number
  private readonly hasLocal: boolean

  /** @param tables At least one, all of the same kind, in the order of their cells. */
  constructor(
    readonly number: number,
    readonly tables: readonly LiveTable[],
  ) {
    const [first] = tables
    invariant(first !== undefined, 'a run has tables')
    this.kind = first.entry.info.kind
    this.hasLocal = isLocalTable(tables.at(-1)!.entry)
    for (let i = 1; i < tables.length; i += 1) {
      const { info, after } = tables[i]!.entry
      const start =
        after !== undefined && comparePositions(after, info.first) >= 0 ? after : info.first
      const isAbove = comparePositions(tables[i - 1]!.entry.info.last, start) <= 0
      invariant(isAbove, 'the tables of a run are disjoint')
    }
    this.maxStamp = tables
      .map(({ entry }) => entry.info.maxStamp)
      .reduce((a, b) => (compareStamps(a, 0, b, 0) >= 0 ? a : b))
    this.maxStampMs = stampMs(this.maxStamp, 0)
  }

  /** The run with only the tables that have a stamp later than `ms`; undefined if none has. */
  above(ms: number): SortedRun | undefined {
    if (ms < 0) return this
    const tables = this.tables.filter(({ entry }) => stampMs(entry.info.maxStamp, 0) > ms)
    return tables.length === 0 ? undefined : new SortedRun(this.number, tables)
  }

  get firstPartition(): number {
    return this.tables[0]!.entry.info.first.partition
  }

  get lastPartition(): number {
    return this.tables.at(-1)!.entry.info.last.partition
  }

  /**
   * The only table that may hold the key `key[from..to)` of `partition`; undefined when none does.
   */
  find(partition: number, key: Buffer, from: number, to: number): Table | undefined {
    const { entry, table, hidden } = this.tables[this.indexOf(partition, key, from, to)]!
    if (hidden?.has(partition)) return undefined
    if (this.hasLocal && isLocalTable(entry) !== isLocalPartition(partition)) return undefined
    const { after } = entry
    if (after !== undefined && compareToPosition(after, partition, key, from, to) >= 0) {
      return undefined
    }
    return table
  }

  /** The index of the first table that ends at or above the key, or else of the last table. */
  indexOf(partition: number, key: Buffer, from: number, to: number): number {
    const { tables } = this
    let low = 0
    let high = tables.length - 1
    while (low < high) {
      const middle = (low + high) >>> 1
      if (compareToPosition(tables[middle]!.entry.info.last, partition, key, from, to) < 0) {
        low = middle + 1
      } else high = middle
    }
    return low
  }
}

/** Negative, 0 or positive when `position` is before, at or after the key. */
export function compareToPosition(
  position: Position,
  partition: number,
  key: Buffer,
  from: number,
  to: number,
): number {
  return (
    position.partition - partition ||
    compareBytes(position.key, 0, position.key.length, key, from, to)
  )
}

/**
 * The tables that are live at one moment, in the order in which reads search them: first the runs
 * of tombstones, then the runs of values, and within each kind the newest stamps first. Immutable;
 * each flush and each merge creates a new version.
 */
export class Version {
  readonly runs: readonly SortedRun[]
  /** Milliseconds of the largest stamp in any table; -1 without tables. */
  readonly maxStampMs: number
  /** Reference count: one for each scan or lookup, plus one while the version is current. */
  private users = 1

  /** @param onUnused Called once, when the version is neither current nor used. */
  constructor(
    readonly tables: readonly LiveTable[],
    private readonly onUnused: (version: Version) => void,
    /** All value files to which `tables` refer. */
    readonly valueFiles: ReadonlyMap<ValueFileId, ValueFile> = new Map(),
  ) {
    this.runs = runsOf(tables)
    this.maxStampMs = this.runs.reduce((max, run) => Math.max(max, run.maxStampMs), -1)
  }

  retain(): void {
    this.users += 1
  }

  release(): void {
    this.users -= 1
    if (this.users === 0) this.onUnused(this)
  }
}

function runsOf(tables: readonly LiveTable[]): SortedRun[] {
  const byRun = new Map<number, LiveTable[]>()
  for (const live of tables) {
    const list = byRun.get(live.entry.run)
    if (list === undefined) byRun.set(live.entry.run, [live])
    else list.push(live)
  }
  const runs = [...byRun].map(([number, list]) => new SortedRun(number, list.sort(compareTables)))
  return runs.sort(
    (a, b) =>
      Number(b.kind === TableKind.tombstones) - Number(a.kind === TableKind.tombstones) ||
      compareStamps(b.maxStamp, 0, a.maxStamp, 0),
  )
}

function compareTables({ entry: a }: LiveTable, { entry: b }: LiveTable): number {
  const byPartition = a.info.last.partition - b.info.last.partition
  return byPartition || Buffer.compare(a.info.last.key, b.info.last.key)
}
