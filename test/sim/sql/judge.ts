import type { KeyedRandom } from '@cassiopeia/env'
import type { CassioError } from '@cassiopeia/protocol'
import type { ViewEngine } from '@cassiopeia/sql'
import { Replay, unordered } from '../../../packages/sql/test/world'
import { type Checker, EXPECTED, type Scenario } from './scenario'
import { anyChange, FIRST_ROWS, QUERIES, SCHEMA, TABLES, TOTAL, transfer } from './workload'

/** Writes through several views, and compares what they show with what must hold. */
export class Judge implements Checker {
  readonly faults: string[] = []
  acknowledged = 0
  totalsChecked = 0
  /** The increments of each column: those that were acknowledged, and those that may have been. */
  private readonly counted = { a: { sure: 0, unsure: 0 }, b: { sure: 0, unsure: 0 } }
  private readonly replays: Replay[][] = []

  constructor(
    private readonly views: readonly ViewEngine[],
    private readonly random: KeyedRandom,
  ) {}

  async subscribe(): Promise<void> {
    for (const view of this.views) {
      const replays = QUERIES.map(() => new Replay())
      this.replays.push(replays)
      for (const [i, query] of QUERIES.entries()) await view.subscribe(query, replays[i]!.listener)
      // The last query is updated with each batch of the view, so this sees each of its states.
      await view.subscribe(QUERIES.at(-1)!, () => {
        this.checkTotal(replays.at(-1)!.rows.map(([, balance]) => balance))
      })
    }
  }

  checkFilled(view: ViewEngine): void {
    this.checkTotal(view.queryNow({ sql: 'SELECT balance FROM accounts' }).rows.flat())
  }

  /** Makes one write. Each view increments its own column of the same row. */
  async write(index: number): Promise<void> {
    const { random, views } = this
    const column = index % 2 === 0 ? 'a' : 'b'
    const kind = random.below(3)
    const increment = [{ sql: `UPDATE counters SET ${column} = ${column} + 1 RETURNING ${column}` }]
    const statements = kind === 0 ? increment : kind === 1 ? transfer(random) : anyChange(random)
    try {
      const { results, seen } = await views[index % views.length]!.write({ statements })
      this.acknowledged += 1
      if (kind > 0) return
      this.counted[column].sure += 1
      const reader = views[random.below(views.length)]!
      const params = { sql: `SELECT ${column} FROM counters`, after: seen }
      const [written, read] = [results[0]!.rows[0]![0], (await reader.query(params)).rows[0]![0]]
      if (Number(read) < Number(written)) this.faults.push(`${read} is read after ${written}`)
    } catch (error) {
      const { code, message, applied } = error as CassioError
      if (kind === 0 && applied === 'unknown') this.counted[column].unsure += 1
      if (!EXPECTED.test(code)) this.faults.push(`${code}: ${message}`)
    }
  }

  async changeSchema(): Promise<void> {
    await this.views[0]!.applySchema({ sql: SCHEMA.replace('b INTEGER NOT NULL', '$&, c TEXT') })
  }

  checkSubscriptions(): void {
    for (const [v, view] of this.views.entries()) {
      for (const [i, query] of QUERIES.entries()) {
        const { rows, faults } = this.replays[v]![i]!
        const [got, expected] = [unordered(rows), unordered(view.queryNow(query).rows)]
        const name = `${query.sql} with ${JSON.stringify(query.params)}`
        if (got !== expected) this.faults.push(`${name} has ${got} instead of ${expected}`)
        this.faults.push(...faults.map((fault) => `${name}: ${fault}`))
      }
    }
  }

  checkEnd(fresh: ViewEngine): void {
    const rowsOf = (view: ViewEngine, sql: string) => view.queryNow({ sql }).rows
    for (const view of this.views) {
      for (const sql of TABLES.map((table) => `SELECT * FROM ${table}`)) {
        const [got, expected] = [unordered(rowsOf(view, sql)), unordered(rowsOf(fresh, sql))]
        if (got !== expected) this.faults.push(`${sql} has ${got}, but a new scan ${expected}`)
      }
    }
    this.checkFilled(fresh)
    for (const [column, { sure, unsure }] of Object.entries(this.counted)) {
      const value = Number(rowsOf(fresh, `SELECT ${column} FROM counters`)[0]![0])
      if (value >= sure && value <= sure + unsure) continue
      this.faults.push(`${column} is ${value} after ${sure} increments and ${unsure} unsure ones`)
    }
    this.checkSubscriptions()
  }

  private checkTotal(balances: readonly unknown[]): void {
    const total = balances.reduce((sum: number, balance) => sum + Number(balance), 0)
    this.totalsChecked += 1
    if (total !== TOTAL) this.faults.push(`the total is ${total}`)
  }
}

export const TRANSFERS: Scenario<Judge> = {
  schema: SCHEMA,
  firstRows: FIRST_ROWS,
  changesSchemaInCluster: false,
  checkerOf: (views, random) => new Judge(views, random),
}
