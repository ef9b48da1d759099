import { isUtf8 } from 'node:buffer'
import {
  keyOfName,
  MIRROR_DEFAULTS,
  MirrorDriver,
  type MirrorSink,
  type MirrorSource,
  type MirrorState,
} from '@cassiopeia/mirror'
import {
  asciiUpper,
  CELL_STAMP_AT,
  cellExpiryMs,
  cellKind,
  cellValue,
  decodeValue,
  formatStamp,
  plainForm,
  readJson,
  type SqlValue,
  writeJson,
} from '@cassiopeia/protocol'
import { type Database, quoted, type Statement } from '../database'
import { VALUE_BYTES_MAX } from '../options'
import type { SqlPorts } from '../ports'

const OWN_COLUMNS = ['key', 'value', 'stamp', 'expires_at']
/** The fields of a table's first `SAMPLE_VALUES` JSON values become columns, up to `FIELDS_MAX`. */
const SAMPLE_VALUES = 1_000
const FIELDS_MAX = 200
/** Field names that are valid both in a JSON path and as a column name. */
const FIELD_NAME = /^[^"\\\p{Cc}\p{Cs}]{1,128}$/u
/** The size limit of a value, as JSON. The rest of a row's size limit is left for the key. */
const JSON_BYTES_MAX = VALUE_BYTES_MAX - 128 * 1024

export interface KeyTableOwner {
  /** Runs `change` in a transaction of the database, and reports the table as changed. */
  change(table: KeyTable, change: () => void): void
  onFlush(): void
  onEnd(table: KeyTable): void
  onProblem(error: Error): void
}

/** A read-only SQL table over the existing keys with a prefix, fed by its own mirror. */
export class KeyTable implements MirrorSink {
  /** The table's name in the database. Statements refer to it by an alias. */
  readonly name: string
  readonly sql: string
  usedMs = 0
  state: MirrorState = { isComplete: false, currentMs: Number.NEGATIVE_INFINITY }
  private readonly driver: MirrorDriver
  private readonly upsert: Statement
  private readonly delete: Statement
  private batch: SqlValue[][] = []
  private sampled = 0
  /** The columns, by their names in upper case, because SQL ignores the case of columns. */
  private readonly fields = new Map(OWN_COLUMNS.map((name) => [asciiUpper(name), name]))

  constructor(
    readonly prefix: string,
    source: MirrorSource,
    private readonly db: Database,
    ports: SqlPorts,
    private readonly owner: KeyTableOwner,
  ) {
    this.name = `cassio_keys_${Buffer.from(prefix).toString('hex')}`
    const columns = 'key TEXT PRIMARY KEY, value TEXT, stamp TEXT, expires_at INTEGER'
    this.sql = `CREATE TABLE ${this.name} (${columns}) STRICT, WITHOUT ROWID`
    db.run(this.sql)
    this.upsert = db.prepare(`REPLACE INTO ${this.name} VALUES (?, ?, ?, ?)`)
    this.delete = db.prepare(`DELETE FROM ${this.name} WHERE key = ?`)
    this.driver = new MirrorDriver(source, this, ports, {
      bytesMax: Number.POSITIVE_INFINITY,
      rescanMs: MIRROR_DEFAULTS.rescanMs,
      accepts: isUtf8,
      onProblem: (error) => owner.onProblem(error),
      onEnd: () => owner.onEnd(this),
    })
    this.driver.start()
  }

  get error(): Error | undefined {
    return this.driver.error
  }

  /** An estimate of the table's memory, inside and outside SQLite. */
  get bytes(): number {
    return this.error === undefined ? this.driver.bytes : 0
  }

  get rows(): number {
    return Number(this.db.run(`SELECT count(*) FROM ${this.name}`)[0]![0])
  }

  /** The SELECT that shows the table with its fields as columns. */
  get select(): string {
    const fields = [...this.fields.values()].slice(OWN_COLUMNS.length)
    const columns = fields.map(
      (name) => `value ->> '$."${name.replaceAll("'", "''")}"' AS ${quoted(name)}`,
    )
    return `SELECT ${[...OWN_COLUMNS, ...columns].join(', ')} FROM ${this.name}`
  }

  catchUp(): void {
    this.driver.catchUp()
  }

  put(name: string, cell: Buffer): void {
    const stamp = formatStamp(cell, CELL_STAMP_AT)
    this.batch.push([textOf(name), this.jsonOf(cell), stamp, cellExpiryMs(cell, 0) || null])
  }

  remove(name: string): void {
    this.batch.push([textOf(name)])
  }

  flush(state: MirrorState): void {
    const { batch } = this
    this.batch = []
    this.state = state
    if (batch.length > 0) {
      this.owner.change(this, () => {
        for (const row of batch) (row.length === 1 ? this.delete : this.upsert).each(row)
      })
    }
    this.owner.onFlush()
  }

  close(error?: Error): void {
    this.driver.close(error)
  }

  /** Frees the rows of a closed table. */
  empty(): void {
    this.db.run(`DELETE FROM ${this.name}`)
  }

  drop(): void {
    this.upsert.free()
    this.delete.free()
    this.db.run(`DROP TABLE ${this.name}`)
  }

  /** @returns null for a value that is damaged or too large. */
  private jsonOf(cell: Buffer): string | null {
    try {
      const value = parsedIfJson(plainForm(decodeValue(cellKind(cell, 0), cellValue(cell, 0))))
      const json = writeJson(value)
      if (Buffer.byteLength(json) > JSON_BYTES_MAX) return null
      if (this.sampled < SAMPLE_VALUES) this.sample(value)
      return json
    } catch {
      return null
    }
  }

  private sample(value: unknown): void {
    this.sampled += 1
    if (typeof value !== 'object' || value === null || Array.isArray(value)) return
    for (const name of Object.keys(value)) {
      if (this.fields.size === OWN_COLUMNS.length + FIELDS_MAX) return
      if (FIELD_NAME.test(name) && !this.fields.has(asciiUpper(name)))
        this.fields.set(asciiUpper(name), name)
    }
  }
}

function textOf(name: string): string {
  return keyOfName(name).toString('utf8')
}

/** Parses a string that holds JSON, because Redis clients store their objects that way. */
function parsedIfJson(value: unknown): unknown {
  if (typeof value !== 'string' || !/^\s*[[{]/.test(value)) return value
  try {
    return readJson(value)
  } catch {
    return value
  }
}
