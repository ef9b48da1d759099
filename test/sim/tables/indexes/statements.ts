import { tokenOf } from '@cassiopeia/cql'
import type { Scene } from '../../protocols/scene'
import { intOf } from '../row-ledger'

/** A row whose values are all small numbers. Each element of a collection is a field of its own. */
export type Row = Readonly<Record<string, number | null>>

export interface Write {
  readonly text: string
  readonly p: number
  /** The values of `c` that the statement reaches. */
  readonly rows: readonly number[]
  readonly fields: Row
  /** The elements that are deleted one microsecond earlier, because their collection is replaced. */
  readonly cleared?: readonly string[]
  readonly expires: boolean
}

/** A row passes if any of these fields has a value that passes. */
export interface Condition {
  readonly text: string
  readonly fields: readonly string[]
  passes(value: number): boolean
}

export interface Query {
  readonly text: string
  readonly isOfView: boolean
  readonly conditions: readonly Condition[]
  readonly limit: number
  /** Rows must come in the order of these numbers. */
  rankOf(row: Row): readonly number[]
}

/** The fields that belong to one row. Its `marker` shows only by the row's existence. */
export const FIELDS = ['a', 'b', 'u', 'm0', 'm1', 't0', 't1']
export const TTL_SECONDS = 2
/** These are the values of `c` and of all fields. They are few, so values often change back. */
export const NUMBERS = [0, 1, 2, 3]

const DELETED: Row = Object.fromEntries([...FIELDS, 'marker'].map((field) => [field, null]))
const COLUMNS = 'p, c, a, b, u, m, t'
const VIEW_KEYS = { by_a: ['a', 'p', 'c'], by_c: ['c', 'a', 'p'], by_key: ['c', 'p'] }
const NO_LIMIT = 1_000

/** Draws the table `indexed`, and statements on it together with their meaning. */
export class Statements {
  readonly partitions: readonly number[]
  /** The `CREATE` of each index and view, by what follows `DROP`. */
  readonly derived = new Map<string, string>()
  readonly definition: string
  /** Reads all rows by their keys, so that it uses no index and repairs the replicas. */
  readonly plainRead: string
  /** In a flat table `c` is a part of the partition key, and there is no static column. */
  private readonly isFlat: boolean
  private readonly isDescending: boolean
  private readonly select: string
  /** What the indexes are on. */
  private readonly targets: readonly string[]
  private readonly view: keyof typeof VIEW_KEYS

  constructor(private readonly scene: Scene) {
    const { random } = scene
    const isFlat = random.chance(0.25)
    this.isFlat = isFlat
    this.isDescending = random.chance(0.3)
    this.partitions = Array.from({ length: scene.pick(isFlat ? [1, 2] : [1, 3, 5]) }, (_, p) => p)
    const columns = 'p int, c int, a int, b text, u frozen<boxed>, m map<int, int>, t set<int>'
    const order = `CLUSTERING ORDER BY (c ${this.isDescending ? 'DESC' : 'ASC'})`
    const rest = isFlat
      ? 'PRIMARY KEY ((p, c))) WITH'
      : `s int static, PRIMARY KEY (p, c)) WITH ${order} AND`
    // Cassandra refuses views of a table whose grace period is 0.
    this.definition = `(${columns}, ${rest} gc_grace_seconds = 1`
    this.select = `SELECT ${COLUMNS}${isFlat ? '' : ', s'} FROM indexed`
    const rows = isFlat ? ` AND c IN (${NUMBERS})` : ''
    this.plainRead = `${this.select} WHERE p IN (${this.partitions})${rows}`
    const others = ['b', 'c', 'u', 't', 'KEYS(m)', 'VALUES(m)', 'ENTRIES(m)', isFlat ? 'p' : 's']
    this.targets = ['a', ...others.filter(() => random.chance(0.4))]
    for (const target of this.targets) {
      const name = `on_${target.replace(/\W/g, '')}`
      const using = 'acps'.includes(target) || random.chance(0.5) ? " USING 'sai'" : ''
      const text = `CREATE INDEX IF NOT EXISTS ${name} ON indexed (${target})${using}`
      this.derived.set(`INDEX IF EXISTS ${name}`, text)
    }
    this.view = scene.pick(['by_a', 'by_a', 'by_c', 'by_key'] as const)
    const key = VIEW_KEYS[this.view]
    this.derived.set(
      `MATERIALIZED VIEW IF EXISTS ${this.view}`,
      `CREATE MATERIALIZED VIEW IF NOT EXISTS ${this.view} AS SELECT ${COLUMNS} FROM indexed ` +
        `WHERE ${key.map((name) => `${name} IS NOT NULL`).join(' AND ')} PRIMARY KEY (${key}) ` +
        `WITH CLUSTERING ORDER BY (${key.slice(1).map((name) => `${name} DESC`)})`,
    )
  }

  drawInsert(p: number, c: number): Write {
    const [a, b, u] = [this.drawNumber(), this.drawNumber(), this.drawNumber()]
    const text = `INSERT INTO indexed (p, c, a, b, u) VALUES (${p}, ${c}, ${a}, '${b}', {x: ${u}})`
    return { text, p, rows: [c], fields: { a, b, u, marker: 0 }, expires: false }
  }

  drawWrite(): Write {
    const { scene } = this
    const { random } = scene
    const [p, c, key] = [scene.pick(this.partitions), this.drawNumber(), random.below(2)]
    const [n, other] = [this.drawNumber(), this.drawNumber()]
    const expires = random.chance(0.05)
    const update = (what: string, fields: Row, row = ` AND c = ${c}`): Write => {
      const ttl = expires ? ` USING TTL ${TTL_SECONDS}` : ''
      const text = `UPDATE indexed${ttl} SET ${what} WHERE p = ${p}${row}`
      return { text, p, rows: [c], fields, expires }
    }
    const remove = (where: string, rows: readonly number[], fields = DELETED): Write => {
      return { text: `DELETE FROM indexed WHERE p = ${p}${where}`, p, rows, fields, expires: false }
    }
    if (!this.isFlat && random.chance(0.12)) {
      if (random.chance(0.75)) return update(`s = ${n}`, { s: n }, '')
      if (random.chance(0.4)) return remove('', NUMBERS, { ...DELETED, s: null })
      return remove(` AND c >= ${c} AND c < ${c + 2}`, [c, c + 1])
    }
    if (random.chance(0.2)) return this.drawInsert(p, c)
    return scene.pick([
      update(`a = ${n}`, { a: n }),
      update(`a = ${n}`, { a: n }),
      update(`b = '${n}'`, { b: n }),
      update(`a = ${n}, b = '${other}'`, { a: n, b: other }),
      update(`a = null, u = {x: ${n}}`, { a: null, u: n }),
      update(`m[${key}] = ${n}`, { [`m${key}`]: n }),
      update(`m = m + {0: ${n}, 1: ${other}}`, { m0: n, m1: other }),
      { ...update(`m = {${key}: ${n}}`, { [`m${key}`]: n }), cleared: ['m0', 'm1'] },
      update('t = t + {0, 1}', { t0: 0, t1: 1 }),
      update(`m = m - {${key}}, t = t - {${key}}`, { [`m${key}`]: null, [`t${key}`]: null }),
      remove(` AND c = ${c}`, [c]),
    ])
  }

  drawQuery(): Query {
    const { scene, isFlat, isDescending } = this
    const { random } = scene
    const limit = random.chance(0.2) ? 1 + random.below(4) : NO_LIMIT
    if (random.chance(0.25)) return this.drawViewQuery(limit)
    const drawn = new Set(
      Array.from({ length: 1 + random.below(3) }, () => scene.pick(this.targets)),
    )
    if (random.chance(0.15)) drawn.add(scene.pick(['b', 'c']))
    const conditions = Array.from(drawn, (target) => this.drawCondition(target))
    if (random.chance(0.15) && !drawn.has('p'))
      conditions.push(equal('p', scene.pick(this.partitions)))
    // Any of the indexes may be missing.
    const text = `${this.select}${whereOf(conditions)} LIMIT ${limit} ALLOW FILTERING`
    const rankOf = ({ p, c }: Row) =>
      isFlat ? [tokenAt(p!, c!)] : [tokenAt(p!), isDescending ? -c! : +c!]
    return { text, isOfView: false, conditions, limit, rankOf }
  }

  private drawViewQuery(limit: number): Query {
    const { random } = this.scene
    const key = VIEW_KEYS[this.view]
    const [first, ...clustering] = key
    const given = [equal(first!, this.drawNumber()), this.drawComparison(clustering[0]!)]
    given.length = random.below(3)
    const isReverse = given.length > 0 && random.chance(0.3)
    const order = isReverse ? ` ORDER BY ${clustering[0]} ASC` : ''
    const notNull = key.map((name) => ({ text: '', fields: [name], passes: () => true }))
    return {
      text: `SELECT * FROM ${this.view}${whereOf(given)}${order} LIMIT ${limit}`,
      isOfView: true,
      conditions: [...given, ...notNull],
      limit,
      rankOf: (row) => [
        tokenAt(row[first!]!),
        ...clustering.map((name) => (isReverse ? 1 : -1) * row[name]!),
      ],
    }
  }

  private drawCondition(target: string): Condition {
    const [n, key] = [this.drawNumber(), this.scene.random.below(2)]
    const conditions: Record<string, Condition> = {
      b: equal('b', n, `b = '${n}'`),
      u: equal('u', n, `u = {x: ${n}}`),
      t: equal(`t${key}`, key, `t CONTAINS ${key}`),
      'ENTRIES(m)': equal(`m${key}`, n, `m[${key}] = ${n}`),
      'VALUES(m)': { text: `m CONTAINS ${n}`, fields: ['m0', 'm1'], passes: (it) => it === n },
      'KEYS(m)': { text: `m CONTAINS KEY ${key}`, fields: [`m${key}`], passes: () => true },
    }
    return conditions[target] ?? this.drawComparison(target)
  }

  private drawComparison(name: string): Condition {
    const [n, fields] = [this.drawNumber(), [name]]
    const between = `${name} >= ${n} AND ${name} < ${n + 2}`
    return this.scene.pick<Condition>([
      equal(name, n),
      equal(name, n),
      { text: `${name} > ${n - 1}`, fields, passes: (it) => it >= n },
      { text: `${name} <= ${n}`, fields, passes: (it) => it <= n },
      { text: between, fields, passes: (it) => it >= n && it < n + 2 },
    ])
  }

  private drawNumber(): number {
    return this.scene.pick(NUMBERS)
  }
}

/** Converts a row of an answer. */
export function rowOf({ b, u, m, t, ...numbers }: Record<string, unknown>): Row {
  const row = {
    ...numbers,
    b: b && Number(b),
    u: u && (u as Map<string, number>).get('x'),
  } as Record<string, unknown>
  for (const key of [0, 1]) {
    row[`m${key}`] = (m as Map<number, number> | null)?.get(key) ?? null
    row[`t${key}`] = new Set(t as number[] | null).has(key) ? key : null
  }
  return row as Row
}

function equal(field: string, value: number, text = `${field} = ${value}`): Condition {
  return { text, fields: [field], passes: (it) => it === value }
}

function whereOf(conditions: readonly Condition[]): string {
  return conditions.map(({ text }, at) => ` ${at === 0 ? 'WHERE' : 'AND'} ${text}`).join('')
}

/** The token of a partition key. The few tokens of a run differ even as floats. */
function tokenAt(...key: number[]): number {
  const parts = key.flatMap((part) => [Buffer.of(0, 4), intOf(part), Buffer.of(0)])
  return Number(tokenOf(key.length === 1 ? parts[1]! : Buffer.concat(parts)))
}
