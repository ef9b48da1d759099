import { type CassioError, type StoredValue, ValueKind } from '@cassiopeia/protocol'
import type { SimulatedCluster } from '../../../src'
import type { KeyState } from '../../../src/replication/paxos/advance'
import { TurnQueue } from '../../../src/replication/paxos/turn-queue'
import type { TransactionView } from '../../../src/replication/transactions/transaction-view'
import { type Internal, partsOf } from '../transactions/internals'
import { withScene } from './home-scene'

const WIDE = { latencyMs: 130, node: { home: 'east,west' } }
const KEYS = [Buffer.from('a'), Buffer.from('b')]
const NODES = [0, 1, 2, 3, 4, 5]

afterEach(() => jest.restoreAllMocks())

function longer(value: StoredValue | undefined): StoredValue {
  return { bytes: Buffer.alloc((value?.bytes.length ?? 0) + 1), kind: ValueKind.bytes, expiryMs: 0 }
}

function growBoth({ transactions, time }: Internal, limitMs: number): Promise<unknown> {
  const program = (view: TransactionView) => {
    for (const key of KEYS) view.change(key, longer(view.find(key).value))
  }
  return transactions.run(program, KEYS, time.refresh() + limitMs)
}

function growFirst({ serial, time }: Internal, limitMs: number): Promise<unknown> {
  const operation = ({ value }: KeyState) => ({ next: longer(value), result: null })
  return serial.run(KEYS[0], operation, time.refresh() + limitMs)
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

test('turns: six nodes run more transactions than fit into their time: many commit', async () => {
  await withScene(async (_, cluster) => {
    expect(await contend(cluster, NODES, 6, (parts) => growBoth(parts, 5_000))).toBeGreaterThan(7)
  }, WIDE)
})

test('turns: each node runs transactions and single rounds on a key: all commit', async () => {
  await withScene(async (_, cluster) => {
    const both = (parts: Internal) =>
      Promise.all([growBoth(parts, 60_000), growFirst(parts, 60_000)])
    expect(await contend(cluster, NODES, 2, both)).toBe(12)
    const { serial, time } = partsOf(cluster, 0)
    const read = KEYS.map((key) => serial.read(key, time.refresh() + 5_000))
    const found: KeyState[] = await cluster.run(Promise.all(read))
    expect(found.map(({ value }) => value?.bytes.length)).toEqual([24, 12])
  }, WIDE)
})

test.each([
  ['the node that gives them', 0],
  ['a node that has one', 4],
])('turns: %s is lost: the others commit', async (_, lost) => {
  await withScene(async (_, cluster) => {
    const { turns } = partsOf(cluster, lost).serial.home
    turns.noteContended(KEYS[0])
    expect(await cluster.run(turns.ask(KEYS, 1_000).begun)).toBe(true)
    const others = NODES.filter((node) => node !== lost)
    for (const node of others) partsOf(cluster, node).serial.noteContended(KEYS[0])
    partsOf(cluster, 1).ports.timers.after(500, () => cluster.kill(lost))
    expect(await contend(cluster, others, 1, (parts) => growBoth(parts, 30_000))).toBe(5)
  }, WIDE)
})

test('turns: the home is one datacenter: no node asks for one', async () => {
  await withScene(async (_, cluster) => {
    const take = jest.spyOn(TurnQueue.prototype, 'take')
    expect(await contend(cluster, [0, 1, 2], 3, (parts) => growBoth(parts, 5_000))).toBe(9)
    expect(take).not.toHaveBeenCalled()
  })
})
