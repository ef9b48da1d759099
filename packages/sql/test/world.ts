import { KeyedRandom, readSqliteBinary, Simulation, sleep } from '@cassiopeia/env'
import {
  type CassioError,
  decodeValue,
  type SqlAccess,
  type SqlEvent,
  type SqlParameters,
  type SqlValue,
} from '@cassiopeia/protocol'
import { SqlEngine, type SqlOptions, type SqlPorts } from '../src'
import { compile } from '../src/sqlite/host'
import { MemoryStore } from './memory-store'

const SQLITE = readSqliteBinary()
/**
 * V8 shares machine code between modules with the same bytes while one of them is alive. This
 * export keeps one alive, so that SQLite is not optimized again after each garbage collection.
 */
export const KEPT_MODULE: object = compile(SQLITE)

export const SHOP = `
  CREATE TABLE users (id INTEGER PRIMARY KEY, name TEXT NOT NULL, score INTEGER DEFAULT 0) STRICT;
  CREATE TABLE apps (id TEXT PRIMARY KEY, user_id INTEGER, state TEXT, size REAL) STRICT;
  CREATE INDEX apps_by_user ON apps (user_id);`

/** Engines on one store in memory, with simulated time. */
export class World {
  readonly store: MemoryStore
  readonly sql: SqlEngine
  /** Each reading of the clock takes this long, so that statements take time. */
  tickMs = 0
  readonly ports: SqlPorts

  constructor(
    ports: SqlPorts,
    readonly random: KeyedRandom,
    options: SqlOptions,
  ) {
    let spentMs = 0
    const monotonicMs = () => {
      spentMs += this.tickMs
      return ports.clock.monotonicMs() + spentMs
    }
    const clock = { monotonicMs, wallMs: () => ports.clock.wallMs() }
    this.ports = { clock, timers: ports.timers, random: ports.random }
    this.store = new MemoryStore(this.ports, random)
    this.sql = this.open(options)
  }

  open(options: SqlOptions = {}): SqlEngine {
    return new SqlEngine(this.store, SQLITE, this.ports, options)
  }

  sleep(ms: number): Promise<void> {
    return sleep(this.ports.timers, ms)
  }

  async rows(sql: string, params?: SqlParameters, engine = this.sql) {
    return (await engine.query({ sql, params })).rows
  }

  write(...statements: (string | [string, SqlParameters])[]) {
    const all = statements.map((each) => (typeof each === 'string' ? [each] : each))
    return this.sql.write({
      statements: all.map(([sql, params]) => ({ sql: sql!, params })) as never,
    })
  }

  /** The value of a key, as `get` returns it. */
  stored(name: string): unknown {
    const { value } = this.store.find(name)
    return value && decodeValue(value.kind, value.bytes)
  }
}

export async function inWorld<Result>(
  body: (world: World) => Promise<Result>,
  { schema = SHOP, seed = 1, ...options }: SqlOptions & { schema?: string; seed?: number } = {},
): Promise<Result> {
  const simulation = new Simulation({ seed })
  const { ports } = simulation.process('sql')
  return simulation.run(
    async () => {
      const world = new World(ports, new KeyedRandom(seed, 'sql'), options)
      await world.sql.applySchema({ sql: schema })
      return body(world)
    },
    { limitMs: 7_200_000 },
  )
}

/** @returns the code, message and advice of a failure; 'no error' if there is none. */
export function failure(promise: Promise<unknown>): Promise<string> {
  return promise.then(
    () => 'no error',
    ({ code, message, advice }: CassioError) => `${code}: ${message} | ${advice}`,
  )
}

export function accessTo(read: string[], write: string[] = []): SqlAccess {
  return { read: read.map((each) => Buffer.from(each)), write: write.map((e) => Buffer.from(e)) }
}

/** Builds a result from the events of a subscription, and notes those that make no sense. */
export class Replay {
  readonly events: SqlEvent[] = []
  readonly faults: string[] = []
  private readonly byId = new Map<number, readonly SqlValue[]>()
  private changeId = 0

  get rows(): (readonly SqlValue[])[] {
    return [...this.byId.values()]
  }

  /** The changes so far, as `[type, ...values]`. */
  get changes(): SqlValue[][] {
    const all = this.events.flatMap((event) => (event.type === 'changes' ? event.changes : []))
    return all.map(({ type, values }) => [type, ...values])
  }

  readonly listener = (event: SqlEvent): void => {
    this.events.push(event)
    if (event.type === 'error') this.faults.push(`${event.error.code}: ${event.error.message}`)
    else if (event.type === 'rows') {
      this.changeId = event.changeId
      this.byId.clear()
      for (const [i, row] of event.rows.entries()) this.byId.set(event.rowIds[i]!, row)
    } else {
      for (const { type, rowId, values, changeId } of event.changes) {
        if (changeId !== this.changeId + 1) this.faults.push(`${changeId} after ${this.changeId}`)
        if (this.byId.has(rowId) === (type === 'insert')) this.faults.push(`${type} of ${rowId}`)
        this.changeId = changeId
        if (type === 'delete') this.byId.delete(rowId)
        else this.byId.set(rowId, values)
      }
    }
  }
}

/** Rows as one text, whatever their order. */
export function unordered(rows: readonly (readonly unknown[])[]): string {
  return rows
    .map((row) => JSON.stringify(row))
    .sort()
    .join(' ')
}
