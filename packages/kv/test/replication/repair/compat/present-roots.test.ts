import { Simulation } from '@cassiopeia/env'
import { partitionOf } from '@cassiopeia/placement'
import { keyHash } from '@cassiopeia/protocol'
import { type CellStore, openCellStore } from '@cassiopeia/storage'
import { presentRoots } from '../../../../src/replication/repair/compat/present-roots'
import { makeCell, type Version } from '../cells'

const BITS = 10
const PARTITIONS = Array.from({ length: 2 ** BITS }, (_, i) => i)

function partitionOfKey(key: string): number {
  return partitionOf(keyHash(Buffer.from(key), 0, key.length), BITS)
}

async function withStores(act: (stores: readonly CellStore[]) => Promise<void>): Promise<void> {
  const simulation = new Simulation({ seed: 1 })
  await simulation.run(async () => {
    const open = (name: string) =>
      openCellStore(
        {
          directory: '/data',
          partitions: 2 ** BITS,
          partitionOf: (hash) => partitionOf(hash, BITS),
        },
        simulation.process(name).ports,
      )
    const stores = await Promise.all(['a', 'b', 'c'].map(open))
    await act(stores)
    await Promise.all(stores.map((store) => store.close()))
  })
}

function put(store: CellStore, key: string, version: Version): Promise<void> {
  return new Promise((onWritten, onWriteFailed) => {
    const hash = keyHash(Buffer.from(key), 0, key.length)
    const sink = {
      onWritten: () => onWritten(),
      onWriteFailed: (_: number, e: Error) => onWriteFailed(e),
    }
    store.write(makeCell(key, version), 0, partitionOfKey(key), hash, sink, 0)
  })
}

test('repair: stores with the same newest cells have the same roots, wherever those lie', async () => {
  await withStores(async ([inTables, inMemory, other]) => {
    for (let i = 0; i < 200; i += 1) {
      const [key, old, now] = [`key-${i}`, { ms: 5, value: 'old' }, { ms: 9 + i, value: `${i}` }]
      await put(inTables!, key, old)
      if (i === 100) await inTables!.flush()
      await put(inTables!, key, now)
      await put(inMemory!, key, now)
      await put(other!, key, i === 150 ? { ...now, dead: true } : now)
    }
    await inTables!.flush()
    const [a, b, c] = await Promise.all(
      [inTables, inMemory, other].map((store) => presentRoots(store!, PARTITIONS)),
    )
    expect(a).toEqual(b)
    expect(a!.cells).toBe(200)
    const differs = PARTITIONS.filter(
      (i) => a!.roots.compare(c!.roots, i * 8, i * 8 + 8, i * 8, i * 8 + 8) !== 0,
    )
    expect(differs).toEqual([partitionOfKey('key-150')])
  })
})
