import type { CassioClient } from '@cassiopeia/client'
import { loadClient } from '@cassiopeia/cql'
import { FEATURE_LEVEL_MAX, FeatureLevel } from '@cassiopeia/protocol'
import { placeForCluster } from '../integration/local-clusters'
import { CASSIO, type Cluster, cassio, type NodeProcess } from '../integration/processes'
import { Workload } from '../integration/workload'
import { Cleanup, freePorts, LOCAL_HOST, until } from '../integration/world'
import { byTier, deepTest } from '../tiers'
import {
  connectCql,
  exchangeProgram,
  releasedCaller,
  releasedClient,
  startMixedCluster,
} from './mixed-cluster'
import { RELEASE_LEVELS, RELEASES } from './released'

const cleanup = new Cleanup()
afterEach(() => cleanup.run())

const flags = ['--partition-bits', '10']
type Three = [NodeProcess, NodeProcess, NodeProcess]

async function untilLevel(client: CassioClient, { addresses }: Cluster, level: number) {
  for (const address of addresses) {
    await until(`${address} has level ${level}`, async () => {
      return (await client.status(address)).featureLevel === level
    })
  }
}

/** Each node inserts a row into the default keyspace, whose keys the workloads write meanwhile. */
async function fillTable({ nodes }: Cluster): Promise<void> {
  for (const [i, node] of nodes.entries()) {
    const cql = await connectCql(node, cleanup)
    if (i === 0) await cql.query('CREATE TABLE "default".t (p int PRIMARY KEY)')
    await cql.query(`INSERT INTO "default".t (p) VALUES (${i})${i === 0 ? ' IF NOT EXISTS' : ''}`)
  }
}

async function keysIn(client: Pick<CassioClient, 'scan'>): Promise<string[]> {
  const keys: string[] = []
  for await (const { key } of client.scan({ consistency: 'ALL' })) keys.push(String(key))
  return keys.sort()
}

describe('processes: upgrade to the latest feature level', () => {
  test.each(byTier(RELEASES.slice(-1), RELEASES))(
    'from %s, node by node: it rises last, no call fails, and then it serves tables',
    async (release) => {
      const count = 3
      const mixed = await startMixedCluster(cleanup, count, { release, flags })
      const { cluster, released } = mixed
      const last = cluster.nodes[count - 1]!
      const first = cluster.nodes.find((node) => node !== last)!
      const client = await cluster.client()
      const level = RELEASE_LEVELS[release]
      const isRaised = level < FEATURE_LEVEL_MAX
      if (level > 0) await untilLevel(client, cluster, level)
      const workloads = [new Workload('old'), new Workload('present')] as const
      workloads[0].run(await releasedCaller(mixed, cleanup), 1)
      workloads[1].run(client, 1)
      const callsGoOn = async () => {
        const sinceMs = performance.now()
        await until('calls go on', () =>
          workloads.every((each) => each.succeededSince(sinceMs) >= 20),
        )
      }

      for (const node of cluster.nodes.slice(0, count - 1)) {
        await exchangeProgram(cluster, node, CASSIO, callsGoOn)
      }
      const { stdout } = await cassio(['status', '--contact', first.address], cleanup)
      const heldBack = `, held back:\n  ${last.address} runs an earlier`
      expect(stdout).toContain(`feature level ${level}${isRaised ? heldBack : '\n'}`)
      if (level < FeatureLevel.cqlTables) {
        await expect(connectCql(first, cleanup)).rejects.toThrow(
          `is needed for CQL, and the cluster has ${level}: ${last.address} runs an earlier version`,
        )
        const { stderr } = await cassio(['cql', '--contact', last.address, 'USE a'], cleanup)
        expect(stderr).toMatch(/CASSIO_REFUSED: feature level 7 is needed for CQL.*\n.*Upgrade/)
      }
      await exchangeProgram(cluster, last, CASSIO, callsGoOn)
      await untilLevel(client, cluster, FEATURE_LEVEL_MAX)
      await fillTable(cluster)

      // A node can go back unless the level has risen.
      await exchangeProgram(cluster, last, isRaised ? CASSIO : released.program, async () => {
        if (!isRaised) return
        last.program = released.program
        last.start()
        const { code, stderr } = await last.exited
        expect([code === 0, last.hasSaid('listening')]).toEqual([false, false])
        expect(stderr).toMatch(
          /format 4.* a later version|version 4 is unknown|supports only [1578]/,
        )
      })
      await callsGoOn()
      const old = await releasedClient(mixed, cleanup)
      for (const workload of workloads) {
        await workload.stop()
        await workload.verify(old, 'ALL')
        expect([...workload.failed, ...workload.lies]).toEqual([])
      }
      const rows = await (await connectCql(last, cleanup)).query('SELECT count(*) FROM "default".t')
      expect(loadClient().objectsOf(rows)).toEqual([{ count: BigInt(count) }])
      // The cells of tables are no keys for the released SDK either.
      const keys = await keysIn(old)
      expect(keys).toEqual(await keysIn(client))
      expect(keys.filter((key) => key.includes('cassiopeia-'))).toEqual([])

      // The first release cannot join any cluster.
      if (release === '5c8dd95' || !isRaised) return
      const listen = ['--listen', `${LOCAL_HOST}:${await freePorts(1)}`]
      const join = ['--join', first.address, '--data', await cleanup.directory()]
      const newcomer = await cassio(['node', ...listen, ...join], cleanup, released)
      expect(newcomer.stdout + newcomer.stderr).toMatch(
        new RegExp(`has feature level ${FEATURE_LEVEL_MAX}, .* only ${level}: upgrade it`),
      )
    },
  )

  deepTest(
    'with --feature-level-max 0: all nodes go back to f8d857f6, which reads all',
    async () => {
      const mixed = await startMixedCluster(cleanup, 1, { release: 'f8d857f6', flags })
      const { cluster, released } = mixed
      const [first] = cluster.nodes as Three
      // One limited member is enough.
      first.flagsOfBuild = ['--feature-level-max', '0']
      await exchangeProgram(cluster, first, CASSIO)
      const client = await cluster.client()
      // Only the leader answers this, so there is one that could raise the level.
      await client.members()

      // 0.3.0 has added a mark for an inherited fence, and tags in stamps that a client gives.
      const lease = await client.lease('web')
      await lease.set('inherited', 'by the lease')
      await client.transaction(async (transaction) => transaction.del('inherited'))
      await client.set('inherited', 'by another', { ifAbsent: true })
      await lease.release()
      await client.set('stamped', 'given', { timestamp: Date.now() })
      await client.increment('counter', 7)
      await (await client.coordination.lock('lock')).release()
      expect(await client.status(first.address)).toMatchObject({
        epoch: 1,
        featureLevel: 0,
        featureLevelBlockers: [{ address: first.address, reason: 'limited' }],
      })
      await client.disconnect()

      for (const node of cluster.nodes) await exchangeProgram(cluster, node, released.program)
      const old = await releasedClient(mixed, cleanup)
      const values = await old.getMany(['inherited', 'stamped', 'counter'], { consistency: 'ALL' })
      expect(values).toEqual(['by another', 'given', 7])
      await old.update('inherited', (value) => `${value}, changed`)
      expect(await old.get('inherited')).toBe('by another, changed')
      expect(await old.increment('counter')).toBe(8)
      await (await old.coordination.lock('lock')).release()
      const errors = cluster.nodes.flatMap(({ log }) =>
        log.filter(({ level }) => level === 'error'),
      )
      expect(errors).toEqual([])
    },
  )

  deepTest(
    'a local cluster: held back by the flag, raised without it, and then for good',
    async () => {
      const { data, base } = await placeForCluster(cleanup)
      const place = ['--nodes', '1', '--base-port', String(base), '--data', data]
      const limit = ['--feature-level-max', '0']
      const start = (...more: string[]) =>
        cassio(['cluster', 'start', ...place, '--detach', ...more], cleanup)
      const stop = () => cassio(['cluster', 'stop', '--data', data], cleanup)
      const status = async () =>
        (await cassio(['status', '--contact', `${LOCAL_HOST}:${base}`], cleanup)).stdout

      expect(await start(...limit)).toMatchObject({ code: 0 })
      expect(await status()).toContain('feature level 0, held back')
      await stop()
      expect(await start()).toMatchObject({ code: 0 })
      const level = `feature level ${FEATURE_LEVEL_MAX}`
      await until('the level has risen', async () => (await status()).includes(`${level}\n`))
      await stop()
      const { code, stderr } = await start(...limit)
      expect([code, stderr]).toEqual([2, expect.stringContaining(`has ${level}`)])
    },
  )
})
