/** The schema is changed while a node stalls, or far from the leader of the voters. */

import type { SimulatedCluster } from '@cassiopeia/server'
import { insideOf } from '../../../test/inside'
import { codeNameOf, followerOf, withTables } from './cql/cluster'

const CREATE = 'CREATE TABLE IF NOT EXISTS t (k int PRIMARY KEY, v int)'

const leads = (cluster: SimulatedCluster, index: number) =>
  insideOf(cluster.node(index)).membership.changes.authority.isLeader

test('tables, schema: a node stalls for 5 s: statements that need all nodes wait for it', () =>
  withTables({ schema: [CREATE, 'ALTER TABLE t DROP v'] }, async (world, cluster) => {
    const [connection, node] = [await world.connect(0), followerOf(cluster)]
    cluster.pause(node)
    const answers = ['TRUNCATE t', 'ALTER TABLE t ADD v int'].map((text) =>
      connection.query(text).then(() => 'ok', codeNameOf),
    )
    await cluster.advance(5_000)
    cluster.resume(node)
    expect(await cluster.run(Promise.all(answers))).toEqual(['ok', 'ok'])
  }))

test('tables, schema: a node goes on after a long pause: its TRUNCATE waits for its links', () =>
  withTables({ schema: [CREATE] }, async (world, cluster) => {
    const node = followerOf(cluster)
    const connection = await world.connect(node)
    cluster.pause(node)
    await cluster.advance(10_000)
    const answer = connection.query('TRUNCATE t').then(() => 'ok', codeNameOf)
    await cluster.advance(10)
    cluster.resume(node)
    expect(await cluster.run(answer)).toBe('ok')
  }))

test('tables, schema: the leader hangs: its successor makes the change, and only once', () =>
  withTables({ schema: [CREATE] }, async (world, cluster) => {
    const leader = [0, 1, 2].find((index) => leads(cluster, index))!
    const connection = await world.connect((leader + 1) % 3)
    cluster.pause(leader)
    await cluster.run(connection.query('ALTER TABLE t ADD w int'))
    await cluster.run(connection.query('ALTER TABLE t DROP w'))
    cluster.resume(leader)
    await cluster.advance(2_000)
    expect(codeNameOf(await world.failure('SELECT w FROM t'))).toBe('invalid')
  }))

test('tables, schema: many IF NOT EXISTS wait far from the leader: they share round trips', () => {
  const replication = "{'class': 'NetworkTopologyStrategy', 'east': 1, 'west': 1}"
  const options = {
    datacenters: { east: 2, west: 1 },
    node: { home: 'east' },
    latencyMs: 75,
    replication,
  }
  return withTables(options, async (world, cluster) => {
    const connection = await world.connect(leads(cluster, 2) ? 0 : 2)
    const { clock } = cluster.clientPorts()
    const startMs = clock.monotonicMs()
    const many = Array.from({ length: 60 }, () => CREATE)
    const texts = [...many, 'DROP TABLE IF EXISTS t', ...many]
    await cluster.run(Promise.all(texts.map((text) => connection.query(text))))
    expect(clock.monotonicMs() - startMs).toBeLessThan(5_000)
    expect(await world.run('SELECT k FROM t')).toEqual([])
  })
})
