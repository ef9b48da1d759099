/**
 * Exports the SQLite wrapper without `SqlEngine`, so that the bundle of `cassio sql --import` need
 * not include the rest of this package. Other programs should not use this file.
 */
export { type Database, DatabaseError, quoted, type Statement } from './database'
export { openLocalDatabase } from './sqlite/sqlite-database'
