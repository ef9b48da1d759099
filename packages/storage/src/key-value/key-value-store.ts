import type { Clock, Timers } from '@cassiopeia/env'
import { CELL_HEADER_BYTES, cellKeyLength, cellSize, keyHash } from '@cassiopeia/protocol'
import type { VerifyResult } from '../jobs/job'
import { cellPartition, type PartitionOf } from '../memtable/key-bytes'
import type { CellStore, StoreStats } from '../store'
import {
  type BatchOperation,
  type Bytes,
  checkOperation,
  checkSetOptions,
  type SetOptions,
} from './arguments'
import { CellEncoder, KeyScratch } from './cell-encoder'
import {
  ENTRIES,
  EntryIterator,
  type EntryShape,
  KEYS,
  type KeyValueEntry,
  VALUES,
} from './entry-iterator'
import { type KeyRange, parseRange } from './key-range'
import { MonotonicStamps } from './monotonic-stamps'
import { MultiGet } from './multi-get'
import { copyOfValue, PendingReads } from './pending-reads'
import { PendingWrites } from './pending-writes'
import { copyOfRange } from './write-bytes'

export type { BatchOperation, Bytes, SetOptions } from './arguments'
export type { EntryIterator, KeyValueEntry } from './entry-iterator'
export type { KeyRange } from './key-range'

export interface KeyValueParts {
  readonly clock: Clock
  /** Lets a long iteration or `getMany` pause for other work. */
  readonly timers?: Timers | undefined
  /** Maps a key's hash to its partition, 0 to `partitions` − 1. */
  readonly partitionOf: PartitionOf
  readonly partitions: number
}

const ALL: KeyRange = Object.freeze({})

/**
 * A durable, ordered map from bytes to bytes. It uses a `CellStore`, and must be its only writer.
 * Its helper modules:
 *
 * - `arguments` checks arguments.
 * - `cell-encoder`, `write-bytes` and `monotonic-stamps` encode keys and values as cells.
 * - `pending-writes`, `pending-reads` and `multi-get` hold the promises of running calls.
 * - `key-range`, `entry-page` and `entry-iterator` implement iteration.
 *
 * Keys have 1 to 65,535 bytes, values 0 to 16 MiB. A string stands for its UTF-8 bytes. Arguments
 * are copied before a call returns, and the caller owns the returned Buffers.
 *
 * Calls reject with a CassioError, whose `applied` says whether a write may have taken effect. Its
 * `code` is stable: CASSIO_KEY_TOO_LARGE, CASSIO_VALUE_TOO_LARGE, CASSIO_OVERLOADED (wait until
 * some writes are acknowledged), CASSIO_DISK_FULL, CASSIO_CORRUPT, CASSIO_STORAGE or CASSIO_CLOSED.
 * Other wrong arguments reject with a TypeError or RangeError. Synchronous methods throw instead.
 */
export class KeyValueStore {
  private readonly encoder: CellEncoder
  private readonly readKey = new KeyScratch()
  private readonly writes = new PendingWrites()
  private readonly valueReads: PendingReads<Buffer | undefined>
  private readonly presenceReads: PendingReads<boolean>

  constructor(
    private readonly cells: CellStore,
    private readonly parts: KeyValueParts,
  ) {
    this.encoder = new CellEncoder(new MonotonicStamps(cells.newestStamp()))
    this.valueReads = new PendingReads(parts.clock, (cell, at) => cell && copyOfValue(cell, at))
    this.presenceReads = new PendingReads(parts.clock, (cell) => cell !== undefined)
  }

  /**
   * Stores a value. Resolves once the value is visible, and as durable as the sync mode promises.
   */
  set(key: Bytes, value: Bytes, options?: SetOptions): Promise<void> {
    try {
      if (options !== undefined) checkSetOptions(options)
      const ttlMs = options?.ttlMs
      this.encoder.restart()
      this.encoder.addValue(key, value, ttlMs, this.parts.clock.wallMs())
      return this.give(1)
    } catch (error) {
      return Promise.reject(error)
    }
  }

  /** Removes the key's value, if there is one. */
  del(key: Bytes): Promise<void> {
    try {
      this.encoder.restart()
      this.encoder.addTombstone(key, this.parts.clock.wallMs())
      return this.give(1)
    } catch (error) {
      return Promise.reject(error)
    }
  }

  /**
   * Performs all operations or none. One wrong argument or refusal rejects the whole batch, and
   * after a crash either all of it is there or nothing. If several operations have the same key,
   * the last one wins.
   */
  batch(operations: readonly BatchOperation[]): Promise<void> {
    try {
      if (!Array.isArray(operations)) throw new TypeError('operations must be an array')
      this.encoder.restart()
      const wallMs = this.parts.clock.wallMs()
      for (let i = 0; i < operations.length; i += 1) this.encode(operations[i]!, wallMs)
      let written = Promise.resolve()
      const isRemoval = operations.every(({ type }) => type === 'del')
      const give = () => {
        if (operations.length > 0) written = this.give(operations.length)
      }
      const refusal = this.cells.group(this.encoder.end, give, isRemoval)
      if (refusal !== undefined) throw refusal
      return written
    } catch (error) {
      return Promise.reject(error)
    }
  }

  /** @returns a copy of the key's value, or undefined when there is none. */
  get(key: Bytes): Promise<Buffer | undefined> {
    return this.read(key, this.valueReads)
  }

  /** Like `get`, but blocks the event loop when a file must be read. */
  getSync(key: Bytes): Buffer | undefined {
    return this.readSync(key, this.valueReads)
  }

  /** Whether the key has a value. */
  has(key: Bytes): Promise<boolean> {
    return this.read(key, this.presenceReads)
  }

  /** Like `has`, but blocks the event loop when a file must be read. */
  hasSync(key: Bytes): boolean {
    return this.readSync(key, this.presenceReads)
  }

  /**
   * @returns the values in the order of the keys, undefined where there is none. Each key is read
   *   separately, so writes made meanwhile may be visible in some values and not in others.
   */
  async getMany(keys: readonly Bytes[]): Promise<(Buffer | undefined)[]> {
    if (!Array.isArray(keys)) throw new TypeError('keys must be an array')
    const copies: Buffer[] = []
    for (let i = 0; i < keys.length; i += 1) {
      const length = this.readKey.put(keys[i]!)
      copies.push(copyOfRange(this.readKey.buffer, 0, length))
    }
    return new MultiGet({ cells: this.cells, ...this.parts }, copies).run()
  }

  /**
   * The entries within `range`, ordered by partition, then by key bytes; with one partition that is
   * the order of keys. `reverse` gives the opposite order. This is not a snapshot: if an entry is
   * written meanwhile, either its old or its new version is returned.
   *
   * The caller owns the Buffers, but several may share one allocation of up to 512 KiB: copy any
   * that you keep for long.
   */
  entries(range: KeyRange = ALL): EntryIterator<KeyValueEntry> {
    return this.iterate(range, ENTRIES)
  }

  /** The keys only; see `entries`. */
  keys(range: KeyRange = ALL): EntryIterator<Buffer> {
    return this.iterate(range, KEYS)
  }

  /** The values only; see `entries`. */
  values(range: KeyRange = ALL): EntryIterator<Buffer> {
    return this.iterate(range, VALUES)
  }

  /** Writes memtables to tables. Not needed for durability, which the commit log provides. */
  flush(): Promise<void> {
    return this.cells.flush()
  }

  /** Flushes, then merges all tables, which frees the space of overwritten and removed values. */
  compact(): Promise<void> {
    return this.cells.compact()
  }

  /**
   * Makes `directory` a copy of the store as it is now, by hard links. The directory must be on the
   * same file system, and must be empty or not exist. The copy opens like any store.
   */
  snapshot(directory: string): Promise<void> {
    return this.cells.snapshot(directory)
  }

  /** Reads every table and checks every byte. Damage is reported, not thrown. */
  verify(): Promise<VerifyResult> {
    return this.cells.verify()
  }

  /** The version of the store's formats. A release that lacks this level cannot open the store. */
  get featureLevel(): number {
    return this.cells.featureLevel
  }

  stats(): StoreStats {
    return this.cells.stats()
  }

  /** Makes all writes durable and unlocks the directory. May be called twice. */
  close(): Promise<void> {
    return this.cells.close()
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close()
  }

  private encode(operation: BatchOperation, wallMs: number): void {
    checkOperation(operation)
    if (operation.type === 'del') this.encoder.addTombstone(operation.key, wallMs)
    else this.encoder.addValue(operation.key, operation.value, operation.ttlMs, wallMs)
  }

  /** Writes the `count` cells that the encoder holds to the `CellStore`. */
  private give(count: number): Promise<void> {
    const { cells, writes, parts } = this
    const { buffer, end } = this.encoder
    const token = writes.begin(count)
    for (let at = 0; at < end; at += cellSize(buffer, at)) {
      const keyAt = at + CELL_HEADER_BYTES
      const hash = keyHash(buffer, keyAt, keyAt + cellKeyLength(buffer, at))
      cells.write(
        buffer,
        at,
        cellPartition(parts.partitionOf, hash, buffer, at),
        hash,
        writes,
        token,
      )
    }
    return writes.promise(token)
  }

  private read<Answer>(key: Bytes, table: PendingReads<Answer>): Promise<Answer> {
    try {
      const length = this.readKey.put(key)
      const { buffer } = this.readKey
      const hash = keyHash(buffer, 0, length)
      const token = table.begin()
      const partition = this.parts.partitionOf(hash, buffer, 0, length)
      this.cells.read(buffer, 0, length, partition, hash, table, token)
      return table.promise(token)
    } catch (error) {
      return Promise.reject(error)
    }
  }

  private readSync<Answer>(key: Bytes, table: PendingReads<Answer>): Answer {
    const length = this.readKey.put(key)
    const { buffer } = this.readKey
    const hash = keyHash(buffer, 0, length)
    const token = table.begin()
    const partition = this.parts.partitionOf(hash, buffer, 0, length)
    this.cells.readSync(buffer, 0, length, partition, hash, table, token)
    return table.takeAnswer(token)
  }

  private iterate<Item>(range: KeyRange, shape: EntryShape<Item>): EntryIterator<Item> {
    const span = parseRange(range, this.parts.partitions)
    return new EntryIterator(this.cells, this.parts, span, shape)
  }
}
