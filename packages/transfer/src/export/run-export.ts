import type { StoredValue } from '@cassiopeia/client'
import { type RetryClock, RetryPolicy } from '@cassiopeia/env'
import { isTransient } from '@cassiopeia/protocol'
import type { TransferClient, TransferRequest } from '../common/client'
import type { Progress } from '../common/progress'
import {
  type ExportHeader,
  endsKey,
  formatEntry,
  LineSum,
  type StoredEntry,
} from '../formats/lines'
import { collectionLines } from './collection-lines'
import type { ExportCheckpoint, ExportTarget } from './export-file'

/** Lines are written in blocks of this size. */
const BLOCK_LENGTH = 1024 * 1024
/** Progress is reported after this many keys. */
const PROGRESS_EVERY = 64

export interface ExportOptions {
  readonly header: ExportHeader
  readonly prefix: string | Buffer | undefined
  /** The state of an earlier run, if it is continued. */
  readonly checkpoint: ExportCheckpoint | undefined
  readonly request: TransferRequest
  readonly signal: AbortSignal
  readonly clock: RetryClock
  readonly onProgress: (progress: () => Progress) => void
}

export interface ExportTotals {
  readonly keys: number
  readonly bytes: number
  /** Collections that changed while this run read their pages. */
  readonly changing: number
  /** False if the export was interrupted. */
  readonly complete: boolean
}

/**
 * Copies all keys, or those with a prefix, to `target`. After an error of a node it continues from
 * the last key. If `signal` is aborted, or the errors do not pass, a later run can continue the
 * target.
 */
export async function runExport(
  client: TransferClient,
  target: ExportTarget,
  options: ExportOptions,
): Promise<ExportTotals> {
  const run = new ExportRun(client, target, options)
  try {
    const complete = await run.copy()
    if (complete) await target.finish(run.lastLine())
    else await target.suspend()
    return { ...run.totals(), changing: run.changing, complete }
  } catch (error) {
    await target.suspend().catch(() => {})
    throw error
  }
}

class ExportRun {
  private readonly sum: LineSum
  private readonly partitions: number
  private bytes: number
  private lastKey: Buffer | undefined
  private lines: string[] = []
  private length = 0
  /** The number of keys that `lines` complete. */
  private keys = 0
  /** The key that is being copied. */
  private currentKey: Buffer | undefined
  private readonly retryPolicy: RetryPolicy
  changing = 0
  /** A block was lost, so this run cannot continue. */
  private isBroken = false

  constructor(
    private readonly client: TransferClient,
    private readonly target: ExportTarget,
    private readonly options: ExportOptions,
  ) {
    const { checkpoint } = options
    this.retryPolicy = new RetryPolicy(options.clock, isTransient)
    this.partitions = 2 ** client.clusterMap().partitionBits
    this.sum = new LineSum(checkpoint?.keys, checkpoint?.crc)
    this.bytes = checkpoint?.bytes ?? 0
    this.lastKey =
      checkpoint?.afterKey === undefined ? undefined : Buffer.from(checkpoint.afterKey, 'base64')
  }

  totals(): { keys: number; bytes: number } {
    return { keys: this.sum.keys + this.keys, bytes: this.bytes }
  }

  lastLine(): Buffer {
    return Buffer.from(`${JSON.stringify(this.sum.end())}\n`)
  }

  /** @returns false if the export was interrupted. */
  async copy(): Promise<boolean> {
    const { header, checkpoint, signal } = this.options
    const { retryPolicy } = this
    if (checkpoint === undefined) await this.write(`${JSON.stringify(header)}\n`, 0)
    for (let attempt = 1; ; attempt += 1) {
      const from = this.lastKey
      try {
        await this.walk()
        return !signal.aborted
      } catch (error) {
        if (this.isBroken) throw error
        if (signal.aborted) return false
        if (from !== this.lastKey) {
          retryPolicy.succeeded()
          attempt = 1
        }
        await retryPolicy.afterFailure(error, attempt)
      }
    }
  }

  private async walk(): Promise<void> {
    const { request, prefix, signal, onProgress } = this.options
    const entries = this.client.scan({
      ...request,
      valueEncoding: 'stored',
      keyEncoding: 'buffer',
      ...(prefix === undefined ? {} : { prefix }),
      ...(this.lastKey === undefined ? {} : { after: this.lastKey }),
    })
    try {
      for await (const entry of entries) {
        this.currentKey = entry.key
        if (entry.collection !== undefined) await this.addCollection(entry.key)
        else if (entry.error !== undefined) throw entry.error
        else this.add({ ...entry, value: entry.value as StoredValue })
        if (signal.aborted) break
        if (this.lines.length % PROGRESS_EVERY === 0) onProgress(this.progress)
        if (this.length >= BLOCK_LENGTH) await this.flush()
      }
    } finally {
      await this.flush()
    }
  }

  private add(entry: StoredEntry): void {
    const line = formatEntry(entry, this.options.header.stamps)
    this.lines.push(line)
    this.length += line.length
    this.bytes += entry.value.bytes.length
    if (!endsKey(entry)) return
    this.bytes += entry.key.length
    this.keys += 1
    this.lastKey = entry.key
    if (entry.changing === true) this.changing += 1
  }

  /** If this is interrupted, the next run begins the collection again. */
  private async addCollection(key: Buffer): Promise<void> {
    const { request, signal, onProgress } = this.options
    for await (const entry of collectionLines(this.client, key, request, this.retryPolicy)) {
      this.add(entry)
      onProgress(this.progress)
      if (signal.aborted) return
      if (this.length >= BLOCK_LENGTH) await this.flush()
    }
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
    const afterKey = this.lastKey === undefined ? {} : { afterKey: this.lastKey.toString('base64') }
    const { crc } = this.sum
    const checkpoint = { keys: this.sum.keys, crc, bytes: this.bytes, ...afterKey }
    try {
      await this.target.write(block, checkpoint)
    } catch (error) {
      this.isBroken = true
      throw error
    }
  }

  /** The scan follows the order of partitions, which are about the same size. */
  private readonly progress = (): Progress => {
    const share = this.client.where(this.currentKey!).partition / this.partitions
    return { ...this.totals(), share }
  }
}
