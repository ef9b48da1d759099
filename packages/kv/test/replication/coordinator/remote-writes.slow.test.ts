import { partitionOfKey } from '@cassiopeia/placement'
import { CELL_STAMP_AT, ConsistencyLevel, ReplicaOutcome } from '@cassiopeia/protocol'
import { type SimulatedCluster, startCluster } from '@cassiopeia/server'
import { deepTest } from '../../../../../test/tiers'
import { chooseReceiver } from '../../../src/replication/replica/relay-channel'
import { partsOf } from '../transactions/internals'
import { ATTEMPT_MS, cellOf, copiesOf, Door, EAST, keysOf, startSites, WEST } from './two-sites'

let cluster: SimulatedCluster
afterEach(async () => {
  jest.restoreAllMocks()
  expect(cluster.fatalErrors).toEqual([])
  await cluster.close()
})

/** The index of the node through which a coordinator's writes of a key enter the other side. */
function receiverOf(coordinator: number, key: string): number {
  const { view } = cluster.node(coordinator).context
  const partition = partitionOfKey(Buffer.from(key), view.table.partitionBits)
  const seats = view.rowOf(partition).targets.filter((seat) => view.isRemote(seat))
  return cluster.contactPoints.indexOf(view.addressOf(chooseReceiver(seats, partition)))
}

async function setAll(door: Door, keys: readonly string[], value: string): Promise<void> {
  const answers = await cluster.run(
    Promise.all(keys.map((key) => door.set(key, value, 'LOCAL_QUORUM'))),
  )
  expect(answers.filter(({ error, tookMs }) => error !== undefined || tookMs > 50)).toEqual([])
}

/** Polls, because a status costs too much to be made after each event. */
async function untilHintsAreDelivered(index: number): Promise<void> {
  const untilMs = cluster.simulation.nowMs + 60_000
  while (cluster.node(index).reports.status().hints.bytes > 0) {
    expect(cluster.simulation.nowMs).toBeLessThan(untilMs)
    await cluster.advance(50)
  }
}

test.each([3, 2])(
  'remote writes: a home of %i live nodes replaces them: no reads but those of the stamp check',
  async (live) => {
    cluster = await startSites()
    const home = cluster.nodesIn('east')
    for (const index of home.splice(live)) cluster.kill(index)
    await cluster.advance(15_000)
    const keys = keysOf(50)
    await setAll(new Door(cluster, WEST), keys, 'west')
    await cluster.advance(5_000)
    const reads = () => home.map((it) => partsOf(cluster, it).store.stats().reads)
    const before = reads()
    await setAll(new Door(cluster, EAST), keys, 'east')
    expect(reads()).toEqual(before.map((count) => count + (live < 3 ? keys.length : 0)))
  },
)

test('remote writes: one at a time: each value crosses the link once, by any receiver', async () => {
  cluster = await startSites()
  const door = new Door(cluster, WEST)
  const keys = keysOf(300)
  const ratios: number[] = []
  for (const valueBytes of [1_000, 100]) {
    const before = cluster.bytesBetween()
    for (const key of keys) await setAll(door, [key], 'v'.repeat(valueBytes))
    await cluster.advance(100)
    ratios.push((cluster.bytesBetween() - before) / (keys.length * (valueBytes + keys[0]!.length)))
  }
  // The figures in docs/internals/datacenters.md, with pings and heartbeats.
  expect(ratios).toEqual([expect.closeTo(1.2, 1), expect.closeTo(3, 0)])
  expect(await copiesOf(cluster, keys[0]!)).toEqual(Array(6).fill('v'.repeat(100)))
  for (const index of cluster.nodesIn('east')) {
    expect(keys.filter((key) => receiverOf(WEST, key) === index).length).toBeGreaterThan(70)
  }
  const sent = cluster.nodesIn('west').map((index) => cluster.node(index).reports.remoteTraffic())
  expect([...sent[0]!.keys()]).toEqual(['east'])
  const sum = (name: 'sentBytes' | 'receivedBytes') =>
    sent.reduce((bytes, traffic) => bytes + traffic.get('east')![name], 0)
  expect(sum('sentBytes') / cluster.bytesBetween('west', 'east')).toBeCloseTo(1, 0.5)
  expect(sum('receivedBytes') / cluster.bytesBetween('east', 'west')).toBeGreaterThan(0.5)
})

test('remote writes: 130 ms each way: none is dropped as late, or leaves a hint', async () => {
  cluster = await startSites(130)
  await setAll(new Door(cluster, WEST, ATTEMPT_MS), keysOf(100), 'value')
  const { partitions, shared } = cluster.node(WEST).coordinator
  await cluster.run(() => {
    const cell = stampedCell('several', 'cells')
    const partition = partitionOfKey(Buffer.from('several'), 10)
    const deadlineMs = shared.ports.time.refresh() + ATTEMPT_MS
    return partitions.mutate(partition, [cell], ConsistencyLevel.LOCAL_QUORUM, deadlineMs)
  })
  await cluster.advance(1_000)
  for (const index of cluster.contactPoints.keys()) {
    const expected = { expired: 0, hintsKept: 0, cellsTaken: 101 }
    expect(cluster.node(index).counters).toMatchObject(expected)
  }
  expect(cluster.node(WEST).coordinator.size).toBe(0)
})

function stampedCell(key: string, value: string): Buffer {
  const cell = cellOf(key, value)
  cluster.node(WEST).coordinator.shared.stamper.stamp(cell, CELL_STAMP_AT)
  return cell
}

test('remote writes: the receiver refuses the write: each answer counts for its own replica', async () => {
  cluster = await startSites()
  const refuse = (index: number) =>
    jest
      .spyOn(cluster.node(index).coordinator.shared.local, 'write')
      .mockReturnValue(ReplicaOutcome.diskFull)
  const receiver = receiverOf(WEST, 'key')
  const [first, second] = cluster.nodesIn('east').filter((index) => index !== receiver)
  const door = new Door(cluster, WEST)
  refuse(receiver)
  expect((await cluster.run(door.set('key', 'a', 'QUORUM'))).error).toBeUndefined()
  refuse(first!)
  const { error } = await cluster.run(door.set('key', 'b', 'QUORUM'))
  const causes = error!.causes.map(({ node }) => cluster.contactPoints.indexOf(node))
  expect(causes.sort()).toEqual([receiver, first].sort())
  await cluster.advance(100)
  expect((await copiesOf(cluster, 'key'))[second!]).toBe('b')
})

deepTest.each(['dies', 'hangs', 'reaches no neighbour'])(
  'remote writes: the receiver %s: a write at QUORUM goes past it',
  async (fault) => {
    cluster = await startSites()
    const receiver = receiverOf(WEST, 'key')
    const others = cluster.nodesIn('east').filter((index) => index !== receiver)
    if (fault === 'hangs') cluster.pause(receiver)
    else if (fault !== 'dies') cluster.partition([[receiver], others])
    const written = new Door(cluster, WEST).set('key', 'value', 'QUORUM')
    await cluster.advance(20)
    if (fault === 'dies') cluster.kill(receiver)
    expect(await cluster.run(written)).toEqual({ tookMs: expect.any(Number) })
    expect((await written).tookMs).toBeLessThan(400)
    if (fault === 'hangs') cluster.resume(receiver)
    await cluster.advance(100)
    const copies = await copiesOf(cluster, 'key')
    expect(others.map((index) => copies[index])).toEqual(['value', 'value'])
  },
)

test('remote writes: the receiver hangs, and a replica has no space: a write goes past', async () => {
  cluster = await startSites()
  const receiver = receiverOf(WEST, 'key')
  const { local } = cluster.node(WEST).coordinator.shared
  jest.spyOn(local, 'write').mockReturnValue(ReplicaOutcome.overloaded)
  cluster.pause(receiver)
  const written = new Door(cluster, WEST).set('key', 'value', 'EACH_QUORUM')
  const { error, tookMs } = await cluster.run(written)
  cluster.resume(receiver)
  expect(error).toBeUndefined()
  expect(tookMs).toBeLessThan(400)
})

deepTest(
  'hints: a datacenter was cut off: one hint crosses the link, at the limited rate',
  async () => {
    cluster = await startSites(40, { remoteBytesPerSecondMax: 100_000 })
    const keys = keysOf(400)
    const value = 'v'.repeat(1_000)
    const { counters, reports } = cluster.node(WEST)
    cluster.cutDatacenter('east')
    await cluster.advance(12_000)
    await setAll(new Door(cluster, WEST), keys, value)
    await cluster.advance(100)
    expect(counters.hintsKept).toBe(400)
    expect(reports.status().hints.peers).toMatchObject([{ address: 'datacenter east' }])
    cluster.kill(EAST)
    const before = cluster.bytesBetween('west', 'east')
    cluster.heal()
    await cluster.simulation.runUntil(() => counters.hintsReplayed > 0, 60_000)
    await cluster.advance(2_000)
    expect(counters.hintsReplayed).toBeLessThan(250)
    await cluster.simulation.runUntil(() => counters.hintsReplayed === 400, 10_000)
    expect(cluster.bytesBetween('west', 'east') - before).toBeLessThan(400 * 1_300)
    // The replica that was down has got hints of its own.
    await cluster.run(() => cluster.restart(EAST))
    await untilHintsAreDelivered(WEST)
    expect(await copiesOf(cluster, keys[399]!)).toEqual(Array(6).fill(value))
  },
)

deepTest(
  'remote writes: an unnoticed cut under load: local requests keep their slots and hints',
  async () => {
    const limits = { operationsMax: 200, hintBytesMax: 100_000, hintAgeMaxMs: 5_000 }
    cluster = await startSites(40, limits)
    const { counters, coordinator } = cluster.node(WEST)
    const door = new Door(cluster, WEST, 5_000)
    cluster.cutDatacenter('west')
    const far: Promise<unknown>[] = []
    for (let round = 0; round < 30; round += 1) {
      for (const key of keysOf(10, 'far'))
        far.push(door.set(key, '', 'QUORUM'), door.get(key, 'QUORUM'))
      await setAll(door, keysOf(20), 'v'.repeat(500))
      await cluster.advance(250)
      expect(coordinator.size).toBeLessThan(150)
    }
    await cluster.run(Promise.all(far))
    expect(counters.overloads).toBe(0)
    expect(counters.hintsDropped).toBeGreaterThan(0)
    // A larger burst would leave hints for the slowest local replica too.
    for (let i = 0; i < 10; i += 1) await setAll(door, keysOf(10), 'v'.repeat(1_000))
    const { peers } = cluster.node(WEST).reports.status().hints
    expect(peers).toMatchObject([{ address: 'datacenter east' }])
    expect(peers[0]!.bytes).toBeGreaterThan(0.7 * limits.hintBytesMax)
    cluster.kill(WEST + 1)
    await setAll(door, ['near'], 'value')
    await cluster.run(() => cluster.restart(WEST + 1))
    await cluster.advance(2_000)
    expect((await copiesOf(cluster, 'near')).slice(WEST)).toEqual(Array(3).fill('value'))
    expect([coordinator.size, coordinator.shared.stalled]).toEqual([0, 0])
  },
)

deepTest(
  'remote writes: the link is too slow: little is sent twice, and hints bring the rest',
  async () => {
    cluster = await startSites()
    const [from, to] = [WEST, EAST].map((index) => cluster.machine(index).name)
    cluster.simulation.setLink({ bytesPerMs: 1_000 }, from, to)
    const { counters } = cluster.node(WEST)
    const keys = keysOf(200).filter((key) => receiverOf(WEST, key) === EAST)
    const value = 'v'.repeat(100_000)
    const before = cluster.bytesBetween()
    for (let at = 0; at < keys.length; at += 10) {
      await setAll(new Door(cluster, WEST), keys.slice(at, at + 10), value)
      await cluster.advance(50)
    }
    expect(counters.hintsKept).toBeGreaterThan(0)
    await cluster.advance(5_000)
    await untilHintsAreDelivered(WEST)
    expect((cluster.bytesBetween() - before) / (keys.length * value.length)).toBeLessThan(1.3)
    expect(await copiesOf(cluster, keys.at(-1)!)).toEqual(Array(6).fill(value))
  },
)

test('admission: many requests wait for the long link: local ones do not queue behind them', async () => {
  cluster = await startSites()
  const { gate } = cluster.node(WEST).coordinator
  const door = new Door(cluster, WEST)
  await setAll(door, keysOf(20), '')
  for (let round = 0; round < 10; round += 1) {
    const far = keysOf(100).map((key) => door.get(key, 'QUORUM'))
    await cluster.advance(20)
    expect([round, gate.isOpen]).toEqual([round, true])
    await cluster.run(Promise.all(far))
  }
})

test('reads: the home has three datacenters, and the nearest is cut off: QUORUM goes on at once', async () => {
  cluster = await startCluster({
    simulated: true,
    datacenters: { east: 3, west: 3, north: 3 },
    latencyMs: 40,
    node: { partitionBits: 10, home: 'east,west,north' },
  })
  await cluster.advance(1_500)
  const door = new Door(cluster, EAST)
  for (const name of ['west', 'north']) {
    cluster.cutDatacenter(name)
    expect((await cluster.run(door.set('key', name, 'QUORUM'))).error).toBeUndefined()
    const reads = await cluster.run(Promise.all(keysOf(6).map(() => door.get('key', 'QUORUM'))))
    expect(reads.filter(({ value, tookMs }) => value !== name || tookMs > 500)).toEqual([])
    cluster.heal()
    await cluster.advance(3_000)
  }
})
