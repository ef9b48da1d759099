/**
 * Writes what only old releases wrote, so that its readers can be tested with any data: tables of
 * format 1, and manifests of versions 1 to 3. `table-writer.test.ts` compares with their bytes.
 */
import type { Disk } from '@cassiopeia/env'
import { cellKey } from '@cassiopeia/protocol'
import type { Internal } from '../../../test/inside'
import { tableName } from '../src/file-names'
import { decodeManifest, encodeManifest, type ManifestState } from '../src/manifest/format'
import { cellKeyHash } from '../src/memtable/key-bytes'
import { readRecord, writeRecord } from '../src/record-file'
import { type FoundCell, scrapeTable } from '../src/salvage/scrape'
import { KeyFilter } from '../src/table/filters/bloom-filter'
import { LOCATOR_BLOCK_CELLS_MAX, mixHash, slotsFor } from '../src/table/filters/locator'
import {
  BlockKind,
  Codec,
  encodeFooter,
  encodeHeader,
  FOOTER_BYTES,
  FRAME_HEADER_BYTES,
  footerCrc,
  frameCells,
  frameCodec,
  framePayloadBytes,
  headerSeed,
  sealFrame,
} from '../src/table/format'
import { openTableFile } from '../src/table/table-file'
import { TableIndexBuilder } from '../src/table/table-index'
import { type TableInfo, TableKind } from '../src/table/table-info'
import { TableSections } from '../src/table/table-sections'

export const LOCATOR_BLOCKS_MAX = 0xffff
const CREATED_AT = 14

/** The payload of a filter block. */
export function encodeFilter(filter: KeyFilter): Buffer {
  const { bloom } = filter as Internal
  const header = Buffer.alloc(8)
  header.writeUInt8(bloom._nbHashes, header.writeUInt32BE(bloom.size))
  return Buffer.concat([header, bloom._filter.array])
}

/**
 * The payload of a locator block.
 * @param blockCells The number of keys in each block.
 * @returns undefined when there are more blocks, or more cells in a block, than a slot can name.
 */
export function encodeLocator(hashes: Float64Array, blockCells: Float64Array): Buffer | undefined {
  if (blockCells.length > LOCATOR_BLOCKS_MAX) return undefined
  if (blockCells.some((cells) => cells > LOCATOR_BLOCK_CELLS_MAX)) return undefined
  const slots = slotsFor(hashes.length)
  const bytes = Buffer.alloc(4 * slots)
  let next = 0
  for (const [block, cells] of blockCells.entries()) {
    for (let cell = 0; cell < cells; cell += 1) {
      const mixed = mixHash(hashes[next++]!)
      let slot = mixed >>> (Math.clz32(slots) + 1)
      while (bytes.readInt32BE(4 * slot) !== 0) slot = (slot + 1) % slots
      bytes.writeInt32BE((mixed << 24) | ((block + 1) << 8) | cell, 4 * slot)
    }
  }
  return bytes
}

/**
 * Replaces an intact table of format 2 by one of format 1 with the same blocks.
 * @param givenHashes For a table that was written with other hashes than those of its keys.
 */
export async function rewriteInFormat1(
  disk: Disk,
  path: string,
  { format, ...info }: TableInfo,
  filterBitsPerKey = 10,
  givenHashes?: readonly number[],
): Promise<TableInfo> {
  if (format === undefined) return info
  const bytes = await disk.readFile(path)
  const cells = [...scrapeTable(bytes)] as FoundCell[]
  const header = encodeHeader({ ...info, createdMs: bytes.readUIntBE(CREATED_AT, 6) }, 1)
  const seed = headerSeed(header)
  const parts = [header]
  let offset = header.length
  const push = (frame: Buffer, fields: Omit<Parameters<typeof sealFrame>[2], 'offset'>) => {
    sealFrame(frame, seed, { ...fields, offset })
    parts.push(frame)
    offset += frame.length
  }
  const pushPlain = (kind: BlockKind, payload: Buffer) => {
    const frame = Buffer.concat([Buffer.alloc(FRAME_HEADER_BYTES), payload])
    push(frame, { kind, payloadBytes: payload.length, codec: Codec.none, cells: 0 })
  }

  const blocks = await blocksOf(disk, path, { ...info, format }, bytes)
  const blockCells = Float64Array.from(blocks, (frame) => frameCells(frame, 0))
  const index = new TableIndexBuilder()
  let first = 0
  for (const frame of blocks) {
    const separator = separatorOf(cells[first - 1], cells[first]!)
    index.add(offset, cells[first]!.partition, separator, 0, separator.length)
    const [payloadBytes, codec] = [framePayloadBytes(frame, 0), frameCodec(frame, 0) as Codec]
    push(frame, { kind: BlockKind.data, payloadBytes, codec, cells: frameCells(frame, 0) })
    first += frameCells(frame, 0)
  }

  const filterAt = offset
  if (filterBitsPerKey > 0) {
    const hashes = Float64Array.from(givenHashes ?? cells.map(({ cell }) => cellKeyHash(cell, 0)))
    const locator = info.kind === TableKind.tombstones && encodeLocator(hashes, blockCells)
    if (locator) pushPlain(BlockKind.locator, locator)
    else {
      const filter = KeyFilter.sized(hashes.length, filterBitsPerKey)
      for (const hash of hashes) filter.add(hash)
      pushPlain(BlockKind.filter, encodeFilter(filter))
    }
  }
  const indexAt = offset
  pushPlain(BlockKind.index, index.encode(filterAt, info.first, info.last))
  const sized = { ...info, bytes: offset + FOOTER_BYTES }
  const [filterBytes, indexBytes] = [indexAt - filterAt, offset - indexAt]
  const layout = { version: 1, seed, filterAt, filterBytes, indexAt, indexBytes } as const
  const footer = encodeFooter(sized, layout)

  await disk.unlink(path)
  const file = await disk.open(path, 'create')
  await file.append([Buffer.concat([...parts, footer])])
  await file.sync()
  await file.close()
  await disk.syncDirectory(path.slice(0, path.lastIndexOf('/')))
  return { ...sized, footerCrc: footerCrc(footer) }
}

/** Copies of the frames of a table's data blocks. */
async function blocksOf(disk: Disk, path: string, info: TableInfo, bytes: Buffer) {
  const { file, layout } = await openTableFile(disk, path, info)
  const sections = (await TableSections.open(file!, layout!)) as TableSections
  const frames: Buffer[] = []
  for (let section = 0; section < sections.count; section += 1) {
    const index = await sections.read(section)
    if (typeof index === 'string') throw new Error(index)
    for (let block = index.firstBlock; block < index.endBlock; block += 1) {
      const at = index.offset(block)
      frames.push(Buffer.from(bytes.subarray(at, at + index.frameBytes(block))))
    }
  }
  await file!.close()
  return frames
}

/** The shortest prefix of a cell's key that is above the previous key of its partition. */
function separatorOf(previous: FoundCell | undefined, { partition, cell }: FoundCell): Buffer {
  if (previous?.partition !== partition) return Buffer.alloc(0)
  const [before, key] = [cellKey(previous.cell, 0), cellKey(cell, 0)]
  return key.subarray(0, key.findIndex((byte, i) => byte !== before[i]) + 1)
}

/** A manifest without a feature level, in the lowest version that can hold the state. */
export function encodeOldManifest(state: ManifestState): Buffer {
  const bytes = encodeManifest({ ...state, featureLevel: 1 }).subarray(2)
  const version = state.valueFiles.length > 0 ? 3 : state.drops.partitions.length > 0 ? 2 : 1
  bytes.writeUInt16BE(version, 0)
  // The later parts are then only counts of zero: of drops, of value files, and one for each table.
  const counts = version === 3 ? 0 : state.tables.length + (version === 2 ? 1 : 2)
  return bytes.subarray(0, bytes.length - 4 * counts)
}

/** Turns a closed store into one of feature level 0, as the first releases left it. */
export async function makeStoreOld(disk: Disk, directory = '/data'): Promise<void> {
  const state = decodeManifest((await readRecord(disk, `${directory}/MANIFEST`))!)
  const tables = []
  for (const entry of state.tables) {
    const path = `${directory}/tables/${tableName(entry.info.number)}`
    tables.push({ ...entry, info: await rewriteInFormat1(disk, path, entry.info) })
  }
  await writeRecord(disk, `${directory}/MANIFEST`, encodeOldManifest({ ...state, tables }))
}
