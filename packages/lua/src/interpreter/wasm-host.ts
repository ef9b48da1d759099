/**
 * Instantiates the Lua interpreter, and provides the system calls that its C library imports. None
 * of them gives access to files, the environment or the time, so a script can only compute.
 */

type Call = (...args: number[]) => number

export interface Exports {
  readonly memory: WasmMemory
  readonly __indirect_function_table: WasmTable
  readonly [name: string]: unknown
}

/** The error code ENOSYS: the function is not implemented. */
const ENOSYS = -52
const PAGE_BYTES = 64 * 1024
/** The value that is thrown to implement C's `longjmp`, with which Lua raises errors. */
const LONG_JUMP = Number.POSITIVE_INFINITY

/**
 * @param memoryBytesMax Beyond this size Lua runs out of memory. That ends the running script, but
 * nothing else.
 */
export function instantiate(module: WasmModule, memoryBytesMax: number): Exports {
  const refuse: Call = () => ENOSYS
  const known: Record<string, Call> = {
    invoke_vii: (index, a, b) => {
      const stack = call('stackSave')
      try {
        return (wasm.__indirect_function_table.get(index!) as Call)(a!, b!)
      } catch (error) {
        call('stackRestore', stack)
        if (error !== LONG_JUMP) throw error
        return call('setThrew', 1, 0)
      }
    },
    _emscripten_throw_longjmp: () => {
      throw LONG_JUMP
    },
    emscripten_memcpy_js: (to, from, bytes) => {
      new Uint8Array(wasm.memory.buffer).copyWithin(to!, from!, from! + bytes!)
      return 0
    },
    emscripten_resize_heap: (bytes) => {
      const { buffer } = wasm.memory
      const wanted = bytes! >>> 0
      if (wanted > memoryBytesMax) return 0
      wasm.memory.grow(Math.ceil((wanted - buffer.byteLength) / PAGE_BYTES))
      return 1
    },
    emscripten_date_now: () => 0,
    _emscripten_get_now_is_monotonic: () => 1,
    environ_sizes_get: (count, bytes) => {
      const view = new DataView(wasm.memory.buffer)
      view.setUint32(count!, 0, true)
      view.setUint32(bytes!, 0, true)
      return 0
    },
    environ_get: () => 0,
  }
  const imports: Record<string, Record<string, Call>> = {}
  for (const { module: from, name } of WebAssembly.Module.imports(module)) {
    imports[from] ??= {}
    imports[from][name] = known[name] ?? refuse
  }
  const wasm = new WebAssembly.Instance(module, imports).exports as Exports
  const call = (name: string, ...args: number[]) => (wasm[name] as Call)(...args)
  call('__wasm_call_ctors')
  return wasm
}

/**
 * Makes a JavaScript function callable from C.
 * @param parameters The number of its parameters, all 32-bit integers.
 * @returns its index in the WebAssembly function table, which C uses as the function pointer.
 */
export function addFunction(
  { __indirect_function_table: table }: Exports,
  parameters: number,
  hasResult: boolean,
  run: Call,
): number {
  const type = [
    0x60,
    parameters,
    ...new Array(parameters).fill(0x7f),
    ...(hasResult ? [1, 0x7f] : [0]),
  ]
  // A table takes only WebAssembly functions, so build a tiny module that re-exports `run`.
  const bytes = [
    ...[0, 0x61, 0x73, 0x6d, 1, 0, 0, 0],
    ...[1, type.length + 1, 1, ...type],
    ...[2, 7, 1, 1, 0x66, 1, 0x66, 0, 0],
    ...[7, 5, 1, 1, 0x66, 0, 0],
  ]
  const module = new WebAssembly.Module(new Uint8Array(bytes))
  const instance = new WebAssembly.Instance(module, { f: { f: run } })
  const index = table.grow(1)
  table.set(index, instance.exports.f)
  return index
}

/** The parts of `WebAssembly` that we use. Node's type definitions do not include them. */
export interface WasmModule {
  readonly isModule?: never
}

export interface WasmMemory {
  readonly buffer: ArrayBuffer
  grow(pages: number): number
}

export interface WasmTable {
  get(index: number): unknown
  set(index: number, value: unknown): void
  grow(count: number): number
}

interface Api {
  readonly Module: {
    new (bytes: Uint8Array): WasmModule
    imports(module: WasmModule): readonly { readonly module: string; readonly name: string }[]
  }
  readonly Instance: new (
    module: WasmModule,
    imports: object,
  ) => { readonly exports: Readonly<Record<string, unknown>> }
}

export const WebAssembly: Api = (globalThis as unknown as { readonly WebAssembly: Api }).WebAssembly

/** The functions of Lua and its C library that are called here. See Lua's manual, section 3. */
const NAMES = [
  ...(['malloc', 'free', 'luaL_newstate', 'luaL_openlibs', 'luaL_loadbuffer'] as const),
  ...(['luaL_ref', 'luaL_unref', 'luaL_where', 'luaL_checknumber', 'luaL_checklstring'] as const),
  ...(['luaL_argerror', 'luaL_typerror', 'luaL_error', 'lua_typename'] as const),
  ...(['lua_sethook', 'lua_gc', 'lua_error', 'lua_pcall', 'lua_call', 'lua_concat'] as const),
  ...(['lua_settop', 'lua_insert', 'lua_replace', 'lua_pushvalue', 'lua_checkstack'] as const),
  ...(['lua_pushnil', 'lua_pushnumber', 'lua_pushboolean', 'lua_pushlstring'] as const),
  ...(['lua_pushlightuserdata', 'lua_pushcclosure', 'lua_createtable', 'lua_tolstring'] as const),
  ...(['lua_tonumber', 'lua_next', 'lua_rawset', 'lua_rawseti', 'lua_rawgeti'] as const),
  ...(['lua_rawget', 'lua_setfenv', 'lua_gettable', 'lua_isnumber'] as const),
] as const

export type LuaApi = Readonly<Record<(typeof NAMES)[number], Call>>

export function apiOf(exports: Exports): LuaApi {
  return Object.fromEntries(NAMES.map((name) => [name, exports[name] as Call])) as LuaApi
}
