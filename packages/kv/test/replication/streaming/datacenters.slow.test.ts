import type { CassioClient } from '@cassiopeia/client'
import { sleep } from '@cassiopeia/env'
import { describeScheme, type MembersRequest, type MoveReport } from '@cassiopeia/protocol'
import type { SimulatedCluster } from '@cassiopeia/server'
import { insideOf } from '../../../../../test/inside'
import { amount, IS_EXHAUSTIVE } from '../../../../../test/seed'
import { byTier, deepTest } from '../../../../../test/tiers'
import { isMoving } from '../../../src/cluster/members/move-watch'
import { connectClient, withCluster } from '../../node/support'
import { contentsOf, partitionOfKey } from './contents'

const node = { partitionBits: 10, datacenter: 'east' }
/** Each further replica moves all rows once more, on more nodes. */
const FACTOR = IS_EXHAUSTIVE || amount(1) > 1 ? 3 : 2
const LOCAL = { consistency: 'LOCAL_QUORUM' } as const
const LIMIT_MS = 120_000

function clientIn(cluster: SimulatedCluster, datacenter: string): Promise<CassioClient> {
  const name = `client in ${datacenter}`
  return connectClient(cluster, { name, datacenter, ports: cluster.clientPorts(name, datacenter) })
}

/** Writes and reads back at LOCAL_QUORUM, and counts atomically, until `work` has ended. */
async function underLoad(cluster: SimulatedCluster, client: CassioClient, work: Promise<void>) {
  let isOver = false
  const { timers } = cluster.clientPorts('load')
  const write = async (writer: number) => {
    for (let i = 0; !isOver; i += 1) {
      const key = `load ${writer} ${i % 20}`
      if (i >= 20) expect(await client.get(key, LOCAL)).toBe(i - 20)
      await client.set(key, i, LOCAL)
      await sleep(timers, 50)
    }
  }
  const count = async () => {
    for (let last = await client.increment('busy'); !isOver; last += 1) {
      expect(await client.increment('busy')).toBe(last + 1)
    }
  }
  const end = () => {
    isOver = true
  }
  await cluster.run(Promise.all([work.finally(end), write(0), write(1), count()]), LIMIT_MS)
}

function addWest(factor: number): MembersRequest {
  return { add: ['west'], factors: { east: factor, west: factor }, home: ['east'] }
}

function schemeOf(cluster: SimulatedCluster, index = 0): string {
  return describeScheme(cluster.node(index).context.view.map.scheme!)
}

/** Gives east data, and starts nodes in west that only join. */
async function beforeWest(cluster: SimulatedCluster, keys: number, bytes: number, nodes: number) {
  const client = await connectClient(cluster)
  const random = cluster.simulation.random('values')
  const set = (_: unknown, i: number) =>
    client.set(`key ${i}`, random.bytes(bytes), i % 3 === 0 ? { ifAbsent: true } : {})
  await cluster.run(Promise.all(Array.from({ length: keys }, set)))
  await cluster.run(client.disconnect())
  for (let i = 0; i < nodes; i += 1)
    await cluster.run(cluster.startNewcomer({ datacenter: 'west' }))
  await cluster.advance(2_000)
}

async function keysOn(cluster: SimulatedCluster, index: number, prefix: string): Promise<number> {
  const contents = await cluster.run(contentsOf(cluster, index))
  return [...contents.keys()].filter((key) => key.startsWith(prefix)).length
}

describe('rows that move between datacenters', () => {
  deepTest(
    'west is added and made the home under load: the data crosses once, and no write is lost',
    async () => {
      await withCluster({ nodes: FACTOR, latencyMs: 40, seed: 1, node }, async (cluster) => {
        const [keys, bytes] = [100 * FACTOR, 30_000]
        await beforeWest(cluster, keys, bytes, FACTOR)
        const client = await clientIn(cluster, 'west')
        const change = (requested: MembersRequest) =>
          underLoad(cluster, client, cluster.members.change(requested))
        const [sent, fromMs] = [cluster.bytesBetween(), cluster.simulation.nowMs]
        await change(addWest(FACTOR))
        expect(cluster.bytesBetween() - sent).toBeLessThan(1.3 * keys * bytes)
        expect(cluster.simulation.nowMs - fromMs).toBeLessThan(20_000)
        for (const index of cluster.nodesIn('west')) {
          expect(await keysOn(cluster, index, 'key')).toBe(keys)
          expect(cluster.node(index).context.counters.partitionsProven).toBeGreaterThan(1_000)
        }
        await change({ home: ['west'] })
        expect(schemeOf(cluster)).toBe(`east=${FACTOR}, west=${FACTOR} (home)`)
      })
    },
  )

  deepTest('130 ms each way and 100 kB/s: west is filled, and no node is suspected', async () => {
    const options = { ...node, replicationFactor: 1 }
    await withCluster({ nodes: 1, latencyMs: 130, seed: 2, node: options }, async (cluster) => {
      await beforeWest(cluster, FACTOR * 50, 10_000, 1)
      cluster.simulation.setLink({ bytesPerMs: 100 }, cluster.machine(0), cluster.machine(1))
      await cluster.run(cluster.members.change(addWest(1)), LIMIT_MS)
      expect(await keysOn(cluster, 1, 'key')).toBe(FACTOR * 50)
      const lines = cluster.contactPoints.flatMap((_, index) => cluster.machine(index).logLines())
      expect(lines.filter((line) => /cannot be|not answer/.test(JSON.stringify(line)))).toEqual([])
    })
  })

  it('a node is killed as it reports its copy: it restarts with the old map, and keeps the copy', async () => {
    const options = { ...node, replicationFactor: 1 }
    await withCluster({ nodes: 1, latencyMs: 40, seed: 2, node: options }, async (cluster) => {
      await beforeWest(cluster, 200, 10, 1)
      const { mover } = insideOf(cluster.node(1))
      const { onReport } = mover
      // The leader waits for many reports, so they are held back and sent as one.
      let held: MoveReport | undefined
      mover.onReport = async (report) => {
        held = report
      }
      await cluster.run(cluster.members.begin(addWest(1)))
      await cluster.advance(5_000)
      onReport(held!).catch(() => {})
      const { partitions } = held!
      const keysIn = async (index: number) =>
        [...(await cluster.run(contentsOf(cluster, index))).keys()]
          .filter((key) => partitions.includes(partitionOfKey(key)))
          .sort()
      await cluster.advance(60)
      cluster.kill(1)
      await cluster.advance(1_000)
      expect(cluster.node(0).context.view.rowOf(partitions[0]!).holders).toHaveLength(2)

      // The cut keeps comparisons from restoring anything.
      cluster.cutDatacenter('west')
      await cluster.run(cluster.restart(1))
      await cluster.advance(1_000)
      const expected = await keysIn(0)
      expect(expected).not.toEqual([])
      expect(await keysIn(1)).toEqual(expected)
      cluster.heal()
      while (isMoving(cluster.node(0).context.view.map)) await cluster.advance(1_000)
      expect(await keysOn(cluster, 1, 'key')).toBe(200)
    })
  })

  it('west is removed: the writes that only west has acknowledged reach the home', async () => {
    const options = { ...node, hintBytesMax: 0, antiEntropy: false }
    const datacenters = { east: 3, west: byTier(1, 3) }
    await withCluster(
      { datacenters, latencyMs: 40, seed: 3, node: { ...options, home: 'east' } },
      async (cluster) => {
        const client = await clientIn(cluster, 'west')
        await writeWhileCut(cluster, client, 'west')
        cluster.heal()
        await cluster.advance(10_000)
        expect(await keysOn(cluster, 0, 'west')).toBe(0)
        await cluster.run(cluster.members.change({ factors: { west: 0 } }), LIMIT_MS)
        let held = 0
        for (const index of [0, 1, 2]) held += await keysOn(cluster, index, 'west')
        expect(held).toBeGreaterThanOrEqual(2 * CUT_WRITES)
        await cluster.advance(1_000)
        expect(await keysOn(cluster, 3, 'west')).toBe(0)
      },
    )
  })

  deepTest(
    'the home moves, and replicas turn out to be damaged: they are refilled, and it ends',
    async () => {
      const datacenters = { east: 2, west: 2 }
      await withCluster(
        { datacenters, seed: 5, node: { ...node, home: 'east' } },
        async (cluster) => {
          await cluster.run(cluster.members.begin({ home: ['west'] }))
          const damaged = [0, 1, 2, 3].map((index) => pretendDamage(cluster, index, 10 * index))
          const misplaced = () => cluster.node(0).context.view.map.rows.size
          for (let seconds = 0; seconds < 40; seconds += 1) {
            await cluster.advance(1_000)
            if (misplaced() === 0) break
          }
          expect(misplaced()).toBe(0)
          expect(damaged.flatMap((each) => [...each])).toEqual([])
        },
      )
    },
  )

  it('the home is lost: the next one has the writes of all survivors', async () => {
    const options = { ...node, hintBytesMax: 0, antiEntropy: false }
    const datacenters = { east: 1, north: 1, west: 3 }
    await withCluster(
      { datacenters, latencyMs: 40, seed: 4, node: { ...options, home: 'east' } },
      async (cluster) => {
        const west = await clientIn(cluster, 'west')
        await cluster.run(west.set('west 0', 'old', { consistency: 'ALL' }))
        await writeWhileCut(cluster, west, 'west')
        // This round writes the old value again, with a higher stamp, and only north gets it.
        await cluster.advance(100)
        const { serial, time } = insideOf(cluster.node(0))
        const idle = () => ({ result: null })
        await cluster.run(() => serial.run(Buffer.from('west 0'), idle, time.refresh() + 1_000))
        await cluster.advance(1_000)
        await writeWhileCut(cluster, await clientIn(cluster, 'north'), 'north')
        cluster.kill(0)
        cluster.heal()
        await cluster.advance(10_000)
        const lost = { lost: ['east'], home: ['west'], acceptLoss: true }
        await cluster.run(cluster.members.change(lost), LIMIT_MS)
        expect(schemeOf(cluster, 2)).toBe('north=1, west=3 (home)')
        for (const key of [...keysOf('west'), ...keysOf('north')]) {
          expect(await cluster.run(west.get(key, { consistency: 'SERIAL' }))).toBe(key)
        }
      },
    )
  })
})

/** Lets a node's store report ten partitions as damaged, each until it is dropped. */
function pretendDamage(cluster: SimulatedCluster, index: number, first: number): Set<number> {
  const { store, damage } = insideOf(cluster.node(index))
  const damaged = new Set(Array.from({ length: 10 }, (_, i) => first + i))
  const [digestPage, drop] = [store.digestPage.bind(store), store.drop.bind(store)]
  store.damagedPartitions = async () => [...damaged]
  store.digestPage = async (request) => ({
    ...(await digestPage(request)),
    damaged: request.partitions.filter((partition) => damaged.has(partition)),
  })
  store.drop = (partitions) => {
    for (const partition of partitions) damaged.delete(partition)
    return drop(partitions)
  }
  damage.note()
  return damaged
}

const CUT_WRITES = 20

function keysOf(datacenter: string): string[] {
  return Array.from({ length: CUT_WRITES }, (_, i) => `${datacenter} ${i}`)
}

/** Leaves the datacenter cut off, long enough for its connections to end. */
async function writeWhileCut(cluster: SimulatedCluster, client: CassioClient, datacenter: string) {
  cluster.cutDatacenter(datacenter)
  await cluster.advance(15_000)
  await cluster.run(Promise.all(keysOf(datacenter).map((key) => client.set(key, key, LOCAL))))
}
