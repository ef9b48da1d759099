/** The interpreter of Lua, for bundles. */
const { copyFileSync } = require('node:fs')
const { join } = require('node:path')

const PACKAGE = 'node_modules/wasmoon-lua5.1/package.json'

const BINARY = 'wasmoon-lua5.1/dist/liblua5.1.wasm'

const LUA_FILE = 'lua.wasm'

/** Puts the interpreter beside a bundle, which then does not hold it in memory. */
function copyLua(outdir) {
  copyFileSync(require.resolve(BINARY), join(outdir, LUA_FILE))
}

module.exports = {
  BINARY,
  copyLua,
  /** By this `packages/env/src/node/assets/lua-binary.ts` finds it. */
  define: { LUA_FILE: JSON.stringify(LUA_FILE) },
  external: [BINARY],
  luaInputs: [PACKAGE],
}
