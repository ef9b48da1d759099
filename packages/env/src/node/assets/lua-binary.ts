import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { noteScripts } from '../v8/compile-when-busy'
import { readBuiltInBytes } from './built-in'

/** Defined by the bundler: the path of the interpreter's file relative to the bundle. */
declare const LUA_FILE: string | undefined

/** Reads the Lua 5.1 interpreter as WebAssembly. Each call reads the file again. */
export function readLuaBinary(): Uint8Array<ArrayBuffer> {
  noteScripts()
  return typeof LUA_FILE === 'string'
    ? readBuiltInBytes(join(__dirname, LUA_FILE))
    : new Uint8Array(readFileSync(require.resolve('wasmoon-lua5.1/dist/liblua5.1.wasm')))
}
