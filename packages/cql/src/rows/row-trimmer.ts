import {
  CELL_STAMP_AT,
  compareStamps,
  isTombstone,
  isTrimmedCell,
  KeyMap,
  reconcile,
  stampText,
} from '@cassiopeia/protocol'
import { type CellPage, type CellRange, firstIndexWhere } from './cell-source'
import { type CellContent, contentOfCell, trimmedCell } from './cell-value'
import { isUnexpired, NEVER } from './hides'
import type { Entry } from './row'
import { keyEndOf, placeEndOf } from './row-key'
import { subjectOf } from './trimmed-ties'

/** The memory of an item of a map, beside the characters of its strings. */
const ITEM_BYTES = 80
const NO_BYTES = Buffer.alloc(0)

/**
 * Holds a replica's cells of one row in *trimmed* form: without tombstones, without the entries
 * that an entry with a higher timestamp hides, and without the bytes of expired values. Unlike
 * `RowCondenser` it needs no schema, follows writes, and leaves ties to the reader.
 *
 * Why the trimmed rows of different replicas can be merged key by key:
 *
 * - A reader takes a trimmed row only whole, from one answer. So for each omitted entry it gets
 *   one that hides it. That entry also hides what older cells of the same key have in its place.
 * - Nulls, deletions and expired entries stay, because they may hide another replica's entries.
 * - A trimmed cell has the stamp of the stored cell, and loses against it. So read repair finds
 *   that a replica with the stored cell lacks nothing, and copies the stored cell to the others.
 * - Trimmed cells cannot decide a tie of stamps, so the coordinator reads such keys again, whole.
 *   Other merges refuse to choose (`trimmed-ties.ts`).
 */
export class RowTrimmer {
  /** Set if a write's effect on the stored row is unknown. The trimmer is then useless. */
  isInDoubt = false
  private cellBytes = 0
  private subjectBytes = 0
  /** The cells, by the key's suffix within the row. Strings keep no page or pool in memory. */
  private cells = new KeyMap<string>()
  /** The highest timestamp for each result of `subjectOf`. */
  private readonly newest = new KeyMap<bigint>()
  /** The keys of `cells` in order; undefined if a cell has arrived since `compact`. */
  private sorted: string[] | undefined
  private nextExpiry = Number.POSITIVE_INFINITY
  /** The highest stamp of the sweep's changes. */
  private sweptStamp = ''

  /** @param passedSeconds Values expire by this time, until `compact` gives a later one. */
  constructor(private passedSeconds: number) {}

  get bytes(): number {
    return this.cellBytes + this.subjectBytes
  }

  /** Adds a stored cell, and keeps no view of it. @throws CqlError if its format is unknown. */
  add(cell: Buffer): void {
    const key = cell.toString('latin1', placeEndOf(cell), keyEndOf(cell))
    const content = isTombstone(cell, 0) ? undefined : contentOfCell(cell)
    if (content?.isSwept !== false && stampText(cell, CELL_STAMP_AT) > this.sweptStamp) {
      this.sweptStamp = stampText(cell, CELL_STAMP_AT)
    }
    const held = this.cellAt(key)
    if (held !== undefined) {
      const isTie = compareStamps(cell, CELL_STAMP_AT, held, CELL_STAMP_AT) === 0
      if (isTie && content !== undefined && isTrimmedCell(held)) {
        // The store has decided this tie by bytes that `held` may lack.
        this.isInDoubt ||= textOf(this.trimmed(cell, content)) !== textOf(this.trimmed(held))
        return
      }
      if (reconcile(cell, 0, held, 0) <= 0) return
      this.forget(contentOfCell(held))
    }
    if (content !== undefined) this.learn(content)
    this.put(key, content && this.trimmed(cell, content))
    this.sorted = undefined
  }

  /** Like `add`, for a cell that may have lost against a tombstone in the store. */
  addWritten(cell: Buffer): void {
    this.isInDoubt ||= !isTombstone(cell, 0) && stampText(cell, CELL_STAMP_AT) < this.sweptStamp
    this.add(cell)
  }

  /** Trims the cells that have arrived before the entries that hide them, or have expired since. */
  compact(passedSeconds: number): void {
    this.passedSeconds = passedSeconds
    if (this.sorted !== undefined && passedSeconds < this.nextExpiry) return
    this.nextExpiry = Number.POSITIVE_INFINITY
    for (const key of [...this.cells.keys()]) {
      const cell = this.cellAt(key)!
      const trimmed = this.trimmed(cell)
      if (trimmed !== cell) this.put(key, trimmed)
    }
    this.sorted = [...this.cells.keys()].sort()
  }

  /** Frees memory. All cells must be added again, and are then trimmed as they arrive. */
  dropCells(): void {
    this.cells = new KeyMap()
    this.cellBytes = 0
    this.sorted = undefined
  }

  /**
   * Reads forwards within the row, up to the first cell beyond `bytesMax`. Call `compact` first.
   * @param prefixBytes The length of the row's keys up to the end of their place.
   */
  page(range: CellRange, prefixBytes: number, bytesMax: number): CellPage {
    const sorted = this.sorted!
    const [from, to] = [range.lower, range.upper].map((bound) => {
      const rest = bound.toString('latin1', prefixBytes)
      return firstIndexWhere(sorted, (key) => key >= rest)
    })
    const cells: Buffer[] = []
    let bytes = 0
    for (const key of sorted.slice(from, to)) {
      if (cells.length === range.cellsMax || bytes > bytesMax) return { cells, isComplete: false }
      cells.push(this.cellAt(key)!)
      bytes += cells.at(-1)!.length
    }
    return { cells, isComplete: true }
  }

  private cellAt(key: string): Buffer | undefined {
    const text = this.cells.get(key)
    return text === undefined ? undefined : Buffer.from(text, 'latin1')
  }

  private put(key: string, cell: Buffer | undefined): void {
    const sizeOf = (each?: string | Buffer) => (each ? ITEM_BYTES + key.length + each.length : 0)
    this.cellBytes += sizeOf(cell) - sizeOf(this.cells.get(key))
    if (cell === undefined) this.cells.delete(key)
    else this.cells.set(key, cell.toString('latin1'))
  }

  private learn({ entries, timestamp }: CellContent): void {
    for (const entry of entries) {
      if (this.isHidden(entry, timestamp)) continue
      const subject = subjectOf(entry)
      if (!this.newest.has(subject)) this.subjectBytes += ITEM_BYTES + subject.length
      this.newest.set(subject, timestamp)
    }
  }

  /** An entry that the sweep has removed hides nothing any more. */
  private forget({ entries, timestamp }: CellContent): void {
    for (const subject of entries.map(subjectOf)) {
      if (this.newest.get(subject) !== timestamp) continue
      this.newest.delete(subject)
      this.subjectBytes -= ITEM_BYTES + subject.length
    }
  }

  private isHidden(entry: Entry, timestamp: bigint): boolean {
    const isBelow = (subject: string) => timestamp < (this.newest.get(subject) ?? NEVER)
    if (isBelow('delete') || isBelow(subjectOf(entry))) return true
    return entry.kind === 'element' && isBelow(`${entry.column}`)
  }

  /** @returns the cell itself if it loses nothing; undefined if it loses all entries. */
  private trimmed(cell: Buffer, content = contentOfCell(cell)): Buffer | undefined {
    const entries = content.entries
      .filter((entry) => !this.isHidden(entry, content.timestamp))
      .map((entry) => this.withoutExpiredValue(entry))
    if (entries.length === 0) return undefined
    const isSame = content.entries.every((entry, i) => entry === entries[i])
    return isSame ? cell : trimmedCell(cell, { ...content, entries })
  }

  /** Empties an expired value, and sets the earliest expiry so that no reader returns it. */
  private withoutExpiredValue(entry: Entry): Entry {
    if (!('value' in entry) || !entry.value?.length) return entry
    if (!isUnexpired(entry.expiry, this.passedSeconds))
      return { ...entry, value: NO_BYTES, expiry: 1 }
    if (entry.expiry !== 0) this.nextExpiry = Math.min(this.nextExpiry, entry.expiry)
    return entry
  }
}

function textOf(bytes: Buffer | undefined): string | undefined {
  return bytes?.toString('latin1')
}
