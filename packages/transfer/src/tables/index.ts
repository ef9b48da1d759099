/**
 * Exports a CQL table to CSV or JSON Lines, and imports such files.
 *
 * - `find-table.ts` reads the table's columns, and matches the names in a file to them.
 * - `write-rows.ts` turns rows into lines. `read-rows.ts` does the reverse, with `csv-rows.ts`,
 *   `read-value.ts` for nested values and `read-scalar.ts` for the rest.
 * - `export-rows.ts` and `import-rows.ts` send the requests, and save checkpoints.
 *
 * The command converts values itself. `SELECT JSON` turns NaN into null, and `INSERT JSON` accepts
 * values that are mistakes in a file, such as February 30.
 *
 * @see docs/guides/exports.md
 */
export { exportRows } from './export-rows'
export { findTable, type TableTransfer } from './find-table'
export { importRows } from './import-rows'
export { openRows } from './read-rows'
