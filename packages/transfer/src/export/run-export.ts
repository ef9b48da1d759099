import { type CellSource, type Moment, readContents, type Scratch } from '@cassiopeia/backup'
import { type RetryClock, RetryPolicy } from '@cassiopeia/env'
import { isTransient } from '@cassiopeia/protocol'
import type { TransferClient, TransferRequest } from '../common/client'
import type { Progress } from '../common/progress'
import {
  type ExportHeader,
  endsKey,
  formatEntry,
  keyBytes,
  LineSum,
  type StoredEntry,
} from '../formats/lines'
import { ClusterSource, type Cutter } from './cluster-source'
import type { ExportCheckpoint, ExportTarget } from './export-file'
import type { ExportBatch, ExportSource } from './export-source'
import { savedBatches } from './saved-batches'

/** Lines are written in blocks of this size. */
const BLOCK_LENGTH = 1024 * 1024
/** Progress is reported after this many keys. */
const PROGRESS_EVERY = 64

interface RunOptions {
  readonly header: ExportHeader
  readonly prefix: string | Buffer | undefined
  /** Where an earlier run stopped, if this run resumes it. */
  readonly checkpoint: ExportCheckpoint | undefined
  readonly signal: AbortSignal
  readonly onProgress: (progress: () => Progress) => void
}

export interface ExportOptions extends RunOptions {
  /** Takes a cut (a cluster-wide snapshot), or says why none can be taken. */
  readonly cutter: Cutter
  readonly request: TransferRequest
  readonly clock: RetryClock
}

export interface PointExportOptions extends RunOptions {
  readonly scratch: Scratch
  /** The id of the keyspace in the backup. Default: 0. */
  readonly keyspaceId?: number | undefined
  /** Values that have expired by this time are left out. Default: the time of the backup. */
  readonly nowMs?: number | undefined
  /** Called for each damaged collection, which is then left out. Without it, the export fails. */
  readonly onDamaged?: (key: Buffer) => void
}

export interface ExportTotals {
  readonly keys: number
  readonly bytes: number
  /** The number of collections that changed while this run read their pages. */
  readonly changing: number
  /** False if the export was interrupted. */
  readonly complete: boolean
}

export interface ClusterExportTotals extends ExportTotals {
  /** Why the file is not a snapshot of one moment; undefined if it is. */
  readonly notSnapshotBecause: string | undefined
  /** Whether some keys were written without their fencing tokens. */
  readonly lacksFences: boolean
}

/**
 * Copies all keys, or those with a prefix, to `target`. After a transient error it retries from the
 * last key. If `signal` aborts or the errors persist, a later run can resume the export.
 */
export async function runExport(
  client: TransferClient,
  target: ExportTarget,
  options: ExportOptions,
): Promise<ClusterExportTotals> {
  const retryPolicy = new RetryPolicy(options.clock, isTransient)
  const source = new ClusterSource(
    client,
    { ...options, keyspace: options.header.keyspace },
    retryPolicy,
  )
  try {
    const takenAtMs = await source.open()
    if (options.checkpoint?.afterKey !== undefined) source.notSnapshotBecause ??= 'it was resumed'
    const header = takenAtMs === undefined ? options.header : headerAt(options.header, takenAtMs)
    const totals = await new ExportRun(source, target, { ...options, header }, retryPolicy).run()
    const { notSnapshotBecause, hasScanned } = source
    return { ...totals, notSnapshotBecause, lacksFences: hasScanned }
  } finally {
    await source.close()
  }
}

/**
 * Writes the keys of one backup (`point`) as an export, except those that belong to leases. Needs
 * no cluster. A checkpoint is valid only for a run on the same backup.
 */
export function exportPoint(
  point: CellSource & Pick<Moment, 'takenAtMs'>,
  target: ExportTarget,
  options: PointExportOptions,
): Promise<ExportTotals> {
  const { scratch, nowMs = point.takenAtMs, keyspaceId = 0 } = options
  const prefix = options.prefix === undefined ? undefined : keyBytes(options.prefix)
  const batches = (after: string | undefined) => {
    const parts = readContents(point, scratch, { nowMs, keyspaceId, prefix, after, isExport: true })
    return savedBatches(parts, ({ position }) => position, options.onDamaged)
  }
  const header = headerAt(options.header, point.takenAtMs)
  return new ExportRun({ isSnapshot: true, batches }, target, { ...options, header }).run()
}

function headerAt(header: ExportHeader, ms: number): ExportHeader {
  return { ...header, exportedAt: new Date(ms).toISOString() }
}

class ExportRun {
  private readonly sum: LineSum
  private bytes: number
  /** Returns the position after the last complete key. */
  private after: () => string | undefined
  private lines: string[] = []
  private length = 0
  /** The number of complete keys in `lines`. */
  private keys = 0
  private changing = 0
  /** Lines since the last report of progress. */
  private unreported = 0
  /** Whether a block could not be written. If so, this run must not retry. */
  private isBroken = false

  /** @param retryPolicy Undefined if the source's errors are final. */
  constructor(
    private readonly source: ExportSource,
    private readonly target: ExportTarget,
    private readonly options: RunOptions,
    private readonly retryPolicy?: RetryPolicy,
  ) {
    const { checkpoint } = options
    this.sum = new LineSum(checkpoint?.keys, checkpoint?.crc)
    this.bytes = checkpoint?.bytes ?? 0
    this.after = () => checkpoint?.afterKey
  }

  async run(): Promise<ExportTotals> {
    const { target } = this
    try {
      const complete = await this.copy()
      if (complete) await target.finish(this.lastLine())
      else await target.suspend()
      return { ...this.totals(), changing: this.changing, complete }
    } catch (error) {
      await target.suspend().catch(() => {})
      throw error
    }
  }

  private totals(): { keys: number; bytes: number } {
    return { keys: this.sum.keys + this.keys, bytes: this.bytes }
  }

  private lastLine(): Buffer {
    const end = { ...this.sum.end().end, ...(this.source.isSnapshot && { snapshot: true }) }
    return Buffer.from(`${JSON.stringify({ end })}\n`)
  }

  /** @returns false if the export was interrupted. */
  private async copy(): Promise<boolean> {
    const { header, checkpoint, signal } = this.options
    const { retryPolicy } = this
    if (checkpoint === undefined) await this.write(`${JSON.stringify(header)}\n`, 0)
    for (let attempt = 1; ; attempt += 1) {
      const from = this.after
      try {
        await this.walk()
        return !signal.aborted
      } catch (error) {
        if (this.isBroken) throw error
        if (signal.aborted) return false
        if (retryPolicy === undefined) throw error
        if (from !== this.after) {
          retryPolicy.succeeded()
          attempt = 1
        }
        await retryPolicy.afterFailure(error, attempt)
      }
    }
  }

  private async walk(): Promise<void> {
    try {
      for await (const batch of this.source.batches(this.after())) {
        this.addBatch(batch)
        if (this.options.signal.aborted) break
        if (this.length >= BLOCK_LENGTH) await this.flush()
      }
    } finally {
      await this.flush()
    }
  }

  private addBatch({ entries, after, share }: ExportBatch): void {
    const { stamps } = this.options.header
    // Format all lines before adding any. If one fails, a retry repeats the whole batch, and lines
    // that were already added would be written twice.
    const lines = entries.map((entry) => formatEntry(entry, stamps))
    for (const [i, entry] of entries.entries()) this.add(entry, lines[i]!)
    this.after = after ?? this.after
    this.unreported += entries.length === 1 && after !== undefined ? 1 : PROGRESS_EVERY
    if (this.unreported < PROGRESS_EVERY) return
    this.unreported = 0
    this.options.onProgress(() => ({ ...this.totals(), share: share() }))
  }

  private add(entry: StoredEntry, line: string): void {
    this.lines.push(line)
    this.length += line.length
    this.bytes += entry.value.bytes.length
    if (!endsKey(entry)) return
    this.bytes += entry.key.length
    this.keys += 1
    if (entry.changing === true) this.changing += 1
  }

  private async flush(): Promise<void> {
    const { lines, keys } = this
    if (lines.length === 0) return
    this.lines = []
    this.length = 0
    this.keys = 0
    await this.write(lines.join(''), keys)
  }

  private async write(text: string, keys: number): Promise<void> {
    const block = Buffer.from(text)
    this.sum.add(block, keys)
    const after = this.after()
    const afterKey = after === undefined ? {} : { afterKey: after }
    const { crc } = this.sum
    const checkpoint = { keys: this.sum.keys, crc, bytes: this.bytes, ...afterKey }
    try {
      await this.target.write(block, checkpoint)
    } catch (error) {
      this.isBroken = true
      throw error
    }
  }
}
