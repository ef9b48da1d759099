/** This version opens the data directories, exports and backups of every release. */
import { FEATURE_LEVEL_MAX } from '@cassiopeia/protocol'
import { Site } from '../../../packages/backup/test/restore/world'
import { runLine } from '../../../packages/cli/test/verbs/transfer/run-line'
import { SimulatedCluster } from '../../../packages/server/src/testing/simulated-cluster'
import { IS_DEEP } from '../../tiers'
import { thaw } from '../frozen'
import { expectContents, type Reach } from './contents'
import { COMMITS, type FrozenCluster, readCluster, SECRET } from './frozen-clusters'
import { LIMIT_MS, readerOf, ThawedCluster } from './thawed-cluster'

const VERSIONS = Object.keys(COMMITS)

test.each([...VERSIONS, '0.6.0-lanes', '0.7.0-level-8'])(
  'frozen clusters: %s: all nodes start without a flag, and have everything',
  async (name) => {
    await using thawed = new ThawedCluster(name)
    const { cluster, frozen } = thawed
    for (const { files } of frozen.nodes) {
      expect(Object.keys(files).join()).toMatch(/commit-log\/.*\.table/)
    }
    const tookMs = await thawed.start()
    const seconds = (tookMs / 1_000).toFixed(1)
    process.stderr.write(`${name}, level ${frozen.featureLevel}: serves after ${seconds} s\n`)

    await thawed.expectContents('moment')
    const nodes = cluster.contactPoints.map((_, node) => cluster.node(node))
    expect(nodes.map((node) => node.featureLevel)).toEqual(nodes.map(() => FEATURE_LEVEL_MAX))
    const total = (counter: 'hintsReplayed' | 'hintsLost') =>
      nodes.reduce((sum, { counters }) => sum + counters[counter], 0)
    expect(total('hintsReplayed')).toBeGreaterThan(Object.keys(frozen.records.missed!).length)
    expect(total('hintsLost')).toBe(0)
    if (IS_DEEP) {
      const client = await thawed.client()
      expect(await cluster.run(client.repair({ full: true }))).toMatchObject({ failures: [] })
    }
    const lines = nodes.flatMap((_, node) => cluster.machine(node).logLines())
    expect(lines.filter(({ level }) => level === 'error')).toEqual([])
  },
)

/** Starts a new cluster of one node, lets `load` fill it, and checks what it then has. */
async function expectLoaded(
  { frozenAtMs, records }: FrozenCluster,
  reach: Reach,
  load: (site: Site) => Promise<unknown>,
): Promise<void> {
  const world = { seed: reach, epochMs: frozenAtMs, virtualTimers: true }
  await using cluster = await SimulatedCluster.start(
    1,
    { secret: SECRET, partitionBits: 10 },
    world,
  )
  await load(await Site.on(cluster, SECRET))
  const reader = await readerOf(cluster)
  await cluster.run(() => expectContents(reader, records, reach), LIMIT_MS)
}

// 0.1.0 had no exports, and backups came with 0.4.0.
test.each(VERSIONS.slice(1))('frozen clusters: the export of %s: is imported', (version) => {
  const frozen = readCluster(version)
  const standardInput = Buffer.from(frozen.exported!)
  return expectLoaded(frozen, 'export', (site) =>
    site.run(() => runLine(site.client, 'import -', { standardInput })),
  )
})

test.each(VERSIONS.slice(4))('frozen clusters: the backup of %s: is restored', (version) => {
  const frozen = readCluster(version)
  return expectLoaded(frozen, 'backup', (site) => {
    for (const [name, bytes] of thaw(frozen.backup!)) site.bucket.objects.set(name, bytes)
    return site.restore({ replicas: { replicationFactor: 1 } })
  })
})
