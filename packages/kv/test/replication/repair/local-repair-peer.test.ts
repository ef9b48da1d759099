import { Simulation } from '@cassiopeia/env'
import { partitionOf } from '@cassiopeia/placement'
import { CELL_STAMP_AT, keyHash } from '@cassiopeia/protocol'
import { type CellStore, openCellStore } from '@cassiopeia/storage'
import { Counters } from '../../../src/base/common/counters'
import { BulkWrites } from '../../../src/replication/repair/bulk-writes'
import {
  type LocalRepairParts,
  LocalRepairPeer,
} from '../../../src/replication/repair/local-repair-peer'
import { LocalReplica } from '../../../src/replication/replica/local-replica'
import { copyOfStamp } from '../../../src/replication/replica/promises'
import { CutoffVerdict, RepairCutoffs } from '../../../src/replication/replica/repair-cutoffs'
import { makeCell } from './cells'

const BITS = 10
const KEY = Buffer.from('key')
const HASH = keyHash(KEY, 0, KEY.length)
const PARTITION = partitionOf(HASH, BITS)

type Parts = Pick<LocalRepairParts, 'store' | 'local' | 'stamper' | 'partitionBits'>

async function withStore(act: (store: CellStore, parts: Parts) => Promise<void>): Promise<void> {
  const simulation = new Simulation({ seed: 1 })
  await simulation.run(async () => {
    const sizes = { partitions: 2 ** BITS, partitionOf: (hash: number) => partitionOf(hash, BITS) }
    const { ports } = simulation.process('node')
    const store = await openCellStore({ directory: '/data', ...sizes }, ports)
    const local = new LocalReplica(store, new RepairCutoffs(2 ** BITS), new Counters(), undefined)
    const stamper = { isTooFarAhead: () => false, observe: () => {} } as never
    await act(store, { store, local, stamper, partitionBits: BITS })
    await store.close()
  })
}

function valueIn(store: CellStore): string {
  let value = ''
  const onRead = (_: number, cell: Buffer | undefined) => {
    value = cell?.toString('latin1') ?? ''
  }
  const onReadFailed = (_: number, error: Error) => {
    throw error
  }
  store.readSync(KEY, 0, KEY.length, PARTITION, HASH, { onRead, onReadFailed }, 0)
  return value
}

test('repair: a batch of cells: older ones are not looked up in tables, and newer ones stay', async () => {
  await withStore(async (store, parts) => {
    const write = (ms: number, value: string) =>
      new BulkWrites(parts).write(PARTITION, makeCell('key', { ms, value }))
    await write(9, 'newer')
    await store.flush()
    await write(5, 'older')
    expect(store.stats().tableLookups).toBe(0)
    expect(valueIn(store)).toContain('newer')
    await write(12, 'newest')
    expect(valueIn(store)).toContain('newest')
  })
})

test('repair: many cells at once: one cell is refused: the caller gets the error once the others have finished', async () => {
  await withStore(async (store, parts) => {
    const foreign = Array.from({ length: 9 }, (_, i) => `other-${i}`).find(
      (key) => partitionOf(keyHash(Buffer.from(key), 0, key.length), BITS) !== PARTITION,
    )!
    const cells = [makeCell('key', { ms: 5, value: 'value' }), makeCell(foreign, { ms: 5 })]
    const writing = new BulkWrites(parts).write(PARTITION, Buffer.concat(cells))
    await expect(writing).rejects.toMatchObject({ code: 'CASSIO_INVALID' })
    expect(valueIn(store)).toContain('value')
    parts.local.closed.add(PARTITION)
    const refused = new BulkWrites(parts).write(PARTITION, cells[0]!)
    await expect(refused).rejects.toMatchObject({ code: 'CASSIO_OVERLOADED' })
  })
})

test('repair: many cells at once: one that was proven to be gone does not come back when its repair cutoff changes meanwhile', async () => {
  await withStore(async (store, parts) => {
    const counters = new Counters()
    const peer = new LocalRepairPeer({ ...parts, store, counters } as unknown as LocalRepairParts)
    parts.local.cutoffs.prove(PARTITION, 7)
    const writing = peer.applyAll(PARTITION, makeCell('key', { ms: 5, value: 'deleted' }))
    // This node may have left the partition and joined it again.
    jest.spyOn(parts.local.cutoffs, 'verdictOn').mockReturnValue(CutoffVerdict.free)
    await writing
    expect([valueIn(store), counters.lateArrivals]).toEqual(['', 1])
  })
})

test('repair: a key has a promise: only a cell that the replica lacks is refused', async () => {
  await withStore(async (store, parts) => {
    const peer = new LocalRepairPeer({ ...parts, store } as unknown as LocalRepairParts)
    const apply = (ms: number) =>
      peer.apply({ epoch: 1, partition: PARTITION, cells: [makeCell('key', { ms, value: 'v' })] })
    await apply(5)
    const ballot = copyOfStamp(makeCell('key', { ms: 9 }), CELL_STAMP_AT)
    parts.local.promises.add({ partition: PARTITION, hash: HASH, key: KEY, ballot, madeMs: 0 })

    expect([await apply(4), await apply(5)]).toEqual([{ applied: 0 }, { applied: 0 }])
    await expect(apply(6)).rejects.toMatchObject({ code: 'CASSIO_OVERLOADED' })
  })
})
