import { stripVTControlCharacters } from 'node:util'
import Table from 'cli-table3'
import type { Style } from './style'

export interface Column {
  readonly title: string
  readonly align?: 'left' | 'right'
  /** Lets a narrow terminal drop this column. The column with the highest number goes first. */
  readonly spare?: number
}

/**
 * Renders a table without borders, with two spaces between columns. Wrapped rows are unreadable, so
 * on a narrow terminal the columns marked `spare` are left out. Pure.
 */
export function renderTable(
  columns: readonly Column[],
  rows: readonly (readonly string[])[],
  style: Style,
): string {
  const table = renderWhole(columns, rows, style)
  const isTooWide = table.split('\n').some((line) => visibleLength(line) > style.width)
  const spareMax = Math.max(...columns.map((column) => column.spare ?? 0))
  if (!isTooWide || spareMax === 0) return table
  const dropped = columns.findIndex((column) => column.spare === spareMax)
  const without = <Each>(all: readonly Each[]) => all.filter((_, i) => i !== dropped)
  return renderTable(without(columns), rows.map(without), style)
}

function visibleLength(line: string): number {
  return stripVTControlCharacters(line).length
}

function renderWhole(
  columns: readonly Column[],
  rows: readonly (readonly string[])[],
  style: Style,
): string {
  const table = new Table({
    chars: NO_RULES,
    colAligns: columns.map((column) => column.align ?? 'left'),
    style: { head: [], border: [], 'padding-left': 0, 'padding-right': 0, compact: true },
  })
  table.push(columns.map((column) => style.dim(column.title)))
  for (const row of rows) table.push([...row])
  return table
    .toString()
    .split('\n')
    .map((line) => line.trimEnd())
    .join('\n')
}

const NO_RULES = Object.freeze({
  top: '',
  'top-mid': '',
  'top-left': '',
  'top-right': '',
  bottom: '',
  'bottom-mid': '',
  'bottom-left': '',
  'bottom-right': '',
  left: '',
  'left-mid': '',
  mid: '',
  'mid-mid': '',
  right: '',
  'right-mid': '',
  middle: '  ',
})

/** Compares addresses so that ports sort by number: 9000 before 10000. */
export function compareAddresses(a: string, b: string): number {
  return a.localeCompare(b, 'en', { numeric: true })
}
