import {
  CELL_HEADER_BYTES,
  cellFault,
  cellKeyLength,
  invariant,
  isTombstone,
  keyHash,
  type Partition,
} from '@cassiopeia/protocol'
import { JobOutput } from '../jobs/job-output'
import type { StoreIngestion } from '../store'
import { type TableInfo, TableKind } from '../table/table-info'
import type { TableWriter } from '../table/writer/table-writer'
import type { IngestedRuns } from './compact/ingested-runs'
import { compressionOf } from './compact/job-tables'
import type { EngineParts } from './engine-parts'
import { asStorageError, closed, diskFull } from './store-errors'
import type { Committer } from './write/committer'

export interface IngestionParts extends EngineParts {
  readonly committer: Pick<Committer, 'between'>
  readonly runs: Pick<IngestedRuns, 'add'>
  /** Called synchronously when reads begin to use the tables. */
  readonly onVisible: (infos: readonly TableInfo[], partitions: ReadonlySet<Partition>) => void
  readonly onEnded: () => void
}

/**
 * Adds any number of sorted cells to the store atomically:
 *
 * 1. Write the cells to tables that the manifest does not list. Reads do not see these tables, and
 *    the store removes them after a crash.
 * 2. Add the tables to the manifest (`IngestedRuns`), between two batches of writes. So a backup's
 *    hold delays this step like a write, and `settled` waits for it, as drops and proofs require.
 *
 * @see Pebble's `DB.Ingest`. Here stamps order the versions, so no memtable needs a flush.
 */
export class Ingestion implements StoreIngestion {
  /** The durable tables that the manifest does not list yet. */
  private infos: TableInfo[] = []
  private readonly partitions = new Set<Partition>()
  private output: JobOutput | undefined
  private writer: TableWriter | undefined
  private lastStep: Promise<unknown> = Promise.resolve()
  private closing: Promise<void> | undefined

  constructor(
    private readonly parts: IngestionParts,
    private readonly partition: Partition,
  ) {}

  add(cells: readonly Buffer[], partition: Partition = this.partition): Promise<void> {
    const { space, settings } = this.parts
    this.partitions.add(partition)
    return this.step(async () => {
      for (const cell of cells) {
        const isLive = cellFault(cell, 0, cell.length) === undefined && !isTombstone(cell, 0)
        invariant(isLive, 'an ingested cell is valid, and no tombstone')
        if (space.full) throw diskFull()
        space.spend(cell.length)
        this.writer ??= await this.beginTable()
        const hash = keyHash(cell, CELL_HEADER_BYTES, CELL_HEADER_BYTES + cellKeyLength(cell, 0))
        this.writer.add(partition, hash, cell, 0, cell.length)
        if (this.writer.bytes >= settings.memtableBytes) await this.finishTable()
        else if (this.writer.wantsDrain) await this.writer.drain()
      }
    })
  }

  commit(check: () => void): Promise<void> {
    const { committer, runs, onVisible } = this.parts
    return this.step(async () => {
      await this.finishTable()
      await committer.between(async () => {
        check()
        await runs.add(this.infos, () => onVisible(this.infos.splice(0), this.partitions))
      })
    })
  }

  close(): Promise<void> {
    this.closing ??= this.lastStep.then(async () => {
      await this.output?.abandon()
      await this.parts.tables.discard({ infos: this.infos, valueFiles: [] })
      this.parts.onEnded()
    })
    return this.closing
  }

  private step(action: () => Promise<void>): Promise<void> {
    if (this.closing !== undefined) return Promise.reject(closed())
    const done = action().catch((error: unknown) => {
      throw asStorageError('cells cannot be ingested', error)
    })
    this.lastStep = done.catch(() => {})
    return done
  }

  private beginTable(): Promise<TableWriter> {
    const { settings, tables, ports } = this.parts
    this.output = new JobOutput(ports.disk, {
      directory: `${settings.directory}/tables`,
      settings: {
        blockBytes: settings.blockBytes,
        filterBitsPerKey: settings.filterBitsPerKey,
        beginnings: settings.beginnings,
        // These tables may become the bottom run without any merge.
        compression: compressionOf(settings, [], true),
        tableBytes: settings.memtableBytes,
      },
      firstNumber: tables.takeNumbers(1),
      createdMs: ports.clock.wallMs(),
    })
    return this.output.begin(TableKind.data)
  }

  private async finishTable(): Promise<void> {
    if (this.writer === undefined) return
    await this.output!.finish(this.writer)
    this.infos.push(...(await this.output!.handOver()))
    this.writer = undefined
  }
}
