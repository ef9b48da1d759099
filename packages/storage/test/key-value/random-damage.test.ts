import { type KeyedRandom, systemCode } from '@cassiopeia/env'
import { type KeyValueStore, openStore } from '../../src'
import { MemoryDisk, memoryPorts } from '../memory-disk'
import { NOW_MS, testRandom } from './support'

const ROWS = 60
const LARGE_BYTES = 5_000
const RANGES = 40

interface Entry {
  /** A row of three digits, followed by the partition. */
  readonly key: string
  readonly row: number
  readonly isLarge: boolean
  readonly isExpired: boolean
}

interface DamagedStore {
  readonly store: KeyValueStore
  /** In the order of a forward iteration. */
  readonly entries: readonly Entry[]
  /** The entry whose large value or block is damaged. */
  readonly victim: Entry
}

async function damagedStore(random: KeyedRandom): Promise<DamagedStore> {
  const partitions = 1 + random.below(3)
  const entries = Array.from({ length: partitions * ROWS }, (_, i) => {
    const row = 100 + (i % ROWS)
    const key = `${row}${Math.floor(i / ROWS)}`
    return { key, row, isLarge: random.below(4) === 0, isExpired: random.below(8) === 0 }
  })
  const options = {
    directory: '/data',
    sync: 'none',
    blockBytes: 1_024,
    readInPlace: random.below(2) === 0,
    partitions,
    partitionOf: (_hash: number, key: Buffer, _from: number, to: number) => key[to - 1]! % 16,
  } as const
  const disk = new MemoryDisk()
  const store = await openStore(options, memoryPorts(disk, NOW_MS))
  const writes = entries.map(({ key, isLarge, isExpired }) => {
    const value = Buffer.alloc(isLarge ? LARGE_BYTES : 200, `<${key}>`)
    return store.set(key, value, isExpired ? { ttlMs: 1_000 } : {})
  })
  await Promise.all(writes)
  await store.flush()
  await store.close()
  const victim = entries[random.below(entries.length)]!
  for (const [path, bytes] of disk.files) {
    const at = bytes.indexOf(`<${victim.key}>`)
    if (at >= 0) disk.flipBit(path, at * 8)
  }
  return { store: await openStore(options, memoryPorts(disk, NOW_MS + 2_000)), entries, victim }
}

testRandom('an iteration fails exactly when it needs the damaged place', 6, async (random) => {
  const { store, entries, victim } = await damagedStore(random)
  const lost: Entry[] = []
  for (const entry of entries) await store.get(entry.key).catch(() => lost.push(entry))
  // Half of the bounds lie near the damage. All are stored rows, because the index cannot tell
  // that a partition's last block has no keys above them.
  const pickRow = (): number => {
    const near = Math.min(Math.max(victim.row - 6 + random.below(13), 100), 100 + ROWS - 1)
    return random.below(2) === 0 ? near : 100 + random.below(ROWS)
  }
  for (let i = 0; i < RANGES; i += 1) {
    const from = random.below(2) === 0 ? undefined : pickRow()
    const to = random.below(4) === 0 ? undefined : pickRow()
    const range = {
      gte: from === undefined ? undefined : `${from}0`,
      lte: to === undefined ? undefined : `${to}9`,
      limit: random.below(3) === 0 ? random.below(entries.length) : undefined,
      reverse: random.below(3) === 0,
    }
    const isKeysOnly = random.below(2) === 0
    const inRange = entries.filter(({ row }) => row >= (from ?? row) && row <= (to ?? row))
    const expected: unknown[] = []
    for (const entry of range.reverse ? inRange.reverse() : inRange) {
      if (expected.length === range.limit) break
      const needsValue = !isKeysOnly && !entry.isExpired
      if (lost.includes(entry) && (needsValue || !victim.isLarge)) {
        expected.push('CASSIO_CORRUPT')
        break
      }
      if (!entry.isExpired) expected.push(entry.key)
    }
    const seen: unknown[] = []
    try {
      if (isKeysOnly) for await (const key of store.keys(range)) seen.push(String(key))
      else for await (const { key } of store.entries(range)) seen.push(String(key))
    } catch (error) {
      seen.push(systemCode(error))
    }
    expect({ range, isKeysOnly, seen }).toEqual({ range, isKeysOnly, seen: expected })
  }
  await store.close()
})
