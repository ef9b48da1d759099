import { partitionOfKey } from '@cassiopeia/placement'
import type { CassioError, ClusterMap } from '@cassiopeia/protocol'
import type { SimulatedCluster } from '@cassiopeia/server'
import { deepTest } from '../../../../../test/tiers'
import { errorText, RespClient } from '../../../../redis/test/resp-client'
import { ask, linesOf } from '../../../../server/test/protocols/http/http-client'
import { Rebalancer } from '../../../src/cluster/members/rebalance/rebalancer'
import { Membership } from '../../../src/cluster/topology/membership'
import { Scanner } from '../../../src/replication/coordinator/scans/scanner'
import { connectClient, withCluster } from '../../node/support'
import { partsOf } from '../transactions/internals'
import { PartitionCells } from './partition-cells'
import { Door, keysOf } from './two-sites'

const PARTITION_BITS = 10
const LEAVER = 3

interface Move {
  readonly cluster: SimulatedCluster
  readonly key: string
  readonly cells: PartitionCells
  /** A present replica that stays. It and the leaving one have missed the end of the move. */
  readonly behind: number
  /** The next replicas that know of the end: the other one that stays, and the newcomer. */
  readonly ahead: readonly [number, number]
  /** Gives `behind` the newest map. */
  catchUp(): void
}

afterEach(() => jest.restoreAllMocks())

/**
 * Drains one of four nodes, until one partition's move has ended.
 * @param isMissedByAll If set, no node learns of the end.
 */
function withMove(isMissedByAll: boolean, body: (move: Move) => Promise<void>): Promise<unknown> {
  const node = { partitionBits: PARTITION_BITS, hintBytesMax: 0 }
  return withCluster({ nodes: 4, seed: 1, node }, async (cluster) => {
    const viewOf = (index: number) => cluster.node(index).coordinator.shared.view!
    const nodes = [0, 1, 2, 3]
    const holdersOf = (key: string) =>
      nodes.filter((index) => {
        const partition = partitionOfKey(Buffer.from(key), PARTITION_BITS)
        return viewOf(index).rowOf(partition).holders.includes(viewOf(index).ownIndex)
      })
    const key = keysOf(100).find((each) => holdersOf(each).includes(LEAVER))!
    const partition = partitionOfKey(Buffer.from(key), PARTITION_BITS)
    const [behind, stayer] = holdersOf(key) as [number, number]
    const joiner = nodes.find((index) => !holdersOf(key).includes(index))!
    const late = isMissedByAll ? [behind, LEAVER, stayer, joiner] : [behind, LEAVER]
    const lateSeats = late.map((index) => viewOf(index).ownIndex)

    const { onMap } = Membership.prototype
    const held = new Map<Membership, ClusterMap>()
    const holding = jest.spyOn(Membership.prototype, 'onMap')
    holding.mockImplementation(function (this: Membership, map) {
      const isLate = lateSeats.includes(this.view!.ownIndex)
      const isJoint = this.view!.rowOf(partition).move?.stage === 'joining'
      if (isLate && isJoint && map.rows.get(partition)?.move === undefined) held.set(this, map)
      else onMap.call(this, map)
    })
    const catchUp = () => {
      holding.mockRestore()
      for (const [membership, map] of held) {
        if (membership.view!.ownIndex === lateSeats[0]) membership.onMap(map)
      }
    }
    void cluster.members.change({ drain: [cluster.contactPoints[LEAVER]!] }).catch(() => {})
    const hasEnded = (index: number) =>
      late.includes(index)
        ? [...held.keys()].some(({ view }) => view === viewOf(index))
        : !viewOf(index).rowOf(partition).holders.includes(viewOf(LEAVER).ownIndex)
    await cluster.simulation.runUntil(() => nodes.every(hasEnded), 60_000)
    // A node may have skipped the last map before the end, and the mock lets it fetch no other.
    const [last] = late.map((index) => viewOf(index).map).sort((a, b) => b.epoch - a.epoch)
    for (const each of held.keys()) if (each.epoch < last.epoch) onMap.call(each, last)
    const cells = new PartitionCells(partition, PARTITION_BITS)
    await body({ cluster, key, cells, behind, ahead: [stayer, joiner], catchUp })
  })
}

/** Reads the partition in each way. Each outcome is the number of keys found, or an error's code. */
function readAll({ cluster, key, cells }: Move, index: number): Promise<unknown[]> {
  const node = cluster.node(index)
  const { store, calls, time } = partsOf(cluster, index)
  const scanner = new Scanner(
    store,
    calls,
    node.context,
    () => Promise.reject(),
    node.context.transport,
  )
  const { partition } = cells
  const range = { ...cells.range(), first: partition, end: partition + 1, level: 'QUORUM' } as const
  const codeOf = ({ code }: CassioError) => code
  return Promise.all([
    new Door(cluster, index)
      .get(key, 'QUORUM')
      .then(({ value, error }) => error?.code ?? Number(value !== undefined)),
    cells.read(node).then(({ length }) => length, codeOf),
    scanner
      .colocatedPage(node.coordinator.shared.view!, range, time.refresh() + 2_000)
      .then((page) => page.cells.length, codeOf),
  ])
}

test('a move has ended, and a quorum of the old replicas has missed that: reads miss no write', () =>
  withMove(false, async (move) => {
    const { cluster, key, cells, behind, ahead, catchUp } = move
    const written = await cluster.run(new Door(cluster, ahead[0]).set(key, 'value', 'QUORUM'))
    expect(written.error).toBeUndefined()
    await cluster.run(cells.write(cluster.node(ahead[0]), { row: 'value' }))
    const refused = expect.stringMatching(/^CASSIO_(UNAVAILABLE|TIMEOUT|STALE_MAP)$/)
    expect(await cluster.run(readAll(move, behind))).toEqual([refused, refused, refused])
    catchUp()
    expect(await cluster.run(readAll(move, behind))).toEqual([1, 1, 1])
  }))

test('a node has missed the end of a move: scans of Redis and HTTP wait for the map', () =>
  withMove(false, async ({ cluster, key, behind, ahead, catchUp }) => {
    await cluster.run(new Door(cluster, ahead[0]).set(key, 'value', 'QUORUM'))
    const commands = [['KEYS', '*'], ['SCAN', 0, 'COUNT', 1_000], ['DBSIZE']]
    const clients = []
    for (const _ of commands) clients.push(await RespClient.dial(cluster, behind))
    const answers = clients.map((client, i) => client.ask(...commands[i]!))
    void cluster.simulation.sleep(50).then(catchUp)
    const listed = await ask(cluster, 'GET', '/v1/keys?timeout=200ms', { node: behind })
    expect(await cluster.run(Promise.all(answers))).toEqual([[key], ['0', [key]], 1])
    expect(linesOf(listed)).toMatchObject([{ key }])
  }))

deepTest('a node has missed the end of a move: FLUSHDB waits for the map, until its deadline', () =>
  withMove(false, async ({ cluster, key, behind, ahead, catchUp }) => {
    const door = new Door(cluster, ahead[0])
    await cluster.run(door.set(key, 'value', 'QUORUM'))
    const redis = await RespClient.dial(cluster, behind)
    const refusal = errorText(await cluster.run(redis.ask('FLUSHDB')))
    expect(refusal).toMatch(/CASSIO_(STALE_MAP|TIMEOUT) 0 keys were deleted/)
    void cluster.simulation.sleep(300).then(catchUp)
    expect(await cluster.run(redis.ask('FLUSHDB'))).toBe('OK')
    expect((await cluster.run(door.get(key, 'QUORUM'))).value).toBeUndefined()
  }),
)

deepTest('a node has missed the end of a move, and stops: a waiting scan is answered', () =>
  withMove(false, async ({ cluster, behind, catchUp }) => {
    const redis = await RespClient.dial(cluster, behind)
    const keys = redis.ask('KEYS', '*')
    await cluster.advance(150)
    const closed = cluster.node(behind).close()
    void cluster.simulation.sleep(20).then(catchUp)
    expect(await cluster.run(keys)).toEqual([])
    await cluster.run(closed)
  }),
)

test('a move has ended, and a quorum of the old replicas has missed that: a watch is stale', () =>
  withMove(false, async ({ cluster, key, behind, ahead }) => {
    // Without the others, the leaving node does not learn that it may stop.
    cluster.partition([[behind, LEAVER, 'client'], ahead])
    const client = await connectClient(cluster, { contactPoints: [cluster.contactPoints[behind]!] })
    const watch = client.watch({ key })
    await cluster.run(watch.started)
    const written = await cluster.run(new Door(cluster, ahead[0]).set(key, 'value', 'QUORUM'))
    expect(written.error).toBeUndefined()
    const next = watch.next().catch(() => {})
    await cluster.advance(8_000)
    expect(watch.staleMs).toBeGreaterThanOrEqual(8_000)
    await cluster.run(Promise.all([client.disconnect(), next]))
  }))

test('a move goes on, and a replica is down: the newcomer confirms that there is nothing', () =>
  withMove(true, async (move) => {
    const { cluster, behind, ahead } = move
    // Otherwise the voters may finish the drain, and the leaving node stops.
    jest.spyOn(Rebalancer.prototype, 'next').mockReturnValue(undefined)
    cluster.kill(ahead[0])
    await cluster.advance(5_000)
    for (const index of [behind, LEAVER, ahead[1]]) {
      expect(await cluster.run(readAll(move, index))).toEqual([0, 0, 0])
    }
  }))

test('a node gives partitions away while its scan waits for a peer: no key is left out', () => {
  const node = { partitionBits: PARTITION_BITS, replicationFactor: 1 }
  return withCluster({ nodes: 2, seed: 1, node }, async (cluster) => {
    const redis = await RespClient.dial(cluster, 1)
    // The tombstones make a page ask its replicas several times.
    const keys = keysOf(1_000)
    await cluster.run(Promise.all(keys.map((key) => redis.ask('SET', key, 'value'))))
    await cluster.run(redis.ask('DEL', ...keys.slice(100)))
    const { calls } = partsOf(cluster, 1)
    const { counters } = cluster.node(1).coordinator.shared
    const call = calls.call.bind(calls)
    calls.call = async (...given: unknown[]) => {
      const answer = await call(...given)
      const isScan = given[1] === 'page' && counters.partitionsLeft === 0
      while (isScan && counters.partitionsLeft < 100) await cluster.simulation.sleep(1)
      return answer
    }
    const first = redis.ask('SCAN', 0, 'COUNT', 100)
    await cluster.advance(2)
    void cluster.members.change({ drain: [cluster.contactPoints[1]!] }).catch(() => {})
    const page = await cluster.run(first)

    const other = await RespClient.dial(cluster, 0)
    let [cursor, found] = page instanceof Error ? ['', []] : (page as [string, string[]])
    while (cursor !== '0') {
      const next = await cluster.run(other.ask('SCAN', cursor || 0, 'COUNT', 100))
      if (next instanceof Error) continue
      const [nextCursor, more] = next as [string, string[]]
      ;[cursor, found] = [nextCursor, [...found, ...more]]
    }
    expect(found.sort()).toEqual(keys.slice(0, 100))
  })
})
