import type { VerbOption } from '../verb'

/** The options that fit another program's file to an import of keys, SQL rows or CQL rows. */
export const LAYOUT_OPTIONS: readonly VerbOption[] = Object.freeze([
  { name: 'header', summary: 'with --columns: skip the first row, which has other names' },
  { name: 'rename', value: 'PAIRS', summary: 'rename columns or fields: _id=id,title=name' },
  { name: 'omit', value: 'NAMES', summary: 'leave out these columns or fields: __v,notes' },
  { name: 'null', value: 'TEXT', summary: "the cell of CSV that means null, such as '\\N'" },
])
