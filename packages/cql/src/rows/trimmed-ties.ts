import {
  CassioError,
  CELL_HEADER_BYTES,
  CELL_STAMP_AT,
  compareStamps,
  isTombstone,
  isTrimmedCell,
  KeyMap,
  KeySet,
} from '@cassiopeia/protocol'
import { type CellContent, contentOfCell, timestampOfCell } from './cell-value'
import { isUnexpired } from './hides'
import type { Entry } from './row'
import { placeEndOf } from './row-key'

/** Thrown if trimmed cells cannot decide a tie. A retry succeeds once the replicas agree. */
export class UndecidedTie extends CassioError {
  constructor() {
    super('CASSIO_TIMEOUT', 'the replicas do not agree yet on two writes with one timestamp')
  }
}

/**
 * Checks that `reconcile` may choose between two cells of one key. In a tie of stamps, a trimmed
 * cell may lack the deciding bytes. That is harmless if the entries that both cells have are equal,
 * and the others are hidden.
 * @param around Lists of cells, among which are those that hide the omitted entries.
 * @param nowSeconds Entries that have expired by this time count as equal.
 * @throws UndecidedTie
 */
export function checkTie(
  a: Buffer,
  b: Buffer,
  around: readonly (readonly Buffer[])[],
  nowSeconds: number,
): void {
  if (isTombstone(a, 0) || isTombstone(b, 0)) return
  if (compareStamps(a, CELL_STAMP_AT, b, CELL_STAMP_AT) !== 0 || a.equals(b)) return
  const [x, y] = [contentOfCell(a), contentOfCell(b)]
  // A `RowCondenser` also omits entries, and marks its cells as swept.
  if (!isTrimmedCell(a) && !isTrimmedCell(b) && x.isSwept === y.isSwept) return
  const [own, others] = [valuesOf(x, nowSeconds), valuesOf(y, nowSeconds)]
  const isShared = (subject: string) => own.has(subject) && others.has(subject)
  let hidden: KeySet | undefined
  for (const entry of [...x.entries, ...y.entries]) {
    const subject = subjectOf(entry)
    if (isShared(subject)) {
      if (own.get(subject) !== others.get(subject)) throw new UndecidedTie()
    } else if (entry.kind === 'element' && isShared(`${entry.column}`)) {
      // Whole cells of one key have the same subjects, apart from the elements behind a clear.
      hidden ??= laterSubjects(a, around.flat())
      if (!hidden.has(subject)) throw new UndecidedTie()
    }
  }
}

/** Returns the subjects that have a higher timestamp than `cell` in its row. */
function laterSubjects(cell: Buffer, cells: readonly Buffer[]): KeySet {
  const rowOf = (each: Buffer) => each.subarray(CELL_HEADER_BYTES, placeEndOf(each))
  const subjects = new KeySet()
  for (const other of cells) {
    if (isTombstone(other, 0) || !rowOf(other).equals(rowOf(cell))) continue
    if (timestampOfCell(other) <= timestampOfCell(cell)) continue
    for (const entry of contentOfCell(other).entries) subjects.add(subjectOf(entry))
  }
  return subjects
}

/** A clear has the subject of its column. Paths that differ in their bytes count as different. */
export function subjectOf(entry: Entry): string {
  if (!('column' in entry)) return entry.kind
  if (entry.kind !== 'element') return `${entry.column}`
  return `${entry.column} ${entry.path.toString('latin1')}`
}

function valuesOf({ entries }: CellContent, nowSeconds: number): KeyMap<string> {
  const values = new KeyMap<string>()
  for (const entry of entries) values.set(subjectOf(entry), shownBy(entry, nowSeconds))
  return values
}

/** Returns a text that is equal for the entries of one subject that readers cannot tell apart. */
function shownBy(entry: Entry, nowSeconds: number): string {
  if (!('expiry' in entry)) return entry.kind === 'clear' && entry.isReplaced ? 'replaced' : ''
  const value = 'value' in entry ? entry.value?.toString('latin1') : ''
  const isLive = value !== undefined && isUnexpired(entry.expiry, nowSeconds)
  return isLive ? `${entry.expiry} ${value}` : ''
}
