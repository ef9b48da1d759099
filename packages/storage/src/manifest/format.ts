import {
  CassioError,
  FEATURE_LEVEL_MAX,
  FeatureLevel,
  featureLevelOf,
  invariant,
  LOCAL_SLOTS,
  STAMP_BYTES,
} from '@cassiopeia/protocol'
import { PARTITIONS_MAX } from '../options'
import type { Position } from '../table/position'
import { type TableInfo, TableKind, type ValueUse } from '../table/table-info'
import type { ValueFileId } from '../values/value-file-id'
import { Drops } from './drops'

/**
 * The bytes of the manifest: the payload of the record file `MANIFEST`, which has the checksum.
 * Pure. Big-endian.
 * @see docs/internals/formats/manifest.md
 *
 *   0  u16  version of this layout: 4. Future layouts raise the feature level instead
 *   2  u16  feature level
 *   4  u48  number of the next table
 *  10  u48  number of the next run
 *  16  u48  the oldest segment of the commit log that is needed
 *  22  u32  number of partitions
 *  26  u32  number of tables
 *  30  the tables, the dropped partitions, and the value files (see `encodeValues`)
 *
 * A table: u48 number, u8 kind, u8 flags (1 applied, 2 has `after`, 4 format 2), u48 run, u48
 * bytes, u32 blocks, u48 cells, u48 cell bytes, 16 B smallest stamp, 16 B largest stamp, u48
 * `halfExpiredMs`, u32 footer CRC, the positions of the first and the last cell, and `after` if the
 * table has it. A position: u32 partition, u16 key length, key.
 *
 * The dropped partitions are rows of consecutive partitions: u32 number of rows, and for each row
 * u32 first partition, u32 count, and a u48 table number. The row's partitions are hidden in all
 * tables with lower numbers.
 *
 * Versions 1 to 3 are only read. Version 3 lacks the feature level, version 2 the value files too,
 * and version 1 also the dropped partitions.
 */
const VERSION = 1
const VERSION_WITH_VALUES = 3
const VERSION_WITH_LEVEL = 4
const LEVEL_BYTES = 2
const DROP_ROW_BYTES = 4 + 4 + 6
const FIXED_BYTES = 30
const TABLE_FIXED_BYTES = 6 + 1 + 1 + 6 + 6 + 4 + 6 + 6 + 2 * STAMP_BYTES + 6 + 4
const POSITION_FIXED_BYTES = 6
const Flag = Object.freeze({ applied: 1, after: 2, format2: 4 })

/** A live table and its role in the store. */
export interface ManifestTable {
  readonly info: TableInfo
  /** Tables with the same `run` do not overlap. */
  readonly run: number
  /** Cells up to this position have been merged into other tables and no longer count here. */
  readonly after: Position | undefined
  /** Whether a merge of all data has removed the values that this table's tombstones delete. */
  readonly applied: boolean
}

/** A file with values to which tables refer. */
export interface ValueFileInfo {
  readonly file: ValueFileId
  readonly bytes: number
}

/** The state of a store's files. */
export interface ManifestState {
  readonly nextNumber: number
  readonly nextRun: number
  /** The number of the oldest commit log segment that is still needed. */
  readonly logFirst: number
  /** Fixed for the life of a store, because it determines where a key lies. */
  readonly partitions: number
  readonly tables: readonly ManifestTable[]
  readonly drops: Drops
  /** In rising order. */
  readonly valueFiles: readonly ValueFileInfo[]
  /** The level that a program must support to open the store. It never falls; absent if 0. */
  readonly featureLevel?: number
}

/** @param state Must have a feature level. */
export function encodeManifest(state: ManifestState): Buffer {
  const { featureLevel } = state
  invariant(featureLevel !== undefined, 'a manifest without a feature level is never written')
  const rows = dropRows(state.drops)
  const endOfTables = state.tables.reduce((sum, table) => sum + tableBytes(table), FIXED_BYTES)
  const bytes = Buffer.alloc(endOfTables + 4 + rows.length * DROP_ROW_BYTES)
  bytes.writeUInt16BE(VERSION_WITH_LEVEL, 0)
  bytes.writeUInt16BE(featureLevel, 2)
  bytes.writeUIntBE(state.nextNumber, 4, 6)
  bytes.writeUIntBE(state.nextRun, 10, 6)
  bytes.writeUIntBE(state.logFirst, 16, 6)
  bytes.writeUInt32BE(state.partitions, 22)
  bytes.writeUInt32BE(state.tables.length, 26)
  let at = FIXED_BYTES
  for (const table of state.tables) at = writeTable(bytes, at, table)
  at = bytes.writeUInt32BE(rows.length, at)
  for (const { first, count, table } of rows) {
    at = bytes.writeUIntBE(table, bytes.writeUInt32BE(count, bytes.writeUInt32BE(first, at)), 6)
  }
  const infos = state.tables.map(({ info }) => info)
  return Buffer.concat([bytes, encodeValues(state.valueFiles, infos)])
}

/** @throws CassioError CASSIO_CORRUPT when the payload is not exactly a manifest. */
export function decodeManifest(bytes: Buffer): ManifestState {
  const reader = new Reader(bytes)
  const version = reader.uint(2)
  if (version < VERSION || version > VERSION_WITH_LEVEL) {
    throw unreadable(`its version ${version} is unknown`)
  }
  const level = version === VERSION_WITH_LEVEL ? { featureLevel: readLevel(reader) } : {}
  const nextNumber = reader.uint(6)
  const nextRun = reader.uint(6)
  const logFirst = reader.uint(6)
  const partitions = reader.uint(4)
  const count = reader.uint(4)
  const plain: ManifestTable[] = []
  for (let i = 0; i < count; i += 1) plain.push(readTable(reader))
  // `partitions` counts only the first keyspace. Further keyspaces use higher numbers.
  const hasFurther = featureLevelOf(level) >= FeatureLevel.keyspaces
  const end = hasFurther ? PARTITIONS_MAX + LOCAL_SLOTS : partitions
  const drops = version === VERSION ? Drops.none : readDrops(reader, end)
  const { tables, valueFiles } =
    version >= VERSION_WITH_VALUES ? withValues(reader, plain) : { tables: plain, valueFiles: [] }
  reader.end()
  return { nextNumber, nextRun, logFirst, partitions, tables, drops, valueFiles, ...level }
}

/** Refuses an unknown feature level, since the rest of the manifest may have another layout. */
function readLevel(reader: Reader): number {
  const level = reader.uint(LEVEL_BYTES)
  if (level === 0) throw unreadable('it has no feature level')
  if (level <= FEATURE_LEVEL_MAX) return level
  throw new CassioError(
    'CASSIO_CORRUPT',
    `the manifest cannot be read: it has feature level ${level}, and this version supports only ` +
      `${FEATURE_LEVEL_MAX}`,
    { advice: 'The data is intact. Open it with the later version that has raised the level.' },
  )
}

function withValues(
  reader: Reader,
  tables: readonly ManifestTable[],
): Pick<ManifestState, 'tables' | 'valueFiles'> {
  const read = readValues((size) => reader.uint(size), tables.length)
  if (read === undefined) throw unreadable('a table refers to a value file that is not listed')
  return {
    valueFiles: read.files,
    tables: tables.map((table, i) => {
      const values = read.uses[i]!
      return values.length === 0 ? table : { ...table, info: { ...table.info, values } }
    }),
  }
}

interface DropRow {
  readonly first: number
  count: number
  readonly table: number
}

function dropRows({ partitions, tables }: Drops): DropRow[] {
  const rows: DropRow[] = []
  for (let i = 0; i < partitions.length; i += 1) {
    const row = rows.at(-1)
    if (row?.table === tables[i]! && row.first + row.count === partitions[i]!) row.count += 1
    else rows.push({ first: partitions[i]!, count: 1, table: tables[i]! })
  }
  return rows
}

function readDrops(reader: Reader, partitionCount: number): Drops {
  const partitions: number[] = []
  const tables: number[] = []
  for (let rows = reader.uint(4); rows > 0; rows -= 1) {
    const first = reader.uint(4)
    const end = first + reader.uint(4)
    const table = reader.uint(6)
    if (first < (partitions.at(-1) ?? -1) + 1 || end > partitionCount) {
      throw unreadable('the dropped partitions are out of order or do not exist')
    }
    for (let partition = first; partition < end; partition += 1) {
      partitions.push(partition)
      tables.push(table)
    }
  }
  return new Drops(Uint32Array.from(partitions), Float64Array.from(tables))
}

function tableBytes({ info, after }: ManifestTable): number {
  const positions = [info.first, info.last, ...(after === undefined ? [] : [after])]
  return positions.reduce(
    (sum, { key }) => sum + POSITION_FIXED_BYTES + key.length,
    TABLE_FIXED_BYTES,
  )
}

function writeTable(bytes: Buffer, start: number, { info, run, after, applied }: ManifestTable) {
  let at = start
  at = bytes.writeUIntBE(info.number, at, 6)
  at = bytes.writeUInt8(info.kind, at)
  const flags =
    (applied ? Flag.applied : 0) |
    (after === undefined ? 0 : Flag.after) |
    (info.format === 2 ? Flag.format2 : 0)
  at = bytes.writeUInt8(flags, at)
  at = bytes.writeUIntBE(run, at, 6)
  at = bytes.writeUIntBE(info.bytes, at, 6)
  at = bytes.writeUInt32BE(info.blocks, at)
  at = bytes.writeUIntBE(info.cells, at, 6)
  at = bytes.writeUIntBE(info.cellBytes, at, 6)
  at += info.minStamp.copy(bytes, at)
  at += info.maxStamp.copy(bytes, at)
  at = bytes.writeUIntBE(info.halfExpiredMs, at, 6)
  at = bytes.writeUInt32BE(info.footerCrc, at)
  at = writePosition(bytes, at, info.first)
  at = writePosition(bytes, at, info.last)
  return after === undefined ? at : writePosition(bytes, at, after)
}

function writePosition(bytes: Buffer, start: number, { partition, key }: Position): number {
  const at = bytes.writeUInt16BE(key.length, bytes.writeUInt32BE(partition, start))
  return at + key.copy(bytes, at)
}

function readTable(reader: Reader): ManifestTable {
  const number = reader.uint(6)
  const kind = reader.uint(1)
  if (kind !== TableKind.data && kind !== TableKind.tombstones) {
    throw unreadable(`table ${number} has an unknown kind`)
  }
  const flags = reader.uint(1)
  const run = reader.uint(6)
  const info: TableInfo = {
    number,
    kind,
    ...((flags & Flag.format2) !== 0 && { format: 2 }),
    bytes: reader.uint(6),
    blocks: reader.uint(4),
    cells: reader.uint(6),
    cellBytes: reader.uint(6),
    minStamp: reader.take(STAMP_BYTES),
    maxStamp: reader.take(STAMP_BYTES),
    halfExpiredMs: reader.uint(6),
    footerCrc: reader.uint(4),
    first: reader.position(),
    last: reader.position(),
  }
  const after = (flags & Flag.after) === 0 ? undefined : reader.position()
  return { info, run, after, applied: (flags & Flag.applied) !== 0 }
}

/** Reads fields one after the other. Never reads beyond the end. */
class Reader {
  private at = 0

  constructor(private readonly bytes: Buffer) {}

  uint(size: number): number {
    return this.take(size).readUIntBE(0, size)
  }

  /** Returns a copy, so that the result does not keep the whole manifest in memory. */
  take(size: number): Buffer {
    const end = this.at + size
    if (end > this.bytes.length) throw unreadable('it ends too early')
    const part = Buffer.from(this.bytes.subarray(this.at, end))
    this.at = end
    return part
  }

  position(): Position {
    const partition = this.uint(4)
    return { partition, key: this.take(this.uint(2)) }
  }

  end(): void {
    if (this.at !== this.bytes.length) throw unreadable('it is too long')
  }
}

function unreadable(what: string): CassioError {
  return new CassioError('CASSIO_CORRUPT', `the manifest cannot be read: ${what}`)
}

const FILE_BYTES = 12
const USE_BYTES = 10

/**
 * The part of a manifest that describes value files.
 *
 *   u32  number of files; for each: u48 the file, u48 its bytes
 *   for each table, in order: u32 how many of these files it refers to; for each of them: u32 its
 *   index in the list above, u48 the bytes of the cells that lie there
 */
function encodeValues(
  files: readonly ValueFileInfo[],
  tables: readonly Pick<TableInfo, 'values'>[],
): Buffer {
  const uses = tables.reduce((sum, { values = [] }) => sum + values.length, 0)
  const size = 4 + files.length * FILE_BYTES + tables.length * 4 + uses * USE_BYTES
  const bytes = Buffer.alloc(size)
  const indexes = new Map(files.map(({ file }, index) => [file, index]))
  let at = bytes.writeUInt32BE(files.length, 0)
  for (const file of files) {
    at = bytes.writeUIntBE(file.bytes, bytes.writeUIntBE(file.file, at, 6), 6)
  }
  for (const { values = [] } of tables) {
    at = bytes.writeUInt32BE(values.length, at)
    for (const use of values) {
      at = bytes.writeUIntBE(use.bytes, bytes.writeUInt32BE(indexes.get(use.file)!, at), 6)
    }
  }
  return bytes
}

/**
 * Decodes the output of `encodeValues`; undefined if a table refers to an unlisted file.
 * @param uint Reads the next number of `size` bytes, and throws at the end of the input.
 */
function readValues(
  uint: (size: number) => number,
  tables: number,
): { files: ValueFileInfo[]; uses: ValueUse[][] } | undefined {
  const files: ValueFileInfo[] = []
  for (let left = uint(4); left > 0; left -= 1) files.push({ file: uint(6), bytes: uint(6) })
  const uses: ValueUse[][] = []
  for (let table = 0; table < tables; table += 1) {
    const values: ValueUse[] = []
    for (let left = uint(4); left > 0; left -= 1) {
      const file = files[uint(4)]?.file
      if (file === undefined) return undefined
      values.push({ file, bytes: uint(6) })
    }
    uses.push(values)
  }
  return { files, uses }
}
