import type { CassioClient, SqlView } from '@cassiopeia/client'
import { sqlite } from '@cassiopeia/sql'
import { Claims, untilCurrent } from './claims'
import { CallError } from './redis-client'
import type { Outcome, Scene, Workload } from './scene'

const SCHEMA = `CREATE TABLE seats (id INTEGER PRIMARY KEY, guest TEXT) STRICT;
CREATE TABLE copies (id TEXT PRIMARY KEY, guest TEXT) STRICT;
CREATE TABLE tokens (id TEXT PRIMARY KEY, owner TEXT, uses INTEGER) STRICT;
CREATE TABLE tally (id INTEGER PRIMARY KEY, count INTEGER) STRICT;`
const ALL_ROWS = `SELECT id, guest FROM seats UNION ALL SELECT id, guest FROM copies
  UNION ALL SELECT id, uses FROM tokens UNION ALL SELECT id, count FROM tally ORDER BY 1, 2`
/** All workers begin their calls within this time of each other. */
const SPREAD_MS = 6
/** The number of changed rows that stands for a primary key that is taken. */
const TAKEN = -1

type Statement = [sql: string, params: (string | number)[]]
/** Returns the number of changed rows. */
type Door = (statement: Statement) => Promise<number>

/**
 * Clients write by SQL: through nodes by SDK and HTTP, and through a view in their process. They
 * compete for seats by INSERT, copy them by INSERT … SELECT, and raise one number by UPDATE. Each
 * also changes rows of its own, through another door for each statement.
 *
 * No query or copy has a row that was refused, and no update is lost. Each write sees all that were
 * acknowledged before it began, also if it changes nothing or is refused.
 */
export function tables(scene: Scene): Workload {
  const claims = new Claims(scene)
  const turnMs = Math.max(100, scene.plan.workloads!.pauseMs)
  const raised: Outcome[] = []
  let client: CassioClient
  let view: SqlView

  function doorsOf(sdk: CassioClient): Record<string, Door> {
    const by = (writer: Pick<SqlView, 'write'>): Door => {
      return (statement) =>
        writer.write(statement).then(({ results }) => results[0]!.rowsAffected, takenOrThrow)
    }
    async function http(statement: Statement): Promise<number> {
      const body = Buffer.from(JSON.stringify([statement]))
      const call = { method: 'POST', path: '/v1/transactions', body }
      const answer = await scene.http(scene.random.below(scene.plan.nodes), call)
      const text = answer.body.toString()
      if (answer.status === 200) return Number(/"rows_affected": ?(\d+)/.exec(text)![1])
      return takenOrThrow(new CallError(text, 'none'))
    }
    return { sdk: by(sdk.sql), view: by(view), http }
  }

  /** Each statement has one right result, because only this worker changes these rows. */
  async function useTokens(write: Door): Promise<void> {
    const owner = scene.unique()
    const insert = (id: string): Statement => ['INSERT INTO tokens VALUES (?, ?, 0)', [id, owner]]
    const steps: [Statement, number][] = [
      [insert(`${owner}a`), 1],
      [['DELETE FROM tokens WHERE id = ?', [`${owner}a`]], 1],
      [insert(`${owner}a`), 1],
      [insert(`${owner}b`), 1],
      [['UPDATE tokens SET uses = uses + 1 WHERE owner = ?', [owner]], 2],
      [['DELETE FROM tokens WHERE owner = ? AND uses = 1', [owner]], 2],
    ]
    for (const [statement, expected] of steps) {
      const { outcome, value, error } = await scene.attempt(`${statement}`, () => write(statement))
      if (error?.includes('no such table')) scene.wrong('stale-write', error)
      if (outcome !== 'ok') return
      if (value === expected) continue
      return scene.wrong('stale-write', `${statement} has changed ${value} rows, not ${expected}`)
    }
  }

  return {
    async begin() {
      client = await scene.sdk(1)
      await scene.persist(() => client.sql.applySchema(SCHEMA))
      await scene.persist(() => client.sql.write('REPLACE INTO tally VALUES (0, 0)'))
      view = await client.sql.view(sqlite)
    },
    async work(worker) {
      const sdk = await scene.sdk(worker)
      const doors = Object.values(doorsOf(sdk))
      const write: Door = (statement) => scene.pick(doors)(statement)
      while (!scene.isOver) {
        await scene.sleep(turnMs - (scene.nowMs % turnMs) + scene.random.between(0, SPREAD_MS))
        const seat = Math.floor(scene.nowMs / turnMs)
        const [draw, isSeats] = [scene.random.unit(), seat % 4 > 0]
        if (draw < 0.15) await useTokens(write)
        else if (isSeats) {
          await claims.make('INSERT', [`${seat}`], async (guest) => {
            return (await write(['INSERT INTO seats VALUES (?, ?)', [seat, guest]])) === 1
          })
          claims.onShown('a view', rowsOf(view))
          const sql = 'INSERT INTO copies SELECT ?, guest FROM seats WHERE id = ?'
          if (draw < 0.5) await scene.attempt(sql, () => write([sql, [scene.unique(), seat]]))
        } else {
          const sql = 'UPDATE tally SET count = count + 1 WHERE id = ?'
          const { outcome, value } = await scene.attempt(sql, () => write([sql, [0]]))
          if (outcome === 'ok' && value !== 1) scene.wrong('stale-write', `${sql}: ${value} rows`)
          raised.push(outcome)
        }
      }
    },
    async finish() {
      // Nodes finish the writes whose coordinators were lost.
      if (!scene.isCalm) await scene.sleep(40_000)
      const fresh = await client.sql.view(sqlite)
      await untilCurrent(scene, 'a view', () => Math.max(view.staleMs, fresh.staleMs))
      const rows = rowsOf(fresh)
      claims.onShown('a new view', rows)
      claims.judge()
      for (const { key, value } of claims.applied()) {
        const [row] = fresh.query('SELECT guest FROM seats WHERE id = ?', [Number(key)])
        if (row?.guest !== value) scene.wrong('acknowledged-write-lost', `seat ${key} of ${value}`)
      }
      const [shown, stored] = [JSON.stringify(rowsOf(view)), JSON.stringify(rows)]
      if (shown !== stored) scene.wrong('copy-differs', `a view has ${shown} instead of ${stored}`)
      const count = Number(fresh.query('SELECT count FROM tally')[0]!.count)
      const times = (outcome: Outcome) => raised.filter((each) => each === outcome).length
      const text = `the tally is ${count} after ${times('ok')} updates and ${times('unknown')} unknown`
      if (count < times('ok')) scene.wrong('acknowledged-write-lost', text)
      if (count > times('ok') + times('unknown')) scene.wrong('not-applied', text)
      await Promise.all([view.close(), fresh.close()])
    },
  }
}

function rowsOf(view: SqlView): unknown {
  return view.queryValues(ALL_ROWS).rows
}

function takenOrThrow(error: Error): number {
  if (error.message.includes('UNIQUE constraint failed')) return TAKEN
  throw error
}
