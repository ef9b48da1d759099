import { CqlLevel, loadClient } from '@cassiopeia/cql'
import type { SimulatedCluster } from '@cassiopeia/server'
import { picker, type Workload } from '../small-workload'
import { onTables } from './world'

const ROUNDS = 5
const LATE = 2
const QUORUM = { level: CqlLevel.QUORUM }
const APP = { username: 'app', password: 'a password of the app' }
/** Some drivers give a query for the schema only 2 s. It should need no round trip. */
const [CUT_OFF_MS, QUICK_MS] = [2_000, 100]

/** `#` stands for the round, and `PREPARATION` has run before the node began to lag. */
interface Case {
  readonly change: string
  /** It must succeed at the lagging node. */
  readonly probe: string
  /** Its rows must contain this text, or must not. */
  readonly shows?: string
  readonly hides?: string
  readonly isOfApp?: boolean
}

const PREPARATION = ['CREATE TYPE p# (a int)', 'CREATE TABLE t# (k int PRIMARY KEY, v frozen<p#>)']
const CREATE = 'CREATE TABLE new# (k int PRIMARY KEY)'
const ADD = 'ALTER TABLE t# ADD w# int'
const KEYSPACE = "CREATE KEYSPACE new# WITH replication = {'class': 'SimpleStrategy'}"

const CASES: readonly Case[] = [
  { change: CREATE, probe: 'SELECT * FROM new#' },
  { change: CREATE, probe: 'TRUNCATE new#' },
  { change: CREATE, probe: 'GRANT SELECT ON new# TO app' },
  { change: CREATE, probe: 'DESCRIBE TABLE new#' },
  { change: CREATE, probe: 'DESCRIBE TABLES', shows: 'new#' },
  { change: CREATE, probe: 'SELECT table_name FROM system_schema.tables', shows: 'new#' },
  { change: 'DROP TABLE t#', probe: 'SELECT table_name FROM system_schema.tables', hides: '"t#"' },
  { change: ADD, probe: 'SELECT column_name FROM system_schema.columns', shows: 'w#' },
  { change: ADD, probe: 'DESCRIBE TABLE t#', shows: 'w#' },
  { change: ADD, probe: `INSERT INTO t# JSON '{"k": 1, "w#": 1}'` },
  {
    change: 'ALTER TYPE p# ADD b int',
    probe: `UPDATE t# SET v = fromJson('{"b": 1}') WHERE k = 1`,
  },
  { change: KEYSPACE, probe: 'USE new#' },
  { change: 'CREATE ROLE new#', probe: 'LIST ROLES', shows: 'new#' },
  { change: 'CREATE ROLE new#', probe: 'SELECT role FROM system_auth.roles', shows: 'new#' },
  { change: 'GRANT SELECT ON t# TO app', probe: 'SELECT * FROM t#', isOfApp: true },
  { change: `ALTER ROLE app WITH PASSWORD = 'password number #'`, probe: 'USE ks', isOfApp: true },
]

function cutOff(cluster: SimulatedCluster): void {
  cluster.partition([[0, 1], [LATE]])
}

/**
 * A node is paused, stopped or cut off while the schema or the users change. A statement that
 * reaches it as it returns must be answered as if it had missed nothing. In the end the node is cut
 * off for good, and must still show drivers its schema in time.
 */
export const playLaggards: Workload = (seed) => {
  const pick = picker(seed, 'laggards')
  const schema = [`CREATE USER app WITH PASSWORD '${APP.password}'`]
  return onTables(
    { seed, schema, node: { secret: 'the secret of this cluster' } },
    async (world) => {
      const { cluster } = world
      const admin = world.newSession([0])
      let app = APP
      for (let round = 0; round < ROUNDS; round += 1) {
        const named = (text: string) => text.replaceAll('#', `${round}`)
        const run = (text: string) => cluster.run(admin.run(named(text)))
        const { change, probe, shows = '', hides, isOfApp } = pick(CASES)
        const [lag, awayMs] = [pick(['paused', 'stopped', 'cut off']), pick([0, 2_000, 10_000])]
        const password = /PASSWORD = '(.*)'/.exec(named(change))?.[1]
        const connect = () => world.connect(LATE, isOfApp ? app : {})
        for (const text of PREPARATION) await run(text)
        const early = lag === 'stopped' || password !== undefined ? undefined : await connect()
        if (lag === 'paused') cluster.pause(LATE)
        else if (lag === 'stopped') cluster.kill(LATE)
        else cutOff(cluster)
        await cluster.advance(awayMs)
        await run(change)
        app = { ...app, password: password ?? app.password }
        if (lag === 'paused') cluster.resume(LATE)
        else if (lag === 'stopped') await cluster.run(cluster.restart(LATE))
        else cluster.heal()
        const scene = named(`${probe} after ${change}, ${lag} ${awayMs} ms before`)
        try {
          const result = await cluster.run(
            (early ?? (await connect())).query(named(probe), [], QUORUM),
          )
          const text = JSON.stringify(loadClient().objectsOf(result))
          const isOld = !text.includes(named(shows)) || (hides && text.includes(named(hides)))
          if (isOld) return `old-copy: ${scene}`
        } catch (error) {
          return `old-copy: ${scene}: ${(error as Error).message}`
        }
        await cluster.advance(2_000)
      }
      const driver = await world.connect(LATE)
      const isInTime = async (msMax: number) => {
        const startMs = cluster.simulation.nowMs
        const ask = (table: string) => driver.query(`SELECT * FROM system_schema.${table}`)
        await cluster.run(Promise.all(['keyspaces', 'types'].map(ask)))
        return cluster.simulation.nowMs - startMs < msMax
      }
      cutOff(cluster)
      if (!(await isInTime(QUICK_MS))) return 'needless-wait: without a sign of a lag'
      await cluster.advance(pick([2_000, 10_000]))
      const areInTime = (await isInTime(CUT_OFF_MS)) && (await isInTime(QUICK_MS))
      return areInTime ? undefined : 'needless-wait: at a node that is cut off'
    },
  )
}
