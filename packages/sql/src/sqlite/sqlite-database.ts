import { isUtf8 } from 'node:buffer'
import { readSqliteBinary } from '@cassiopeia/env'
import type { SqlValue } from '@cassiopeia/protocol'
import {
  Action,
  type Database,
  DatabaseError,
  type Failure,
  type Guard,
  Real,
  type Statement,
} from '../database'
import { SQL_BYTES_MAX, VALUE_BYTES_MAX } from '../options'
import type { SqlPorts } from '../ports'
import { C, type CApi } from './c-api'
import { compile, I32, I64, WasmHost } from './host'
import { type Instance, wrapSlowFunctions } from './slow-functions'

/** `Guard.isLate`, the check of a statement's deadline, is polled after this many VM steps. */
const PROGRESS_STEPS = 200
/** Values up to this size are bound without an allocation. */
const SCRATCH_BYTES = 16 * 1024
/** Limits a result row. SQLite limits only values, and every column may repeat a large one. */
const ROW_BYTES_MAX = 4 * VALUE_BYTES_MAX
const LIMITS = [
  [C.limitLength, VALUE_BYTES_MAX],
  [C.limitSqlLength, 2 * SQL_BYTES_MAX],
  // SQLite recurses over expressions and compound SELECTs, and its stack is small.
  [C.limitExpressionDepth, 200],
  [C.limitCompoundSelect, 100],
  [C.limitProgramLength, 1_000_000],
  [C.limitAttached, 0],
  // SQLite recurses over the wildcards of a pattern.
  [C.limitLikePattern, 1_000],
] as const
const FAILURES: Readonly<Record<number, Failure>> = {
  [C.interrupt]: 'late',
  [C.noMemory]: 'memory',
  [C.tooBig]: 'size',
  [C.auth]: 'denied',
}

/**
 * Returns a function that opens databases. Each database has its own WebAssembly instance, so the
 * garbage collector frees its memory.
 */
export function sqliteOpener(binary: Uint8Array, ports: SqlPorts): () => Database {
  const module = compile(binary)
  return () => new SqliteDatabase(() => openInstance(new WasmHost(module, ports)))
}

/** Opens a database for a user's own file, with virtual tables and statements of any length. */
export function openLocalDatabase(ports: SqlPorts): Database {
  const module = compile(readSqliteBinary())
  return new SqliteDatabase(() => openInstance(new WasmHost(module, ports)), true)
}

function openInstance(host: WasmHost): Instance {
  const c = host.exports as unknown as CApi
  c.sqlite3_initialize()
  const at = c.sqlite3_malloc(16)
  host.heap.write(':memory:\0', at + 4)
  c.sqlite3_open_v2(at + 4, at, C.openReadWriteCreate, 0)
  const db = host.heap.readUInt32LE(at)
  for (const [limit, value] of LIMITS) c.sqlite3_limit(db, limit, value)
  return { host, c, db }
}

class SqliteDatabase implements Database {
  isBroken = false
  private readonly host: WasmHost
  private readonly c: CApi
  private readonly db: number
  private readonly scratch: number
  /** Memory for SQLite's out parameters. */
  private readonly out: number
  private guard: Guard | undefined
  /** Whether SQLite is compiling or running a statement. */
  private isEntered = false
  /** An error from the guard's `onChange`. Throwing it at once would unwind SQLite's stack. */
  private thrown: unknown

  constructor(open: () => Instance, isLocal = false) {
    const instance = open()
    const { host, c, db } = instance
    this.host = host
    this.c = c
    this.db = db
    this.scratch = c.sqlite3_malloc(SCRATCH_BYTES)
    this.out = c.sqlite3_malloc(8)
    c.sqlite3__wasm_db_config_ip(db, C.configDefensive, 1, 0)
    // The plan, and so the tables that a statement opens, must not depend on its parameters.
    c.sqlite3__wasm_db_config_ip(db, C.configStablePlans, 1, 0)
    if (isLocal) c.sqlite3_limit(db, C.limitSqlLength, 2 ** 30)
    // Removes dbstat, sqlite_dbpage, bytecode, sqlite_stmt, fts5 and rtree.
    else c.sqlite3_drop_modules(db, 0)
    this.run('PRAGMA auto_vacuum = NONE')
    this.run('PRAGMA temp_store = MEMORY')
    this.run('PRAGMA foreign_keys = OFF')
    this.installCallbacks()
    wrapSlowFunctions(instance, open, () => this.guard?.isLate())
    host.onTick = () => this.stopIfLate()
  }

  get isInTransaction(): boolean {
    return !this.isBroken && this.c.sqlite3_get_autocommit(this.db) === 0
  }

  get changes(): number {
    return this.c.sqlite3_changes(this.db)
  }

  get clockReads(): number {
    return this.host.clockReads
  }

  get heapBytes(): number {
    return this.host.heap.length
  }

  guarded<Result>(guard: Guard, run: () => Result): Result {
    this.guard = guard
    this.host.heapBytesMax = guard.heapBytesMax
    // Otherwise last_insert_rowid() would reveal the key of another caller's row.
    this.c.sqlite3_set_last_insert_rowid(this.db, 0n)
    try {
      return run()
    } finally {
      this.guard = undefined
      this.host.heapBytesMax = Number.POSITIVE_INFINITY
    }
  }

  run(sql: string, values: readonly SqlValue[] = []): SqlValue[][] {
    const statement = this.prepare(sql)
    const rows: SqlValue[][] = []
    try {
      statement.each(values, (row) => rows.push(row))
    } finally {
      statement.free()
    }
    return rows
  }

  load(parts: readonly Uint8Array[]): void {
    const { c, db, host } = this
    const bytes = parts.reduce((sum, part) => sum + part.length, 0)
    const start = c.sqlite3_malloc(bytes)
    if (start === 0) throw new DatabaseError('memory', 'out of memory')
    let at = start
    for (const part of parts) {
      host.heap.set(part, at)
      at += part.length
    }
    const size = BigInt(bytes)
    const code = this.enter(() =>
      c.sqlite3_deserialize(db, 0, start, size, size, C.deserializeReadOnly),
    )
    if (code !== C.ok) throw this.error(code)
  }

  prepare(sql: string): Statement {
    const { c, db, host, out } = this
    const code = this.withBytes(sql, (at, bytes) =>
      this.enter(() => c.sqlite3_prepare_v2(db, at, bytes, out, 0)),
    )
    if (code !== C.ok) throw this.error(code)
    let at = host.heap.readUInt32LE(out)
    const list = <Item>(length: number, item: (index: number) => Item) =>
      Array.from({ length }, (_, i) => item(i))
    const columns = list(c.sqlite3_column_count(at), (i) => host.text(c.sqlite3_column_name(at, i)))
    const parameters = list(c.sqlite3_bind_parameter_count(at), (i) =>
      host.text(c.sqlite3_bind_parameter_name(at, i + 1)),
    )
    return {
      columns,
      parameters,
      origins: () =>
        list(columns.length, (i) => {
          const table = host.text(c.sqlite3_column_table_name(at, i))
          if (table === '') return undefined
          return [table, host.text(c.sqlite3_column_origin_name(at, i))] as const
        }),
      each: (values, onRow) => this.each(at, parameters.length, values, onRow),
      iterate: () => this.iterate(at),
      free: () => {
        if (!this.isBroken) c.sqlite3_finalize(at)
        at = 0
      },
    }
  }

  private each(
    statement: number,
    parameterCount: number,
    values: readonly (SqlValue | Real)[],
    onRow: ((row: SqlValue[]) => void) | undefined,
  ): void {
    const { c } = this
    const step = () => c.sqlite3_step(statement)
    try {
      for (let i = 0; i < parameterCount; i += 1) {
        const code = this.bind(statement, i + 1, values[i] ?? null)
        if (code !== C.ok) throw this.error(code)
      }
      for (;;) {
        const code = this.enter(step)
        if (this.thrown !== undefined) throw this.thrown
        if (code === C.done) return
        if (code !== C.row) throw this.error(code)
        onRow?.(this.readRow(statement))
      }
    } finally {
      this.thrown = undefined
      if (!this.isBroken) {
        c.sqlite3_reset(statement)
        c.sqlite3_clear_bindings(statement)
      }
    }
  }

  private *iterate(statement: number): Generator<SqlValue[]> {
    for (;;) {
      const code = this.enter(() => this.c.sqlite3_step(statement))
      if (code === C.done) return
      if (code !== C.row) throw this.error(code)
      yield this.readRow(statement, true)
    }
  }

  private readRow(statement: number, isExact = false): SqlValue[] {
    const { c } = this
    const row: SqlValue[] = []
    const count = c.sqlite3_column_count(statement)
    let bytes = 0
    for (let i = 0; i < count; i += 1) {
      const value = this.read(c.sqlite3_column_value(statement, i), isExact)
      if (typeof value === 'string' || value instanceof Uint8Array) bytes += value.length
      if (bytes > ROW_BYTES_MAX) throw new DatabaseError('size', 'a row is too large')
      row.push(value)
    }
    return row
  }

  /** Calls into SQLite. A trap or a stack overflow leaves its memory in an unknown state. */
  private enter(call: () => number): number {
    if (this.isBroken) throw new DatabaseError('other', 'SQLite has failed in an earlier statement')
    this.isEntered = true
    try {
      return call()
    } catch (error) {
      this.isBroken = true
      if (error instanceof DatabaseError) throw error
      throw new DatabaseError('other', `SQLite has failed: ${(error as Error).message}`)
    } finally {
      this.isEntered = false
    }
  }

  /**
   * Stops a statement that is past its deadline, if its steps are too slow for the progress handler
   * to do so. This first interrupts SQLite, which then stops before the next row. If the statement
   * still runs when `Guard.isOverdue` turns true, this throws, which breaks the database.
   */
  private stopIfLate(): void {
    const { guard } = this
    if (!this.isEntered || !guard?.isLate()) return
    if (guard.isOverdue()) throw new DatabaseError('late', 'interrupted')
    this.c.sqlite3_interrupt(this.db)
  }

  private bind(statement: number, index: number, value: SqlValue | Real): number {
    const { c } = this
    if (value === null) return c.sqlite3_bind_null(statement, index)
    if (typeof value === 'bigint') return c.sqlite3_bind_int64(statement, index, value)
    if (typeof value === 'number') {
      if ((value | 0) === value) return c.sqlite3_bind_int(statement, index, value)
      if (Number.isSafeInteger(value)) return c.sqlite3_bind_int64(statement, index, BigInt(value))
      return c.sqlite3_bind_double(statement, index, value)
    }
    if (value instanceof Real) return c.sqlite3_bind_double(statement, index, value.value)
    const bind = typeof value === 'string' ? c.sqlite3_bind_text : c.sqlite3_bind_blob
    return this.withBytes(value, (at, bytes) => bind(statement, index, at, bytes, C.transient))
  }

  /** Copies a value into SQLite's memory for the duration of `use`. */
  private withBytes(
    value: string | Uint8Array,
    use: (at: number, bytes: number) => number,
  ): number {
    const { c, host } = this
    const isSmall = value.length * 3 <= SCRATCH_BYTES
    const at = isSmall ? this.scratch : c.sqlite3_malloc(Buffer.byteLength(value))
    if (at === 0) throw new DatabaseError('memory', 'out of memory')
    try {
      if (typeof value === 'string') return use(at, host.heap.write(value, at))
      host.heap.set(value, at)
      return use(at, value.length)
    } finally {
      if (!isSmall && !this.isBroken) c.sqlite3_free(at)
    }
  }

  /** @param isExact Throws on text that is not UTF-8, instead of replacing the invalid bytes. */
  private read(value: number, isExact = false): SqlValue {
    const { c } = this
    const type = c.sqlite3_value_type(value)
    if (type === C.integer || type === C.float) {
      const number = c.sqlite3_value_double(value)
      return type === C.float || Number.isSafeInteger(number)
        ? number
        : c.sqlite3_value_int64(value)
    }
    if (type !== C.text && type !== C.blob) return null
    const bytes = c.sqlite3_value_bytes(value)
    const at = c.sqlite3_value_blob(value)
    if (at === 0 && bytes > 0) throw new DatabaseError('memory', 'out of memory')
    const { heap } = this.host
    if (type === C.blob) return Buffer.from(heap.subarray(at, at + bytes))
    if (isExact && !isUtf8(heap.subarray(at, at + bytes))) {
      throw new DatabaseError('other', 'a row has text that is not UTF-8; store it as a BLOB')
    }
    return heap.toString('utf8', at, at + bytes)
  }

  private error(code: number): DatabaseError {
    const { c, db } = this
    const message = this.host.text(c.sqlite3_errmsg(db))
    return new DatabaseError(FAILURES[code] ?? 'other', message, c.sqlite3_extended_errcode(db))
  }

  /** Installs the callbacks once. Setting a new authorizer would invalidate prepared statements. */
  private installCallbacks(): void {
    const { c, db, host, out } = this
    const authorize = (_: number, action: number, first: number, second: number) =>
      (this.guard?.allows(action, host.text(first), host.text(second)) ?? true) ? C.ok : C.deny
    const progress = () => Number(this.thrown !== undefined || (this.guard?.isLate() ?? false))
    const reader = (find: CApi['sqlite3_preupdate_old']) => (column: number) => {
      if (find(db, column, out) !== C.ok) throw new DatabaseError('memory', 'out of memory')
      return this.read(host.heap.readUInt32LE(out), true)
    }
    const [oldAt, newAt] = [reader(c.sqlite3_preupdate_old), reader(c.sqlite3_preupdate_new)]
    const change = (_: number, _db: number, action: number, _schema: number, name: number) => {
      const { guard } = this
      if (guard?.onChange === undefined || this.thrown !== undefined) return
      try {
        const table = host.text(name)
        if (action !== Action.insert) guard.onChange(table, oldAt, action === Action.delete)
        if (action !== Action.delete) guard.onChange(table, newAt, false)
      } catch (error) {
        // `stopIfLate` has already unwound part of SQLite's stack, so unwind the rest too.
        if (error instanceof DatabaseError && error.failure === 'late') throw error
        this.thrown = error
      }
    }
    const pointers = (count: number) => new Array<number>(count).fill(I32)
    c.sqlite3_set_authorizer(db, host.pointerTo(authorize, pointers(6), [I32]), 0)
    c.sqlite3_progress_handler(db, PROGRESS_STEPS, host.pointerTo(progress, [I32], [I32]), 0)
    c.sqlite3_preupdate_hook(db, host.pointerTo(change, [...pointers(5), I64, I64], []), 0)
  }
}
