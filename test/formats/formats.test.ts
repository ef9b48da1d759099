import { cp, readdir, readFile, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { nodePorts, temporaryDirectory } from '@cassiopeia/env'
import {
  CELL_HEADER_BYTES,
  CELL_STAMP_AT,
  CellFlag,
  cellExpiryMs,
  cellFlags,
  cellKey,
  cellKeyLength,
  cellSize,
  FEATURE_LEVEL_MIN,
  isTombstone,
  keyHash,
  stampMs,
} from '@cassiopeia/protocol'
import {
  type CellStore,
  NEVER_PROVEN,
  openCellStore,
  type ReadSink,
  type StoreOptions,
  Visit,
} from '@cassiopeia/storage'
import { ReservedTime } from '../../packages/kv/src/base/clock/reserved-time'

/** A key as it was noted when the files were frozen. */
interface ExpectedKey {
  readonly key: string
  /** Hexadecimal, like the key; null for a tombstone. */
  readonly value: string | null
  readonly kind: number
  readonly stampMs: number
  readonly expiryMs: number | null
}

interface Expected {
  readonly PARTITIONS: number
  readonly keys: readonly ExpectedKey[]
}

/** Every version's files, and in what state its process left them. */
const STORES = [
  { version: 'v1', end: 'closed' },
  { version: 'v1', end: 'crashed' },
  { version: 'v2', end: 'dropped' },
  { version: 'v3', end: 'values' },
  { version: 'v4', end: 'pieces' },
]
const KIND_AT = 7

async function expectedOf(version: string): Promise<Expected> {
  return JSON.parse(await readFile(join(__dirname, version, 'expected.json'), 'utf8')) as Expected
}

/** A copy of the files, opened with the real disk, and raised as a node's store is. */
async function withStore(
  directory: string,
  { PARTITIONS }: Expected,
  use: (store: CellStore, partitionOf: (hash: number) => number) => Promise<void>,
  more: Partial<StoreOptions> = {},
): Promise<void> {
  const partitionOf = (hash: number) => Math.floor(hash / 2 ** 32) % PARTITIONS
  const options = { directory, partitions: PARTITIONS, partitionOf, proof: NEVER_PROVEN, ...more }
  const store = await openCellStore(options, nodePorts())
  try {
    await store.raiseFeatureLevel(FEATURE_LEVEL_MIN)
    await use(store, partitionOf)
  } finally {
    await store.close()
  }
}

function describeCell(cell: Buffer, at: number): ExpectedKey {
  const end = at + cellSize(cell, at)
  const expires = (cellFlags(cell, at) & CellFlag.expires) !== 0
  return {
    key: cellKey(cell, at).toString('hex'),
    value: isTombstone(cell, at)
      ? null
      : cell.toString('hex', at + CELL_HEADER_BYTES + cellKeyLength(cell, at), end),
    kind: cell[at + KIND_AT]!,
    stampMs: stampMs(cell, at + CELL_STAMP_AT),
    expiryMs: expires ? cellExpiryMs(cell, at) : null,
  }
}

function read(
  store: CellStore,
  key: Buffer,
  partitionOf: (hash: number) => number,
  how: 'read' | 'readSync',
): Promise<ExpectedKey | undefined> {
  const hash = keyHash(key, 0, key.length)
  return new Promise((resolve, reject) => {
    const sink: ReadSink = {
      onRead: (_token, cell, at) => resolve(cell && describeCell(cell, at)),
      onReadFailed: (_token, error) => reject(error),
    }
    store[how](key, 0, key.length, partitionOf(hash), hash, sink, 0)
  })
}

async function expectContents(
  store: CellStore,
  { keys, PARTITIONS }: Expected,
  partitionOf: (hash: number) => number,
): Promise<void> {
  for (const expected of keys) {
    const key = Buffer.from(expected.key, 'hex')
    expect(await read(store, key, partitionOf, 'readSync')).toEqual(expected)
    expect(await read(store, key, partitionOf, 'read')).toEqual(expected)
  }
  const scanned: ExpectedKey[] = []
  await store.scan(0, PARTITIONS - 1, undefined, (cell, at) => {
    scanned.push(describeCell(cell, at))
    return true
  })
  expect(scanned.sort(byKey)).toEqual([...keys].sort(byKey))
  // In tables of format 2, a scan for a prefix depends on the outlines.
  const partitions = Array.from({ length: PARTITIONS }, (_, partition) => partition)
  const [lower, upper] = [Buffer.from('cart:17:'), Buffer.from('cart:17;')]
  const inCart: ExpectedKey[] = []
  await store.scanRange({ partitions, lower, upper }, (cell, at) => {
    inCart.push(describeCell(cell, at))
    return Visit.next
  })
  expect(inCart.sort(byKey)).toEqual(
    scanned.filter(({ key }) => key.startsWith(lower.toString('hex'))),
  )
}

function byKey(a: ExpectedKey, b: ExpectedKey): number {
  return a.key < b.key ? -1 : 1
}

describe('formats', () => {
  test('formats: every version that has files here is opened', async () => {
    const entries = await readdir(__dirname, { withFileTypes: true })
    const versions = entries.map(({ name }) => name).filter((name) => /^v\d+$/.test(name))
    expect([...new Set(STORES.map(({ version }) => version))]).toEqual(versions.sort())
  })

  for (const { version, end } of STORES) {
    test(`formats: a store of ${version}, ${end}: opens, every key is there`, async () => {
      const expected = await expectedOf(version)
      const { path, remove } = await temporaryDirectory('cassiopeia-formats')
      const directory = join(path, 'store')
      try {
        await cp(join(__dirname, version, end), directory, { recursive: true })
        await withStore(directory, expected, async (store, partitionOf) => {
          const { recovered } = store.stats()
          expect(recovered).toMatchObject({ tables: 3, tornBytes: 0 })
          expect(recovered.segments).toBeGreaterThan(1)
          await expectContents(store, expected, partitionOf)
          expect((await store.verify()).damages).toEqual([])
        })
        // And what this version makes of it says the same, but for what has expired.
        await withStore(directory, expected, async (store) => {
          await store.compact()
          expect(store.stats()).toMatchObject({ runs: 2, damages: [] })
        })
        const keys = expected.keys.map((key) => afterCompaction(key))
        await withStore(directory, { ...expected, keys }, async (store, partitionOf) => {
          await expectContents(store, { ...expected, keys }, partitionOf)
        })
      } finally {
        await remove()
      }
    })
  }

  test('formats: a store of v1 whose values go to files of their own, and back: every key is there', async () => {
    const expected = await expectedOf('v1')
    const keys = expected.keys.map((key) => afterCompaction(key))
    const { path, remove } = await temporaryDirectory('cassiopeia-formats')
    const directory = join(path, 'store')
    try {
      await cp(join(__dirname, 'v1', 'closed'), directory, { recursive: true })
      for (const valueFileBytesMin of [10, 0]) {
        const options = { valueFileBytesMin, memtableBytes: 4_096 }
        await withStore(directory, expected, (store) => store.compact(), options)
        await withStore(directory, { ...expected, keys }, async (store, partitionOf) => {
          expect(store.stats().valueFiles > 0).toBe(valueFileBytesMin > 0)
          await expectContents(store, { ...expected, keys }, partitionOf)
        })
      }
    } finally {
      await remove()
    }
  })

  test('formats: partitions of a store of v1 are dropped: gone for good, the others stay', async () => {
    const expected = await expectedOf('v1')
    const { path, remove } = await temporaryDirectory('cassiopeia-formats')
    const directory = join(path, 'store')
    try {
      await cp(join(__dirname, 'v1', 'crashed'), directory, { recursive: true })
      let keys = expected.keys
      await withStore(directory, expected, async (store, partitionOf) => {
        const partitionOfKey = ({ key }: ExpectedKey) => {
          const bytes = Buffer.from(key, 'hex')
          return partitionOf(keyHash(bytes, 0, bytes.length))
        }
        const dropped = partitionOfKey(keys[0]!)
        keys = keys.filter((key) => partitionOfKey(key) !== dropped)
        await store.drop([dropped])
        await expectContents(store, { ...expected, keys }, partitionOf)
      })
      expect(keys.length).toBeGreaterThan(0)
      await withStore(directory, expected, (store, partitionOf) =>
        expectContents(store, { ...expected, keys }, partitionOf),
      )
    } finally {
      await remove()
    }
  })

  test('formats: reserved time of v1: with its entries, and the record alone, as nodes had it before them', async () => {
    const firstMs = Date.UTC(2025, 0, 1, 0, 0, 1)
    const { path, remove } = await temporaryDirectory('cassiopeia-formats')
    const open = () => ReservedTime.open(nodePorts().disk, join(path, 'clock'))
    try {
      await cp(join(__dirname, 'v1', 'reserved-time'), path, { recursive: true })
      expect((await open()).ms).toBe(firstMs + 2_000)
      await rm(join(path, 'clock.entries'))
      const reserved = await open()
      expect(reserved.ms).toBe(firstMs)
      // The next start after a crash finds what this version adds.
      for (const afterMs of [5_000, 6_000]) await reserved.extend(firstMs + afterMs)
      await reserved.release()
      expect((await open()).ms).toBe(firstMs + 6_000)
    } finally {
      await remove()
    }
  })
})

/** A merge turns a cell that has expired into a tombstone with its stamp. */
function afterCompaction(key: ExpectedKey): ExpectedKey {
  const isExpired = key.expiryMs !== null && key.expiryMs < Date.now()
  return isExpired ? { ...key, value: null } : key
}
