import type { CassioClient } from '@cassiopeia/client'
import { sleep } from '@cassiopeia/env'
import type { SimulatedCluster } from '@cassiopeia/server'
import { insideOf } from '../../../../../test/inside'
import { deepOnly, deepTest } from '../../../../../test/tiers'
import { connectClient, withCluster } from '../../node/support'
import { contentsOf, partitionOfKey, storeOf } from '../streaming/contents'

/** Nothing but a salvage brings a write to a replica that has missed it. */
const node = { partitionBits: 10, hintBytesMax: 0, antiEntropy: false, repairLagMs: 1_000 }
const PARTITIONS = [0, 1, 2]
const ALL = { consistency: 'ALL' } as const
const LOCAL = { consistency: 'LOCAL_QUORUM' } as const
/** Large enough for a value file. */
const LARGE = 'v'.repeat(100_000)

/** Two keys in each of `PARTITIONS`. */
function keysOf(name: string): string[] {
  return PARTITIONS.flatMap((partition) => {
    const keys: string[] = []
    for (let i = 0; keys.length < 2; i += 1) {
      if (partitionOfKey(`${name} ${i}`) === partition) keys.push(`${name} ${i}`)
    }
    return keys
  })
}

const [OLD, DELETED, ALONE, COUNTED, LATE, ELSEWHERE, BUSY] = [
  'old',
  'deleted',
  'alone',
  'counted',
  'late',
  'elsewhere',
  'busy',
].map(keysOf) as [string[], string[], string[], string[], string[], string[], string[]]

function clientIn(cluster: SimulatedCluster, datacenter: string): Promise<CassioClient> {
  const name = `client in ${datacenter}`
  return connectClient(cluster, { name, datacenter, ports: cluster.clientPorts(name, datacenter) })
}

function tablesOf(cluster: SimulatedCluster, index: number): string[] {
  const paths = cluster.machine(index).disk.paths()
  return paths.filter((path) => path.endsWith('.table'))
}

/** Flushes what `write` stores on a node. @returns the new tables. */
async function inNewTables(
  cluster: SimulatedCluster,
  index: number,
  write: () => Promise<unknown>,
) {
  const before = tablesOf(cluster, index)
  await cluster.run(write)
  await cluster.run(storeOf(cluster, index).flush())
  return tablesOf(cluster, index).filter((path) => !before.includes(path))
}

/** Makes whole tables unreadable, and restarts their node. */
async function destroy(cluster: SimulatedCluster, index: number, paths: readonly string[]) {
  const { disk } = cluster.machine(index)
  expect(paths.length).toBeGreaterThan(0)
  cluster.kill(index)
  for (const path of paths) disk.flipBit(path, 8 * (disk.peek(path).length - 10))
  await cluster.run(cluster.restart(index))
}

function rowsOf(cluster: SimulatedCluster) {
  return cluster.node(0).context.view.map.rows
}

/**
 * Leaves the only replica of a datacenter with writes that no other has, and without two tables:
 * that of proven tombstones, which the others have purged, and the newest, which hides all keys.
 */
async function damageOnlyReplica(cluster: SimulatedCluster, datacenter: string) {
  const [index] = cluster.nodesIn(datacenter) as [number]
  const others = [...cluster.contactPoints.keys()].filter((each) => each !== index)
  const client = await clientIn(cluster, datacenter)
  const far = await clientIn(cluster, datacenter === 'east' ? 'west' : 'east')
  const set = (keys: string[], options: typeof ALL | typeof LOCAL, by = client) =>
    Promise.all(keys.map((key) => by.set(key, key, options)))
  // Without merges, each flush keeps its own tables.
  const { compactor } = storeOf(cluster, index) as unknown as { compactor: { halt(): void } }
  compactor.halt()
  await inNewTables(cluster, index, () => set([...OLD, ...DELETED], ALL))
  const tombstones = await inNewTables(cluster, index, () =>
    Promise.all(DELETED.map((key) => client.del(key, ALL))),
  )
  await cluster.advance(3_000)
  expect(await cluster.run(client.repair())).toMatchObject({ failures: [] })
  await cluster.advance(1_000)
  for (const other of others) {
    await cluster.run(storeOf(cluster, other).compact())
    expect([...(await cluster.run(contentsOf(cluster, other))).keys()]).not.toContain(DELETED[0])
  }

  cluster.cutDatacenter(datacenter)
  await cluster.advance(15_000)
  await cluster.run(set(ELSEWHERE, LOCAL, far))
  await inNewTables(cluster, index, async () => {
    await set(ALONE, LOCAL)
    await client.set(ALONE[0]!, LARGE, LOCAL)
    for (const key of COUNTED) {
      await (datacenter === 'east' ? client.increment(key) : client.set(key, 1, LOCAL))
    }
  })
  await cluster.advance(6_000)
  cluster.heal()
  await cluster.advance(6_000)
  const newest = await inNewTables(cluster, index, () => set(LATE, ALL))
  await destroy(cluster, index, [...tombstones, ...newest])
  // As after the weekly comparison that finds such damage.
  for (const each of [index, ...others]) {
    const { repairState } = insideOf(cluster.node(each))
    for (const partition of PARTITIONS) repairState.markFullDue(partition)
  }
  await cluster.run(storeOf(cluster, index).verify())
  expect(await cluster.run(storeOf(cluster, index).damagedPartitions())).toEqual(PARTITIONS)
  return { index, client, far }
}

async function expectRebuilt(cluster: SimulatedCluster, index: number, client: CassioClient) {
  expect(await cluster.run(storeOf(cluster, index).damagedPartitions())).toEqual([])
  expect(rowsOf(cluster).size).toBe(0)
  // The client's own replica answers alone.
  const get = (keys: string[]) =>
    cluster.run(Promise.all(keys.map((key) => client.get(key, LOCAL))))
  expect(await get([...OLD, ...LATE])).toEqual([...OLD, ...LATE])
  expect(await get(ALONE)).toEqual([LARGE, ...ALONE.slice(1)])
  expect(await get(COUNTED)).toEqual(COUNTED.map(() => 1))
  expect(await get(DELETED)).toEqual(DELETED.map(() => undefined))
}

/** Writes and reads back at LOCAL_QUORUM for this long. */
async function keepBusy(cluster: SimulatedCluster, client: CassioClient, key: string, ms: number) {
  const { timers } = cluster.clientPorts('load')
  const endMs = cluster.simulation.nowMs + ms
  for (let i = 0; cluster.simulation.nowMs < endMs; i += 1) {
    await client.set(key, i, LOCAL)
    await sleep(timers, 100)
    expect(await client.get(key, LOCAL)).toBe(i)
  }
}

test.each([
  ['outside the home', 'west', { east: 1, west: 1 }],
  ['of the home', 'east', { east: 1, west: 1 }],
  ...deepOnly<[string, string, Record<string, number>]>(
    ['beside a home of three', 'west', { east: 3, west: 1 }],
    ['of the home, beside two datacenters', 'east', { east: 1, north: 1, west: 3 }],
  ),
])('salvage: the only replica %s: is rebuilt with all writes', async (_, name, datacenters) => {
  await withCluster(
    { datacenters, latencyMs: 20, seed: 1, node: { ...node, home: 'east' } },
    async (cluster) => {
      const { index, client, far } = await damageOnlyReplica(cluster, name)
      await cluster.advance(3_000)
      const loads = [client, far].map((each, i) => keepBusy(cluster, each, BUSY[i]!, 20_000))
      await cluster.run(Promise.all(loads))
      await expectRebuilt(cluster, index, client)
      for (const key of ELSEWHERE) expect(await cluster.run(far.get(key, LOCAL))).toBe(key)
    },
  )
})

deepTest('salvage: the voters get another leader after each step: the rebuild ends', async () => {
  for (const step of [1, 2, 3, 4]) {
    const datacenters = { east: 1, west: 3 }
    await withCluster(
      { datacenters, latencyMs: 20, seed: 1, node: { ...node, home: 'east' } },
      async (cluster) => {
        const { index, client } = await damageOnlyReplica(cluster, 'east')
        const epochOf = () => cluster.node(1).context.view.map.epoch
        const epoch = epochOf()
        for (let i = 0; i < 2_000 && epochOf() < epoch + step; i += 1) await cluster.advance(10)
        const leader = [0, 1, 2, 3].find(
          (each) => insideOf(cluster.node(each)).membership.changes.authority.isLeader,
        )!
        await cluster.run(cluster.restart(leader))
        await cluster.advance(60_000)
        await expectRebuilt(cluster, index, client)
      },
    )
  }
})

/** Stores `OLD` on two nodes, and destroys it on the given ones. */
async function damageOld(cluster: SimulatedCluster, indexes: readonly number[]): Promise<void> {
  const client = await connectClient(cluster)
  await cluster.run(Promise.all(OLD.map((key) => client.set(key, key, ALL))))
  for (const index of indexes) await cluster.run(storeOf(cluster, index).flush())
  for (const index of indexes) await destroy(cluster, index, tablesOf(cluster, index))
}

test('salvage: both replicas are damaged: neither is emptied', async () => {
  await withCluster(
    { datacenters: { east: 1, west: 1 }, seed: 1, node: { ...node, home: 'east' } },
    async (cluster) => {
      await damageOld(cluster, [0, 1])
      await cluster.advance(25_000)
      for (const index of [0, 1]) {
        expect(await cluster.run(storeOf(cluster, index).damagedPartitions())).toEqual(PARTITIONS)
      }
    },
  )
})

deepTest('salvage: the intact replica is being removed: it stays until a cancel', async () => {
  await withCluster(
    { datacenters: { east: 1, west: 1 }, seed: 1, node: { ...node, home: 'east' } },
    async (cluster) => {
      await damageOld(cluster, [0])
      await cluster.advance(100)
      await cluster.run(cluster.members.begin({ factors: { west: 0 } }))
      await cluster.advance(40_000)
      expect([...rowsOf(cluster).keys()].sort()).toEqual(PARTITIONS)
      expect([...(await cluster.run(contentsOf(cluster, 1))).keys()].sort()).toEqual(OLD.toSorted())
      await cluster.run(cluster.members.cancel())
      await cluster.advance(60_000)
      expect([...(await cluster.run(contentsOf(cluster, 0))).keys()].sort()).toEqual(OLD.toSorted())
    },
  )
})
