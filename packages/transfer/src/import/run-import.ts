import { FenceWriter, InFlightCalls, keyId, StagedWrite } from '@cassiopeia/backup'
import { type CassioClient, StoredValue } from '@cassiopeia/client'
import { type RetryClock, RetryPolicy } from '@cassiopeia/env'
import {
  abbreviate,
  CassioError,
  invalid,
  isTransient,
  KEY_BYTES_MAX,
  KeyMap,
  VALUE_BYTES_MAX,
} from '@cassiopeia/protocol'
import type { TransferClient, TransferRequest, TransferWrite } from '../common/client'
import { KeySet } from '../common/key-set'
import { type BadLines, unlessBad } from '../formats/bad-lines'
import type { RecordBatches, TransferRecord } from '../formats/lines'
import { stored } from '../formats/notation'
import { PageSequence } from '../formats/page-sequence'
import { type CheckpointFile, type ImportCheckpoint, ImportChecksums } from './checkpoint'

export interface ImportOptions {
  readonly request: TransferRequest
  /** The checkpoint of the earlier run, if this run resumes it. */
  readonly skip: ImportCheckpoint | undefined
  /** Whether every key occurs only once. Called when the first entries have been read. */
  readonly hasUniqueKeys: () => boolean
  /** Whether to write with the stamps of the file. */
  readonly withStamps: boolean
  /** Whether to drop the fencing tokens that the file has for its keys. */
  readonly skipsFences?: boolean | undefined
  /** The time to live of entries without an expiry. */
  readonly ttlMs: number | undefined
  /** Whether to bypass the keyspace's default time to live. Called after the first read. */
  readonly ignoresDefaultTtl?: (() => boolean) | undefined
  /** A prefix that is added to every key. */
  readonly prefix: string
  /** Returns when the source was exported, if it is an export. Needed only for fencing tokens. */
  readonly exportedAtMs?: (() => number | undefined) | undefined
  /** Where the import saves its checkpoints. */
  readonly state: CheckpointFile | undefined
  readonly signal: AbortSignal
  readonly clock: RetryClock
  /** Milliseconds since 1970. */
  readonly wallMs: () => number
  readonly onProgress: (totals: () => ImportTotals) => void
  /** Called when the cluster has acknowledged the first key. */
  readonly onFirstKey?: () => void
  /** In a dry run, collects the entries that a write would refuse. */
  readonly badLines?: BadLines | undefined
}

export interface ImportTotals {
  /** Keys that this run has written. */
  keys: number
  bytes: number
  /** Entries that replaced an earlier entry with the same key. */
  repeated: number
  /** Entries that had expired and were not written. */
  expired: number
  /** Entries for which the cluster had a newer version. Only counted if `withStamps` is set. */
  superseded: number
  /** Entries that an earlier run had imported. */
  skipped: number
  /** False if the import was interrupted. */
  complete: boolean
}

export interface ImportResult extends ImportTotals {
  /** The location of the first repeated entry, such as `line 4, "7"`. */
  readonly firstRepeated: string | undefined
}

/** Thrown when an import fails after it has written part of its source. See `cause`. */
export class PartialImportError extends Error {
  /** Keys that this run and earlier ones have written. */
  readonly imported: number

  constructor(cause: unknown, { keys, skipped }: Pick<ImportTotals, 'keys' | 'skipped'>) {
    super('the import has failed partway', { cause })
    this.imported = keys + skipped
  }
}

/**
 * Writes all entries of a source, many concurrently. After an interruption or an error, the
 * checkpoint in `state` says how many leading entries are safely in the cluster.
 *
 * @param client Undefined for a dry run, which reads everything and writes nothing.
 * @throws CassioError naming the entry that cannot be read or written. If other entries are already
 * in the cluster, that error is wrapped in a PartialImportError.
 */
export async function runImport(
  client: TransferClient | undefined,
  batches: RecordBatches,
  options: ImportOptions,
): Promise<ImportResult> {
  const run = new ImportRun(client, options)
  try {
    await run.write(batches)
  } catch (error) {
    await run.drain()
    throw run.isPartial ? new PartialImportError(error, run.totals) : error
  }
  await run.drain()
  return { ...run.totals, firstRepeated: run.firstRepeated }
}

class ImportRun {
  readonly totals: ImportTotals = {
    keys: 0,
    bytes: 0,
    repeated: 0,
    expired: 0,
    superseded: 0,
    skipped: 0,
    complete: false,
  }
  firstRepeated: string | undefined
  private readonly retryPolicy: RetryPolicy
  private readonly inFlight: InFlightCalls
  private plain: TransferWrite | undefined
  private readonly sums: ImportChecksums | undefined
  private seen: KeySet | undefined
  /** Each key's last entry in the batch, until it is written. Undefined if all keys are unique. */
  private latest: Map<string, TransferRecord> | undefined
  /** The number of entries read so far. */
  private number = 0
  private readonly sequence = new PageSequence()
  /** The collection whose pages are being written. */
  private staged: StagedWrite | undefined
  /** Whether the source has changed since the run that `skip` describes. */
  private isChanged = false
  private fenceWriter: FenceWriter | undefined

  constructor(
    private readonly client: TransferClient | undefined,
    private readonly options: ImportOptions,
  ) {
    this.retryPolicy = new RetryPolicy(options.clock, isTransient)
    this.inFlight = new InFlightCalls(this.retryPolicy)
    const { state } = options
    this.sums = state && new ImportChecksums()
  }

  /** The options of a write whose entry has neither expiry nor stamp. */
  private get request(): TransferWrite {
    if (this.plain !== undefined) return this.plain
    const { request, ignoresDefaultTtl } = this.options
    const { ttlMs = ignoresDefaultTtl?.() ? Number.POSITIVE_INFINITY : undefined } = this.options
    this.plain = Object.freeze({ ...request, ...(ttlMs === undefined ? {} : { ttlMs }) })
    return this.plain
  }

  /** Whether part of the source is already in the cluster. */
  get isPartial(): boolean {
    const { keys, skipped } = this.totals
    return this.client !== undefined && keys + skipped > 0 && !this.isChanged
  }

  async write(batches: RecordBatches): Promise<void> {
    const { signal, state, skip, onProgress, hasUniqueKeys, badLines } = this.options
    const totals = () => this.totals
    for await (const batch of batches) {
      const records = badLines
        ? batch.flatMap((record) => unlessBad(badLines, () => this.checked(record)))
        : batch
      if (this.number === 0 && !hasUniqueKeys()) this.seen ??= new KeySet()
      if (this.seen !== undefined) this.latest = this.latestOf(records)
      for (const record of records) {
        if (signal.aborted) return
        const started = record.page === undefined ? this.take(record) : this.takePage(record)
        if (started !== undefined) await started
      }
      this.retryPolicy.succeeded()
      await state?.update(this.checkpoint)
      onProgress(totals)
    }
    if (skip !== undefined && this.number < skip.done) this.refuse('its end')
    await this.inFlight.settled()
    this.totals.complete = true
  }

  /** Waits for the writes in progress, which may still succeed, then saves a checkpoint. */
  async drain(): Promise<void> {
    const { state } = this.options
    this.retryPolicy.stop()
    await this.inFlight.settled().catch(() => {})
    await this.staged?.abandon()
    if (this.totals.complete) await state?.remove()
    else await state?.save(this.checkpoint())
  }

  /**
   * Finds each key's last entry in a batch; only that entry is written. Writes to the same key run
   * one after another, so a file that repeats a few keys would otherwise cost a round trip per row.
   */
  private latestOf(records: readonly TransferRecord[]): Map<string, TransferRecord> {
    const { prefix } = this.options
    const valid = records.filter((record) => !this.isExpired(record))
    return new KeyMap(valid.map((record) => [keyId(prefixed(record.key, prefix)), record]))
  }

  /** Returns the entry with its value encoded. @throws CassioError if it exceeds a limit. */
  private checked(record: TransferRecord): TransferRecord {
    const value = packedValue(record)
    const check = (what: string, data: string | Buffer, max: number) => {
      if (Buffer.byteLength(data) <= max) return
      throw invalid(`${record.location()}: the ${what} has more than ${max} bytes`)
    }
    check('key', prefixed(record.key, this.options.prefix), KEY_BYTES_MAX)
    check('value', typeof value === 'string' ? value : value.bytes, VALUE_BYTES_MAX)
    return { ...record, value }
  }

  private isExpired({ expiresAtMs }: TransferRecord): boolean {
    return expiresAtMs !== undefined && expiresAtMs <= this.options.wallMs()
  }

  private readonly checkpoint = (): ImportCheckpoint =>
    this.sums!.checkpointAt(this.inFlight.doneUpTo)

  private refuse(location: string): never {
    this.isChanged = true
    throw invalid(
      `the file was changed before ${location}, in the part that was already imported`,
      'Start again without --resume.',
    )
  }

  private take(record: TransferRecord): Promise<void> | undefined {
    this.number += 1
    const { number, totals, sums } = this
    const { skip, prefix } = this.options
    const key = prefixed(record.key, prefix)
    const value = packedValue(record)
    sums?.add(key, value, record.expiresAtMs)
    const isSkipped = skip !== undefined && number <= skip.done
    if (number === skip?.done && !sums!.agreesWith(skip)) this.refuse(record.location())
    if (!isSkipped && this.isExpired(record)) {
      totals.expired += 1
      this.inFlight.skip(number)
      return undefined
    }
    const isRepeated = this.seen !== undefined && this.seen.add(key) === undefined
    if (isRepeated) {
      totals.repeated += 1
      this.firstRepeated ??= `${record.location()}, ${abbreviate(String(record.key))}`
    }
    if (isSkipped) {
      if (!isRepeated) totals.skipped += 1
      this.inFlight.skip(number)
      return undefined
    }
    const id = keyId(key)
    const last = this.latest === undefined ? record : this.latest.get(id)
    if (last === undefined) {
      // The batch's last value for this key was already written, when the key first occurred.
      this.inFlight.skip(number)
      return undefined
    }
    this.latest?.delete(id)
    const lastValue = last === record ? value : packedValue(last)
    const start = () => this.start(id, key, lastValue, last, isRepeated)
    if (!this.inFlight.mayStart(id)) return this.inFlight.untilMayStart(id).then(start)
    start()
    return undefined
  }

  /** Writes the next page of a collection. A resumed run restarts the collection at page 0. */
  private async takePage(record: TransferRecord): Promise<void> {
    const { client, totals, sums, retryPolicy } = this
    const { skip, prefix, request, withStamps } = this.options
    const key = prefixed(record.key, prefix)
    const page = record.value as StoredValue
    const isSkipped = skip !== undefined && this.number < skip.done
    this.sequence.check(record)
    sums?.addPage(key, page, record.last === true)
    try {
      if (!isSkipped && client !== undefined) {
        if (record.page === 0) {
          // An earlier entry of this key may still be retried.
          if (!this.inFlight.mayStart(keyId(key))) await this.inFlight.untilMayStart(keyId(key))
          await this.staged?.abandon()
          this.staged = new StagedWrite(client.stage(key), request, retryPolicy)
        }
        await this.staged!.append(page)
      }
      if (!isSkipped) totals.bytes += page.bytes.length
      if (record.last !== true) return
      if (isSkipped) totals.skipped += 1
      else if (this.isExpired(record)) totals.expired += 1
      else {
        const { expiresAtMs, stamp } = record
        const expiry = expiresAtMs === undefined ? { ttlMs: this.request.ttlMs } : { expiresAtMs }
        const unlessNewerThan = withStamps ? stamp : undefined
        const fence = this.fenceOf(record)
        if (fence !== undefined && client !== undefined) {
          const saved = { fence, stamp: stamp! }
          await retryPolicy.run(async () => (await this.fences()).raise(key, saved, request))
        }
        const receipt = await this.staged?.commit({ ...expiry, unlessNewerThan })
        this.countWritten(receipt ?? { superseded: false })
      }
    } catch (error) {
      throw explained(error, record)
    }
    await this.staged?.abandon()
    this.number += 1
    if (this.number === skip?.done && !sums!.agreesWith(skip)) this.refuse(record.location())
    this.inFlight.skip(this.number)
  }

  private start(
    id: string,
    key: string | Buffer,
    value: string | StoredValue,
    record: TransferRecord,
    isRepeated: boolean,
  ): void {
    const { client, totals, number } = this
    const bytes = key.length + (value instanceof StoredValue ? value.bytes.length : value.length)
    totals.bytes += bytes
    if (client === undefined) {
      if (!isRepeated) totals.keys += 1
      this.inFlight.skip(number)
      return
    }
    const options = this.writeOptions(record)
    const count = isRepeated ? this.countRepeated : this.countWritten
    const { stamp } = record
    const fence = this.fenceOf(record)
    const write = () =>
      fence === undefined
        ? client.set(key, value, options)
        : this.fences().then((fences) => fences.set(key, value, { fence, stamp: stamp! }, options))
    this.inFlight.start(id, number, bytes, () =>
      write().then(count, (error) => {
        throw explained(error, record)
      }),
    )
  }

  private fenceOf({ fence }: TransferRecord): bigint | undefined {
    return this.options.skipsFences === true ? undefined : fence
  }

  /**
   * Returns the writer for keys with fencing tokens, after waiting until the cluster's clock has
   * passed the time of the export. Tokens grow with that clock, so new tokens then exceed all
   * tokens issued before the export. That includes tokens that are not in the file, because their
   * holders had not written with them yet.
   */
  private async fences(): Promise<FenceWriter> {
    const { clock, exportedAtMs } = this.options
    this.fenceWriter ??= new FenceWriter(this.client as CassioClient, (ms) => clock.pause(ms))
    await this.fenceWriter.passTime(exportedAtMs?.() || 0)
    return this.fenceWriter
  }

  private readonly countWritten = (receipt: { readonly superseded: boolean }): void => {
    this.totals.keys += 1
    if (this.totals.keys === 1) this.options.onFirstKey?.()
    this.countRepeated(receipt)
  }

  private readonly countRepeated = ({ superseded }: { readonly superseded: boolean }): void => {
    if (superseded) this.totals.superseded += 1
  }

  private writeOptions({ expiresAtMs, stamp }: TransferRecord): TransferWrite {
    const { request, withStamps } = this.options
    const timestamp = withStamps ? stamp : undefined
    if (expiresAtMs === undefined && timestamp === undefined) return this.request
    return {
      ...(expiresAtMs === undefined ? this.request : { ...request, expiresAtMs }),
      ...(timestamp === undefined ? {} : { timestamp }),
    }
  }
}

export function prefixed(key: string | Buffer, prefix: string): string | Buffer {
  if (prefix === '') return key
  return typeof key === 'string' ? prefix + key : Buffer.concat([Buffer.from(prefix), key])
}

/** Encodes the value once, so that its size is known. @throws CassioError naming the entry. */
export function packedValue(record: TransferRecord): string | StoredValue {
  if (typeof record.value === 'string') return record.value
  try {
    return stored(record.value)
  } catch (error) {
    throw explained(error, record)
  }
}

/** Adds the entry's location in the file to an error. */
function explained(error: unknown, { location }: TransferRecord): unknown {
  const message = `${location()}: ${(error as Error).message}`
  if (!(error instanceof CassioError)) return new CassioError('CASSIO_INVALID', message)
  const { code, applied, causes } = error
  const advice = code === 'CASSIO_STAMP_OLD' ? STAMP_ADVICE : error.advice
  return new CassioError(code, message, { applied, causes, advice }, { cause: error })
}

const STAMP_ADVICE =
  'Import without --stamps, or into a new cluster whose nodes run with --anti-entropy false during the import.'
