import { type KeyedRandom, readSqliteBinary, Simulation } from '@cassiopeia/env'
import type { SqlValue } from '@cassiopeia/protocol'
import { testSeeds } from '../../../test/seed'
import { byTier } from '../../../test/tiers'
import type { SqlEngine } from '../src'
import type { Database } from '../src/database'
import { isConverted, keyPart, parseKeyPart } from '../src/key-parts'
import { sqliteOpener } from '../src/sqlite/sqlite-database'
import { failure, inWorld, Replay, type World } from './world'

const openPlain = sqliteOpener(readSqliteBinary(), new Simulation({ seed: 1 }).process('a').ports)

const TYPES = ['', 'INTEGER', 'BIGINT', 'VARCHAR(9)', 'BLOB', 'DOUBLE', 'DATETIME', 'ANY', 'TEXT']
const STRICT_TYPES = ['INT', 'INTEGER', 'REAL', 'TEXT', 'BLOB', 'ANY', 'ANY']
const COLLATIONS = ['', '', ' COLLATE NOCASE', ' COLLATE rtrim', ' COLLATE BINARY']
/** Values that some affinity or collation makes equal to others. */
const LITERALS = [
  ...['1', '1.0', "'1'", "'1.0'", "' 1 '", "x'31'", '31', '1.5', "'1.5'", '0', "'1e0'", '-7'],
  ...["'a'", "'A'", "'a '", "'é'", "'É'", "''", "x''", "'n:1'", "'a/b'", "'0x1'", "'Infinity'"],
  ...['9007199254740992', '9007199254740993', '9007199254740992.0', '4294967296.0', '1e300'],
  ...['9223372036854775807', '9223372036854775808.0', '-9223372036854775808', '9e999', '-1e19'],
  ...['1152921504606846976', '1152921504606846976.0', '1e-7', "'1152921504606846977'"],
]
const COMPUTED = ["'a' || char(0) || 'b'", "'A' || char(0) || 'c'", "'1' || char(0) || 'x'"]

interface Column {
  readonly name: string
  readonly type: string
  default: string
}

/** One random table, in the cluster and in plain SQLite. */
class Comparison {
  private readonly plain: Database = openPlain()
  private readonly isStrict: boolean
  private readonly options: string
  private readonly key: readonly Column[]
  private readonly primaryKey: string
  private others: Column[]
  private added = 0

  constructor(
    private readonly world: World,
    private readonly random: KeyedRandom,
  ) {
    this.isStrict = random.unit() < 0.25
    const options = [this.isStrict && 'STRICT', random.unit() < 0.4 && 'WITHOUT ROWID']
    this.options = options.filter(Boolean).join(', ')
    this.key = ['k', 'l'].slice(0, this.pick([1, 1, 2])).map((name) => this.column(name))
    this.others = ['a', 'b'].map((name) => this.column(name))
    const terms = this.key.map(({ name }) => name + this.pick(['', '', ...COLLATIONS]))
    this.primaryKey = `PRIMARY KEY (${terms.join(', ')})`
    this.plain.run(this.sql)
  }

  get sql(): string {
    const key = this.key.map(({ name, type }) => `${name} ${type} NOT NULL`)
    const others = this.others.map((each) => `${each.name} ${each.type} DEFAULT ${each.default}`)
    const generated = `g TEXT AS (typeof(k) || typeof(a)) ${this.isStrict ? 'STORED' : ''}`
    const items = [key[0], generated, ...key.slice(1), ...others, this.primaryKey]
    return `CREATE TABLE t (${items.join(', ')}) ${this.options}`
  }

  private get stored(): string[] {
    return [...this.key, ...this.others].map(({ name }) => name)
  }

  async write(): Promise<void> {
    const value = () => this.pick([...LITERALS, ...COMPUTED])
    const given = this.stored.filter((_, i) => i < this.key.length || this.random.unit() < 0.7)
    const row = () => `(${given.map(value).join(', ')})`
    const sql = this.pick([
      `INSERT INTO t (${given}) VALUES ${row()}`,
      `INSERT OR IGNORE INTO t (${given}) VALUES ${row()}, ${row()}`,
      `REPLACE INTO t (${given}) VALUES ${row()}, ${row()}`,
      `REPLACE INTO t (${given}) VALUES ${row()}`,
      `UPDATE t SET ${this.pick(this.stored)} = ${value()} WHERE k = ${value()}`,
      `UPDATE t SET a = ${this.pick(['NULL', value()])} WHERE k < ${value()}`,
      `DELETE FROM t WHERE k = ${value()}`,
    ])
    const expected = attempt(() => this.plain.run(sql))
    const answer = await failure(this.world.write(sql))
    expect([this.sql, sql, answer]).toEqual([this.sql, sql, expect.stringContaining(expected)])
  }

  /** Adds a column, drops one, or changes a default. Plain SQLite rewrites its rows for that. */
  async changeSchema(): Promise<void> {
    const { plain, others } = this
    const before = this.stored
    const change = this.pick(['add', 'add', 'drop', 'default', 'default'])
    if (change === 'add') others.push(this.column(`c${++this.added}`))
    else if (change === 'drop' && others.length > 1) others.splice(1, 1)
    else {
      const column = this.pick(others)
      column.default = this.defaultFor(column.type)
    }
    const kept = before.filter((name) => this.stored.includes(name))
    plain.run('ALTER TABLE t RENAME TO old')
    plain.run(this.sql)
    plain.run(`INSERT INTO t (${kept}) SELECT ${kept} FROM old`)
    plain.run('DROP TABLE old')
    await this.world.sql.applySchema({ sql: this.sql, drop: true })
  }

  async expectSame(views: readonly SqlEngine[]): Promise<void> {
    const shown = this.stored.map((name) => `quote(${name}), hex(${name}), typeof(${name})`)
    const sql = `SELECT g, ${shown.join(', ')} FROM t`
    const expected = sorted(this.plain.run(sql))
    for (const view of views) {
      const rows = await this.world.rows(sql, [], view)
      expect([this.sql, ...sorted(rows)]).toEqual([this.sql, ...expected])
      expect(view.state().tables).toMatchObject([{ rows: rows.length, skipped: 0 }])
    }
  }

  rows(sql: string, params: SqlValue[] = []): string[] {
    return sorted(this.plain.run(sql, params))
  }

  private column(name: string): Column {
    const type = this.pick(this.isStrict ? STRICT_TYPES : TYPES) + this.pick(COLLATIONS)
    return { name, type, default: this.defaultFor(type) }
  }

  private defaultFor(type: string): string {
    if (!this.isStrict || type.startsWith('ANY')) return this.pick(['NULL', '"b"', ...LITERALS])
    return this.pick(type.startsWith('BLOB') ? ['NULL', "x'00'"] : ['NULL', '1', "'2'"])
  }

  private pick<Item>(items: readonly Item[]): Item {
    return items[this.random.u32() % items.length]!
  }
}

function attempt(run: () => void): string {
  try {
    run()
    return 'no error'
  } catch (error) {
    return (error as Error).message
  }
}

function sorted(rows: readonly (readonly SqlValue[])[]): string[] {
  const text = (value: SqlValue) =>
    value instanceof Uint8Array ? `x${Buffer.from(value).toString('hex')}` : typeof value + value
  return rows.map((row) => row.map(text).join('|')).sort()
}

describe('sql: compared with plain SQLite', () => {
  testSeeds(
    'sql: any types, keys and new schemas: all views have the same values',
    byTier(2, 10),
    (seed) =>
      inWorld(
        async (world) => {
          const table = new Comparison(world, world.random)
          const { seen } = await world.sql.applySchema({ sql: table.sql })
          const other = world.open()
          const followed = [
            { sql: 'SELECT * FROM t', params: [] },
            { sql: 'SELECT k, g FROM t WHERE a = ?', params: [1] },
            { sql: 'SELECT a FROM t WHERE k = ?', params: ['1'] },
          ].map((query) => ({ ...query, replay: new Replay() }))
          for (const { sql, params, replay } of followed) {
            await other.subscribe({ sql, params, after: seen }, replay.listener)
          }
          for (let round = 0; round < 4; round += 1) {
            if (round > 0) await table.changeSchema()
            for (let i = 0; i < 15; i += 1) await table.write()
            await world.sleep(1_000)
            await table.expectSame([world.sql, other])
            for (const { sql, params, replay } of followed) {
              const expected = [table.sql, sql, table.rows(sql, params), []]
              expect([table.sql, sql, sorted(replay.rows), replay.faults]).toEqual(expected)
            }
          }
          await table.expectSame([world.open()])
        },
        { schema: '', seed },
      ),
  )

  test('sql: two values of a key: have the same part exactly if SQLite finds them equal', () => {
    const plain = openPlain()
    const texts = ['.', '1.', '.1', '+1', '1e', '1e+', '- 1', '\t1\n', '\v1', '1 1', '1_0', '\0']
    const given = [...LITERALS, ...COMPUTED].map((sql) => plain.run(`SELECT ${sql}`)[0]![0]!)
    for (const affinity of ['INTEGER', 'REAL', 'NUMERIC', 'TEXT', 'BLOB'] as const) {
      for (const collation of ['BINARY', 'NOCASE', 'RTRIM'] as const) {
        plain.run(`CREATE TABLE t (v ${affinity} COLLATE ${collation})`)
        for (const value of [...given, ...texts]) {
          plain.run('INSERT INTO t VALUES (?)', [value])
          const [row] = plain.run('SELECT +v <> ? FROM t ORDER BY rowid DESC LIMIT 1', [value])
          const isChanged = isConverted(value, affinity)
          expect([affinity, value, isChanged]).toEqual([affinity, value, row![0] === 1])
        }
        const part = (value: SqlValue) => keyPart(value, affinity, collation)
        const wrong = plain
          .run('SELECT a.v, b.v, a.v = b.v FROM t AS a, t AS b')
          .filter(([a, b, isEqual]) => (part(a!) === part(b!)) !== (isEqual === 1))
        expect([affinity, collation, wrong]).toEqual([affinity, collation, []])
        for (const [value] of plain.run('SELECT v FROM t')) {
          expect(part(parseKeyPart(part(value!), affinity))).toBe(part(value!))
        }
        plain.run('DROP TABLE t')
      }
    }
  })
})
