import { MemoryBudget } from '../../src/engine/budgets/memory-budget'
import { CellCache } from '../../src/engine/read/cell-cache'
import { ChunkPool } from '../../src/memtable/chunk-pool'
import { makeCell } from '../support'

const MIB = 2 ** 20

test.each([
  [4, 3],
  [6, 2],
  [9, 0],
])('memory budget: memtables of %d MiB, indexes in use: the pool keeps %d MiB', (used, kept) => {
  const pool = new ChunkPool(2 * MIB)
  for (const chunk of [0, 1, 2].map(() => pool.take(MIB))) pool.give(chunk)
  const parts = {
    pool,
    cache: { bytes: 2 * MIB, resize: () => {} },
    settings: { memoryBytesMax: 16 * MIB, memtableBytes: 2 * MIB, pendingBytesMax: MIB },
    memtables: [{ memoryBytes: used * MIB }],
  }
  const [staging, cells] = [{ bytes: 3 * MIB }, { takenBytes: 2 * MIB, setPaused: () => {} }]
  new MemoryBudget(parts as never, staging as never, cells as never).share()
  expect(pool.bytes).toBe(kept * MIB)
})

test('memory budget: flushes fall behind: the cache of cells gives its memory to lookups', () => {
  const memtables = [{ memoryBytes: 3 * MIB }, { memoryBytes: 3 * MIB }]
  const resize = jest.fn()
  const parts = {
    pool: new ChunkPool(2 * MIB),
    cache: { bytes: 0, resize },
    settings: { memoryBytesMax: 16 * MIB, memtableBytes: 2 * MIB, pendingBytesMax: MIB },
    memtables,
  }
  const cells = new CellCache(2 * MIB, () => budget.share())
  const budget = new MemoryBudget(parts as never, { bytes: 3 * MIB } as never, cells)
  const cell = makeCell({ key: 'a', ms: 1 })
  const afterRead = () => {
    cells.add(7, cell, 0)
    cells.prepare(100_000, 2 * MIB)
    cells.keep(7, cell, 0)
    const isCached = cells.find(7, 0, Buffer.from('a'), 0, 1) >= 0
    return [isCached, cells.takenBytes / MIB, resize.mock.lastCall[0] / MIB]
  }
  // The cache's own growth is the first to notice the third memtable.
  memtables.push({ memoryBytes: 3 * MIB })
  expect(afterRead()).toEqual([false, 0, 2])
  memtables.pop()
  budget.share()
  expect(afterRead()).toEqual([true, 2, 3])
  memtables.push({ memoryBytes: 3 * MIB })
  budget.share()
  expect(afterRead()).toEqual([false, 0, 2])
})
