import { short } from '@cassiopeia/protocol'
import type { Oddities } from './oddities'
import { invalid } from './open-input'

/** Turns the lines of a table into rows by the names of its columns. Pure. */
export class Columns {
  private constructor(
    /** Without surrounding spaces; empty for a column without a name. */
    readonly names: readonly string[],
    private readonly oddities: Oddities,
  ) {}

  /** @throws CassioError CASSIO_INVALID for two columns with the same name. */
  static of(cells: readonly string[], location: string, oddities: Oddities): Columns {
    const names = cells.map((name) => name.trim())
    if (cells.length > 1 && cells.slice(1).every((name) => /^ +\S/.test(name))) {
      oddities.add(SPACES_BEFORE)
    }
    // Spreadsheets leave separators behind where a column was deleted.
    while (names.at(-1) === '') names.pop()
    const twice = names.find((name, i) => name !== '' && names.indexOf(name) !== i)
    if (twice === undefined) return new Columns(names, oddities)
    throw invalid(
      `${location} has two columns named ${JSON.stringify(twice)}`,
      'Give each column a different name.',
    )
  }

  /**
   * The cells by column name. Missing cells at the end are empty, as Excel and Outlook leave them
   * out.
   *
   * @throws CassioError CASSIO_INVALID for a cell without a column.
   */
  row(cells: readonly string[], location: string): Record<string, string> {
    const { names } = this
    const surplus = cells.slice(names.length).find((cell) => cell !== '')
    if (surplus !== undefined) {
      throw invalid(
        `${location} has ${cells.length} values for ${names.length} columns; ${short(surplus)} has no column`,
        'Put quotes around values that contain separators, check --separator, and ' +
          'remove any lines above the column names.',
      )
    }
    if (cells.length < names.length) this.oddities.shortRow(location)
    const row: [name: string, cell: string][] = []
    for (let i = 0; i < names.length; i += 1) {
      const cell = cells[i] ?? ''
      if (names[i] !== '') row.push([names[i]!, cell])
      else if (cell !== '') row.push(this.unnamed(cell, i, location))
    }
    return Object.fromEntries(row)
  }

  /**
   * A column without name and values is ignored. One with values is usually the first, which
   * numbers the rows.
   */
  private unnamed(cell: string, i: number, location: string): [name: string, cell: string] {
    if (this.names.indexOf('') === this.names.lastIndexOf('')) return ['', cell]
    throw invalid(
      `${location}: ${short(cell)} is in column ${i + 1}, which has no name`,
      'Name the column in the first row, or remove it.',
    )
  }
}

const SPACES_BEFORE =
  'The table has a space after each separator, and it became part of the values. --trim removes such spaces.'
