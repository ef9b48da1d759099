import { laterSchemaError } from '../common/errors'
import { Work } from '../common/work'
import type { Column, Table } from '../schema'
import { type CollectionType, joinCollection, joinParts, type Value } from '../types'
import { EntryReader } from './cell-value'
import { CellVersion, ElementVersion } from './cell-version'
import { comparePaths, type Deletion, deletedUpTo, NEVER } from './hides'
import type { LiveElement, LiveValue, RowContent } from './row'
import { ENTRY_CODES } from './shape'

/** The result of merging the cells of one row, or the static cells of a CQL partition. */
export interface MergedRow {
  /** Undefined if neither a marker nor a value is live. */
  readonly content: RowContent | undefined
  /** See `CellContent.clustering`. */
  readonly clustering: readonly Buffer[] | undefined
  /** The highest timestamp that is deleted, by the caller's delete or by one of the cells. */
  readonly deleted: bigint
  /** How many of the cells have an entry in `content`, or the live marker. */
  readonly usedCells: number
}

/** The entries of one column with elements. */
interface Elements {
  cleared: bigint
  readonly versions: ElementVersion[]
}

/**
 * Merges live cells by the rule of `hides.ts`. Leaves out the columns that were dropped.
 * Apart from sorting elements, the time is linear in the number of entries.
 * @param deleted The highest timestamp that deletes of ranges or of the CQL partition hide.
 * @throws CqlError `invalid` if sorting long numbers that are nearly equal takes too long.
 * @throws CassioError CASSIO_STALE_MAP: see `laterSchemaError`.
 */
export function mergeRow(
  table: Table,
  cells: readonly Buffer[],
  deleted: bigint,
  nowSeconds: number,
): MergedRow {
  const readers: EntryReader[] = new Array(cells.length)
  let upTo = deleted
  for (let i = 0; i < cells.length; i += 1) {
    const reader = new EntryReader(cells[i]!)
    if (reader.isAtDelete && reader.timestamp > upTo) upTo = reader.timestamp
    readers[i] = reader
  }
  const left = upTo === NEVER ? readers : readers.filter(({ timestamp }) => timestamp > upTo)
  const row = new RowMerge(upTo, nowSeconds)
  if (left.length > 0) row.merge(table, left)
  return row
}

/** Returns the serialized value of a static or regular column. Elements are joined. */
export function columnValue(column: Column, content: RowContent | undefined): Value {
  const found = content?.[column.index]
  if (found === undefined) return null
  if (!Array.isArray(found)) return (found as LiveValue).value
  const { type } = column
  const elements = found as readonly LiveElement[]
  if (type.kind === 'user') {
    const parts: Value[] = type.parts.map(() => null)
    for (const { path, value } of elements) {
      if (path.readUInt16BE(0) >= parts.length) throw laterSchemaError()
      parts[path.readUInt16BE(0)] = value
    }
    return joinParts(parts)
  }
  const items: Buffer[] = []
  for (const { path, value } of elements) {
    if (type.kind !== 'list') items.push(path)
    if (type.kind !== 'set') items.push(value)
  }
  return joinCollection(type as CollectionType, items)
}

class RowMerge implements MergedRow {
  content: RowContent | undefined = undefined
  clustering: readonly Buffer[] | undefined = undefined
  usedCells = 0

  constructor(
    readonly deleted: bigint,
    private readonly nowSeconds: number,
  ) {}

  /** @param readers Of the cells that no delete hides. */
  merge(table: Table, readers: readonly EntryReader[]): void {
    const content: (CellVersion | ElementVersion[] | undefined)[] = new Array(table.columns.length)
    let marker: CellVersion | undefined
    let collections: Map<Column, Elements> | undefined
    for (const reader of readers) {
      while (reader.next()) {
        if (reader.code === ENTRY_CODES.marker) {
          marker = winnerOf(new CellVersion(reader), marker)
          continue
        }
        const column = table.columnsByNumber.get(reader.column)
        if (column === undefined) {
          if (reader.column > table.lastNumber) throw laterSchemaError()
          continue
        }
        if (reader.code === ENTRY_CODES.value) {
          const held = content[column.index] as CellVersion | undefined
          content[column.index] = winnerOf(new CellVersion(reader), held)
        } else {
          collections ??= new Map()
          addToCollection(collections, column, reader)
        }
      }
    }

    this.keeps(marker)
    for (let index = 0; index < content.length; index += 1) {
      if (!this.keeps(content[index] as CellVersion | undefined)) content[index] = undefined
    }
    if (collections !== undefined) {
      const work = new Work()
      for (const [column, elements] of collections) {
        // The entries of a single cell are sorted, and do not hide each other.
        const winners =
          readers.length === 1 ? elements.versions : winningElements(column, elements, work)
        const live = winners.filter((winner) => this.keeps(winner))
        if (live.length > 0) content[column.index] = live
      }
    }
    if (this.usedCells > 0) this.content = content
  }

  /** Returns whether a winner is live. If so, its cell counts as used. */
  private keeps(winner: CellVersion | undefined): boolean {
    if (winner === undefined || !winner.isLive(this.nowSeconds)) return false
    const { source } = winner
    if (source.isUsed) return true
    source.isUsed = true
    // A live cell provides the clustering, so that the sweep of a hidden cell does not change it.
    if (this.usedCells === 0) this.clustering = source.clustering
    this.usedCells += 1
    return true
  }
}

/** Adds the reader's current entry, which is an element or a clear. */
function addToCollection(all: Map<Column, Elements>, column: Column, reader: EntryReader): void {
  let elements = all.get(column)
  if (elements === undefined) {
    elements = { cleared: NEVER, versions: [] }
    all.set(column, elements)
  }
  if (reader.code === ENTRY_CODES.element) elements.versions.push(new ElementVersion(reader))
  else {
    const upTo = deletedUpTo(reader.entry() as Deletion, reader.timestamp)
    if (upTo > elements.cleared) elements.cleared = upTo
  }
}

/** Returns the winning version of each element that is not cleared, in the order of the paths. */
function winningElements(
  column: Column,
  { cleared, versions }: Elements,
  work: Work,
): ElementVersion[] {
  const sorted = versions
    .filter(({ timestamp }) => timestamp > cleared)
    .sort((a, b) => comparePaths(column, a.path, b.path, work))
  const winners: ElementVersion[] = []
  for (const version of sorted) {
    const last = winners.at(-1)
    const isSame = last && comparePaths(column, last.path, version.path, work) === 0
    if (isSame) winners[winners.length - 1] = winnerOf(version, last)
    else winners.push(version)
  }
  return winners
}

function winnerOf<Kind extends CellVersion>(a: Kind, b: Kind | undefined): Kind {
  return a.beats(b) ? a : b!
}
