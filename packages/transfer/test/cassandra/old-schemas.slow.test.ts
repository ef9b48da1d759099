/** An import must not rely on what it has learned of the cluster's tables earlier. */

import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { loadClient } from '@cassiopeia/cql'
import { sleep } from '@cassiopeia/env'
import { parseAddress } from '@cassiopeia/protocol'
import { type Internal, insideOf } from '../../../../test/inside'
import { deepTest } from '../../../../test/tiers'
import {
  type CassandraCheckpoint,
  CassandraCheckpointFile,
  planImport,
  tableIdsOf,
} from '../../src/cassandra'
import { recordFinished } from '../../src/cassandra/finished-imports'
import { TwoClusters } from './two-clusters'

const CREATE = 'CREATE TABLE ks.t (k int PRIMARY KEY, v int)'

let world: TwoClusters
afterEach(() => world.close())

const plan = () => world.run(planImport(world.source, world.target, { keyspace: 'ks' }))

deepTest('import from Cassandra: a node has missed an earlier import: it is refused', async () => {
  world = await TwoClusters.start(3, [CREATE])
  const cluster = world.clusters[1]!
  await world.import()
  cluster.partition([[2], [0, 1]])
  for (const each of world.clusters) await each.advance(10_000)
  const address = parseAddress(cluster.contactPoints[0]!)
  const healthy = new (loadClient().CqlSession)(cluster.clientPorts(), [address])
  await world.run(recordFinished(healthy, 'ks', ['t']))

  await expect(plan()).rejects.toThrow('the nodes have different schemas')
  cluster.kill(2)
  expect((await plan()).gaps).toMatchObject([{ kind: 'again' }])
})

test('import from Cassandra: a table was created anew: its checkpoint is void', async () => {
  world = await TwoClusters.start(1, [CREATE])
  let saved: CassandraCheckpoint | undefined
  const save = async (checkpoint: CassandraCheckpoint) => {
    saved = checkpoint
  }
  const stop = new AbortController()
  await world.import({ save, signal: stop.signal, onProgress: () => stop.abort() })
  const home = mkdtempSync(join(tmpdir(), 'cassio-checkpoint-'))
  const planned = await plan()
  const file = new CassandraCheckpointFile(planned, 'cluster', home)
  const load = async () => file.load(await world.run(tableIdsOf(world.target, planned)))
  try {
    await file.save(saved!)
    expect(await load()).toBeDefined()
    await world.on(world.target, 'DROP TABLE ks.t', CREATE)
    expect(await load()).toBeUndefined()
  } finally {
    rmSync(home, { recursive: true })
  }
})

// The session asks the nodes in turn, so in one of these cases the late node is asked for the ids.
for (const turn of [0, 1, 2])
  deepTest(`import: a node gets the tables late: ids are saved (${turn})`, async () => {
    world = await TwoClusters.start(3, [CREATE])
    const cluster = world.clusters[1]!
    await cluster.advance(5_000)
    const { mapStore } = [0, 1, 2]
      .map((i) => (insideOf(cluster.node(i)) as Internal).membership)
      .findLast(({ changes }) => !changes.authority.isLeader)
    const keep = mapStore.keep.bind(mapStore)
    mapStore.keep = (map: unknown) =>
      sleep(cluster.clientPorts().timers, 3_000).then(() => keep(map))
    Reflect.set(world.target, 'turn', turn)
    const saved: string[] = []
    await world.import({ save: async ({ tableIds }) => void saved.push(tableIds) })
    await cluster.advance(10_000)
    expect(saved[0]).toBe(await world.run(tableIdsOf(world.target, await plan())))
  })

deepTest('schema agreement: one node hangs, and another is briefly behind: it waits', async () => {
  world = await TwoClusters.start(3, [CREATE])
  const cluster = world.clusters[1]!
  await cluster.advance(5_000)
  const membershipOf = (i: number) => (insideOf(cluster.node(i)) as Internal).membership
  const leader = [0, 1, 2].findIndex((i) => membershipOf(i).changes.authority.isLeader)
  const address = parseAddress(cluster.contactPoints[leader]!)
  const other = new (loadClient().CqlSession)(cluster.clientPorts(), [address])
  cluster.pause((leader + 1) % 3)
  await cluster.advance(10_000)
  cluster.machine((leader + 2) % 3).disk.faults.slowFactor = 30
  const { epoch } = membershipOf(leader)
  const creating = other.run('CREATE TABLE "default".other (k int PRIMARY KEY)')
  while (membershipOf(leader).epoch === epoch) await cluster.advance(1)

  expect(await cluster.run(world.target.awaitSchemaAgreement())).toBe(true)
  await cluster.run(creating)
  cluster.resume((leader + 1) % 3)
})
