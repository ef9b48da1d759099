import {
  type CallToken,
  CassioError,
  CELL_HEADER_BYTES,
  CELL_STAMP_AT,
  cellKeyLength,
  isLocalPartition,
  type KeyHash,
  type Offset,
  type Partition,
  reconcile,
  stampMs,
} from '@cassiopeia/protocol'
import { NO_SLOT, PREFETCH_MAX } from '../../memtable/memtable'
import type { CellObserver, ReadSink, WriteSink } from '../../store'
import type { MemtableWithLog } from '../memtable-with-log'
import type { CellCache } from '../read/cell-cache'
import type { Reader } from '../read/reader'
import type { Batch } from './batch'

export interface ApplyParts {
  readonly reader: Reader
  readonly cells: CellCache
  readonly newer: NewerLookups
  observer: CellObserver | undefined
}

/**
 * Applies a batch of writes to the memtable once the log has the batch. This makes the cells
 * visible, and calls their sinks (the writers' callbacks) in arrival order. If a table or another
 * memtable may have a newer version of a cell, `newer` checks that and calls the sink later.
 */
export function applyBatch(batch: Batch, mem: MemtableWithLog, parts: ApplyParts): void {
  const { reader, cells, newer } = parts
  const { memtable, arena } = mem
  const floorMs = reader.newestMsOutside(mem)
  while (batch.answered < batch.count) {
    const index = batch.answered
    if (index % PREFETCH_MAX === 0) {
      memtable.prefetch(batch.hashes, index, Math.min(index + PREFETCH_MAX, batch.count))
    }
    const chunk = batch.chunks[index]!
    const offset = batch.offsets[index]!
    const hash = batch.hashes[index]!
    const partition = batch.partitions[index]!
    const { keys } = memtable
    const newerSlot = memtable.apply(hash, partition, chunk, offset)
    // Evict the key from the cache. If the memtable already had the key, it cannot be cached.
    if (memtable.keys > keys) cells.forget(hash)
    if (parts.observer !== undefined && !isLocalPartition(partition)) {
      parts.observer.onVisible(arena.buffers[chunk]!, offset, partition)
    }
    const sink = batch.sinks[index]!
    const token = batch.tokens[index]!
    batch.answered = index + 1
    const isNewest = newerSlot === NO_SLOT
    const cell = isNewest ? arena.buffers[chunk]! : memtable.cellOf(newerSlot)
    const at = isNewest ? offset : memtable.offsetOf(newerSlot)
    const isOld = stampMs(cell, at + CELL_STAMP_AT) <= floorMs
    if (isOld && sink.ignoresNewer !== true) {
      newer.check(cell, at, partition, hash, mem, isNewest, sink, token)
    } else if (isNewest) sink.onWritten(token, undefined, 0)
    else sink.onWritten(token, cell, at)
  }
}

/**
 * Checks whether another memtable or a table has a newer version of a written cell, when the cell's
 * stamp does not rule that out. This is rare, because stamps rise with time, so allocating an
 * object for each check is affordable.
 */
export class NewerLookups implements ReadSink {
  private readonly waiting = new Map<number, WaitingWrite>()
  private nextToken = 0
  private whenIdle: (() => void)[] = []

  constructor(private readonly reader: Reader) {}

  check(
    cell: Buffer,
    at: Offset,
    partition: Partition,
    hash: KeyHash,
    mem: MemtableWithLog,
    isOwn: boolean,
    sink: WriteSink,
    token: CallToken,
  ): void {
    const ownToken = this.nextToken
    this.nextToken += 1
    // Keep the cell's memory valid, even if its memtable is flushed before the answer.
    mem.retain()
    this.waiting.set(ownToken, { cell, at, mem, isOwn, sink, token })
    const keyFrom = at + CELL_HEADER_BYTES
    const keyTo = keyFrom + cellKeyLength(cell, at)
    this.reader.readNewer(cell, at, keyFrom, keyTo, partition, hash, mem, this, ownToken)
  }

  idle(): Promise<void> {
    if (this.waiting.size === 0) return Promise.resolve()
    return new Promise((resolve) => this.whenIdle.push(resolve))
  }

  onRead(ownToken: number, newest: Buffer | undefined, newestAt: Offset): void {
    const { cell, at, mem, isOwn, sink, token } = this.take(ownToken)
    const isSame = newest !== undefined && reconcile(newest, newestAt, cell, at) === 0
    if (isSame && isOwn) sink.onWritten(token, undefined, 0)
    else sink.onWritten(token, newest, newestAt)
    mem.release()
  }

  onReadFailed(ownToken: number, error: CassioError): void {
    const { mem, sink, token } = this.take(ownToken)
    // The cell is durable, but a newer version may exist.
    const what = `written, but a newer version cannot be ruled out: ${error.message}`
    sink.onWriteFailed(token, new CassioError(error.code, what, { applied: 'unknown' }))
    mem.release()
  }

  private take(ownToken: number): WaitingWrite {
    const waiting = this.waiting.get(ownToken)!
    this.waiting.delete(ownToken)
    if (this.waiting.size === 0) {
      const whenIdle = this.whenIdle
      this.whenIdle = []
      for (const resolve of whenIdle) resolve()
    }
    return waiting
  }
}

interface WaitingWrite {
  readonly cell: Buffer
  readonly at: Offset
  readonly mem: MemtableWithLog
  /** Whether `cell` is the written cell, and not a newer one from the same memtable. */
  readonly isOwn: boolean
  readonly sink: WriteSink
  readonly token: CallToken
}
