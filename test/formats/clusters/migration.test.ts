/** The migration of a frozen cluster, when something is unusual or goes wrong. */
import {
  decodeClusterMap,
  FEATURE_LEVEL_MAX,
  FEATURE_LEVEL_MIN,
  featureLevelOf,
} from '@cassiopeia/protocol'
import { readRecord } from '@cassiopeia/storage'
import { heed } from '../../advice/heed'
import { insideOf } from '../../inside'
import { testSeeds } from '../../seed'
import { byTier, deepOnly, deepTest } from '../../tiers'
import { COMMITS } from './frozen-clusters'
import { LIMIT_MS, ThawedCluster } from './thawed-cluster'

/** The clusters that need a migration. 0.1.0 has no Raft group, and 0.2.0 no feature level. */
const ALL = [...Object.keys(COMMITS).slice(0, 7), '0.7.0-level-8']
/** Much longer than an election or a renaming takes. */
const LONG_MS = 30_000

async function storedMap({ cluster }: ThawedCluster, node: number) {
  const { disk } = cluster.machine(node).ports
  return decodeClusterMap((await cluster.run(readRecord(disk, '/data/cluster-map')))!)
}

test.each(byTier(['0.1.0'], [...ALL, '0.6.0-lanes']))(
  'migration: %s, with one machine down: the others serve, and it follows when it starts',
  async (name) => {
    await using thawed = new ThawedCluster(name)
    const { cluster } = thawed
    await thawed.start([0, 2])
    const client = await thawed.client()
    expect(await cluster.run(client.get('missed/7'))).toBe(7)
    await cluster.run(client.set('meanwhile', 'written', { ifAbsent: true }))
    await thawed.start([1])
    expect(cluster.node(1).featureLevel).toBe(FEATURE_LEVEL_MAX)
    await thawed.expectContents('directory')
    expect(await cluster.run(client.get('meanwhile', { consistency: 'ALL' }))).toBe('written')
  },
)

test.each(byTier(['0.1.0'], ALL))(
  'migration: %s, with one node alone: it is not ready, says why, and keeps its formats',
  async (name) => {
    await using thawed = new ThawedCluster(name)
    const { cluster, frozen } = thawed
    const before = await storedMap(thawed, 0)
    const held = await thawed.start([0], { featureLevelMax: FEATURE_LEVEL_MIN }).catch((it) => it)
    heed('Start all nodes without --feature-level-max.', held.advice)
    thawed.launch([0]).catch(() => {})
    await cluster.advance(LONG_MS)
    const node = cluster.node(0)
    const others = frozen.nodes.slice(1).map(({ address }) => address)
    for (const address of others) expect(node.unreadiness()).toContain(address)
    expect(node.unreadiness()).toContain('is migrated once most nodes run this version')
    const refusal = await thawed.client().catch((error) => error)
    expect(refusal.message).toContain('is migrated once most nodes run this version')

    expect(await storedMap(thawed, 0)).toEqual(before)
    expect(featureLevelOf(before)).toBe(frozen.featureLevel)
    expect(node.coordinator.shared.store.featureLevel).toBe(frozen.featureLevel)

    heed('Start all nodes with this version.', node.notFormed().advice)
    await thawed.start([1, 2])
    await thawed.expectContents('directory')
  },
)

test.each(byTier(['0.2.0'], ALL))(
  'migration: %s, with two of three voters lost: --recover opens all data',
  async (name) => {
    await using thawed = new ThawedCluster(name)
    const { cluster } = thawed
    thawed.launch([0]).catch(() => {})
    await cluster.advance(1_000)
    heed('If most are lost for good, start one with --recover.', cluster.node(0).notFormed().advice)
    await thawed.start([0], { recover: true })
    expect(cluster.node(0).featureLevel).toBe(FEATURE_LEVEL_MAX)
    const client = await thawed.client()
    const change = { replicationFactor: 1, acceptLoss: true }
    await cluster.run(client.members({ action: 'change', change }))
    await cluster.run(thawed.lanes.settled(), LIMIT_MS)
    for (const keyspace of client.clusterMap().keyspaces ?? []) {
      if (keyspace.name === 'dropped') continue
      await cluster.run(client.keyspaces.change(keyspace.name, { replicationFactor: 1 }))
      await cluster.run(thawed.lanes.settled(), LIMIT_MS)
    }
    await thawed.expectContents('directory')
  },
)

deepTest.each(ALL.slice(1))(
  'migration: %s, with a node that has lost files: the node repairs itself afterwards',
  async (name) => {
    await using thawed = new ThawedCluster(name)
    const { cluster } = thawed
    for (const file of ['raft', 'MANIFEST']) cluster.machine(2).disk.unlink(`/data/${file}`)
    await thawed.start()
    await cluster.simulation.runUntil(() => cluster.node(2).unreadiness() === undefined, LIMIT_MS)
    await thawed.expectContents('directory')
  },
)

test.each(['0.2.0-moving', ...deepOnly('0.6.0-moving')])(
  'migration: %s: the move goes on, and the new node gets its share',
  async (name) => {
    await using thawed = new ThawedCluster(name)
    const { cluster, lanes } = thawed
    const { rows } = await storedMap(thawed, 0)
    expect([...rows.values()].some(({ move }) => move !== undefined)).toBe(true)
    await thawed.start()
    await cluster.run(lanes.settled(), LIMIT_MS)
    expect(lanes.map.rows.size).toBe(0)
    expect(lanes.map.members.map(({ phase }) => phase)).toEqual(Array(4).fill(undefined))
    // Reads at ALL would hide a copy that is missing, but a full repair would have to send it.
    const client = await thawed.client()
    expect(await cluster.run(client.repair({ full: true }))).toMatchObject({
      cells: 0,
      failures: [],
    })
    await thawed.expectContents('directory')
  },
)

test('migration: reserved keys: are reported, and --rename-reserved-keys recovers them', async () => {
  await using thawed = new ThawedCluster('0.3.0-reserved-keys')
  const { cluster, frozen, machines } = thawed
  const problems = () => {
    const all = machines.flatMap((at) => insideOf(cluster.node(at)).reports.status().problems ?? [])
    return all.filter(({ kind }) => kind === 'reserved-keys')
  }
  await thawed.start()
  expect(cluster.node(0).featureLevel).toBe(FEATURE_LEVEL_MAX)
  await cluster.run(async () => {
    while (new Set(problems().map(({ node }) => node)).size < 3)
      await cluster.simulation.sleep(1_000)
  }, LIMIT_MS)
  for (const { message } of problems()) expect(message).toMatch(/^it holds 6 keys/)

  heed('Restart it with --rename-reserved-keys.', problems()[0]!.advice)
  for (const machine of machines) await thawed.start([machine], { renameReservedKeys: true })
  await cluster.advance(LONG_MS)
  expect(problems()).toEqual([])
  const client = await thawed.client({ consistency: 'ALL' })
  const renamed = Object.keys(frozen.reserved!).map((hex) =>
    Buffer.from(`ff01${hex.slice(4)}`, 'hex'),
  )
  expect(await cluster.run(client.getMany(renamed))).toEqual(Object.values(frozen.reserved!))
  await thawed.expectContents('directory')
})

/** Starts all nodes, and returns a function that counts their disk calls since they listen. */
async function startCounting(thawed: ThawedCluster): Promise<() => number> {
  const { cluster, machines } = thawed
  const total = () => machines.reduce((sum, at) => sum + cluster.machine(at).disk.ioCalls, 0)
  thawed.launch(machines.filter((at) => !cluster.isRunning(at))).catch(() => {})
  await cluster.simulation.runUntil(() => machines.every((at) => cluster.isRunning(at)), LIMIT_MS)
  const first = total()
  return () => total() - first
}

function isMigrated({ cluster, machines }: ThawedCluster): boolean {
  return machines.every((at) => cluster.node(at).featureLevel === FEATURE_LEVEL_MAX)
}

for (const name of byTier(['0.1.0', '0.3.0'], ALL)) {
  /** The disk calls of a migration that is not disturbed. */
  let usualCalls: number | undefined
  const countUsualCalls = async () => {
    await using thawed = new ThawedCluster(name)
    const calls = await startCounting(thawed)
    await thawed.cluster.simulation.runUntil(() => isMigrated(thawed), LIMIT_MS)
    return calls()
  }

  testSeeds(`migration: ${name}, with power cuts: loses nothing`, byTier(3, 20), async (seed) => {
    usualCalls ??= await countUsualCalls()
    await using thawed = new ThawedCluster(name, seed)
    const { cluster, machines } = thawed
    const random = cluster.simulation.random('power cuts')
    for (let cuts = 0; cuts < 3; cuts += 1) {
      const [calls, cutAt] = [await startCounting(thawed), random.below(usualCalls)]
      await cluster.simulation.runUntil(() => calls() >= cutAt || isMigrated(thawed), LIMIT_MS)
      const victims = random.chance(0.5) ? machines : [random.below(machines.length)]
      for (const victim of victims) cluster.powerCut(victim)
    }
    await startCounting(thawed)
    await cluster.simulation.runUntil(() => isMigrated(thawed), LIMIT_MS)
    await cluster.run(thawed.lanes.connected(), LIMIT_MS)
    await thawed.expectContents(byTier('export', 'directory'))
    const client = await thawed.client({ consistency: 'ALL' })
    expect(await cluster.run(client.getMany(['missed/7', 'missed/deleted']))).toEqual([
      7,
      undefined,
    ])
  })
}
