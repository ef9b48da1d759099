/** Shared by the tests of tables: sorted cells, and tables on a simulated disk. */
import type { Disk, DiskFile, KeyedRandom } from '@cassiopeia/env'
import {
  CELL_HEADER_BYTES,
  cellKey,
  cellKeyLength,
  isTombstone,
  keyHash,
} from '@cassiopeia/protocol'
import { tableName } from '../../src/file-names'
import type { TableDamage } from '../../src/jobs/job'
import type { CellCursor } from '../../src/merge/cell-cursor'
import { BlockCache } from '../../src/table/block-cache'
import { TEXT_KEYS } from '../../src/table/filters/beginnings'
import type { Position } from '../../src/table/position'
import { Find, Table } from '../../src/table/table'
import { type TableInfo, TableKind, type TableSettings } from '../../src/table/table-info'
import { TableWriter } from '../../src/table/writer/table-writer'
import type { WriterMemory } from '../../src/table/writer/writer-memory'
import { rewriteInFormat1 } from '../old-formats'
import { copyCell, makeCell } from '../support'

export const DIRECTORY = '/data/tables'
export const CREATED_MS = 1_735_689_600_000

export const SETTINGS: TableSettings = {
  blockBytes: 4096,
  filterBitsPerKey: 10,
  compression: 'none',
  tableBytes: 64 * 1024 * 1024,
}

/** `writeTable` writes format 1 unless it is given another. */
export type WrittenSettings = Partial<TableSettings> & { readonly format?: 2 | undefined }

/** Format 2 with sections of a few blocks. */
export const IN_PIECES: WrittenSettings = {
  format: 2,
  beginnings: TEXT_KEYS,
  pieceBytes: 96,
}

/** Either format, with small pieces or usual ones. */
export function randomFormat(random: KeyedRandom): WrittenSettings {
  return [{}, IN_PIECES, { ...IN_PIECES, pieceBytes: undefined }][random.below(3)]!
}

/** A cell with its position and hash. */
export interface Entry {
  readonly partition: number
  readonly key: Buffer
  readonly hash: number
  readonly cell: Buffer
}

export function entry(partition: number, cell: Buffer): Entry {
  const to = CELL_HEADER_BYTES + cellKeyLength(cell, 0)
  return {
    partition,
    key: Buffer.from(cellKey(cell, 0)),
    hash: keyHash(cell, CELL_HEADER_BYTES, to),
    cell,
  }
}

export function sorted(entries: Iterable<Entry>): Entry[] {
  return [...entries].sort((a, b) => a.partition - b.partition || a.key.compare(b.key))
}

export function pathOf(number: number): string {
  return `${DIRECTORY}/${tableName(number)}`
}

export async function writeTable(
  disk: Disk,
  number: number,
  entries: readonly Entry[],
  { format, ...settings }: WrittenSettings = {},
  memory?: WriterMemory,
): Promise<TableInfo> {
  await disk.makeDirectory(DIRECTORY)
  const kind = entries.every(({ cell }) => isTombstone(cell, 0))
    ? TableKind.tombstones
    : TableKind.data
  const all = { ...SETTINGS, ...settings }
  const writer = await TableWriter.create(
    { disk, directory: DIRECTORY, number, kind, createdMs: CREATED_MS, settings: all },
    memory,
  )
  for (const { partition, hash, cell } of entries) {
    // The cell lies inside a larger buffer, which the writer may not keep.
    const room = Buffer.concat([Buffer.from('--'), cell, Buffer.from('--')])
    writer.add(partition, hash, room, 2, cell.length)
    room.fill(0xee)
    if (writer.wantsDrain) await writer.drain()
  }
  const info = await writer.finish()
  await disk.syncDirectory(DIRECTORY)
  if (format === 2) return info
  const hashes = entries.map(({ hash }) => hash)
  return rewriteInFormat1(disk, pathOf(number), info, all.filterBitsPerKey, hashes)
}

export interface Shape {
  readonly cells: number
  readonly partitions: number
  readonly keyBytesMax: number
  readonly valueBytesMax: number
  /** The share of tombstones, from 0 to 1. With 1 the table belongs to the delete log. */
  readonly tombstones?: number
}

/** Sorted cells with different keys. Most are small, and a few have the maximum size. */
export function randomEntries(random: KeyedRandom, shape: Shape): Entry[] {
  const byKey = new Map<string, Entry>()
  while (byKey.size < shape.cells) {
    const key = random.bytes(1 + skewed(random, shape.keyBytesMax - 1))
    // Few different letters, so that many keys share prefixes or are prefixes of others.
    for (let i = 0; i < key.length; i += 1) key[i] = 97 + (key[i]! % 3)
    const suffix = Buffer.from(byKey.size.toString(36))
    const tombstone = random.chance(shape.tombstones ?? 0.1)
    const cell = makeCell({
      key: key.length > 4 ? Buffer.concat([key, suffix]).subarray(-shape.keyBytesMax) : key,
      ms: 1_000 + random.below(1_000_000),
      tombstone,
      value: tombstone ? '' : random.bytes(skewed(random, shape.valueBytesMax)),
      ...(random.chance(0.3) && !tombstone ? { expiryMs: 5_000 + random.below(1000) } : {}),
    })
    const { key: ownKey, hash } = entry(0, cell)
    // The key alone determines the partition, as in a store. Some partitions have no cells.
    const made = entry((hash % shape.partitions) * 3, cell)
    byKey.set(ownKey.toString('latin1'), made)
    if (shape.keyBytesMax < 3) break
  }
  return sorted(byKey.values())
}

function skewed(random: KeyedRandom, max: number): number {
  return random.chance(0.05) ? random.below(max + 1) : random.below(Math.min(max, 40) + 1)
}

export function positionOf({ partition, key }: Entry): Position {
  return { partition, key }
}

/** Describes all cells above `after` that the cursor returns, in the form of `describeEntries`. */
export async function collect(cursor: CellCursor, after?: Position): Promise<string[]> {
  const found: string[] = []
  await cursor.seek(after)
  while (!cursor.ended) {
    found.push(`${cursor.partition} ${copyCell(cursor.buffer, cursor.at).toString('hex')}`)
    if (!cursor.advance()) await cursor.load()
  }
  return found
}

export function describeEntries(entries: readonly Entry[]): string[] {
  return entries.map(({ partition, cell }) => `${partition} ${cell.toString('hex')}`)
}

export interface Opened {
  readonly table: Table
  readonly cache: BlockCache
  readonly damages: TableDamage[]
}

export async function openTable(
  disk: Disk,
  info: TableInfo,
  cache: BlockCache = new BlockCache(1024 * 1024),
  path: string = pathOf(info.number),
): Promise<Opened> {
  const damages: TableDamage[] = []
  const table = new Table(info, path, disk, cache, (damage) => damages.push(damage))
  await table.open()
  return { table, cache, damages }
}

/**
 * A copy of the key's cell. Undefined if the table does not have it, 'damaged' if a damaged part
 * would have to be read.
 */
export function findSync(table: Table, wanted: Entry): Buffer | undefined | 'damaged' {
  for (;;) {
    const found = findOnce(table, wanted)
    if (found !== 'load') return found
    table.loadSync()
  }
}

export async function findAsync(
  table: Table,
  wanted: Entry,
): Promise<Buffer | undefined | 'damaged'> {
  return new Promise((resolve, reject) => {
    const ask = (error?: Error) => {
      if (error !== undefined) return reject(error)
      const found = findOnce(table, wanted)
      if (found === 'load') table.load({ onLoaded: ask })
      else resolve(found)
    }
    ask()
  })
}

function findOnce(
  table: Table,
  { partition, hash, key }: Entry,
): Buffer | undefined | 'damaged' | 'load' {
  const around = Buffer.concat([Buffer.from('-'), key, Buffer.from('-')])
  const at = table.find(partition, hash, around, 1, around.length - 1)
  if (at === Find.load) return 'load'
  if (at === Find.damaged) return 'damaged'
  return at === Find.absent ? undefined : copyCell(table.block, at)
}

/** Whether the read returned exactly this cell. (`toEqual` is slow for large Buffers.) */
export function isCell(found: Buffer | undefined | 'damaged', wanted: Entry): boolean {
  return found instanceof Buffer && found.equals(wanted.cell)
}

/** A read-only disk in memory, for reading thousands of damaged copies. */
export function readOnlyDisk(files: ReadonlyMap<string, Buffer>): Disk {
  const open = async (path: string): Promise<DiskFile> => {
    const bytes = files.get(path)
    if (bytes === undefined) throw Object.assign(new Error('ENOENT'), { code: 'ENOENT' })
    const readSync = (target: Buffer, offset: number) =>
      bytes.copy(target, 0, offset, Math.min(bytes.length, offset + target.length))
    return {
      size: async () => bytes.length,
      read: async (target: Buffer, offset: number) => readSync(target, offset),
      readSync,
      close: async () => {},
    } as unknown as DiskFile
  }
  return { open } as unknown as Disk
}
