/**
 * Reads and writes one table of one cluster.
 *
 * Ranges are read in pages, and any node continues from a page's state. The size of pages follows
 * the memory that rows take. After a timeout, an overload or a read that met too many tombstones,
 * the same page is asked for again with half the rows, on the next node and after a growing pause.
 */
import {
  CqlError,
  CqlErrorCode,
  type CqlLevel,
  type CqlPorts,
  type CqlSession,
  integerValue,
  loadClient,
  type Value,
} from '@cassiopeia/cql'
import { RetryPolicy, sleep } from '@cassiopeia/env'
import type { Write } from './record-writes'
import { bytesOf, type RecordKey, type RecordReader, type TableRecord } from './records'

/** A cluster, and the consistency level for its reads and writes. */
export interface Side {
  readonly session: CqlSession
  readonly level: CqlLevel
}

/** Both tokens are included. */
export interface TokenRange {
  readonly first: bigint
  readonly last: bigint
}

export interface Page {
  readonly records: readonly TableRecord[]
  readonly bytes: number
  /** When the page was asked for, on the monotonic clock. */
  readonly askedMs: number
  /** Undefined after the last page. */
  readonly next: PageCursor | undefined
}

export interface PageCursor {
  readonly state: Buffer
  readonly last: RecordKey | undefined
}

/** The size of rows is unknown at first, and a row may have megabytes. */
const PAGE_ROWS_FIRST = 32
const PAGE_ROWS_MAX = 2_000
/**
 * The memory that a page's rows may take. Its records take about as much again, and V8 lets the
 * heap grow to four times what is in use, so this largely decides the size of the process.
 */
const PAGE_MEMORY_BYTES = 1024 * 1024
/** Each value has a length in the frame and a slot in its row, also if it is null. */
const SLOT_BYTES = 12
/** The size of a `Buffer` object. It is many times that of a number, a timestamp or a TTL. */
const BUFFER_OBJECT_BYTES = 100
/** A batch is one mutation, which may have 4 MiB. */
const BATCH_BYTES_MAX = 2 * 1024 * 1024
const BATCH_WRITES_MAX = 2_000
/** Roughly what a value costs in a mutation, beside its bytes. */
const VALUE_OVERHEAD_BYTES = 8

export class TableSide {
  private pageRows = PAGE_ROWS_FIRST
  /** Pages grow slowly once one has failed. */
  private growth = 2

  constructor(
    private readonly ports: CqlPorts,
    private readonly side: Side,
    private readonly reader: RecordReader,
    private readonly signal: AbortSignal,
  ) {}

  /** @param range Undefined for the whole table. */
  readPage(range: TokenRange | undefined, cursor: PageCursor | undefined): Promise<Page> {
    const { reader, ports } = this
    const { session, level } = this.side
    const text = range === undefined ? reader.selectAll : reader.selectRange
    const values = range === undefined ? [] : [range.first, range.last].map(tokenValue)
    const read = async (): Promise<Page> => {
      const [askedMs, readMs] = [ports.clock.monotonicMs(), ports.clock.wallMs()]
      const pageSize = this.pageRows
      try {
        const options = { level, pageSize, pagingState: cursor?.state }
        const { rows, pagingState: state } = await session.execute(text, values, options)
        const records = reader.recordsOf(rows, readMs, cursor?.last)
        const bytes = records.reduce((sum, record) => sum + bytesOf(record), 0)
        const memoryBytes = memoryOf(rows)
        if (rows.length >= pageSize || memoryBytes > PAGE_MEMORY_BYTES) {
          const fitting = (rows.length * PAGE_MEMORY_BYTES) / memoryBytes
          this.pageRows = Math.ceil(Math.min(pageSize * this.growth, fitting, PAGE_ROWS_MAX))
        }
        const next = state && { state, last: records.at(-1) ?? cursor?.last }
        return { records, bytes, askedMs, next }
      } catch (error) {
        if (isTooMuch(error)) this.shrinkPages(pageSize)
        throw error
      }
    }
    return this.retrying(mayPassForRead).run(read)
  }

  shrinkPages(from: number): void {
    this.pageRows = Math.min(this.pageRows, Math.ceil(from / 2))
    this.growth = 1.05
  }

  readRecord(key: RecordKey, level = this.side.level): Promise<TableRecord | undefined> {
    const { reader } = this
    return this.retrying(mayPassForRead).run(async () => {
      const readMs = this.ports.clock.wallMs()
      const options = { level, token: key.token }
      const { rows } = await this.side.session.execute(reader.selectOne(key), key.key, options)
      return reader.recordsOf(rows, readMs).find(({ isStatic }) => isStatic === key.isStatic)
    })
  }

  /** Runs statements of one CQL partition in their order. Repeats nothing. */
  async write(token: bigint, writes: readonly Write[]): Promise<void> {
    const { session, level } = this.side
    const type = this.reader.table.hasCounters ? 'counter' : 'unlogged'
    for (const batch of batchesOf(writes)) {
      if (batch.length > 1) await session.batch(type, batch, { level, token })
      else await session.execute(batch[0]!.text, batch[0]!.values, { level, token })
    }
  }

  retrying(mayPass?: (error: unknown) => boolean): RetryPolicy {
    return retryPolicyOf(this.ports, this.signal, mayPass)
  }
}

/** Returns a policy that gives up when nothing has succeeded for a minute. */
export function retryPolicyOf(
  { clock, timers }: CqlPorts,
  signal: AbortSignal,
  mayPass: (error: unknown) => boolean = loadClient().mayPass,
): RetryPolicy {
  const retryClock = { nowMs: () => clock.monotonicMs(), pause: sleep.bind(undefined, timers) }
  return new RetryPolicy(retryClock, (error) => !signal.aborted && mayPass(error))
}

/** Unlike records, rows have all that was sent: nulls, times, and the static values in each row. */
export function memoryOf(rows: readonly (readonly Value[])[]): number {
  let bytes = 0
  for (const row of rows) {
    bytes += row.length * SLOT_BYTES
    for (const value of row) if (value !== null) bytes += BUFFER_OBJECT_BYTES + value.length
  }
  return bytes
}

function* batchesOf(writes: readonly Write[]): Generator<readonly Write[]> {
  let [from, bytes] = [0, 0]
  for (const [at, { values }] of writes.entries()) {
    let size = 0
    for (const value of values) size += VALUE_OVERHEAD_BYTES + (value?.length ?? 0)
    if (at > from && (bytes + size > BATCH_BYTES_MAX || at - from === BATCH_WRITES_MAX)) {
      yield writes.slice(from, at)
      from = at
      bytes = 0
    }
    bytes += size
  }
  if (from < writes.length) yield writes.slice(from)
}

function tokenValue(token: bigint): Buffer {
  return integerValue(token, 8)
}

/** Cassandra fails a read that meets too many tombstones, or too many bytes. */
export function mayPassForRead(error: unknown): boolean {
  const isFailure = error instanceof CqlError && error.code === CqlErrorCode.readFailure
  return isFailure || loadClient().mayPass(error)
}

function isTooMuch(error: unknown): boolean {
  if (error instanceof loadClient().CqlConnectionError) return error.wasSent
  const { readTimeout, readFailure, overloaded } = CqlErrorCode
  const codes: readonly CqlErrorCode[] = [readTimeout, readFailure, overloaded]
  return error instanceof CqlError && codes.includes(error.code)
}
