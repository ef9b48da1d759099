import { type Cut, readKeys, type Scratch } from '@cassiopeia/backup'
import type { StoredValue } from '@cassiopeia/client'
import type { RetryPolicy } from '@cassiopeia/env'
import { type CassioError, DEFAULT_KEYSPACE, keyspaceByName, kindOfKey } from '@cassiopeia/protocol'
import type { TransferClient, TransferRequest } from '../common/client'
import { endsKey, keyBytes, type StoredEntry } from '../formats/lines'
import { collectionLines } from './collection-lines'
import type { ExportBatch, ExportSource } from './export-source'
import { savedBatches } from './saved-batches'

/** An export tries this many cuts (cluster-wide snapshots) before it falls back to a scan. */
const CUTS_MAX = 3

/** Takes cuts. A string instead gives the reason why no cut can be taken. */
export type Cutter = { takeCut(): Promise<Cut>; readonly scratch: Scratch } | string

export interface ClusterSourceOptions {
  /** The name of the client's keyspace, unless it is the default one. */
  readonly keyspace?: string | undefined
  readonly prefix: string | Buffer | undefined
  readonly cutter: Cutter
  readonly request: TransferRequest
  readonly signal: AbortSignal
}

/**
 * Reads a cluster's keys from a cut, or by a scan if no cut can be taken. Cuts and scans return
 * keys in the same order, and can resume after any key, given in Base64. So if the cut becomes
 * unreadable, the export continues from the last exported key, but is no longer a snapshot.
 */
export class ClusterSource implements ExportSource {
  /** Why the export is not a snapshot of one moment; undefined if it is. */
  notSnapshotBecause: string | undefined
  /** Whether some keys were read by a scan, which does not return their fencing tokens. */
  hasScanned = false
  private cut: Cut | undefined
  private cuts = 0

  constructor(
    private readonly client: TransferClient,
    private readonly options: ClusterSourceOptions,
    private readonly retryPolicy: RetryPolicy,
  ) {}

  get isSnapshot(): boolean {
    return this.notSnapshotBecause === undefined
  }

  /** Takes a cut if possible, and returns the cut's time. Never rejects. */
  async open(): Promise<number | undefined> {
    const { cutter } = this.options
    this.cuts += 1
    if (typeof cutter === 'string') this.notSnapshotBecause ??= cutter
    else if (this.cuts > CUTS_MAX) this.notSnapshotBecause ??= `${CUTS_MAX} cuts were lost`
    else {
      this.cut = await cutter.takeCut().catch((error: Error) => {
        this.notSnapshotBecause ??= error.message
        return undefined
      })
    }
    return this.cut?.takenAtMs
  }

  async *batches(from: string | undefined): AsyncGenerator<ExportBatch, void> {
    let after = from
    while (this.cut !== undefined) {
      try {
        for await (const batch of this.cutBatches(this.cut, after)) {
          yield batch
          after = batch.after?.() ?? after
        }
        return
      } catch (error) {
        const { code, message } = error as CassioError
        const isFinal = code === undefined || code === 'CASSIO_CORRUPT'
        if (isFinal || this.options.signal.aborted) throw error
        await this.close()
        // Reading a cut needs a temporary file. If that file fails, fall back to a scan.
        if (code === 'CASSIO_STORAGE') this.notSnapshotBecause ??= message
        else {
          if (after !== undefined) this.notSnapshotBecause ??= `its cut was lost: ${message}`
          await this.open()
        }
      }
    }
    yield* this.scanBatches(after)
  }

  async close(): Promise<void> {
    await this.cut?.close()
    this.cut = undefined
  }

  private cutBatches(cut: Cut, after: string | undefined): AsyncIterable<ExportBatch> {
    const { prefix, cutter, keyspace = DEFAULT_KEYSPACE } = this.options
    const parts = readKeys(cut, (cutter as Exclude<Cutter, string>).scratch, {
      nowMs: cut.takenAtMs,
      keyspaceId: keyspaceByName(cut, keyspace)?.id,
      prefix: prefix === undefined ? undefined : keyBytes(prefix),
      afterKey: after === undefined ? undefined : Buffer.from(after, 'base64'),
    })
    return savedBatches(parts, (part) =>
      (part.type === 'keys' ? part.keys.at(-1)! : part).key.toString('base64'),
    )
  }

  private async *scanBatches(after: string | undefined): AsyncGenerator<ExportBatch, void> {
    const { client, retryPolicy } = this
    const { prefix, keyspace } = this.options
    // A keyspace's own consistency level may be too low to find all keys.
    const level = keyspace !== undefined && { consistency: 'QUORUM' as const }
    const request = { ...level, ...this.options.request }
    const partitions = 2 ** client.clusterMap().partitionBits
    const batchOf = (entry: StoredEntry): ExportBatch => ({
      entries: [entry],
      after: endsKey(entry) ? () => entry.key.toString('base64') : undefined,
      // The scan follows the order of partitions, which are about the same size.
      share: () => (client.where(entry.key).partition % partitions) / partitions,
    })
    this.hasScanned = true
    const entries = client.scan({
      ...request,
      valueEncoding: 'stored',
      keyEncoding: 'buffer',
      ...(prefix === undefined ? {} : { prefix }),
      ...(after === undefined ? {} : { after: Buffer.from(after, 'base64') }),
    })
    for await (const entry of entries) {
      if (!kindOfKey(entry.key).isExported) continue
      if (entry.collection !== undefined) {
        for await (const line of collectionLines(client, entry.key, request, retryPolicy)) {
          yield batchOf(line)
        }
      } else if (entry.error !== undefined) throw entry.error
      else yield batchOf({ ...entry, value: entry.value as StoredValue })
    }
  }
}
