import { CassioError } from '@cassiopeia/protocol'
import { LocalRepairPeer } from '../../../src/replication/repair/local-repair-peer'
import { RepairSession } from '../../../src/replication/repair/repair-session'
import { connectClient, withCluster } from '../../node/support'

afterEach(() => jest.restoreAllMocks())

test('repair: a session began before the user asked: its partitions are compared again', async () => {
  const node = { partitionBits: 10, repairLagMs: 2_000 }
  await withCluster({ nodes: 2, seed: 1, node }, async (cluster) => {
    const { run } = RepairSession.prototype
    const compared = { before: new Set<number>(), after: new Set<number>() }
    let isAsked = false
    jest.spyOn(RepairSession.prototype, 'run').mockImplementation(async function (
      this: RepairSession,
    ) {
      const isEarly = !isAsked
      const outcomes = await run.call(this)
      for (const { partition } of outcomes) compared[isEarly ? 'before' : 'after'].add(partition)
      if (isEarly) await cluster.simulation.sleep(15_000)
      return outcomes
    })
    const client = await connectClient(cluster)
    await cluster.advance(10_000)
    expect(compared.before.size).toBeGreaterThan(0)
    isAsked = true
    await cluster.run(client.repair(), 600_000)
    expect(compared.after.size).toBe(1_024)
  })
})

const BY_COMMAND = { partitionBits: 10, antiEntropy: false }

test('repair: several are started at once: each compares its own partitions', async () => {
  await withCluster({ nodes: 1, seed: 1, node: BY_COMMAND }, async (cluster) => {
    const client = await connectClient(cluster)
    const repairs = [[1], [2], [3, 4]].map((partitions) => client.repair({ partitions }))
    const summaries = await cluster.run(Promise.all(repairs))
    expect(summaries.map(({ verified }) => verified)).toEqual([1, 1, 2])
    expect(cluster.node(0).counters.partitionsVerified).toBe(4)
  })
})

test('repair: a keyspace is dropped meanwhile: the repair succeeds', async () => {
  await withCluster({ nodes: 2, seed: 1, node: BY_COMMAND }, async (cluster) => {
    const client = await connectClient(cluster)
    await cluster.run(client.keyspaces.create('gone', { replicationFactor: 2 }))
    await cluster.advance(2_000)
    const { run } = RepairSession.prototype
    let dropped: Promise<unknown> | undefined
    jest.spyOn(RepairSession.prototype, 'run').mockImplementation(async function (
      this: RepairSession,
    ) {
      dropped ??= client.keyspaces.drop('gone')
      await dropped
      return run.call(this)
    })
    const summary = await cluster.run(client.repair({ partitions: [1_024, 1_025] }))
    expect(summary).toMatchObject({ verified: 2, failures: [] })
  })
})

test('repair: a replica has a new map before the leader: the comparison is repeated', async () => {
  await withCluster({ nodes: 1, seed: 1, node: BY_COMMAND }, async (cluster) => {
    const client = await connectClient(cluster)
    const stale = new CassioError('CASSIO_STALE_MAP', 'partition 1 has other replicas')
    jest.spyOn(LocalRepairPeer.prototype, 'begin').mockRejectedValueOnce(stale)
    const repair = client.repair({ partitions: [1] })
    await cluster.advance(200)
    await cluster.run(client.keyspaces.create('new'))
    expect(await cluster.run(repair)).toMatchObject({ verified: 1, failures: [] })
  })
})

test('repair: a keyspace is purged meanwhile: its partitions are no failures', async () => {
  await withCluster({ nodes: 1, seed: 1, node: BY_COMMAND }, async (cluster) => {
    const client = await connectClient(cluster)
    await cluster.run(client.keyspaces.create('gone'))
    const { run } = RepairSession.prototype
    jest.spyOn(RepairSession.prototype, 'run').mockImplementationOnce(async function (
      this: RepairSession,
    ) {
      await client.keyspaces.drop('gone', { purge: true })
      return run.call(this)
    })
    const summary = await cluster.run(client.repair({ partitions: [1_024] }))
    expect(summary).toMatchObject({ total: 1, verified: 1, failures: [] })
  })
})

test('repair: another client has created a keyspace: it is repaired too', async () => {
  await withCluster({ nodes: 1, seed: 1, node: BY_COMMAND }, async (cluster) => {
    const [idle, creator] = [await connectClient(cluster), await connectClient(cluster)]
    await cluster.run(creator.keyspaces.create('new'))
    expect(await cluster.run(idle.repair())).toMatchObject({ total: 2_048, verified: 2_048 })
  })
})

test('repair: a keyspace is purged while a repair waits for another: both succeed', async () => {
  await withCluster({ nodes: 1, seed: 1, node: BY_COMMAND }, async (cluster) => {
    const client = await connectClient(cluster)
    await cluster.run(client.keyspaces.create('gone'))
    const { run } = RepairSession.prototype
    let waiting: ReturnType<typeof client.repair> | undefined
    jest.spyOn(RepairSession.prototype, 'run').mockImplementationOnce(async function (
      this: RepairSession,
    ) {
      waiting = client.repair()
      await cluster.simulation.sleep(100)
      await client.keyspaces.drop('gone', { purge: true })
      return run.call(this)
    })
    expect(await cluster.run(client.repair({ partitions: [1] }))).toMatchObject({ failures: [] })
    expect(await cluster.run(waiting!)).toMatchObject({ verified: 1_024, failures: [] })
  })
})
