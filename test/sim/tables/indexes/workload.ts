import type { CqlClient } from '../cql-client'
import type { Stage, TableWorkload } from '../stage'
import { type Answer, MatchLedger } from './match-ledger'
import { NUMBERS, Statements, type Write } from './statements'
import { StoredPostings } from './stored-postings'

const PAGE_SIZES = [1, 2, 3, 100, 100]
/** The number of queries in a pause among the faults, and in one after them. */
const QUERIES = { brief: 4, thorough: 10 }
/** An old timestamp is up to this far behind the client's clock. */
const OLD_MS = 20_000
const OTHER_INDEXES: Readonly<Record<string, string>> = { sums: 'f', conditions: 'v' }

/**
 * Clients write a few rows, and query them by indexes and through a view. One client also drops and
 * creates these, alters an indexed type, and in some runs truncates the table.
 *
 * - `Statements` draws the table, the writes and the queries.
 * - `MatchLedger` judges the answers.
 * - `StoredPostings` checks and damages the stores.
 * - `watchIndexes` lets ambushes hit the steps of indexes, and counts these.
 */
export function indexes(stage: Stage): TableWorkload {
  const { scene } = stage
  const { random } = scene
  const statements = new Statements(scene)
  const ledger = new MatchLedger(stage, statements.partitions)
  const stores = new StoredPostings(stage)
  const truncates = random.chance(0.2)
  const changeShare = scene.pick([0.03, 0.2])
  const timestamps: bigint[] = []
  const writing = new Set<Promise<unknown>>()
  let isPaused = false

  async function write(client: CqlClient, statement: Write): Promise<void> {
    const ms = client.wallMs - (random.chance(0.15) ? random.between(0, OLD_MS) : 0)
    const isTie = timestamps.length > 0 && random.chance(0.15)
    const timestamp = isTie ? scene.pick(timestamps.slice(-8)) : BigInt(Math.floor(ms * 1_000))
    timestamps.push(timestamp)
    const running = client.run(statement.text, { level: stage.drawLevel(), timestamp })
    writing.add(running)
    ledger.noteWrite(await running, timestamp, statement)
    writing.delete(running)
  }

  async function ask(client: CqlClient): Promise<Answer> {
    const query = statements.drawQuery()
    const mayLackView = query.isOfView && !stores.areBuilt
    const call = await client.run(query.text, {
      level: stage.drawLevel(),
      pageSize: scene.pick(PAGE_SIZES),
      mayBeInvalid: mayLackView,
      mayBeUnavailable: mayLackView,
    })
    if (query.isOfView) stage.count('cql index viewRows', call.rows.length)
    return { query, call }
  }

  /** Pauses the writes, and makes some queries between two plain reads. */
  async function compare(client: CqlClient, count: number): Promise<void> {
    isPaused = true
    await Promise.all(writing)
    const readAll = () => client.run(statements.plainRead, { level: 'ALL' })
    const before = await readAll()
    isPaused = before.outcome === 'ok'
    const answers: Answer[] = []
    while (answers.length < count) answers.push(await ask(client))
    const after = isPaused ? await readAll() : before
    const around = after.outcome === 'ok' && { between: [before, after] as const }
    ledger.answers.push(...answers.map((answer) => ({ ...answer, ...around })))
    isPaused = false
    const failed = answers.find(({ call }) => call.outcome !== 'ok')?.call
    if (failed !== undefined && around && stores.areBuilt) {
      // The plain reads needed only a few partitions. A query also needs those of a dead node.
      const lacksReplica = failed.level === 'ALL' && scene.plan.staysDead !== undefined
      await client.persist(failed.text, { level: lacksReplica ? 'QUORUM' : failed.level })
    }
  }

  async function changeSchema(client: CqlClient): Promise<void> {
    if (truncates && random.chance(0.2)) {
      ledger.truncations.push(await client.run('TRUNCATE indexed'))
    } else if (random.chance(0.15)) {
      await client.run(`ALTER TYPE boxed ADD IF NOT EXISTS y${scene.unique()} int`)
    } else {
      const [name, create] = scene.pick([...statements.derived])
      await client.run(`DROP ${name}`)
      await scene.rest()
      await client.run(create)
    }
  }

  async function createAll(client: CqlClient): Promise<void> {
    for (const text of statements.derived.values()) await client.persist(text)
  }

  return {
    types: { boxed: '(x int)' },
    tables: { indexed: statements.definition },
    async begin(client) {
      for (const p of statements.partitions) {
        for (const c of NUMBERS) await write(client, statements.drawInsert(p, c))
      }
      for (const table of stage.tables.workloads.filter((name) => name in OTHER_INDEXES)) {
        await client.persist(`CREATE INDEX IF NOT EXISTS ON ${table} (${OTHER_INDEXES[table]})`)
      }
      await createAll(client)
    },
    arm: () => stores.arm(),
    async step(client) {
      if (client.worker === 0 && stage.isChaotic) {
        if (random.chance(changeShare)) return changeSchema(client)
        if (random.chance(0.04)) return compare(client, QUERIES.brief)
      }
      if (!isPaused && random.chance(0.6)) return write(client, statements.drawWrite())
      ledger.answers.push(await ask(client))
    },
    async look(client) {
      stores.areBuilt = false
      await compare(client, QUERIES.brief)
      await createAll(client)
      await stores.awaitBuilds()
      await compare(client, QUERIES.thorough)
    },
    async end(client) {
      await stores.awaitCleaning()
      await compare(client, QUERIES.thorough)
      const { lives, simulation } = scene.world
      const served = () => lives.gauges.counters['cql index lookUps']
      const before = served()
      await client.persist('SELECT p FROM indexed WHERE a = 0')
      const isOff = simulation.tuning.changed.has('tables.indexes')
      if (served() === before && !isOff) scene.wrong('index-unused', 'a query has read no postings')
    },
    judge: () => ledger.judge(),
  }
}
