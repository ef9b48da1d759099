/**
 * Inserts the rows of a file.
 *
 * 1. Rows are read in blocks. The rows of one partition within a block become batches.
 * 2. A partition has one batch in flight at a time, and each attempt takes new, rising timestamps.
 *    So the last of several lines with one key wins, also against an attempt that arrives late.
 *    Repeating a timestamp could let a faulty line beat its correction.
 * 3. Timestamps follow a node's clock, so a wrong clock on this machine hides no later write.
 * 4. A checkpoint covers only blocks that are written whole. A resumed run repeats the others.
 *    The checksum is that of the values, so options may change if earlier rows stay the same.
 */
import { InFlightCalls } from '@cassiopeia/backup'
import {
  type BoundValue,
  CqlError,
  CqlErrorCode,
  integerValue,
  joinParts,
  quoteName,
} from '@cassiopeia/cql'
import { invalid } from '@cassiopeia/protocol'
import { RequestWindow } from '../cassandra/request-window'
import { retryPolicyOf } from '../cassandra/table-side'
import { KeySet } from '../common/key-set'
import { type BadLines, unlessBad } from '../formats/bad-lines'
import { type CheckpointFile, type ImportCheckpoint, ImportChecksums } from '../import/checkpoint'
import { PartialImportError } from '../import/run-import'
import type { FileRow } from './csv-rows'
import {
  type FileColumn,
  hasOnlyStatics,
  isKey,
  type TableTransfer,
  tokenOfRow,
} from './find-table'
import type { RowSource } from './read-rows'
import { located } from './read-value'

const BLOCK_ROWS = 512
const BLOCK_BYTES = 1024 * 1024
const BATCH_ROWS = 256
/** A row may have 16 MiB, but a write only 4. Each value above this size has a write of its own. */
const BATCH_BYTES = 128 * 1024
const REQUESTS_MIN = 2
const REQUESTS_MAX = 128

export interface RowImportOptions {
  readonly isDry: boolean
  readonly badLines?: BadLines | undefined
  readonly ttlSeconds: number | undefined
  readonly state: CheckpointFile | undefined
  /** What an interrupted run has imported. */
  readonly skip: ImportCheckpoint | undefined
}

export interface RowImportTotals {
  rows: number
  bytes: number
  skipped: number
  /** The rows with the primary key of an earlier row, and the first such place. */
  repeated: number
  firstRepeated?: string
  isComplete: boolean
}

interface Batch {
  readonly token: bigint
  readonly inserts: { readonly text: string; readonly values: BoundValue[]; place: string }[]
  bytes: number
}

/** @throws PartialImportError if rows may have been written before the error. */
export async function importRows(
  transfer: TableTransfer,
  source: RowSource,
  { isDry, ttlSeconds, state, skip, badLines }: RowImportOptions,
): Promise<RowImportTotals> {
  const { table, signal, onProgress } = transfer
  if (table.columns.some(({ type }) => type.kind === 'counter')) {
    const advice = 'Copy it with cassio backup and cassio restore, or import into bigint columns.'
    throw invalid(`${table.name} has counters, which a repeated write would count twice`, advice)
  }
  const writer = new RowWriter(transfer, ttlSeconds, isDry)
  await writer.prepare()
  const { calls, totals } = writer
  const sums = new ImportChecksums()
  const checkpoint = () => sums.checkpointAt(calls.doneUpTo)
  const skipped = skip?.done ?? 0
  const changed = () =>
    invalid(
      `the first ${skipped} rows have changed, or are read differently now`,
      'Start again without --resume.',
    )
  let [count, blockBytes] = [0, 0]
  try {
    for await (const row of source.rows) {
      signal.throwIfAborted()
      const [bytes] = unlessBad(badLines, () => writer.add(row, count < skipped))
      if (bytes === undefined) continue
      sums.add(bytes, '', undefined)
      if (++count === skipped && !sums.agreesWith(skip!)) throw changed()
      if (count <= skipped) {
        calls.skip(count)
        continue
      }
      blockBytes += bytes.length
      if (count % BLOCK_ROWS !== 0 && blockBytes < BLOCK_BYTES) continue
      await writer.flush(count)
      blockBytes = 0
      await state?.update(checkpoint)
      onProgress(() => ({ keys: count, bytes: totals.bytes, share: source.share() }))
    }
    if (count < skipped) throw changed()
    await writer.flush(count)
    await calls.settled()
  } catch (error) {
    await calls.settled().catch(() => {})
    await state?.save(checkpoint())
    const rows = Math.max(0, calls.doneUpTo - skipped)
    if (signal.aborted) return { ...totals, rows, skipped, isComplete: false }
    throw writer.hasSent ? new PartialImportError(error, { keys: rows, skipped }) : error
  }
  await state?.remove()
  return { ...totals, rows: count - skipped, skipped, isComplete: true }
}

class RowWriter {
  readonly calls: InFlightCalls
  readonly totals: Pick<RowImportTotals, 'bytes' | 'repeated' | 'firstRepeated'> = {
    bytes: 0,
    repeated: 0,
  }
  hasSent = false
  private readonly window: RequestWindow
  private readonly keys = new KeySet()
  private readonly rowInsert: Insert
  private readonly staticInsert: Insert
  /** The batches of the present block, and the last of them for each partition. */
  private readonly batches: Batch[] = []
  private readonly open = new Map<bigint, Batch>()
  private blockRows = 0
  private previous: readonly BoundValue[] = []
  /** A node's time minus the monotonic clock. */
  private offsetMs = 0
  private lastMicros = 0

  constructor(
    private readonly transfer: TableTransfer,
    ttlSeconds: number | undefined,
    private readonly isDry: boolean,
  ) {
    const { ports, signal, table } = transfer
    this.calls = new InFlightCalls(retryPolicyOf(ports, signal), REQUESTS_MAX)
    this.window = new RequestWindow(ports.clock, REQUESTS_MIN, REQUESTS_MAX)
    const using = `USING ${ttlSeconds === undefined ? '' : `TTL ${ttlSeconds} AND `}TIMESTAMP ?`
    const insertOf = (has: Insert['has']): Insert => {
      const names = table.columns.filter(has).map(({ name }) => quoteName(name))
      const text = `INSERT INTO ${table.name} (${names}) VALUES (${names.map(() => '?')}) ${using}`
      return { text, has, keyLength: table.columns.filter(has).filter(isKey).length }
    }
    this.rowInsert = insertOf(() => true)
    this.staticInsert = insertOf(({ kind }) => kind === 'partition_key' || kind === 'static')
  }

  /** Fails for a view, and reads a node's clock. */
  async prepare(): Promise<void> {
    const { session, ports } = this.transfer
    const options = { isIdempotent: true }
    await session.prepare(this.rowInsert.text, options)
    const now = 'SELECT toUnixTimestamp(now()) FROM system.local'
    const { rows } = await session.query(now, [], options)
    this.offsetMs = Number(rows[0]![0]!.readBigInt64BE()) - ports.clock.monotonicMs()
  }

  /** Adds a row to the block, unless it `isDone`. @returns its values, serialized. */
  add({ place, values: read }: FileRow, isDone: boolean): Buffer {
    const { table } = this.transfer
    const { columns } = table
    try {
      const all = read()
      const { text, has, keyLength } = hasOnlyStatics(columns, all)
        ? this.staticInsert
        : this.rowInsert
      const values = this.withoutSameStatics(all).filter((_, at) => has(columns[at]!))
      const key = values.slice(0, keyLength)
      const missing = columns[key.findIndex((value) => !value)]
      if (missing) throw invalid(`${missing.name} is a part of the primary key, but has no value`)
      if (this.keys.add(joinParts(key as Buffer[])) === undefined) {
        this.totals.repeated++
        this.totals.firstRepeated ??= place
      }
      const bytes = joinParts(all.filter((value) => value !== undefined))
      if (isDone) return bytes
      const token = tokenOfRow(table, all)
      for (let at = keyLength; at < values.length; at++) {
        if ((values[at]?.length ?? 0) <= BATCH_BYTES) continue
        const alone = values.map((value, i) => (i < keyLength || i === at ? value : undefined))
        this.append(token, { text, values: alone, place })
        values[at] = undefined
      }
      this.append(token, { text, values, place })
      this.blockRows++
      return bytes
    } catch (error) {
      throw located(place, error)
    }
  }

  /** Starts the batches of the block that ends with row number `count`. */
  async flush(count: number): Promise<void> {
    const { calls } = this
    const first = count - this.blockRows + 1
    this.blockRows = 0
    this.open.clear()
    for (const batch of this.batches.splice(0)) {
      if (this.isDry) break
      const id = String(batch.token)
      await calls.untilMayStart(id)
      this.hasSent = true
      calls.start(id, first, batch.bytes, () => this.window.run(() => this.send(batch)))
    }
    calls.skip(count)
  }

  /** A file repeats the static values in each row of a partition. They are written only once. */
  private withoutSameStatics(values: BoundValue[]): BoundValue[] {
    const { columns } = this.transfer.table
    const previous = this.previous
    this.previous = values
    const isSame = (at: number) =>
      values[at] === previous[at] || (values[at] && previous[at]?.equals(values[at]))
    if (columns.some(({ kind }, at) => kind === 'partition_key' && !isSame(at))) return values
    return values.map((value, at) =>
      columns[at]!.kind === 'static' && isSame(at) ? undefined : value,
    )
  }

  private append(token: bigint, insert: Batch['inserts'][number]): void {
    const bytes = insert.values.reduce((sum, value) => sum + (value?.length ?? 0), 0)
    let batch = this.open.get(token)
    if (!batch || batch.inserts.length === BATCH_ROWS || batch.bytes + bytes > BATCH_BYTES) {
      batch = { token, inserts: [], bytes: 0 }
      this.open.set(token, batch)
      this.batches.push(batch)
    }
    batch.inserts.push(insert)
    batch.bytes += bytes
    this.totals.bytes += bytes
  }

  private async send({ token, inserts }: Pick<Batch, 'token' | 'inserts'>): Promise<void> {
    const { session, level, ports } = this.transfer
    const nowMicros = Math.floor((ports.clock.monotonicMs() + this.offsetMs) * 1000)
    const items = inserts.map(({ text, values }) => {
      this.lastMicros = Math.max(this.lastMicros + 1, nowMicros)
      return { text, values: [...values, integerValue(BigInt(this.lastMicros), 8)] }
    })
    try {
      if (items.length > 1) await session.batch('unlogged', items, { level, token })
      else await session.execute(items[0]!.text, items[0]!.values, { level, token })
    } catch (error) {
      if (!(error instanceof CqlError) || error.code !== CqlErrorCode.invalid) throw error
      if (items.length === 1) throw located(inserts[0]!.place, error)
      // Find the line that the node refuses.
      for (const insert of inserts) await this.send({ token, inserts: [insert] })
    }
  }
}

interface Insert {
  readonly text: string
  readonly has: (column: FileColumn) => boolean
  readonly keyLength: number
}
