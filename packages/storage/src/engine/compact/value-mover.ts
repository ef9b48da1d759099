import { pickFitting, pickValueFiles } from '../../compaction/garbage'
import { gatheredFileBytes, pickScattered } from '../../compaction/scattered-values'
import type { MovedValues, TableRef } from '../../jobs/job'
import type { StoreSettings } from '../../options'
import { storedBytes } from '../../table/table-info'
import type { ValueFileId } from '../../values/value-file-id'
import type { DiskSpaceMonitor } from '../budgets/disk-space'
import type { TableSet } from '../versions/table-set'
import { plainSizeOf } from './job-tables'

/** Value files hold large values. Their garbage may reach this many times a memtable's size. */
const GARBAGE_MEMTABLES = 8
/** Only merges of at least this share of a memtable's size move large values out of tables. */
const VALUES_MEMTABLES = 0.25
/**
 * The data is spread over about this many value files, each at least as large as a memtable. Larger
 * files would need more free space to be compacted.
 */
const FILES_WANTED = 32
const FILE_BYTES_MAX = 64 * 1024 * 1024

export interface ValueMoverParts {
  readonly settings: StoreSettings
  readonly tables: TableSet
  readonly space: DiskSpaceMonitor
}

/** Picks value files to compact: a merge moves their live values, so they can be removed. */
export class ValueMover {
  /** Files that tables still need after a merge that should have emptied them. */
  private readonly stuck = new Set<ValueFileId>()

  constructor(private readonly parts: ValueMoverParts) {}

  /** The files with the most garbage, if there is much garbage altogether. */
  pick(): ValueFileId[] {
    const { tables, settings, space } = this.parts
    const { state, damage } = tables
    if (state.valueFiles.length === 0) return []
    return pickValueFiles({
      files: state.valueFiles,
      tables: state.tables.map(({ info }) => ({ info, damaged: damage.tables.has(info.number) })),
      stuck: this.stuck,
      garbageBytesMin: settings.memtableBytes * GARBAGE_MEMTABLES,
      isFull: space.full,
      spareBytes: space.spareBytes,
      headroomBytes: space.headroomBytes,
    })
  }

  /** Picks as many of these files as the free space allows. */
  pickAmong(wanted: ReadonlySet<ValueFileId>): ValueFileId[] {
    const { tables, space } = this.parts
    const { valueFiles: files, tables: entries } = tables.state
    const infos = entries.map(({ info }) => ({ info, damaged: false }))
    return pickFitting({ files, tables: infos, headroomBytes: space.headroomBytes }, wanted)
  }

  /**
   * Plans what a merge of `inputs` does with large values.
   * @param moved The value files to empty. If there are none, a large store may pick small files to
   * combine (see `compaction/scattered-values`).
   */
  planFor(inputs: readonly TableRef[], moved: readonly ValueFileId[]): MovedValues {
    const { settings, tables, space } = this.parts
    const { state } = tables
    const segmentBytes = Math.min(settings.memtableBytes, settings.segmentBytes)
    const gatheredBytes = gatheredFileBytes(state, segmentBytes)
    const mayGather = moved.length === 0 && !space.full && settings.valueFileBytesMin > 0
    const from =
      mayGather && gatheredBytes > 0
        ? pickScattered(state, inputs, gatheredBytes, space.headroomBytes)
        : moved
    const isLarge = plainSizeOf(inputs) >= settings.memtableBytes * VALUES_MEMTABLES
    const stored = tables.state.tables.reduce((sum, { info }) => sum + storedBytes(info), 0)
    const fileBytes = Math.max(settings.memtableBytes, Math.ceil(stored / FILES_WANTED))
    return {
      directories: tables.values.directories,
      // Small merges leave values in the tables. Otherwise a few values would get their own file.
      bytesMin: isLarge || from.length > 0 ? settings.valueFileBytesMin : 0,
      fileBytes: Math.max(Math.min(FILE_BYTES_MAX, fileBytes), gatheredBytes),
      from,
    }
  }

  /** Called after a merge that should have emptied `files`. Marks those still in use as stuck. */
  emptied(files: readonly ValueFileId[]): void {
    for (const file of this.stillNeeded(files)) this.stuck.add(file)
  }

  /**
   * Checks that the values of `files` are back in tables, if value files are switched off.
   * @throws an error with code ENOSPC if the disk had no space to move the values.
   */
  checkMovedToTables(files: readonly ValueFileId[]): void {
    if (this.parts.settings.valueFileBytesMin > 0) return
    const left = this.stillNeeded(files)
    if (left.every((file) => this.stuck.has(file))) return
    const message = `there is no space to move the values of ${left.length} files to tables`
    throw Object.assign(new Error(message), { code: 'ENOSPC' })
  }

  /** Called after a drop of partitions, which may have removed the damage that kept files stuck. */
  dropped(): void {
    this.stuck.clear()
  }

  private stillNeeded(files: readonly ValueFileId[]): ValueFileId[] {
    const { valueFiles } = this.parts.tables.version
    return files.filter((file) => valueFiles.has(file))
  }
}
