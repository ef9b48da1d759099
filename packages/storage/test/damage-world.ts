/**
 * A small store with a file of every kind, and the answers it must still give after damage to one.
 */
import { type CassioError, cellKey, isTombstone, keyHash } from '@cassiopeia/protocol'
import { NEVER_PROVEN, type StoreOptions } from '../src'
import { tableName } from '../src/file-names'
import { decodeManifest, type ManifestTable } from '../src/manifest/format'
import { WRITABLE_LEVEL_MIN } from '../src/manifest/writable-level'
import { readRecord } from '../src/record-file'
import { HEADER_BYTES } from '../src/table/format'
import type { Position } from '../src/table/position'
import { comparePositions } from '../src/table/position'
import { openTableFile } from '../src/table/table-file'
import { TableSections } from '../src/table/table-sections'
import { readAllPages, UNLIMITED } from './engine/range/range-support'
import { MemoryDisk, memoryPorts } from './memory-disk'
import { makeStoreOld } from './old-formats'
import { Model, makeCell, openClient, partitionOf, type TestClient } from './support'

export const MANIFEST = '/data/MANIFEST'
const NOW_MS = Date.UTC(2025, 0, 1)
const OPTIONS: Partial<StoreOptions> = {
  memoryBytesMax: 1024 * 1024,
  segmentBytes: 1024,
  blockBytes: 512,
  proof: NEVER_PROVEN,
}

export interface DamageWorld {
  readonly disk: MemoryDisk
  /** Every key that was ever written, with its newest cell. */
  readonly model: Model
  /** The cells of the last batch in the log. */
  readonly lastBatch: ReadonlySet<string>
}

/**
 * Creates a store with two tables of values (one of them compressed), a table of tombstones, and a
 * log of several segments. The sizes are such that no compaction starts.
 *
 * @param end With 'crash' the log lacks the mark that a clean close writes.
 * @param format That of the later tables. The first table always has format 1.
 */
export async function damageWorld(end: 'close' | 'crash', format = 1): Promise<DamageWorld> {
  const disk = new MemoryDisk()
  const model = new Model()
  let ms = 1_000
  const write = async (client: TestClient, key: string, value: string | undefined) => {
    ms += 1
    const tombstone = value === undefined
    const cell = makeCell({ key, ms, value: value ?? '', tombstone })
    await client.write(cell)
    model.write(cell)
  }
  const plain = await openDamaged(disk, { compression: 'none' })
  for (let i = 10; i < 40; i += 1) await write(plain, `key-${i}`, `plain ${i} `.repeat(4 + (i % 3)))
  await plain.store.flush()
  await plain.store.close()
  await makeStoreOld(disk)
  const packed = await openDamaged(disk, { compression: 'deflate' })
  for (let i = 36; i < 46; i += 1) await write(packed, `key-${i}`, `packed ${i} `.repeat(9))
  for (let i = 10; i < 14; i += 1) await write(packed, `key-${i}`, undefined)
  await packed.store.flush()
  await packed.store.close()
  if (format === 1) await makeStoreOld(disk)
  const logged = await openDamaged(disk)
  for (let i = 44; i < 64; i += 1) await write(logged, `key-${i}`, `logged ${i} `.repeat(4))
  for (const i of [15, 37, 50]) await write(logged, `key-${i}`, undefined)
  const lastBatch = new Set(['key-16', 'key-63'])
  const last = [...lastBatch].map((key) => makeCell({ key, ms: 9_000, value: 'the last batch' }))
  await Promise.all(last.map((cell) => logged.write(cell)))
  for (const cell of last) model.write(cell)
  const image = disk.copy()
  await logged.store.close()
  return { disk: end === 'crash' ? image : disk, model, lastBatch }
}

export function openDamaged(
  disk: MemoryDisk,
  options: Partial<StoreOptions> = {},
  lines: string[] = [],
): Promise<TestClient> {
  return openClient(memoryPorts(disk, NOW_MS, lines), {
    featureLevel: WRITABLE_LEVEL_MIN,
    ...OPTIONS,
    ...options,
  })
}

export interface Leniency {
  /** Whether asynchronous reads come first and so discover the damage. */
  readonly asyncFirst?: boolean
  /** Whether a crash may have torn the last batch. */
  readonly lastMayBeLost?: boolean
  /** Whether compaction may have removed tombstones. */
  readonly mayPurge?: boolean
}

/**
 * Reads every key and checks that each read returns the right cell or fails. Throws at a wrong
 * answer.
 */
export async function answersOf(
  client: TestClient,
  { model, lastBatch }: Pick<DamageWorld, 'model' | 'lastBatch'>,
  options: Leniency,
): Promise<{ failed: Set<string> }> {
  const failed = new Set<string>()
  const check = (how: string, key: string, found: Buffer | undefined) => {
    const right = model.read(key)!
    if (found?.equals(right) === true) return
    if (options.lastMayBeLost === true && lastBatch.has(key)) return
    if (options.mayPurge === true && found === undefined && isTombstone(right, 0)) return
    throw new Error(`${how}: a wrong answer for ${key}: ${found?.toString('latin1')}`)
  }
  const fail = (how: string, key: string, error: unknown) => {
    if ((error as CassioError).code !== 'CASSIO_CORRUPT') {
      throw new Error(`${how}: ${key} failed oddly`, { cause: error })
    }
    failed.add(key)
  }
  const readSync = () => {
    for (const key of model.cells.keys()) {
      let found: Buffer | undefined
      try {
        found = client.read(key)
      } catch (error) {
        fail('readSync', key, error)
        continue
      }
      check('readSync', key, found)
    }
  }
  const readAsync = async () => {
    await Promise.all(
      [...model.cells.keys()].map(async (key) => {
        let found: Buffer | undefined
        try {
          found = await client.readLater(key)
        } catch (error) {
          fail('read', key, error)
          return
        }
        check('read', key, found)
      }),
    )
  }
  if (options.asyncFirst === true) await readAsync()
  readSync()
  if (options.asyncFirst !== true) await readAsync()
  if (client.read('never written') !== undefined) throw new Error('found what was never written')
  await checkScan(client, model, failed, check)
  await checkRanges(client, model, failed, check)
  return { failed }
}

/** Checks that a scan returns all cells in order, or fails after returning the first ones. */
async function checkScan(
  client: TestClient,
  model: Model,
  failed: ReadonlySet<string>,
  check: (how: string, key: string, found: Buffer | undefined) => void,
): Promise<void> {
  const scanned = new Map<string, Buffer>()
  let whole = true
  try {
    await client.store.scan(0, 15, undefined, (cell, at) => {
      scanned.set(cellKey(cell, at).toString('latin1'), copy(cell, at))
      return true
    })
  } catch (error) {
    if ((error as CassioError).code !== 'CASSIO_CORRUPT') throw error
    whole = false
  }
  if (whole && failed.size > 0) throw new Error('the scan did not see what reads have met')
  const keys = whole ? [...model.cells.keys()] : [...scanned.keys()]
  for (const key of keys) check('scan', key, scanned.get(key))
}

/** Checks that the range of a partition fails if a read of one of its keys has, or is right. */
async function checkRanges(
  client: TestClient,
  model: Model,
  failed: ReadonlySet<string>,
  check: (how: string, key: string, found: Buffer | undefined) => void,
): Promise<void> {
  const keys = [...model.cells.keys()]
  const partitions = keys.map((key) => positionOf(key).partition)
  for (const partition of new Set(partitions)) {
    const range = { partition, reverse: partition % 2 === 0, ...UNLIMITED, withTombstones: true }
    const cells = await readAllPages(client.store, range).catch((error: CassioError) => {
      if (error.code !== 'CASSIO_CORRUPT') throw error
    })
    if (cells === undefined) continue
    const found = new Map(cells.map((cell) => [cellKey(cell, 0).toString('latin1'), cell]))
    for (const key of keys.filter((_key, i) => partitions[i] === partition)) {
      if (failed.has(key)) throw new Error('the range did not see what reads have met')
      check('range', key, found.get(key))
    }
  }
}

function copy(cell: Buffer, at: number): Buffer {
  return Buffer.from(cell.subarray(at, at + cell.readUInt32BE(at)))
}

/** A part of a table file, and the keys that cannot be read when it is damaged. */
export interface TablePart {
  readonly from: number
  readonly to: number
  readonly hides: (key: string) => boolean
}

export interface TableParts {
  readonly path: string
  readonly entry: ManifestTable
  readonly parts: readonly TablePart[]
}

export async function tablesOf(disk: MemoryDisk): Promise<TableParts[]> {
  const manifest = decodeManifest((await readRecord(disk, MANIFEST))!)
  const tables: TableParts[] = []
  for (const entry of manifest.tables) {
    const path = `/data/tables/${tableName(entry.info.number)}`
    tables.push({ path, entry, parts: await partsOf(disk, path, entry) })
  }
  return tables
}

async function partsOf(
  disk: MemoryDisk,
  path: string,
  { info }: ManifestTable,
): Promise<TablePart[]> {
  const { file, layout } = await openTableFile(disk, path, info)
  const sections = await TableSections.open(file!, layout!)
  if (typeof sections === 'string') throw new Error(sections)
  const none = () => false
  const all = (key: string) => {
    const position = positionOf(key)
    return comparePositions(info.first, position) <= 0 && comparePositions(position, info.last) <= 0
  }
  const { filterAt, filterBytes, indexAt } = layout!
  const parts: TablePart[] = [{ from: 0, to: HEADER_BYTES, hides: none }]
  for (let section = 0; section < sections.count; section += 1) {
    const index = await sections.read(section)
    if (typeof index === 'string') throw new Error(index)
    const inSection = (key: string) => all(key) && sections.find(positionOf(key)) === section
    for (let block = index.firstBlock; block < index.endBlock; block += 1) {
      const from = index.offset(block)
      const hides = (key: string) => {
        const { partition, key: bytes } = positionOf(key)
        return inSection(key) && index.find(partition, bytes, 0, bytes.length) === block
      }
      parts.push({ from, to: from + index.frameBytes(block), hides })
    }
    if (sections.top === undefined) continue
    const { at, bytes } = sections.indexFrame(section)
    parts.push({ from: at, to: at + bytes, hides: inSection })
    parts.push({ from: at + bytes, to: sections.top.sections.offset(section + 1), hides: none })
  }
  if (filterBytes > 0) parts.push({ from: filterAt, to: filterAt + filterBytes, hides: none })
  parts.push({ from: indexAt, to: info.bytes, hides: all })
  return parts
}

function positionOf(key: string): Position {
  const bytes = Buffer.from(key)
  return { partition: partitionOf(keyHash(bytes, 0, bytes.length)), key: bytes }
}
