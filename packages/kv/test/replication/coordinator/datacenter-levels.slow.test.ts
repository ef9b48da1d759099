import { partitionOfKey } from '@cassiopeia/placement'
import {
  CELL_STAMP_AT,
  CONSISTENCY_LEVELS,
  ConsistencyLevel,
  cellValue,
  keyHash,
  makeSerialCell,
  NEVER,
  type ScanPage,
  STAMP_BYTES,
  stampText,
} from '@cassiopeia/protocol'
import type { SimulatedCluster } from '@cassiopeia/server'
import { connectClient } from '../../node/support'
import { PartitionCells } from './partition-cells'
import { cellOf, copiesOf, Door, EAST, startSites, WEST } from './two-sites'

const ROUND_TRIP_MS = 80
/** The levels that need the other datacenter. */
const CROSSING: Readonly<Record<number, readonly ConsistencyLevel[]>> = {
  [EAST]: ['EACH_QUORUM', 'ALL'],
  [WEST]: ['QUORUM', 'EACH_QUORUM', 'ALL'],
}

let cluster: SimulatedCluster
beforeAll(async () => {
  cluster = await startSites(ROUND_TRIP_MS / 2, { readRepairPercent: 100 })
  // The tests count round trips by the time taken, and a slow packet would look like one more.
  cluster.simulation.setLink({ tailProbability: 0 })
})
afterAll(() => cluster.close())

/** The name of a write whose first attempt was made just now. */
function nameAt(index: number): string {
  const stamp = Buffer.alloc(STAMP_BYTES)
  cluster.node(index).coordinator.shared.stamper.stamp(stamp, 0)
  return stampText(stamp, 0)
}

function scan(
  index: number,
  level: ConsistencyLevel,
  prefix: string,
  keysOnly = false,
): Promise<unknown> {
  const node = cluster.node(index)
  const params = { partition: 0, limit: 10, level, keysOnly, prefix: Buffer.from(prefix) }
  return cluster.run(() => node.onClientCall('scan', params, node.nowMs() + 2_000))
}

test.each([EAST, WEST])('levels: node %i: only some wait for the long link', async (index) => {
  const door = new Door(cluster, index)
  for (const level of CONSISTENCY_LEVELS) {
    const key = `${index}/${level}/`
    const written = await cluster.run(door.set(key, level, level))
    await cluster.advance(200)
    const read = await cluster.run(door.get(key, level))
    const trips = [written, read].map(({ tookMs }) => Math.floor(tookMs / ROUND_TRIP_MS))
    const expected = Number(CROSSING[index]!.includes(level))
    expect([level, written.error, read.value, trips]).toEqual([
      level,
      undefined,
      level,
      [expected, expected],
    ])
    expect(await copiesOf(cluster, key)).toEqual(Array(6).fill(level))
    expect(await scan(index, level, key)).toMatchObject({ cells: [expect.any(Buffer)] })
  }
  expect(cluster.node(index).counters).toMatchObject({ hintsKept: 0, hedges: 0 })
})

test.each([EAST, WEST])('levels: node %i: slices and mutations do the same', async (index) => {
  const node = cluster.node(index)
  for (const level of CONSISTENCY_LEVELS) {
    const cells = PartitionCells.of(node, index * 10 + ConsistencyLevel[level])
    const timed = async <T>(run: () => Promise<T>) => {
      const { time } = node.coordinator.shared.ports
      const startedMs = time.refresh()
      const result = await cluster.run(run)
      return [result, Math.floor((time.refresh() - startedMs) / ROUND_TRIP_MS)]
    }
    const trips = Number(CROSSING[index]!.includes(level))
    const written = await timed(() =>
      cells.write(node, { a: '1', b: '2' }, ConsistencyLevel[level]),
    )
    await cluster.advance(200)
    const read = await timed(() => cells.read(node, ConsistencyLevel[level]))
    expect([level, written, read]).toEqual([level, [undefined, trips], [['a=1', 'b=2'], trips]])
    for (const each of cluster.contactPoints.keys()) {
      expect(await cluster.run(() => cells.stored(cluster.node(each)))).toHaveLength(2)
    }
  }
})

/** Two replicas in west get a write. All others get the cell of a later round that missed it. */
async function hideWrite(name: string, old: Buffer | undefined): Promise<void> {
  const key = Buffer.from(name)
  const [changed, written, again] = [nameAt(WEST), nameAt(WEST), nameAt(WEST)]
  const plain = cellOf(name, 'new')
  plain.write(written, CELL_STAMP_AT, 'hex')
  const record = { changed, since: NEVER, fence: NEVER, done: [] }
  const stamp = Buffer.from(again, 'hex')
  const ofRound = makeSerialCell({ key, value: old, kind: 0, expiryMs: 0, stamp, record })
  const sink = { onWritten() {}, onWriteFailed() {} }
  for (const index of cluster.contactPoints.keys()) {
    const { store } = cluster.node(index).coordinator.shared
    const hash = keyHash(key, 0, key.length)
    store.write(index > WEST ? plain : ofRound, 0, partitionOfKey(key, 10), hash, sink, 0)
  }
  await cluster.advance(10)
}

test('scan: a round has written a key again without seeing a local write: the write is shown', async () => {
  await hideWrite('hidden/changed', Buffer.from('old'))
  await hideWrite('hidden/created', undefined)
  const valuesAt = async (level: ConsistencyLevel, keysOnly = false) => {
    const { cells } = (await scan(WEST, level, 'hidden/', keysOnly)) as ScanPage
    return cells.map((cell) => `${cellValue(cell, 0)}`)
  }
  expect(await valuesAt('LOCAL_QUORUM')).toEqual(['new', 'new'])
  expect(await valuesAt('LOCAL_QUORUM', true)).toEqual(['', ''])
  expect(await valuesAt('EACH_QUORUM')).toEqual(['new', 'new'])
  expect(await valuesAt('QUORUM')).toEqual(['old'])
})

test('levels: the highest level through the SDK: is served, and explained by datacenter', async () => {
  const client = await connectClient(cluster, { contactPoints: [cluster.contactPoints[EAST]!] })
  await cluster.run(client.set('each', 1, { consistency: 'EACH_QUORUM' }))
  expect(await cluster.run(client.get('each', { consistency: 'EACH_QUORUM' }))).toBe(1)
  const { votes, rule } = await cluster.run(client.explain('each'))
  expect(
    votes
      .map(({ datacenter }) => datacenter)
      .sort()
      .join(),
  ).toBe('east,east,east,west,west,west')
  expect(rule).toBe('all 6 votes agree')
  await cluster.run(client.disconnect())
})

test('touch: from outside the home, at each level: changes the expiry', async () => {
  const contactPoints = [cluster.contactPoints[WEST]!]
  const client = await connectClient(cluster, { contactPoints, datacenter: 'west' })
  for (const consistency of CONSISTENCY_LEVELS) {
    await cluster.run(client.set('touched', consistency, { consistency: 'LOCAL_QUORUM' }))
    expect(await cluster.run(client.touch('touched', { ttlMs: 1_000, consistency }))).toBe(true)
    expect(await cluster.run(client.get('touched', { consistency }))).toBe(consistency)
    await cluster.advance(1_500)
    expect(await cluster.run(client.get('touched', { consistency }))).toBeUndefined()
  }
  await cluster.run(client.disconnect())
})

test('levels: the link is cut: each side serves its own levels, and names the other', async () => {
  cluster.cutDatacenter('west')
  for (const waitMs of [0, 15_000]) {
    await cluster.advance(waitMs)
    for (const index of [EAST, WEST]) {
      const door = new Door(cluster, index)
      for (const level of CONSISTENCY_LEVELS) {
        if (CROSSING[index]!.includes(level)) continue
        const key = `cut/${index}/${level}/`
        // A repeated write is an atomic operation only in the home.
        const name = index === WEST ? nameAt(index) : undefined
        const written = await cluster.run(door.set(key, `${waitMs}`, level, name))
        expect([level, written.error]).toEqual([level, undefined])
        await cluster.advance(10)
        const read = await cluster.run(door.get(key, level))
        expect([level, read.value, read.tookMs < 20]).toEqual([level, `${waitMs}`, true])
        expect(await scan(index, level, key)).toMatchObject({ cells: [expect.any(Buffer)] })
      }
    }
  }
  const lack = (name: string) => `0 of 3 replicas in datacenter ${name} are live, 2 are required`
  const refused = await cluster.run(new Door(cluster, WEST).set('key', '', 'QUORUM'))
  expect(refused.error).toMatchObject({ code: 'CASSIO_UNAVAILABLE', applied: 'none' })
  expect(refused.error!.message).toContain(lack('east'))
  const unread = await cluster.run(new Door(cluster, EAST).get('key', 'EACH_QUORUM'))
  expect(unread.error!.message).toContain(lack('west'))
  await expect(scan(EAST, 'EACH_QUORUM', '')).rejects.toThrow(lack('west'))
})

test('readiness: the link is cut: nodes stay ready, and one that restarts takes writes', async () => {
  const { reports } = cluster.node(WEST)
  expect(cluster.node(WEST).unreadiness()).toBeUndefined()
  expect(cluster.node(WEST).unreadiness('QUORUM')).toMatch('no key can be read at QUORUM')
  expect(Object.fromEntries(reports.partitionsByDatacenter())).toEqual({
    east: { whole: 0, degraded: 0, unavailable: 1_024 },
    west: { whole: 1_024, degraded: 0, unavailable: 0 },
  })
  await cluster.run(() => cluster.restart(WEST + 1))
  await cluster.advance(1_500)
  expect(cluster.node(WEST + 1).unreadiness()).toBeUndefined()
  const written = await cluster.run(new Door(cluster, WEST + 1).set('key', '', 'LOCAL_QUORUM'))
  expect(written.error).toBeUndefined()
})

test('levels: a read at EACH_QUORUM finds a write of one side: repairs a majority of the other', async () => {
  cluster.kill(WEST + 1)
  await cluster.run(new Door(cluster, WEST).set('lonely', 'west', 'LOCAL_QUORUM'))
  // The hint stays on a node that is down.
  cluster.kill(WEST)
  await cluster.run(() => cluster.restart(WEST + 1))
  cluster.heal()
  await cluster.advance(10_000)
  expect((await cluster.run(new Door(cluster, EAST).get('lonely', 'QUORUM'))).value).toBeUndefined()
  expect((await cluster.run(new Door(cluster, EAST).get('lonely', 'EACH_QUORUM'))).value).toBe(
    'west',
  )
  const copies = await copiesOf(cluster, 'lonely')
  expect(copies.slice(0, 3).filter((copy) => copy === 'west').length).toBeGreaterThan(1)
  expect(copies.slice(4)).toEqual(['west', 'west'])
})
