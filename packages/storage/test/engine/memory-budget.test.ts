import { MemoryBudget } from '../../src/engine/budgets/memory-budget'
import { ChunkPool } from '../../src/memtable/chunk-pool'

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
  const [staging, cells] = [{ bytes: 3 * MIB }, { takenBytes: 2 * MIB }]
  new MemoryBudget(parts as never, staging as never, cells as never).share()
  expect(pool.bytes).toBe(kept * MIB)
})
