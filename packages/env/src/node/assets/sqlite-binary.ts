import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { readBuiltInBytes } from './built-in'

/** Defined by the bundler: the path of SQLite's file relative to the bundle. */
declare const SQLITE_FILE: string | undefined

/** Reads SQLite's official WebAssembly build. It is not cached. */
export function readSqliteBinary(): Uint8Array<ArrayBuffer> {
  return typeof SQLITE_FILE === 'string'
    ? readBuiltInBytes(join(__dirname, SQLITE_FILE))
    : new Uint8Array(readFileSync(require.resolve('@sqlite.org/sqlite-wasm/sqlite3.wasm')))
}
