import {
  CollectionDigest,
  digestOfKey,
  InFlightCalls,
  keyId,
  PAGE_BYTES,
  readEntry,
} from '@cassiopeia/backup'
import { StoredValue } from '@cassiopeia/client'
import { type RetryClock, RetryPolicy } from '@cassiopeia/env'
import { invalid, isTransient, KeyMap } from '@cassiopeia/protocol'
import type { TransferClient, TransferRequest } from '../common/client'
import { KeySet } from '../common/key-set'
import type { RecordBatches, TransferRecord } from '../formats/lines'
import { isSameStored, isSameValue } from '../formats/notation'
import { PageSequence } from '../formats/page-sequence'
import { packedValue, prefixed } from './run-import'

export type DifferenceKind = 'missing' | 'value' | 'expiry' | 'stamp' | 'extra'

export interface Difference {
  readonly kind: DifferenceKind
  readonly key: string | Buffer
  /** Short descriptions of what the file and the cluster contain. */
  readonly file?: string | undefined
  readonly cluster?: string | undefined
}

export interface VerifyOptions {
  readonly request: TransferRequest
  readonly withStamps: boolean
  /**
   * Whether every key occurs only once. If not, only a key's last entry is compared. This function
   * and `knowsExpiry` are called only after the first entries have been read.
   */
  readonly hasUniqueKeys: () => boolean
  /** Whether the source records expiries, so that an entry without one must not expire. */
  readonly knowsExpiry: () => boolean
  readonly prefix: string
  /** If set, also report keys with this prefix that the cluster has and the file lacks. */
  readonly extra: { readonly prefix: () => string | Buffer } | undefined
  readonly signal: AbortSignal
  readonly clock: RetryClock
  readonly wallMs: () => number
  readonly onDifference: (difference: Difference) => void
  readonly onProgress: (totals: () => VerifyTotals) => void
}

export interface VerifyTotals {
  /** Keys that were compared. */
  keys: number
  bytes: number
  /** Entries that had expired and were not compared. */
  expired: number
  different: number
  complete: boolean
}

/** Compares a source's entries with the cluster: values, expiry times and optionally stamps. */
export async function runVerify(
  client: TransferClient,
  batches: RecordBatches,
  options: VerifyOptions,
): Promise<VerifyTotals> {
  const run = new VerifyRun(client, options)
  await run.compareAll(batches)
  if (options.extra !== undefined) await run.findExtra(options.extra.prefix())
  run.totals.complete = !options.signal.aborted
  return run.totals
}

class VerifyRun {
  readonly totals: VerifyTotals = { keys: 0, bytes: 0, expired: 0, different: 0, complete: false }
  private readonly retryPolicy: RetryPolicy
  private readonly inFlight: InFlightCalls
  private seen: KeySet | undefined
  /** Differences by key, reported only at the end: a later entry for the key may still match. */
  private held: Map<string, Difference> | undefined
  private number = 0
  private readonly sequence = new PageSequence()
  /** The digest of the current collection's pages so far. */
  private digest: CollectionDigest | undefined

  constructor(
    private readonly client: TransferClient,
    private readonly options: VerifyOptions,
  ) {
    this.retryPolicy = new RetryPolicy(options.clock, isTransient)
    this.inFlight = new InFlightCalls(this.retryPolicy)
    this.seen = options.extra === undefined ? undefined : new KeySet()
  }

  async compareAll(batches: RecordBatches): Promise<void> {
    const { signal, onProgress, wallMs } = this.options
    const totals = () => this.totals
    for await (const records of batches) {
      if (this.number === 0 && !this.options.hasUniqueKeys()) {
        this.seen ??= new KeySet()
        this.held ??= new KeyMap()
      }
      const keyOf = (record: TransferRecord) => prefixed(record.key, this.options.prefix)
      const latest =
        this.held && new KeyMap(records.map((record) => [keyId(keyOf(record)), record]))
      for (const record of records) {
        if (signal.aborted) return
        if (record.page !== undefined && !this.addPage(record)) continue
        const key = keyOf(record)
        const id = keyId(key)
        // Compare only a key's last entry in the batch. Each other entry would cost a round trip,
        // because requests for the same key run one after another.
        if (latest !== undefined && latest.get(id) !== record) continue
        const isRepeated = this.seen !== undefined && this.seen.add(key) === undefined
        if (record.expiresAtMs !== undefined && record.expiresAtMs <= wallMs()) {
          this.totals.expired += 1
          continue
        }
        if (!this.inFlight.mayStart(id)) await this.inFlight.untilMayStart(id)
        if (isRepeated) this.held?.delete(id)
        else this.totals.keys += 1
        this.start(id, key, record)
      }
      this.retryPolicy.succeeded()
      onProgress(totals)
    }
    await this.inFlight.settled()
    for (const difference of this.held?.values() ?? []) this.emit(difference)
    this.held = undefined
  }

  async findExtra(prefix: string | Buffer): Promise<void> {
    const { request, signal } = this.options
    const options = { ...request, valueEncoding: 'stored', keyEncoding: 'buffer', prefix } as const
    for await (const { key } of this.client.scan(options)) {
      if (signal.aborted) return
      if (!this.seen!.has(key)) this.report({ kind: 'extra', key })
    }
  }

  /** Adds a page to the digest. @returns whether it was the collection's last page. */
  private addPage(record: TransferRecord): boolean {
    const { bytes } = record.value as StoredValue
    this.sequence.check(record)
    if (record.page === 0) this.digest = new CollectionDigest()
    try {
      this.digest!.add(bytes)
    } catch (error) {
      throw invalid(`${record.location()}: ${(error as Error).message}`)
    }
    this.totals.bytes += bytes.length
    return record.last === true
  }

  private start(id: string, key: string | Buffer, record: TransferRecord): void {
    this.number += 1
    if (record.page !== undefined) {
      const { digest } = this
      const compare = () => this.compareItems(key, digest!, record)
      this.inFlight.start(id, this.number, PAGE_BYTES, compare)
      return
    }
    const value = packedValue(record)
    const isStored = value instanceof StoredValue
    const expected = isStored ? value : new StoredValue('text', Buffer.from(value))
    const bytes = key.length + expected.bytes.length
    this.totals.bytes += bytes
    this.inFlight.start(id, this.number, bytes, () => this.compare(key, expected, record))
  }

  private async compare(
    key: string | Buffer,
    expected: StoredValue,
    record: TransferRecord,
  ): Promise<void> {
    const { request, withStamps, hasUniqueKeys } = this.options
    const { stamp } = record
    const entry = await readEntry(this.client, key, request)
    if (entry === undefined) return this.reportMissing(key, record)
    const file = `${expected.kind}, ${expected.bytes.length} bytes`
    if (entry === 'large') {
      if (expected.kind === 'dataType') {
        return this.compareItems(key, new CollectionDigest().add(expected.bytes), record)
      }
      return this.report({ kind: 'value', key, file, cluster: 'a large collection' })
    }
    const found = entry.value as StoredValue
    // Unique keys mean a database dump. Other sources may order an object's fields differently.
    const isSame = hasUniqueKeys() ? isSameStored : isSameValue
    if (!isSame(found, expected)) {
      const { kind, bytes } = found
      this.report({ kind: 'value', key, file, cluster: `${kind}, ${bytes.length} bytes` })
    } else if (this.compareExpiry(key, entry.expiresAtMs, record) && withStamps) {
      if (isStampOf(entry.stamp, stamp)) return
      this.report({ kind: 'stamp', key, file: stamp, cluster: entry.stamp })
    }
  }

  /** Compares a collection's items and expiry. An import in pages cannot preserve the stamp. */
  private async compareItems(
    key: string | Buffer,
    expected: CollectionDigest,
    record: TransferRecord,
  ): Promise<void> {
    const found = await digestOfKey(this.client, key, this.options.request, this.retryPolicy)
    if (found === undefined) this.reportMissing(key, record)
    else if (found.digest.equals(expected)) this.compareExpiry(key, found.expiresAtMs, record)
    else this.report({ kind: 'value', key, file: expected.text, cluster: found.digest.text })
  }

  /** Reports a difference if the expiry times differ. @returns whether they agree. */
  private compareExpiry(
    key: string | Buffer,
    foundMs: number | undefined,
    { expiresAtMs }: TransferRecord,
  ): boolean {
    const isSame =
      foundMs === expiresAtMs || (expiresAtMs === undefined && !this.options.knowsExpiry())
    if (isSame) return true
    this.report({ kind: 'expiry', key, file: timeText(expiresAtMs), cluster: timeText(foundMs) })
    return false
  }

  private reportMissing(key: string | Buffer, { expiresAtMs }: TransferRecord): void {
    // The key may have expired during the request.
    if (expiresAtMs !== undefined && expiresAtMs <= this.options.wallMs()) return
    this.report({ kind: 'missing', key })
  }

  private report(difference: Difference): void {
    if (this.held === undefined) this.emit(difference)
    else this.held.set(keyId(difference.key), difference)
  }

  private emit(difference: Difference): void {
    this.totals.different += 1
    this.options.onDifference(difference)
  }
}

function timeText(ms: number | undefined): string {
  return ms === undefined ? 'never' : new Date(ms).toISOString()
}

/**
 * Whether the cluster's stamp matches the file's. A stamp ends with the *tag* of a node. Old
 * exports may have a tag of zeros, which the import's node replaces, so zeros match any tag.
 */
function isStampOf(stored: string, given: string | undefined): boolean {
  const time = given?.replace(/-0{16}$/, '-')
  return stored === given || (time !== undefined && time !== given && stored.startsWith(time))
}
