import { type Disk, systemCode } from '@cassiopeia/env'
import { tableName, valueFileName } from '../file-names'
import { syncDirectory } from '../file-operations'
import type { ValueFileInfo } from '../manifest/format'
import { type TableInfo, TableKind, type TableSettings } from '../table/table-info'
import { TableWriter } from '../table/writer/table-writer'
import { WriterMemory } from '../table/writer/writer-memory'
import { ValueWriter } from '../values/value-writer'

/** Where and how a job writes its tables. */
export interface OutputSettings {
  readonly directory: string
  readonly settings: TableSettings
  readonly firstNumber: number
  readonly createdMs: number
}

/**
 * Numbers the files that a job writes, makes them durable before they are handed over to the store,
 * and removes those that were never handed over.
 */
export class JobOutput {
  private nextNumber: number
  private readonly writers = new Set<TableWriter>()
  /** Complete tables whose directory entries are not synced yet. */
  private finished: TableInfo[] = []
  /** Numbers of tables whose files may exist and were not handed over. */
  private readonly ours = new Set<number>()
  private readonly memory: WriterMemory
  /** The file to which values are written now. */
  private values: ValueWriter | undefined
  /** Value files that have grown since they were last reported. */
  private grown: ValueFileInfo[] = []
  /** Numbers of value files that were not handed over. */
  private readonly ownValues = new Set<number>()

  constructor(
    private readonly disk: Disk,
    private readonly job: OutputSettings,
  ) {
    this.nextNumber = job.firstNumber
    this.memory = new WriterMemory(job.settings.blockBytes)
  }

  async begin(kind: TableKind): Promise<TableWriter> {
    const { directory, createdMs } = this.job
    const settings = settingsFor(kind, this.job.settings)
    const number = this.nextNumber
    this.nextNumber += 1
    this.ours.add(number)
    try {
      const writer = await TableWriter.create(
        { disk: this.disk, directory, number, kind, createdMs, settings },
        this.memory,
      )
      this.writers.add(writer)
      return writer
    } catch (error) {
      // Another file has this number, which should never happen. Do not remove that file.
      if (systemCode(error) === 'EEXIST') this.ours.delete(number)
      throw error
    }
  }

  /** Returns the current value file. If that is full, starts a new one for about `bytesMax`. */
  async beginValues(bytesMax: number): Promise<ValueWriter> {
    if (this.values !== undefined && !this.values.isFull) return this.values
    await this.endValues()
    const number = this.nextNumber
    this.nextNumber += 1
    this.ownValues.add(number)
    const { directory } = this.job
    try {
      this.values = await ValueWriter.create(this.disk, directory, number, bytesMax)
    } catch (error) {
      // As in `begin`: another file has this number, so do not remove that file.
      if (systemCode(error) === 'EEXIST') this.ownValues.delete(number)
      throw error
    }
    return this.values
  }

  /** Completes a table, which must have cells. The next `handOver` returns it. */
  async finish(writer: TableWriter): Promise<void> {
    this.finished.push(await writer.finish())
    this.writers.delete(writer)
  }

  /** The value files that `handOver` has made durable since the last call. */
  takeValueFiles(): readonly ValueFileInfo[] {
    const { grown } = this
    this.grown = []
    return grown
  }

  /**
   * Returns the tables finished since the last call. They are durable now, and so are the values to
   * which they refer. `abandon` no longer removes them.
   */
  async handOver(): Promise<readonly TableInfo[]> {
    const { finished, values } = this
    // Recovery removes a value file to which no table refers. So an empty value file is not handed
    // over yet.
    const unused = values?.isEmpty ? values.number : undefined
    if (values !== undefined && unused === undefined) await this.syncValues(values)
    for (const number of this.ownValues) if (number !== unused) this.ownValues.delete(number)
    if (finished.length > 0) await syncDirectory(this.disk, this.job.directory)
    this.finished = []
    for (const { number } of finished) this.ours.delete(number)
    return finished
  }

  /** Ends the current value file. */
  async endValues(): Promise<void> {
    const { values } = this
    if (values === undefined) return
    this.values = undefined
    if (!values.isEmpty) await this.syncValues(values)
    await values.close()
    if (!values.isEmpty) return
    await this.disk.unlink(`${this.job.directory}/${valueFileName(values.number)}`)
    this.ownValues.delete(values.number)
  }

  private async syncValues(values: ValueWriter): Promise<void> {
    await values.sync()
    const { file, bytes } = values
    this.grown = [...this.grown.filter((each) => each.file !== file), { file, bytes }]
  }

  /** Removes all files that were not handed over, as far as the disk allows it. Never throws. */
  async abandon(): Promise<void> {
    for (const writer of this.writers) await writer.abandon()
    await this.values?.close().catch(() => {})
    const names = [...[...this.ours].map(tableName), ...[...this.ownValues].map(valueFileName)]
    for (const name of names) {
      try {
        await this.disk.unlink(`${this.job.directory}/${name}`)
      } catch {
        // The file is gone already, or the next recovery removes it, because the manifest does not
        // name it.
      }
    }
    this.writers.clear()
    this.ours.clear()
    this.finished = []
  }
}

/** The compression mode 'sampled' leaves tombstone tables uncompressed: they are read often. */
function settingsFor(kind: TableKind, settings: TableSettings): TableSettings {
  const isPlain = kind === TableKind.tombstones && settings.compression === 'sampled'
  return isPlain ? { ...settings, compression: 'none' } : settings
}
