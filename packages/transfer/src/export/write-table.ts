import type { Progress } from '../common/progress'
import {
  type EntryInNotation,
  EXPIRES,
  fieldsOf,
  isPlainCell,
  KEY,
  MIXED_VALUE,
  TYPES,
  timeCell,
  typedCells,
  untypedText,
  VALUE,
} from '../formats/table-notation'
import type { ExportTarget } from './export-file'

/** The most columns for object fields. An object that needs more is written as JSON in one cell. */
const FIELDS_MAX = 250
/** Text is written in blocks of this size. */
const BLOCK_LENGTH = 1024 * 1024
/** Makes Excel recognise UTF-8. */
const BYTE_ORDER_MARK = '\ufeff'

export interface TableOptions {
  readonly separator: string
  readonly signal: AbortSignal
  readonly onProgress: (progress: () => Progress) => void
}

export interface TableTotals {
  readonly rows: number
  /** The length of the longest cell, in characters. */
  readonly longestCell: number
  /** Cells that got a leading apostrophe, so that spreadsheets do not take them for formulas. */
  readonly apostrophes: number
  /** The number of collections left out because they are too large for one value. */
  readonly omitted: number
  /** False if the export was interrupted. */
  readonly complete: boolean
}

/**
 * Writes entries as CSV. The entries are read twice, because the first pass finds the columns.
 *
 * @param read Returns the same entries each time.
 */
export async function writeTable(
  read: () => AsyncIterable<readonly EntryInNotation[]>,
  target: ExportTarget,
  { separator, signal, onProgress }: TableOptions,
): Promise<TableTotals> {
  // Semicolons imply a locale with decimal commas, where spreadsheets read 1.5 as a date.
  const layout = new TableLayout(separator === ';' ? ',' : '.')
  const totals = { rows: 0, longestCell: 0, apostrophes: 0, omitted: 0, complete: false }
  for await (const entries of read()) {
    if (signal.aborted) return totals
    for (const entry of entries) {
      if (entry.page === undefined) layout.add(entry)
      else if (entry.last === true) totals.omitted += 1
    }
  }
  let bytes = 0
  let text = BYTE_ORDER_MARK + lineOf(layout.header(), separator)
  const progress = (): Progress => ({
    keys: totals.rows,
    bytes,
    share: totals.rows / Math.max(1, layout.rows),
  })
  const write = async () => {
    const block = Buffer.from(text)
    text = ''
    bytes += block.length
    await target.write(block, { keys: totals.rows, bytes, crc: 0 })
  }
  for await (const entries of read()) {
    if (signal.aborted) return totals
    for (const entry of entries) {
      if (entry.page !== undefined) continue
      const cells = layout.cells(entry)
      for (const cell of cells) {
        totals.longestCell = Math.max(totals.longestCell, cell.length)
        if (layout.needsTypes && cell.length > 1 && cell.startsWith("'")) totals.apostrophes += 1
      }
      text += lineOf(cells, separator)
      totals.rows += 1
      if (text.length >= BLOCK_LENGTH) await write()
    }
    onProgress(progress)
  }
  await write()
  return { ...totals, complete: true }
}

/** Determines the columns that the entries need. `add` all entries before any other call. */
class TableLayout {
  rows = 0
  /** The number of entries that have each field. */
  private readonly fields = new Map<string, number>()
  private objects = 0
  private hasExpiry = false
  private isPlain = true
  private made: Layout | undefined

  constructor(private readonly decimal: '.' | ',') {}

  add({ key, value, expiresAtMs }: EntryInNotation): void {
    this.rows += 1
    this.hasExpiry ||= expiresAtMs !== undefined
    this.isPlain &&= isPlainCell(key)
    const fields = fieldsOf(value)
    const added = fields?.filter(([name]) => !this.fields.has(name)).length ?? 0
    if (fields === undefined || this.fields.size + added > FIELDS_MAX) {
      this.isPlain &&= isPlainCell(value)
      return
    }
    this.objects += 1
    for (const [name, notation] of fields) {
      this.fields.set(name, (this.fields.get(name) ?? 0) + 1)
      this.isPlain &&= isPlainCell(notation)
    }
  }

  /** Whether the table needs a `$types` column, which says how to read cells that are not text. */
  get needsTypes(): boolean {
    return this.layout.needsTypes
  }

  header(): string[] {
    const { columns, needsTypes } = this.layout
    if (!needsTypes) return [...columns]
    return [...columns, TYPES, ...(this.hasExpiry ? [EXPIRES] : [])]
  }

  cells({ key, value, expiresAtMs }: EntryInNotation): string[] {
    const { columns, hasFields, needsTypes } = this.layout
    const fields = hasFields ? fieldsOf(value) : undefined
    const untyped = untypedText(value)
    const parts = new Map<string, unknown>([[KEY, key]])
    if (fields?.every(([name]) => this.fields.has(name))) {
      for (const [name, notation] of fields) parts.set(name, notation)
    } else parts.set(hasFields ? MIXED_VALUE : VALUE, untyped ?? value)
    if (!needsTypes) return columns.map((name) => parts.get(name) as string)
    const cells = typedCells(columns, parts, untyped !== undefined, this.decimal)
    return this.hasExpiry ? [...cells, timeCell(expiresAtMs)] : cells
  }

  private get layout(): Layout {
    this.made ??= this.make()
    return this.made
  }

  private make(): Layout {
    const names = [...this.fields.keys()]
    // With only a field named `value`, the columns would look like those for non-object values.
    const hasFields = names.length > 1 || (names[0] ?? VALUE).toLowerCase() !== VALUE
    const isMixed = this.objects < this.rows
    const isSparse = [...this.fields.values()].some((count) => count < this.rows)
    return {
      hasFields,
      columns: hasFields ? [KEY, ...names, ...(isMixed ? [MIXED_VALUE] : [])] : [KEY, VALUE],
      needsTypes: !this.isPlain || this.hasExpiry || isSparse || (names.length > 0 && !hasFields),
    }
  }
}

interface Layout {
  /** Whether the fields of objects have columns of their own. */
  readonly hasFields: boolean
  /** The columns without `$types` and `$expires`. */
  readonly columns: readonly string[]
  readonly needsTypes: boolean
}

function lineOf(cells: readonly string[], separator: string): string {
  return `${cells.map((cell) => quoted(cell, separator)).join(separator)}\r\n`
}

/** Formats a line of a query's result. Null is an empty cell, and empty text is `""`. */
export function resultLine(cells: readonly (string | null)[]): string {
  return `${cells.map((cell) => (cell === null ? '' : quoted(cell, ',') || '""')).join()}\r\n`
}

/** Quotes a cell if it contains any common separator, since programs guess the file's separator. */
export function quoted(cell: string, separator: string): string {
  const isPlain = !/[",;|\t\r\n]|^\s|\s$/.test(cell) && !cell.includes(separator)
  return isPlain ? cell : `"${cell.replaceAll('"', '""')}"`
}
