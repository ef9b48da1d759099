import { forEachLimited, isDiskFull, type Logger, messageOf, systemCode } from '@cassiopeia/env'
import { featureLevelOf } from '@cassiopeia/protocol'
import { garbageBytes } from '../../compaction/garbage'
import { bottomOf, plainBytesOf, type SizedRun, weightOf } from '../../compaction/sizes'
import { groupDisjoint } from '../../compaction/tiers'
import { tableName, tableNumberOf, valueFileNumberOf } from '../../file-names'
import { removeIfThere } from '../../file-operations'
import type { TableDamage, TableRef } from '../../jobs/job'
import type { Drops } from '../../manifest/drops'
import type { ManifestState, ManifestTable, ValueFileInfo } from '../../manifest/format'
import type { Manifest } from '../../manifest/manifest'
import type { BlockCache } from '../../table/block-cache'
import { findingOf, type TableCorruption } from '../../table/damage'
import { droppedShare, PartitionSet } from '../../table/partition-set'
import { Table } from '../../table/table'
import { storedBytes, type TableInfo, TableKind } from '../../table/table-info'
import { segmentOf, type ValueFileId } from '../../values/value-file-id'
import type { JobOutcome } from '../compact/install'
import type { Backlog } from '../write/throttle'
import { DamageMap } from './damage-map'
import type { FileCache } from './file-cache'
import { ValueFiles } from './value-files'
import { type LiveTable, Version } from './version'

export interface TableSetParts {
  readonly directory: string
  /** The commit log's directory. Segments stay there while tables refer to values in them. */
  readonly logDirectory: string
  readonly disk: FileCache
  readonly logger: Logger
  readonly manifest: Manifest
  readonly cache: BlockCache
  /** Called when writing the manifest has failed: it is unknown which state is current. */
  readonly onFailed: (cause: unknown) => void
  /** Called when damage was found that affects partitions. */
  readonly onDamage: () => void
}

/** The most tables to open concurrently. Each needs a read, and a store may have thousands. */
const OPENING_MAX = 16

interface Opened {
  readonly table: Table
  /** The number of `Version`s (immutable sets of tables) that contain the table. */
  versions: number
}

/**
 * The live tables of a store. Reads see them through an immutable `Version`. The set changes only
 * together with the manifest, in these steps:
 *
 * 1. Open the new tables.
 * 2. Write the manifest.
 * 3. Make the new version current, so that reads begin to use it.
 * 4. Remove a table's file once no version in use contains the table.
 */
export class TableSet {
  version: Version
  /** The work that compaction has left to do. */
  backlog: Backlog = { runs: 0, bottomBytes: 0, upperBytes: 0 }
  readonly damage: DamageMap
  readonly values: ValueFiles
  private readonly opened = new Map<number, Opened>()
  private editing: Promise<void> = Promise.resolve()
  private removing: Promise<void> = Promise.resolve()
  private nextNumber: number
  private nextRun: number
  /**
   * The dropped partitions of the current manifest, or of the next manifest while that is being
   * written. A job that begins meanwhile must already see the new drops, because they will not hide
   * any cells in the tables that the job writes.
   */
  private drops: Drops
  private closed = false
  /** Whether writing a manifest has failed, so that it is unknown which one is current. */
  private inDoubt = false

  private constructor(private readonly parts: TableSetParts) {
    const { nextNumber, nextRun, drops } = parts.manifest.state
    this.nextNumber = nextNumber
    this.nextRun = nextRun
    this.drops = drops
    this.version = new Version([], this.removeUnusedFiles)
    const { directory: tables, logDirectory: log, cache } = parts
    this.values = new ValueFiles(parts.disk, { tables, log }, cache)
    this.damage = new DamageMap({
      disk: parts.disk,
      logger: parts.logger,
      pathOf: (table) => this.pathOf(table),
      infoOf: (table) => this.opened.get(table)?.table.info,
      live: () => this.version.tables,
      onKnown: (counts) => {
        this.backlog = this.backlogNow()
        if (counts) parts.onDamage()
      },
    })
  }

  /** Opens the tables of the manifest. */
  static async open(parts: TableSetParts): Promise<TableSet> {
    const set = new TableSet(parts)
    const { tables } = parts.manifest.state
    const open = ({ info }: ManifestTable) => set.openTable(info)
    const errors = await forEachLimited(tables.values(), OPENING_MAX, open)
    if (errors.length > 0) {
      await set.close()
      throw errors[0]
    }
    set.swap(set.versionOf(parts.manifest.state))
    return set
  }

  /**
   * Removes table and value files that the manifest does not list, such as a crash leaves behind.
   * Keeps them if a file that the manifest does list is missing: the manifest may then be an old
   * copy that was restored, and the unlisted files may have the data.
   */
  async removeOrphans(): Promise<void> {
    const { disk, directory, logDirectory, logger } = this.parts
    const names = await disk.list(directory)
    const paths = new Set(names.map((name) => `${directory}/${name}`))
    for (const name of await disk.list(logDirectory)) paths.add(`${logDirectory}/${name}`)
    const values = this.state.valueFiles.map(({ file }) => this.values.pathOf(file))
    const named = new Set([
      ...values,
      ...[...this.opened.keys()].map((table) => this.pathOf(table)),
    ])
    this.noteMissing(paths)
    const missing = [...named].find((path) => !paths.has(path))
    for (const name of names) {
      const path = `${directory}/${name}`
      const number = tableNumberOf(name) ?? valueFileNumberOf(name)
      if (number === undefined || named.has(path)) continue
      // Never use this number again. An earlier process of this store may have written the file,
      // and may only be paused. When that process continues, it deletes the file with this number.
      this.nextNumber = Math.max(this.nextNumber, number + 1)
      if (missing === undefined) await disk.unlink(path)
      else {
        const what = 'a file that is not in the manifest was left alone, as another is missing'
        logger.warn(what, { path, missing })
      }
    }
  }

  /** Reports tables as damaged when a value file to which they refer is missing. */
  private noteMissing(paths: ReadonlySet<string>): void {
    const files = this.state.valueFiles.map(({ file }) => file)
    const missing = new Set(files.filter((file) => !paths.has(this.values.pathOf(file))))
    for (const { info } of this.state.tables) {
      for (const { file } of info.values ?? []) {
        if (!missing.has(file)) continue
        const what = `the value file to which it refers is missing: ${this.values.pathOf(file)}`
        this.noteDamage({ table: info.number, at: 0, bytes: info.bytes, what })
      }
    }
  }

  get state(): ManifestState {
    return this.parts.manifest.state
  }

  pathOf(number: number): string {
    return `${this.parts.directory}/${tableName(number)}`
  }

  /** Reserves `count` numbers for the tables of a job. @returns the first. */
  takeNumbers(count: number): number {
    const first = this.nextNumber
    this.nextNumber += count
    return first
  }

  readonly takeRun = (): number => {
    const run = this.nextRun
    this.nextRun += 1
    return run
  }

  /**
   * Makes the result of `change` the state of the store, durably. Edits run one after the other.
   *
   * @param onSwap Called synchronously when reads begin to use the new tables.
   * @throws the disk's errors. If the disk was full (`isDiskFull`), nothing has changed. After any
   * other error the store has failed.
   */
  edit(change: (state: ManifestState) => ManifestState, onSwap: () => void): Promise<void> {
    const edited = this.editing.then(() => this.perform(change, onSwap))
    this.editing = edited.catch(() => {})
    return edited
  }

  /**
   * Hides all cells of `partitions` (in rising order) in the current tables. Merges leave these
   * cells out from then on. A merge that begins during the call may do so even if the call fails.
   */
  drop(partitions: readonly number[], onSwap: () => void): Promise<void> {
    return this.edit((state) => {
      // The drop applies to all tables below `nextNumber`, including the outputs of running jobs.
      this.drops = state.drops.with(partitions, this.nextNumber)
      return { ...state, drops: this.drops }
    }, onSwap)
  }

  /** Writes a feature level into the manifest, unless the stored level is at least as high. */
  async raiseFeatureLevel(level: number): Promise<void> {
    if (level <= featureLevelOf(this.state)) return
    await this.edit(
      (state) => ({ ...state, featureLevel: Math.max(level, featureLevelOf(state)) }),
      () => {},
    )
  }

  /**
   * Describes these tables for a job that begins now. Leaves out tables without any visible cell.
   */
  refs(entries: readonly ManifestTable[]): TableRef[] {
    return entries
      .map((entry) => {
        const { info, after } = entry
        return { info, after, hidden: this.drops.hiddenIn(entry) }
      })
      .filter((ref) => droppedShare(ref) < 1)
  }

  /**
   * Returns a version for a backup to read: `base` plus the tables that a flush has just added.
   * Partitions dropped during that flush stay visible in the added tables. The caller releases the
   * version.
   */
  extend(base: Version, infos: readonly TableInfo[]): Version {
    const added = this.version.tables.filter(({ entry }) => infos.includes(entry.info))
    const tables = [...base.tables, ...added.map((live) => ({ ...live, hidden: undefined }))]
    const valueFiles = new Map(base.valueFiles)
    for (const { file } of infos.flatMap(({ values }) => values ?? [])) {
      valueFiles.set(file, this.version.valueFiles.get(file)!)
    }
    const version = new Version(tables, this.removeUnusedFiles, valueFiles)
    this.retainFiles(version)
    return version
  }

  /** Runs `action` between two edits. */
  between(action: (state: ManifestState) => Promise<void>): Promise<void> {
    const done = this.editing.then(() => action(this.state))
    this.editing = done.catch(() => {})
    return done
  }

  /** Removes the files of a job whose result is not used. */
  async discard({ infos, valueFiles }: JobOutcome): Promise<void> {
    // The manifest on disk may be the new one, which refers to these files.
    if (this.inDoubt) return
    for (const { number } of infos) await this.remove(number)
    await this.removeUnnamed(valueFiles)
  }

  /** Removes value files that a job has written and to which no table refers. */
  private async removeUnnamed(files: readonly ValueFileInfo[]): Promise<void> {
    const named = new Set(this.state.valueFiles.map(({ file }) => file))
    for (const { file } of files) {
      if (!named.has(file) && segmentOf(file) === undefined) await this.removeValues(file)
    }
  }

  /** Marks a piece of a table as damaged. For damage that a job or a scan has found. */
  quarantine(damage: TableDamage): void {
    const opened = this.opened.get(damage.table)
    // Damage that names a partition is in a single value, so the table itself is intact.
    if (opened !== undefined && damage.partition === undefined) opened.table.quarantine(damage)
    else this.noteDamage(damage)
  }

  /**
   * Quarantines the damage that a cursor has thrown.
   * @returns whether the error reports such damage.
   */
  quarantineThrown(error: unknown): boolean {
    const { table, at, bytes, partition } = error as Partial<TableCorruption>
    if (systemCode(error) !== 'CASSIO_CORRUPT' || table === undefined) return false
    this.quarantine({ table, at: at ?? 0, bytes: bytes ?? 0, what: findingOf(error), partition })
    return true
  }

  /** Records a damaged piece. Compaction leaves its table alone from then on. */
  readonly noteDamage = (damage: TableDamage): void => {
    this.damage.note(damage)
    this.backlog = this.backlogNow()
  }

  /** The damaged tables' files. For a damaged value: the value files to which its table refers. */
  damagedFiles(): string[] {
    return this.damage.damages.flatMap(({ table, partition }) => {
      if (partition === undefined) return [this.pathOf(table)]
      const values = this.opened.get(table)?.table.info.values ?? []
      return values.map(({ file }) => this.values.pathOf(file))
    })
  }

  /** The bytes that merges may free: those of the upper runs, and the garbage in value files. */
  get garbageBytes(): number {
    const data = this.version.runs
      .filter(({ kind }) => kind === TableKind.data)
      .map(({ tables }) => ({ tables: tables.map(({ entry }) => entry) }))
    const bottom = bottomOf(data)
    const upper = data.flatMap((run) => (run === bottom ? [] : run.tables))
    const tables = this.state.tables.map(({ info }) => ({ info, damaged: false }))
    const inValueFiles = garbageBytes({ files: this.state.valueFiles, tables })
    return upper.reduce((sum, { info }) => sum + storedBytes(info), inValueFiles)
  }

  /** Resolves when all unused files are removed. */
  async removed(): Promise<void> {
    await this.removing
  }

  /** Waits for edits and removals, then closes all files. */
  async close(): Promise<void> {
    await this.editing
    await this.damage.idle()
    this.closed = true
    await this.removing
    for (const { table } of this.opened.values()) table.release()
    this.opened.clear()
    await this.values.close()
    await this.parts.disk.settled()
  }

  private async perform(
    change: (state: ManifestState) => ManifestState,
    onSwap: () => void,
  ): Promise<void> {
    const { manifest } = this.parts
    // After one write of the manifest has failed, a later write may be lost even if it reports
    // success. This edit could then remove files that the manifest on disk still needs.
    if (this.inDoubt) throw new Error('an earlier write of the manifest has failed')
    const known = new Set(manifest.state.valueFiles.map(({ file }) => file))
    const changed = change(manifest.state)
    const drops = changed.drops.neededBy(changed.tables)
    const valueFiles = neededFiles(changed)
    const { nextNumber, nextRun } = this
    const state = { ...changed, drops, valueFiles, nextNumber, nextRun }
    const added = state.tables.filter(({ info }) => !this.opened.has(info.number))
    let version: Version
    try {
      for (const { info } of added) await this.openTable(info)
      // Call `versionOf` before the write, because it checks invariants. A manifest that breaks an
      // invariant could never be opened again.
      version = this.versionOf(state)
      await manifest.write(state)
    } catch (error) {
      for (const { info } of added) this.forget(info.number)
      // A full disk does no harm, because the error came before the new manifest was in place.
      if (!isDiskFull(error)) {
        this.inDoubt = true
        this.parts.onFailed(error)
      }
      throw error
    }
    this.drops = drops
    this.swap(version)
    onSwap()
    await this.removeUnnamed(changed.valueFiles.filter(({ file }) => !known.has(file)))
  }

  private swap(version: Version): void {
    const before = this.version
    this.retainFiles(version)
    this.version = version
    before.release()
    this.damage.refresh()
    this.backlog = this.backlogNow()
  }

  private retainFiles({ tables, valueFiles }: Version): void {
    for (const { entry } of tables) this.opened.get(entry.info.number)!.versions += 1
    this.values.retain(valueFiles)
  }

  /** Computes the backlog. Leaves out damaged runs, since they are not merged. */
  private backlogNow(): Backlog {
    const data: SizedRun[] = []
    const deletes: LiveTable['entry'][] = []
    for (const { kind, tables } of this.version.runs) {
      if (tables.some(({ entry }) => this.damage.tables.has(entry.info.number))) continue
      const entries = tables.map(({ entry }) => entry)
      if (kind === TableKind.data) data.push({ tables: entries })
      else deletes.push(...entries)
    }
    const bottom = bottomOf(data)
    const upper = data.filter((run) => run !== bottom)
    const bottomBytes = bottom === undefined ? 0 : weightOf(bottom, upper)
    const upperBytes = upper.reduce((sum, run) => sum + plainBytesOf(run), 0)
    // Deletes in the order of keys leave disjoint tables, which the picker has no reason to merge.
    return { runs: data.length + groupDisjoint(deletes).length, bottomBytes, upperBytes }
  }

  private versionOf({ tables, drops, valueFiles }: ManifestState): Version {
    return new Version(
      tables.map((entry) => ({
        entry,
        table: this.opened.get(entry.info.number)!.table,
        hidden: PartitionSet.of(drops.hiddenIn(entry)),
      })),
      this.removeUnusedFiles,
      this.values.of(valueFiles),
    )
  }

  private async openTable(info: TableInfo): Promise<void> {
    const { disk, cache } = this.parts
    const table = new Table(info, this.pathOf(info.number), disk, cache, this.noteDamage)
    this.opened.set(info.number, { table, versions: 0 })
    await table.open()
  }

  private forget(number: number): void {
    this.opened.get(number)?.table.release()
    this.opened.delete(number)
  }

  private readonly removeUnusedFiles = (version: Version): void => {
    for (const { entry } of version.tables) {
      const { number } = entry.info
      const opened = this.opened.get(number)
      if (opened === undefined) continue
      opened.versions -= 1
      if (opened.versions > 0 || this.closed) continue
      this.forget(number)
      this.removing = this.removing.then(() => this.remove(number))
    }
    for (const file of this.values.release(version.valueFiles)) {
      if (!this.closed) this.removing = this.removing.then(() => this.removeValues(file))
    }
  }

  private async remove(number: number): Promise<void> {
    try {
      await removeIfThere(this.parts.disk, this.pathOf(number))
    } catch (error) {
      // The manifest does not name the table, so the store removes it when it next opens.
      const { logger } = this.parts
      logger.warn('table not removed', { table: number, error: messageOf(error) })
    }
  }

  private async removeValues(file: ValueFileId): Promise<void> {
    try {
      await this.values.remove(file)
    } catch (error) {
      const path = this.values.pathOf(file)
      this.parts.logger.warn('file of values not removed', { path, error: messageOf(error) })
    }
  }
}

/** The value files to which a state's tables refer. */
function neededFiles({ tables, valueFiles }: ManifestState): readonly ValueFileInfo[] {
  if (valueFiles.length === 0) return valueFiles
  const needed = new Set<ValueFileId>()
  for (const { info } of tables) for (const { file } of info.values ?? []) needed.add(file)
  return valueFiles.filter(({ file }) => needed.has(file))
}
