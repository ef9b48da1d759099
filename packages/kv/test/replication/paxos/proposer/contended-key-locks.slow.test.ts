import { type CassioError, type StoredValue, ValueKind } from '@cassiopeia/protocol'
import type { SimulatedCluster } from '@cassiopeia/server'
import { byTier, deepTest } from '../../../../../../test/tiers'
import type { KeyState } from '../../../../src/replication/paxos/operations/advance'
import { ContendedLockQueue } from '../../../../src/replication/paxos/proposer/contended-lock-queue'
import type { TransactionView } from '../../../../src/replication/transactions/transaction-view'
import { type Internal, partsOf } from '../../transactions/internals'
import { withScene } from '../home/home-scene'

const WIDE = { latencyMs: 130, node: { home: 'east,west' } }
const KEYS = [Buffer.from('a'), Buffer.from('b')]
const NODES = [0, 1, 2, 3, 4, 5]

afterEach(() => jest.restoreAllMocks())

function longer(value: StoredValue | undefined): StoredValue {
  return { bytes: Buffer.alloc((value?.bytes.length ?? 0) + 1), kind: ValueKind.bytes, expiryMs: 0 }
}

function growBoth({ transactions, time }: Internal, limitMs: number, declared = KEYS) {
  const program = (view: TransactionView) => {
    for (const key of KEYS) view.change(key, longer(view.find(key).value))
  }
  return transactions.run(program, declared, time.refresh() + limitMs) as Promise<unknown>
}

function growFirst({ serial, time }: Internal, limitMs: number): Promise<unknown> {
  const operation = ({ value }: KeyState) => ({ next: longer(value), result: null })
  return serial.run(KEYS[0], operation, time.refresh() + limitMs)
}

function noteContended(cluster: SimulatedCluster): void {
  for (const node of NODES) {
    for (const key of KEYS) partsOf(cluster, node).serial.noteContended(key)
  }
}

function giverIn(cluster: SimulatedCluster): number {
  const giverFor = (node: number) =>
    partsOf(cluster, node).serial.forwarder.meetingNodeFor({ keys: KEYS })
  return NODES.find((node) => giverFor(node) === undefined)!
}

/** Asks for an advisory lock, and never releases it. */
function askIn(cluster: SimulatedCluster, node: number): Promise<boolean> {
  return partsOf(cluster, node).serial.home.contendedLocks.ask(KEYS, 60_000).begun
}

/** Has each node repeat an operation. @returns how many have succeeded. */
async function contend(
  cluster: SimulatedCluster,
  nodes: readonly number[],
  times: number,
  operation: (parts: Internal) => Promise<unknown>,
): Promise<number> {
  let done = 0
  const repeat = async (node: number) => {
    for (let i = 0; i < times; i += 1) {
      await operation(partsOf(cluster, node)).then(
        () => (done += 1),
        (error: CassioError) => expect(error.code).toBe('CASSIO_TIMEOUT'),
      )
    }
  }
  await cluster.run(Promise.all(nodes.map(repeat)), 120_000)
  return done
}

test('advisory locks: six nodes run more transactions than fit into their time: many commit', async () => {
  await withScene(async (_, cluster) => {
    expect(await contend(cluster, NODES, 6, (parts) => growBoth(parts, 5_000))).toBeGreaterThan(7)
  }, WIDE)
})

test('advisory locks: each node runs transactions and single rounds on a key: all commit', async () => {
  await withScene(async (_, cluster) => {
    const both = (parts: Internal) =>
      Promise.all([growBoth(parts, 60_000), growFirst(parts, 60_000)])
    const times = byTier(1, 2)
    expect(await contend(cluster, NODES, times, both)).toBe(6 * times)
    const { serial, time } = partsOf(cluster, 0)
    const read = KEYS.map((key) => serial.read(key, time.refresh() + 5_000))
    const found: KeyState[] = await cluster.run(Promise.all(read))
    expect(found.map(({ value }) => value?.bytes.length)).toEqual([12 * times, 6 * times])
  }, WIDE)
})

deepTest('advisory locks: a node that has one is lost: the others commit', async () => {
  await withScene(async (_, cluster) => {
    const lost = NODES.find((node) => node !== giverIn(cluster))!
    const others = NODES.filter((node) => node !== lost)
    noteContended(cluster)
    expect(await cluster.run(askIn(cluster, lost))).toBe(true)
    cluster.kill(lost)
    expect(await contend(cluster, others, 1, (parts) => growBoth(parts, 30_000))).toBe(5)
  }, WIDE)
})

test('advisory locks: the node that grants them is lost: those that wait get them from the next one', async () => {
  await withScene(async (_, cluster) => {
    const giver = giverIn(cluster)
    noteContended(cluster)
    await cluster.run(askIn(cluster, giver))
    let begun = 0
    const count = () => (begun += 1)
    for (const node of NODES) if (node !== giver) void askIn(cluster, node).then(count)
    await cluster.advance(500)
    cluster.kill(giver)
    await cluster.advance(2_000)
    expect(begun).toBe(1)
  }, WIDE)
})

test.each([0, 1])(
  'advisory locks: a transaction declares %d of two contended keys: it takes one lock for both',
  async (count) => {
    await withScene(async (_, cluster) => {
      noteContended(cluster)
      const take = jest.spyOn(ContendedLockQueue.prototype, 'take')
      const { serial } = partsOf(cluster, 1)
      const read = serial.read.bind(serial)
      let readsWithoutLock = 0
      jest.spyOn(serial, 'read').mockImplementation((key, ...rest) => {
        if (serial.lacksContendedLock(key)) readsWithoutLock += 1
        return read(key, ...rest)
      })
      const first = growBoth(partsOf(cluster, 1), 7_000, KEYS.slice(0, count))
      await cluster.advance(10)
      await cluster.run(Promise.all([first, growBoth(partsOf(cluster, 2), 7_000)]))
      const sizes = take.mock.calls.map(([{ hashes }]) => hashes.length)
      expect(sizes.slice(count)).toEqual([2, 2])
      expect(readsWithoutLock).toBe(0)
    }, WIDE)
  },
)

test('advisory locks: a datacenter is cut off while its nodes wait: only one lock is lost', async () => {
  const datacenters = { east: 2, north: 2, west: 2 }
  const node = { home: 'east,north,west' }
  await withScene(
    async (_, cluster) => {
      const giver = giverIn(cluster)
      const lost = cluster.nodesIn('west').includes(giver) ? 'east' : 'west'
      const nodes = cluster.nodesIn(lost)
      noteContended(cluster)
      for (const each of [...nodes, ...nodes]) void askIn(cluster, each)
      await cluster.advance(200)
      cluster.cutDatacenter(lost)
      // The first lock was granted, and runs out after about 4 s.
      expect(await cluster.run(askIn(cluster, giver), 7_000)).toBe(true)
    },
    { ...WIDE, datacenters, node },
  )
})

test('advisory locks: the home shrinks to one datacenter: its keys no longer count as contended', async () => {
  await withScene(async (_, cluster) => {
    const { home } = partsOf(cluster, 1).serial
    noteContended(cluster)
    expect(home.contendedLocks.isContended(KEYS[0])).toBe(true)
    jest.spyOn(home, 'isWide').mockReturnValue(false)
    expect(home.contendedLocks.ask(KEYS, 1_000)).toBeUndefined()
  }, WIDE)
})

test('advisory locks: the home is one datacenter: no node asks for one', async () => {
  await withScene(async (_, cluster) => {
    const take = jest.spyOn(ContendedLockQueue.prototype, 'take')
    expect(await contend(cluster, [0, 1, 2], 3, (parts) => growBoth(parts, 5_000))).toBe(9)
    expect(take).not.toHaveBeenCalled()
  })
})
