/** Stages the races of indexes that seeds meet too seldom. `planted/indexes.ts` names the tests. */
import { CqlLevel } from '@cassiopeia/cql'
import { StagedTail } from '../../../../packages/kv/src/replication/repair/staged-tail'
import { ChangeWriter } from '../../../../packages/tables/src/sweep/change-writer'
import {
  type TableOptions,
  type TableWorld,
  withTables,
} from '../../../../packages/tables/test/cql/cluster'
import { deepTest } from '../../../tiers'
import { storeOf } from '../../node-gauges'
import type { Inside } from '../inside'
import { indexesOf } from './stored-postings'

/** Long enough for a build, or for a pass of the cleaner. */
const WORK_MS = 2_200
const ALL = { level: CqlLevel.ALL }
const TABLE =
  'CREATE TABLE t (p int PRIMARY KEY, a int, b int, c int, s set<int>) WITH gc_grace_seconds = 0'
const indexOn = (column: string) => `CREATE INDEX ON t (${column}) USING 'sai'`
const set = (what: string, using = '') => `UPDATE t ${using} SET ${what} WHERE p = 1`
const serviceOf = ({ cluster }: TableWorld): Inside => indexesOf(cluster.node(0) as Inside)
const NO_REPAIR: TableOptions = { nodes: 2, node: { hintBytesMax: 0, antiEntropy: false } }
const REPAIR_MS = 20_000
const ONLY_REPAIR: TableOptions = {
  nodes: 2,
  node: { hintBytesMax: 0, repairIntervalMs: REPAIR_MS },
}

afterEach(() => jest.restoreAllMocks())

function scenario(name: string, options: TableOptions, body: Parameters<typeof withTables>[1]) {
  const schema = [TABLE, ...['a', 'b', 's'].map(indexOn)]
  const tuning = { 'indexes.pause-ms': 1, 'indexes.terms': 1, 'repair.whole-bytes': 1 }
  // Scenarios with options of their own have more nodes or wait for minutes.
  const define = Object.keys(options).length === 0 ? test : deepTest
  define(`indexes: ${name}: the row is found`, () =>
    withTables({ nodes: 1, schema, tuning, ...options }, async (world, cluster) => {
      await cluster.advance(WORK_MS)
      await body(world, cluster)
    }),
  )
}

/** Holds up the next call of a method. Resolves then, with a function that lets the call go on. */
function hold(on: Inside, name: string, when: 'before' | 'after' = 'before'): Promise<() => void> {
  const spy = jest.spyOn(on, name)
  return new Promise((reached) => {
    spy.mockImplementation(async function (this: unknown, ...args) {
      spy.mockRestore()
      const result = when === 'after' && (await on[name].apply(this, args))
      await new Promise<void>(reached)
      return when === 'after' ? result : on[name].apply(this, args)
    })
  })
}

async function expectFound(world: TableWorld, where: string, node = 0): Promise<void> {
  await world.cluster.advance(WORK_MS)
  const options = { level: CqlLevel.ONE }
  const reading = world.newSession([node]).run(`SELECT p FROM t WHERE ${where}`, [], options)
  expect(await world.cluster.run(reading)).toEqual([{ p: 1 }])
}

/** Lets a step go on while a write waits for its commit. */
async function resumeBeside(world: TableWorld, write: string, resume: () => void): Promise<void> {
  const { cluster } = world
  const commits = await cluster.run(storeOf(cluster.node(0) as Inside).hold(WORK_MS))
  const writing = world.session.run(write)
  await cluster.advance(200)
  resume()
  await cluster.advance(200)
  commits.release()
  commits.pin.end()
  await cluster.run(writing)
}

/** Writes to one of two nodes, while the other is down. */
async function writeAlone(world: TableWorld, node: number, text: string): Promise<void> {
  const { cluster } = world
  cluster.kill(1 - node)
  await cluster.run(world.newSession([node]).run(text, [], { level: CqlLevel.ONE }))
  await cluster.advance(3 * WORK_MS)
  await cluster.run(cluster.restart(1 - node))
  await cluster.advance(WORK_MS)
}

scenario('two replicas have one matching column each', NO_REPAIR, async (world) => {
  await writeAlone(world, 0, set('a = 1'))
  await writeAlone(world, 1, set('b = 1'))
  expect(await world.run('SELECT p FROM t WHERE a = 1 AND b = 1', [], ALL)).toEqual([{ p: 1 }])
})

scenario('a value returns after the cleaner has judged', {}, async (world, cluster) => {
  const removing = hold(serviceOf(world).parts.catalogue.writer, 'put')
  for (const a of [1, 2]) await world.run(set(`a = ${a}`))
  const resume = await cluster.run(removing)
  await world.run(set('a = 1'))
  resume()
  await expectFound(world, 'a = 1')
})

scenario('a write is pending when the cleaner begins', {}, async (world, cluster) => {
  const removing = hold(serviceOf(world).cleaner, 'remove')
  for (const a of [1, 2]) await world.run(set(`a = ${a}`))
  await resumeBeside(world, set('a = 1'), await cluster.run(removing))
  await expectFound(world, 'a = 1')
})

scenario('a write is pending when a build begins', {}, async (world, cluster) => {
  const adding = hold(serviceOf(world).parts.catalogue, 'put', 'after')
  await world.run(indexOn('c'))
  await resumeBeside(world, set('c = 1'), await cluster.run(adding))
  await expectFound(world, 'c = 1')
})

scenario('a write of a build is refused', {}, async (world, cluster) => {
  await world.run(set('c = 1'))
  const { writer } = serviceOf(world).parts.catalogue
  const building = hold(writer, 'writeFor')
  await world.run(indexOn('c'))
  const resume = await cluster.run(building)
  jest.spyOn(writer, 'commit').mockRejectedValueOnce(new Error('the disk is full'))
  await expectFound(world, 'c = 1').finally(resume)
  await cluster.advance(WORK_MS)
  await expectFound(world, 'c = 1')
})

scenario('the power fails within a drop of an index that is back', {}, async (world, cluster) => {
  await world.run(set('a = 1'))
  const dropping = hold(storeOf(cluster.node(0) as Inside), 'drop', 'after')
  await world.run('DROP INDEX t_a_idx')
  await cluster.run(dropping)
  await world.run(indexOn('a'))
  cluster.powerCut(0)
  await cluster.run(cluster.restart(0))
  await expectFound(world, 'a = 1')
})

scenario('a posting moves behind a look-up', {}, async (world, cluster) => {
  await world.run('UPDATE t SET s = {2, 3} WHERE p = 2')
  await world.run(set('s = {1}'))
  // The look-up pauses after the wildcards, to which the row then moves.
  const turns = { count() {}, pause: cluster.simulation.sleep(WORK_MS) }
  serviceOf(world).parts.turns = turns
  const reading = world.session.run('SELECT p FROM t WHERE s CONTAINS 1')
  await cluster.advance(200)
  await world.run(set('s = {1, 2}'))
  expect(await cluster.run(reading)).toEqual([{ p: 1 }])
})

scenario(
  'the sweep removes a delete that hides a later write',
  { node: { repairIntervalMs: REPAIR_MS } },
  async (world, cluster) => {
    const sweeping = hold(ChangeWriter.prototype, 'write')
    await world.run('DELETE FROM t WHERE p = 1')
    const resume = await cluster.run(sweeping, 600_000)
    await world.run(set('a = 1', 'USING TIMESTAMP 1'))
    await cluster.advance(WORK_MS)
    resume()
    await expectFound(world, 'p = 1')
    await expectFound(world, 'a = 1')
  },
)

for (const [name, column] of [
  ['the cleaner runs during an ingestion', 'a'],
  ['an index is built during an ingestion', 'c'],
] as const) {
  scenario(name, ONLY_REPAIR, async (world, cluster) => {
    const committing = hold(StagedTail.prototype, 'commit')
    await writeAlone(world, 0, `BEGIN BATCH ${set(`${column} = 1`)}; ${set('b = 1')} APPLY BATCH`)
    const resume = await cluster.run(committing)
    if (column === 'c') await world.run(indexOn('c'))
    await cluster.advance(WORK_MS)
    resume()
    await cluster.advance(2 * REPAIR_MS)
    await expectFound(world, `${column} = 1`, 1)
  })
}

scenario(
  'its partition leaves during a look-up, and returns',
  { node: { respTimeoutMs: 60_000 } },
  async (world, cluster) => {
    const keys = Array.from({ length: 12 }, (_, p) => p)
    const select = 'SELECT p FROM t WHERE a = 1'
    await world.run('UPDATE t SET a = 1 WHERE p IN ?', [keys])
    const serving = hold(serviceOf(world).calls, 'serve')
    const reading = world.newSession([0], { timeoutMs: 60_000 }).run(select)
    const resume = await cluster.run(serving)
    const added = await cluster.run(cluster.add())
    await cluster.advance(WORK_MS)
    resume()
    expect(await cluster.run(reading)).toHaveLength(keys.length)
    await cluster.run(cluster.drain(added))
    expect(await world.run(select)).toHaveLength(keys.length)
  },
)
