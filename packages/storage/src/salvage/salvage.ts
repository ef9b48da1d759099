import { type Disk, unlessMissing } from '@cassiopeia/env'
import {
  cellKey,
  FIRST_LOCAL_PARTITION,
  isTombstone,
  keyHash,
  reconcile,
} from '@cassiopeia/protocol'
import { decodeSegmentHeader, SEGMENT_HEADER_BYTES } from '../commit-log/format'
import { groupDisjoint } from '../compaction/tiers'
import { isKeptTombstone } from '../delete-log/kept-fences'
import { segmentName, tableName } from '../file-names'
import { linkOrCopy, removeIfThere, syncDirectory } from '../file-operations'
import { JobOutput } from '../jobs/job-output'
import { Drops } from '../manifest/drops'
import { decodeManifest, encodeManifest, type ManifestState } from '../manifest/format'
import { WRITABLE_LEVEL_MIN } from '../manifest/writable-level'
import type { PartitionOf } from '../memtable/key-bytes'
import { readRecord, writeRecord } from '../record-file'
import { FOOTER_BYTES, readFooterInfo } from '../table/format'
import { comparePositions, type Position } from '../table/position'
import { type TableInfo, TableKind } from '../table/table-info'
import type { TableWriter } from '../table/writer/table-writer'
import { isReference, locationFault, locationOf } from '../values/reference'
import { segmentOf, valueFilePath } from '../values/value-file-id'
import { WATERMARK_FILE } from '../watermark-file'
import { type FoundCell, scrapeSegment, scrapeTable } from './scrape'

export interface SalvageOptions {
  readonly directory: string
  /** The store's number of partitions, its feature level, and its rule for cells of the log. */
  readonly partitions: number
  readonly featureLevel: number
  readonly partitionOf: PartitionOf
  /** Whether the store should have this key. Only the lost manifest knew what had been dropped. */
  readonly isWanted: (partition: number, key: Buffer) => boolean
  /** If false, the manifest and its files stay as they are, and only set-aside files are added. */
  readonly isManifestLost: boolean
  /** Whether to read the files named `NAME.damaged-TIME` too. */
  readonly withSetAside: boolean
  readonly wallMs: number
  readonly onProgress?: ((filesDone: number, files: number) => void) | undefined
}

export interface SalvageReport {
  tables: number
  segments: number
  /** Versions of keys, tombstones included. */
  cells: number
  /** The cells that `isWanted` has refused. */
  droppedCells: number
  /** The files of which some bytes, or some values in other files, cannot be read. */
  readonly damaged: { path: string; bytes: number; values: number }[]
  /** The paths of log segments that later ones need, but that do not exist. */
  readonly missing: string[]
  /** The files that the store no longer uses, under their new names. */
  readonly kept: string[]
}

interface StoreFile {
  readonly path: string
  /** The path under which the store knew it. */
  readonly ownPath: string
  readonly number: number
  readonly ending: string
  /** Empty, or `.damaged-TIME`. */
  readonly suffix: string
}

/** The keys between two readable cells of a table, where damage may have destroyed values. */
interface Gap {
  readonly after: Position
  readonly before: Position
}

const START: Position = { partition: -1, key: Buffer.alloc(0) }
const END: Position = { partition: Infinity, key: Buffer.alloc(0) }
const FILE_NAME = /^(\d{16})\.(log|table|values)(\.damaged-\d+)?$/
/** New tables get their outlines and their compression from later merges. */
export const TABLES = {
  blockBytes: 4096,
  filterBitsPerKey: 10,
  compression: 'none',
  tableBytes: 64 * 1024 * 1024,
} as const

/**
 * Makes a new manifest from a store's other files. Stamps order the versions of a key, so the order
 * of tables does not matter, and a cell may be there twice.
 *
 * 1. A table is listed as it is if all its bytes and values are intact, and all its keys wanted.
 *    The readable cells of other tables, and of the log, are copied to new tables.
 * 2. The files that are not listed get a second name, since the store deletes them when it opens.
 * 3. The manifest is written. Until then files are only added, so after a crash, run it again.
 *
 * Nothing shows that a table is missing, or that compaction had already replaced one. In the second
 * case a deleted value returns if its tombstone was purged. A store below `WRITABLE_LEVEL_MIN` is
 * raised to it.
 *
 * The caller must hold the directory's lock. Errors are the disk's own, so pass a `RereadingDisk`.
 * @see RocksDB's `RepairDB`.
 */
export async function salvageStore(disk: Disk, options: SalvageOptions): Promise<SalvageReport> {
  const { directory, isManifestLost } = options
  const files: StoreFile[] = []
  for (const folder of [`${directory}/commit-log`, `${directory}/tables`]) {
    await disk.makeDirectory(folder)
    for (const name of (await disk.list(folder)).sort()) {
      const [, digits, ending = '', suffix = ''] = FILE_NAME.exec(name) ?? []
      if (digits === undefined) continue
      const ownPath = `${folder}/${digits}.${ending}`
      files.push({ path: ownPath + suffix, ownPath, number: Number(digits), ending, suffix })
    }
  }
  const above = (some: StoreFile[]) =>
    some.reduce((most, { number }) => Math.max(most, number), 0) + 1
  const base: ManifestState = isManifestLost
    ? {
        nextNumber: 1,
        nextRun: 1,
        logFirst: above(files.filter(({ ending }) => ending === 'log')),
        partitions: options.partitions,
        tables: [],
        drops: Drops.none,
        valueFiles: [],
      }
    : decodeManifest((await readRecord(disk, `${directory}/MANIFEST`))!)
  const nextNumber = Math.max(base.nextNumber, above(files))
  return new Salvage(disk, options, files, { ...base, nextNumber }).run()
}

class Salvage {
  private readonly report: SalvageReport = {
    tables: 0,
    segments: 0,
    cells: 0,
    droppedCells: 0,
    damaged: [],
    missing: [],
    kept: [],
  }
  private readonly infos: TableInfo[] = []
  private readonly output: JobOutput
  private readonly byOwnPath = new Map<string, StoreFile[]>()
  /** By the suffix of the files: the latest segment to which a finished table refers. */
  private readonly flushedSegments = new Map<string, number>()
  private readonly gaps: Gap[] = []
  /** Whether a table lacks its footer, as after a crash during a flush or a merge. */
  private hasUnfinished = false

  constructor(
    private readonly disk: Disk,
    private readonly options: SalvageOptions,
    private readonly files: readonly StoreFile[],
    private readonly base: ManifestState,
  ) {
    const job = { settings: TABLES, firstNumber: base.nextNumber, createdMs: options.wallMs }
    this.output = new JobOutput(disk, { ...job, directory: `${options.directory}/tables` })
    for (const file of files) {
      this.byOwnPath.set(file.ownPath, [...(this.byOwnPath.get(file.ownPath) ?? []), file])
    }
  }

  async run(): Promise<SalvageReport> {
    const { isManifestLost, withSetAside, onProgress } = this.options
    const chosen = this.files.filter(({ suffix }) => (suffix ? withSetAside : isManifestLost))
    const sources = [
      ...chosen.filter(({ ending }) => ending === 'table'),
      ...(await this.unflushed(chosen.filter(({ ending }) => ending === 'log'))),
    ]
    try {
      for (const [done, file] of sources.entries()) {
        onProgress?.(done, sources.length)
        const bytes = await this.read(file.path)
        await (file.ending === 'log' ? this.takeSegment(file, bytes) : this.takeTable(file, bytes))
      }
      this.infos.push(...(await this.output.handOver()))
    } catch (error) {
      await this.output.abandon()
      throw error
    }
    if (isManifestLost || sources.length > 0) await this.commit()
    return this.report
  }

  /** Leaves out the segments that are only kept for their values: their cells may be deleted. */
  private async unflushed(segments: readonly StoreFile[]): Promise<StoreFile[]> {
    const needed: StoreFile[] = []
    for (const suffix of new Set(segments.map((file) => file.suffix))) {
      const log = segments.filter((file) => file.suffix === suffix)
      let first = 0
      for (const { path } of log) {
        const reading = decodeSegmentHeader(await this.read(path, 0, SEGMENT_HEADER_BYTES))
        if (reading.fault === undefined) first = Math.max(first, reading.header.first)
      }
      const rest = log.filter(({ number }) => number >= first)
      for (const [i, { number, ownPath }] of rest.slice(1).entries()) {
        for (let gap = rest[i]!.number + 1; gap < number; gap += 1) {
          this.report.missing.push(ownPath.replace(/\d{16}\.log$/, segmentName(gap)))
        }
      }
      needed.push(...rest)
    }
    return needed
  }

  private async takeSegment(file: StoreFile, bytes: Buffer): Promise<void> {
    const { path } = file
    const { cells, damagedBytes } = scrapeSegment(bytes)
    this.report.segments += 1
    if (damagedBytes > 0) this.report.damaged.push({ path, bytes: damagedBytes, values: 0 })
    const sorted = cells
      .map((cell) => {
        const key = cellKey(cell, 0)
        const partition = this.options.partitionOf(keyHash(key, 0, key.length), key, 0, key.length)
        return { partition, key, cell }
      })
      .sort((a, b) => comparePositions(a, b) || reconcile(b.cell, 0, a.cell, 0))
    const newest = sorted.filter((each, i) => i === 0 || comparePositions(sorted[i - 1]!, each) < 0)
    const isFlushed = file.number <= (this.flushedSegments.get(file.suffix) ?? 0)
    const needed = isFlushed ? this.notInTables(newest) : newest
    await this.copy(needed.filter((each) => this.count(each)))
  }

  /**
   * Returns those of a flushed segment's sorted cells that the tables may have lost. Any other cell
   * that they lack was deleted since. No header shows that a segment was flushed if the later
   * segments were flushed and removed too.
   */
  private notInTables(cells: readonly (FoundCell & Position)[]): FoundCell[] {
    const gaps = this.gaps.sort((a, b) => comparePositions(a.after, b.after))
    let at = 0
    return cells.filter((found) => {
      while (at < gaps.length && comparePositions(gaps[at]!.before, found) <= 0) at += 1
      if (at < gaps.length && comparePositions(gaps[at]!.after, found) < 0) return true
      // A crash may have interrupted the flush before its tables of tombstones and local partitions.
      const isLocal = found.partition >= FIRST_LOCAL_PARTITION
      return isTombstone(found.cell, 0) || (this.hasUnfinished && isLocal)
    })
  }

  private async takeTable(file: StoreFile, bytes: Buffer): Promise<void> {
    const footer = readFooterInfo(bytes.subarray(-FOOTER_BYTES))
    const damage = { path: file.path, bytes: 0, values: 0 }
    const uses = new Map<number, number>()
    const cells: FoundCell[] = []
    /** The indexes in `cells` before which something is unreadable. */
    const breaks = new Set<number>()
    let isListable = file.suffix === ''
    let flushed = this.flushedSegments.get(file.suffix) ?? 0
    for (const found of scrapeTable(bytes)) {
      if (typeof found === 'number') {
        damage.bytes += found
        breaks.add(cells.length)
      } else if (!this.count(found)) isListable = false
      else if (!isReference(found.cell, 0)) cells.push(found)
      else {
        const { file: id, bytes: size } = locationOf(found.cell, 0)
        flushed = Math.max(flushed, segmentOf(id) ?? 0)
        if ((await this.resolve(found.cell, file.suffix === '')) === undefined) {
          damage.values += 1
          breaks.add(cells.length)
        } else {
          uses.set(id, (uses.get(id) ?? 0) + size)
          cells.push(found)
        }
      }
    }
    this.report.tables += 1
    this.report.cells -= damage.values
    const isDamaged = footer === undefined || damage.bytes + damage.values > 0
    if (isDamaged) this.report.damaged.push(damage)
    if (footer === undefined) {
      this.hasUnfinished = true
      // The cells that an unfinished table lacks at its end are still in its sources.
      breaks.delete(cells.length)
    } else this.flushedSegments.set(file.suffix, flushed)
    if (footer?.kind !== TableKind.tombstones && footer?.cells !== cells.length) {
      for (const at of breaks) this.gaps.push(gapBetween(cells[at - 1], cells[at]))
    }
    const isSame = footer?.number === file.number && footer.bytes === bytes.length
    if (isDamaged || !isListable || !isSame || footer.cells !== cells.length)
      return this.copy(cells)
    const { seed: _, ...facts } = footer
    const values = [...uses]
      .sort(([a], [b]) => a - b)
      .map(([id, size]) => ({ file: id, bytes: size }))
    const [first, last] = [positionOf(cells[0]!), positionOf(cells.at(-1)!)]
    this.infos.push({ ...facts, first, last, ...(values.length > 0 && { values }) })
  }

  /** Counts a cell in the report. @returns whether it is wanted. */
  private count({ partition, cell }: FoundCell): boolean {
    const isWanted = this.options.isWanted(partition, cellKey(cell, 0))
    this.report[isWanted ? 'cells' : 'droppedCells'] += 1
    return isWanted
  }

  /** Writes sorted cells to new tables, with their values in place of references. */
  private async copy(cells: readonly FoundCell[]): Promise<void> {
    for (const kind of [TableKind.data, TableKind.tombstones]) {
      let writer: TableWriter | undefined
      for (const { partition, cell: stored } of cells) {
        const isDelete = isTombstone(stored, 0) && !isKeptTombstone(stored, 0)
        if (isDelete !== (kind === TableKind.tombstones)) continue
        const cell = isReference(stored, 0) ? await this.resolve(stored, false) : stored
        if (cell === undefined) throw new Error('a value could be read only once')
        const key = cellKey(cell, 0)
        writer ??= await this.output.begin(kind)
        writer.add(partition, keyHash(key, 0, key.length), cell, 0, cell.length)
        if (writer.wantsDrain) await writer.drain()
        if (writer.bytes < TABLES.tableBytes) continue
        await this.output.finish(writer)
        writer = undefined
      }
      if (writer !== undefined) await this.output.finish(writer)
    }
  }

  /** Reads the cell to which a reference points. Its checksum tells among files of one number. */
  private async resolve(reference: Buffer, isInPlace: boolean): Promise<Buffer | undefined> {
    const location = locationOf(reference, 0)
    for (const { path, suffix } of this.byOwnPath.get(this.valuePath(location.file)) ?? []) {
      if (isInPlace && suffix !== '') continue
      const cell = await this.read(path, location.at, location.bytes)
      if (locationFault(cell, cell.length, location) === undefined) return cell
    }
    return undefined
  }

  private valuePath(file: number): string {
    const { directory } = this.options
    return valueFilePath({ log: `${directory}/commit-log`, tables: `${directory}/tables` }, file)
  }

  /** Steps 2 and 3. */
  private async commit(): Promise<void> {
    const { disk, base, infos, options } = this
    const runs = Object.values(TableKind).flatMap((kind) =>
      groupDisjoint(infos.filter((info) => info.kind === kind).map((info) => ({ info }))),
    )
    const added = runs.flatMap((run, i) =>
      run.map(({ info }) => ({ info, run: base.nextRun + i, after: undefined, applied: false })),
    )
    const ids = [...new Set(infos.flatMap(({ values = [] }) => values.map(({ file }) => file)))]
    const valueFiles = [...base.valueFiles]
    for (const id of ids.sort((a, b) => a - b)) {
      const file = await disk.open(this.valuePath(id), 'read')
      valueFiles.push({ file: id, bytes: await file.size().finally(() => file.close()) })
    }
    const featureLevel = Math.max(base.featureLevel ?? options.featureLevel, WRITABLE_LEVEL_MIN)
    if (options.isManifestLost) {
      // The log begins anew, and the report names what is missing from the former one.
      await removeIfThere(disk, `${options.directory}/${WATERMARK_FILE}`)
      await this.keepUnlisted(ids)
    }
    const state = {
      ...base,
      nextNumber: infos.reduce((next, { number }) => Math.max(next, number + 1), base.nextNumber),
      nextRun: base.nextRun + runs.length,
      tables: [...base.tables, ...added],
      valueFiles,
      featureLevel,
    }
    await writeRecord(disk, `${options.directory}/MANIFEST`, encodeManifest(state))
  }

  private async keepUnlisted(valueFiles: readonly number[]): Promise<void> {
    const { directory, wallMs } = this.options
    const listed = new Set([
      ...valueFiles.map((file) => this.valuePath(file)),
      ...this.infos.map(({ number }) => `${directory}/tables/${tableName(number)}`),
    ])
    const unlisted = this.files.filter(({ path, suffix }) => suffix === '' && !listed.has(path))
    for (const path of [`${directory}/MANIFEST`, ...unlisted.map((file) => file.path)]) {
      const kept = `${path}.salvaged-${wallMs}`
      const keeping = linkOrCopy(this.disk, path, kept)
      await unlessMissing(keeping.then(() => this.report.kept.push(kept)))
    }
    for (const folder of ['', '/commit-log', '/tables']) {
      await syncDirectory(this.disk, directory + folder)
    }
  }

  /** Reads a part of a file, or all of it. Missing bytes become zeros. */
  private async read(path: string, at = 0, length?: number): Promise<Buffer> {
    const file = await this.disk.open(path, 'read')
    try {
      const bytes = Buffer.alloc(length ?? (await file.size()))
      await file.read(bytes, at)
      return bytes
    } finally {
      await file.close()
    }
  }
}

function positionOf({ partition, cell }: FoundCell): Position {
  return { partition, key: Buffer.from(cellKey(cell, 0)) }
}

function gapBetween(previous: FoundCell | undefined, next: FoundCell | undefined): Gap {
  return { after: previous ? positionOf(previous) : START, before: next ? positionOf(next) : END }
}
