/**
 * Imports an SQLite file, a dump or a CSV file into the cluster's SQL tables, in three steps.
 *
 * 1. `load-file.ts` loads the whole file into an in-memory SQLite database, the `Staging`. So
 *    SQLite itself parses the SQL and converts the values, and a mistake in the file is found
 *    before anything is written. Needing all rows in memory is no new limit: a node must hold them
 *    in memory too.
 * 2. `plan-import.ts` decides which tables and columns get the rows, and what the schema lacks.
 * 3. `copy-rows.ts` inserts the staged rows into the cluster, each with its primary key.
 *
 * `import-sql.ts` runs the steps, and `statements.ts` splits a dump into statements.
 */
export { importSql, type SqlImportTotals } from './import-sql'
