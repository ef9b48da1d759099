import { LAYOUT_OPTIONS } from './transfer/layout-options'
import type { Verb } from './verb'

export const sql: Verb = {
  name: 'sql',
  summary: 'query and change tables with SQL',
  operands: [
    { name: 'STATEMENT', optional: true },
    { name: 'PARAMETER', optional: true, many: true },
  ],
  options: [
    { name: 'follow', summary: 'print the changes of the result, until Ctrl-C' },
    { name: 'csv', summary: 'print CSV for spreadsheets' },
    { name: 'table', value: 'NAME=PREFIX', many: true, summary: 'read existing keys as a table' },
    { name: 'file', value: 'FILE', summary: 'read the statements from this file; - for stdin' },
    { name: 'schema', value: 'FILE', summary: 'replace the schema by the one in this file' },
    { name: 'plan', summary: 'with --schema or --import: only print what would change' },
    { name: 'drop', summary: 'with --schema: allow the removal of tables and columns' },
    { name: 'state', summary: "print the sizes of the tables in the node's view" },
    { name: 'batches', summary: 'run one large UPDATE or DELETE as many transactions' },
    { name: 'import', value: 'FILE', summary: 'add the rows of an SQLite file, a dump or CSV' },
    { name: 'dry-run', summary: 'with --import: the same as --plan, which lists bad rows' },
    { name: 'resume', summary: 'with --import: continue an interrupted import' },
    { name: 'replace', summary: 'with --import: overwrite rows that have the same key' },
    { name: 'into', value: 'TABLE', summary: "the table for CSV; default: the file's name" },
    { name: 'columns', value: 'NAMES', summary: 'the columns of CSV without a row of names' },
    ...LAYOUT_OPTIONS,
    { name: 'separator', value: 'CHARACTER', summary: 'the separator of CSV, if not detected' },
    { name: 'trim', summary: 'remove the spaces around the values of CSV' },
    { name: 'encoding', value: 'NAME', summary: 'the encoding of CSV or a dump, if not Unicode' },
  ],
  examples: [
    'sql --schema shop.sql',
    `sql "INSERT INTO items (id, name) VALUES (?, ?)" 7 lamp`,
    'sql "SELECT * FROM items" --follow',
    'sql --import shop.db',
    'sql --batches "DELETE FROM items WHERE id > ?" 1000',
    'sql --table users=user/ "SELECT count(*) FROM users"',
  ],
  notes:
    'Without a statement it prints the schema. Parameters fill the ? of a statement: a number or ' +
    'null is that value, any other word is text. Several statements that change rows, separated ' +
    'by semicolons, take effect together or not at all.',
  takesConsistency: false,
  endsInOrder: true,
  endsByInterrupt: true,
  run(call) {
    // Loaded lazily, so that other commands start faster.
    return (require('../sql/run-sql') as typeof import('../sql/run-sql')).runSql(call)
  },
}
