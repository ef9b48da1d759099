/** SQLite's WebAssembly build, for bundles. */
const SQLITE_BINARY = '@sqlite.org/sqlite-wasm/sqlite3.wasm'

/** The name of its file beside a bundle. */
const SQLITE_FILE = 'sqlite.wasm'

module.exports = {
  SQLITE_BINARY,
  SQLITE_FILE,
  /** By this `packages/env/src/node/assets/sqlite-binary.ts` finds it. */
  sqliteDefine: { SQLITE_FILE: JSON.stringify(SQLITE_FILE) },
  sqliteInputs: ['node_modules/@sqlite.org/sqlite-wasm/package.json'],
}
