import type { KeyedRandom } from '@cassiopeia/env'
import type { CassioError, SqlValue } from '@cassiopeia/protocol'
import type { ViewEngine } from '@cassiopeia/sql'
import { Replay, unordered } from '../../../packages/sql/test/world'
import { type Checker, EXPECTED, type Scenario } from './scenario'

const SCHEMA = `
  CREATE TABLE names (id INT PRIMARY KEY, name TEXT COLLATE NOCASE UNIQUE);
  CREATE TABLE late (id INT PRIMARY KEY, name TEXT);
  CREATE TABLE tallies (id INT PRIMARY KEY, name TEXT, n INTEGER);
  CREATE UNIQUE INDEX by_name ON tallies (lower(name));
  CREATE TABLE seats (id INTEGER PRIMARY KEY, seat INTEGER UNIQUE);
  CREATE TABLE tickets (id INTEGER PRIMARY KEY AUTOINCREMENT);`
const TABLES = ['names', 'late', 'tallies', 'seats', 'tickets']
const GUESTS = 4
const SEATS = 6
const SEATED = 'SELECT id, seat FROM seats'
/** About this many writes of a table compete for each value. */
const WRITES_PER_VALUE = 3

/**
 * - `names`: writers insert the same values. Each is acknowledged once, and its row stays.
 * - `late` gets its UNIQUE meanwhile. Whether or not that succeeds, no acknowledged row is lost.
 * - `tallies`: upserts on a unique expression lose no increment.
 * - `seats`: rows swap their values and hand them on. No row ever vanishes from a view.
 * - `tickets`: no number is used twice, although rows are deleted.
 */
export class UniqueJudge implements Checker {
  readonly faults: string[] = []
  acknowledged = 0
  violations = 0
  /** What became of the UNIQUE on `late`. */
  addition: 'not begun' | 'applied' | 'refused' | 'unknown' = 'not begun'
  private lastId = 0
  private readonly counts = { names: 0, late: 0, tallies: 0 }
  private readonly inserted = { names: new Set<number>(), late: new Set<number>() }
  private readonly takenNames = new Set<number>()
  private readonly tickets = new Set<SqlValue>()
  private readonly tallied = { sure: 0, unsure: 0 }
  private readonly replays: Replay[] = []

  constructor(
    private readonly views: readonly ViewEngine[],
    private readonly random: KeyedRandom,
  ) {}

  async subscribe(): Promise<void> {
    for (const view of this.views) {
      const replay = new Replay()
      this.replays.push(replay)
      await view.subscribe({ sql: SEATED }, (event) => {
        replay.listener(event)
        this.checkGuests(replay.rows)
      })
    }
  }

  checkFilled(view: ViewEngine): void {
    this.checkGuests(view.queryNow({ sql: SEATED }).rows)
  }

  async write(writer: number): Promise<void> {
    const view = this.views[writer % this.views.length]!
    const kind = this.random.below(6)
    try {
      if (kind === 0) await this.takeName(view)
      else if (kind === 1) await this.addLate(view)
      else if (kind === 2) await this.tally(view)
      else if (kind === 3) await this.drawTicket(view)
      else await this.move(view)
      this.acknowledged += 1
    } catch (error) {
      const { code, message, applied, constraint } = error as CassioError
      if (kind === 2 && applied === 'unknown') this.tallied.unsure += 1
      const mayViolate = kind !== 2 && kind !== 3
      if (mayViolate && constraint?.kind === 'unique') this.violations += 1
      else if (!EXPECTED.test(code)) this.faults.push(`${code}: ${message}`)
    }
  }

  async changeSchema(): Promise<void> {
    const sql = `${SCHEMA} CREATE UNIQUE INDEX by_late_name ON late (name)`
    this.addition = 'unknown'
    try {
      await this.views[0]!.applySchema({ sql })
      this.addition = 'applied'
    } catch (error) {
      if ((error as CassioError).applied === 'none') this.addition = 'refused'
    }
  }

  checkSubscriptions(): void {
    for (const [i, { rows, faults }] of this.replays.entries()) {
      this.compare('a subscription', rows, this.views[i]!.queryNow({ sql: SEATED }).rows)
      this.faults.push(...faults)
    }
  }

  checkEnd(fresh: ViewEngine): void {
    const rowsOf = (sql: string, view = fresh) => view.queryNow({ sql }).rows
    for (const sql of TABLES.map((table) => `SELECT * FROM ${table}`)) {
      for (const view of this.views) this.compare(sql, rowsOf(sql, view), rowsOf(sql))
    }
    // A write that was not acknowledged may leave a duplicate in a table that gets its UNIQUE.
    for (const { name, examples } of fresh.state().tables.filter(({ name }) => name !== 'late')) {
      for (const { key, reason } of examples) this.faults.push(`${name} skips ${key}: ${reason}`)
    }
    for (const [table, ids] of Object.entries(this.inserted)) {
      if (table === 'late' && this.addition === 'unknown') continue
      const found = new Set(rowsOf(`SELECT id FROM ${table}`).flat())
      for (const id of ids)
        if (!found.has(id)) this.faults.push(`the row ${id} of ${table} is lost`)
    }
    this.checkGuests(rowsOf(SEATED))
    const { sure, unsure } = this.tallied
    const sum = Number(rowsOf('SELECT total(n) FROM tallies')[0]![0])
    if (sum < sure || sum > sure + unsure) {
      this.faults.push(`the tallies are ${sum} after ${sure} upserts and ${unsure} unsure ones`)
    }
    this.checkSubscriptions()
  }

  private async takeName(view: ViewEngine): Promise<void> {
    const [id, value] = [++this.lastId, this.nextValue('names')]
    await run(view, `INSERT INTO names VALUES (${id}, '${this.spelled(value)}')`)
    if (this.takenNames.has(value)) this.faults.push(`the name ${value} is acknowledged twice`)
    this.takenNames.add(value)
    this.inserted.names.add(id)
  }

  /** Values begin to repeat when the UNIQUE is on its way. */
  private async addLate(view: ViewEngine): Promise<void> {
    const id = ++this.lastId
    const name = this.addition === 'not begun' ? `own ${id}` : this.nextValue('late')
    await run(view, `INSERT INTO late VALUES (${id}, '${name}')`)
    this.inserted.late.add(id)
  }

  private async tally(view: ViewEngine): Promise<void> {
    const row = `(${++this.lastId}, '${this.spelled(this.nextValue('tallies'))}', 1)`
    await run(
      view,
      `INSERT INTO tallies VALUES ${row} ON CONFLICT (lower(name)) DO UPDATE SET n = n + 1`,
    )
    this.tallied.sure += 1
  }

  private async drawTicket(view: ViewEngine): Promise<void> {
    const { results } = await run(view, 'INSERT INTO tickets DEFAULT VALUES RETURNING id')
    const id = results[0]!.rows[0]![0]!
    if (this.tickets.has(id)) this.faults.push(`the number ${id} is used twice`)
    this.tickets.add(id)
    await run(view, `DELETE FROM tickets WHERE id = ${id}`)
  }

  private async move(view: ViewEngine): Promise<void> {
    const { random } = this
    const guest = random.below(GUESTS)
    const pair = `id IN (${guest}, ${(guest + 1 + random.below(GUESTS - 1)) % GUESTS})`
    const move = [`UPDATE seats SET seat = ${1 + random.below(SEATS)} WHERE id = ${guest}`]
    // Each seat gets the sum of both added, and is then replaced by the other's.
    const swap = [
      `UPDATE seats SET seat = seat + 100 * (SELECT sum(seat % 100) FROM seats WHERE ${pair}) WHERE ${pair}`,
      `UPDATE seats SET seat = seat / 100 - seat % 100 WHERE ${pair}`,
    ]
    const { results } = await run(view, ...(random.chance(0.3) ? swap : move))
    if (results[0]!.rowsAffected < results.length) this.faults.push(`a write misses a guest`)
  }

  private nextValue(table: keyof UniqueJudge['counts']): number {
    return Math.floor(this.counts[table]++ / WRITES_PER_VALUE)
  }

  private spelled(value: number): string {
    return `${this.random.chance(0.5) ? 'name' : 'NAME'} ${value}`
  }

  private checkGuests(rows: readonly unknown[]): void {
    if (rows.length !== GUESTS) this.faults.push(`a view shows ${rows.length} guests`)
  }

  private compare(what: string, ...both: (readonly (readonly unknown[])[])[]): void {
    const [got, expected] = both.map(unordered)
    if (got !== expected) this.faults.push(`${what} has ${got} instead of ${expected}`)
  }
}

function run(view: ViewEngine, ...texts: string[]) {
  return view.write({ statements: texts.map((sql) => ({ sql })) })
}

export const UNIQUE: Scenario<UniqueJudge> = {
  schema: SCHEMA,
  firstRows: Array.from({ length: GUESTS }, (_, id) => ({
    sql: `INSERT INTO seats VALUES (${id}, ${id + 1})`,
  })),
  changesSchemaInCluster: true,
  checkerOf: (views, random) => new UniqueJudge(views, random),
}
