import { C, type CApi } from './c-api'
import { I32, type WasmHost } from './host'

/**
 * Makes SQLite's quadratic functions interruptible. Their time grows with the product of two
 * argument lengths: `instr` on megabytes can take many minutes.
 *
 * The host can stop SQLite anywhere (metering.ts), but that breaks the WebAssembly instance, and
 * all tables would have to be loaded again. So a call with large arguments runs in a spare instance
 * without tables, and stopping the call breaks only the spare. Both instances have the same code,
 * so the results are the same.
 *
 * To redirect the calls, we patch the pointers in SQLite's own list of functions. Overriding them
 * with `sqlite3_create_function` would not do: small calls could no longer reach the built-in
 * function, and LIKE would no longer use indexes.
 */

/** An instance with an open database. */
export interface Instance {
  readonly host: WasmHost
  readonly c: CApi
  readonly db: number
}

const NAMES = 'instr replace like glob trim ltrim rtrim unhex json_patch jsonb_patch'.split(' ')
/** A call stays in the main instance up to this product of argument lengths (30 ms of work). */
const STEPS_IN_PLACE_MAX = 2 ** 23
/** The offsets, in 32-bit words, of the fields of `struct FuncDef` in sqliteInt.h. */
const FuncDef = { argumentCount: 0, flags: 1, call: 4, name: 8 } as const
const FLAG_BUILT_IN = 0x80_0000
/** SQLite's static data lies within this many bytes from the start of memory. */
const STATIC_BYTES = 1024 * 1024
const JSON_SUBTYPE = 74

/** @param isLate Whether the running statement is past its deadline; undefined if it has none. */
export function wrapSlowFunctions(
  main: Instance,
  open: () => Instance,
  isLate: () => boolean | undefined,
): void {
  const functions = new SlowFunctions(main, open, isLate)
  const bytes = main.host.heap.subarray(0, STATIC_BYTES)
  const words = new Uint32Array(bytes.buffer, 0, STATIC_BYTES / 4)
  for (const name of NAMES) {
    const definitions = definitionsOf(name, bytes, words)
    if (definitions.length === 0) throw new Error(`SQLite's function ${name} was not found`)
    for (const at of definitions) {
      words[at + FuncDef.call] = functions.wrap(name, words[at + FuncDef.call]!)
    }
  }
}

class SlowFunctions {
  /** Opened by the first large call. */
  private spare: Instance | undefined

  constructor(
    private readonly main: Instance,
    private readonly open: () => Instance,
    private readonly isLate: () => boolean | undefined,
  ) {}

  /** Returns a pointer to a wrapper for the built-in function at the pointer `builtIn`. */
  wrap(name: string, builtIn: number): number {
    const { c, host } = this.main
    const run = host.functionAt(builtIn)
    const argument = (list: number, i: number) => host.heap.readUInt32LE(list + 4 * i)
    const wrapper = (context: number, count: number, list: number) => {
      const steps =
        count < 2
          ? 0
          : c.sqlite3_value_bytes(argument(list, 0)) * c.sqlite3_value_bytes(argument(list, 1))
      const isLate = steps > STEPS_IN_PLACE_MAX ? this.isLate() : undefined
      if (isLate === undefined) run(context, count, list)
      else if (isLate) c.sqlite3_result_error_code(context, C.interrupt)
      else {
        const values = Array.from({ length: count }, (_, i) => argument(list, i))
        this.callInSpare(name, context, values)
      }
    }
    return host.pointerTo(wrapper, [I32, I32, I32], [])
  }

  private callInSpare(name: string, context: number, values: readonly number[]): void {
    this.spare ??= this.open()
    const { main, spare } = this
    const { c, host } = spare
    host.onTick = () => {
      if (this.isLate()) throw new Stop()
    }
    try {
      const sql = Buffer.from(`SELECT ${name}(${values.map(() => '?').join()})`)
      const out = c.sqlite3_malloc(4)
      let code = withCopy(spare, sql, (at) =>
        c.sqlite3_prepare_v2(spare.db, at, sql.length, out, 0),
      )
      const statement = host.heap.readUInt32LE(out)
      for (const [i, value] of values.entries()) code ||= this.bind(spare, statement, i + 1, value)
      code ||= c.sqlite3_step(statement)
      if (code === C.row) this.setResult(spare, context, c.sqlite3_column_value(statement, 0))
      else {
        const message = Buffer.from(host.text(c.sqlite3_errmsg(spare.db)))
        withCopy(main, message, (at) => main.c.sqlite3_result_error(context, at, message.length))
        main.c.sqlite3_result_error_code(context, code)
      }
      if (name === 'json_patch') main.c.sqlite3_result_subtype(context, JSON_SUBTYPE)
      c.sqlite3_finalize(statement)
      c.sqlite3_free(out)
    } catch (error) {
      this.spare = undefined
      if (!(error instanceof Stop)) throw error
      main.c.sqlite3_result_error_code(context, C.interrupt)
    }
  }

  /** Binds a value of the main instance to a statement of the spare one. */
  private bind(spare: Instance, statement: number, index: number, value: number): number {
    const [from, to] = [this.main.c, spare.c]
    const type = from.sqlite3_value_type(value)
    if (type === C.integer) {
      return to.sqlite3_bind_int64(statement, index, from.sqlite3_value_int64(value))
    }
    if (type === C.float) {
      return to.sqlite3_bind_double(statement, index, from.sqlite3_value_double(value))
    }
    if (type !== C.text && type !== C.blob) return C.ok
    const bytes = contentOf(this.main, value)
    if (bytes === undefined) return C.noMemory
    const bind = type === C.text ? to.sqlite3_bind_text : to.sqlite3_bind_blob
    return withCopy(spare, bytes, (at) => bind(statement, index, at, bytes.length, C.transient))
  }

  /** Copies the spare's result to the main instance. No wrapped function returns a float. */
  private setResult(spare: Instance, context: number, value: number): void {
    const [from, to] = [spare.c, this.main.c]
    const type = from.sqlite3_value_type(value)
    if (type === C.integer) to.sqlite3_result_int64(context, from.sqlite3_value_int64(value))
    if (type !== C.text && type !== C.blob) return
    const bytes = contentOf(spare, value)
    const set = type === C.text ? to.sqlite3_result_text : to.sqlite3_result_blob
    const code =
      bytes && withCopy(this.main, bytes, (at) => set(context, at, bytes.length, C.transient))
    if (bytes === undefined || code === C.noMemory) to.sqlite3_result_error_nomem(context)
  }
}

class Stop extends Error {}

/** Finds the `FuncDef` structs with this name. Returns their indexes in `words`. */
function definitionsOf(name: string, bytes: Buffer, words: Uint32Array): number[] {
  const found: number[] = []
  // The linker may have merged the name into the tail of a longer string, so try every match.
  const text = `${name}\0`
  for (let nameAt = bytes.indexOf(text); nameAt >= 0; nameAt = bytes.indexOf(text, nameAt + 1)) {
    for (let i = words.indexOf(nameAt); i >= 0; i = words.indexOf(nameAt, i + 1)) {
      const at = i - FuncDef.name
      const isBuiltIn = (words[at + FuncDef.flags]! & FLAG_BUILT_IN) !== 0
      if (isBuiltIn && words[at + FuncDef.argumentCount]! <= 3) found.push(at)
    }
  }
  return found
}

/** A text's or BLOB's bytes, valid until the next call into SQLite. Undefined: out of memory. */
function contentOf({ c, host }: Instance, value: number): Buffer | undefined {
  const at = c.sqlite3_value_blob(value)
  const length = c.sqlite3_value_bytes(value)
  return at === 0 && length > 0 ? undefined : host.heap.subarray(at, at + length)
}

/** Calls `use` with a copy of `bytes` in the instance. Returns its result, or `C.noMemory`. */
function withCopy({ c, host }: Instance, bytes: Buffer, use: (at: number) => unknown): number {
  const at = c.sqlite3_malloc(bytes.length + 1)
  if (at === 0) return C.noMemory
  host.heap.set(bytes, at)
  const code = use(at) as number | undefined
  c.sqlite3_free(at)
  return code ?? C.ok
}
