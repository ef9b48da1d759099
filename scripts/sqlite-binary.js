/** SQLite's WebAssembly build, for bundles. */
const { copyFileSync } = require('node:fs')
const { join } = require('node:path')

const BINARY = '@sqlite.org/sqlite-wasm/sqlite3.wasm'
const FILE = 'sqlite.wasm'

module.exports = {
  BINARY,
  FILE,
  /** Puts it beside a bundle, which then does not hold it in memory. */
  copy: (outdir) => copyFileSync(require.resolve(BINARY), join(outdir, FILE)),
  /** `packages/env/src/node/sqlite-binary.ts` finds the file by this. */
  define: { SQLITE_FILE: JSON.stringify(FILE) },
  inputs: ['node_modules/@sqlite.org/sqlite-wasm/package.json'],
}
