import { postingsOf, WILDCARD } from '@cassiopeia/cql'
import type { Timers } from '@cassiopeia/env'
import type { Postings } from '@cassiopeia/kv'
import {
  type CallToken,
  CELL_HEADER_BYTES,
  CELL_STAMP_AT,
  CellFlag,
  COLOCATED_TABLE_AT,
  cellBytes,
  cellKeyLength,
  cellSize,
  cellValue,
  compareStamps,
  copyBytes,
  cqlPrefixBytes,
  isTombstone,
  type KeyHash,
  keyHash,
  type Offset,
  type Partition,
  RESERVED_BYTE,
  readUint32,
  STAMP_BYTES,
  SWEPT_FLAG,
  setCellKeyLength,
  setCellSize,
  ValueKind,
  writeCell,
} from '@cassiopeia/protocol'
import type { CellStore, WriteSink } from '@cassiopeia/storage'
import type { StoredIndex } from './stored-index'

/** A posting shares the outcome of its group's other cell. */
const UNHEARD: WriteSink = Object.freeze({ ignoresNewer: true, onWritten() {}, onWriteFailed() {} })
/** `writeFor` commits about this many postings at a time, which takes a few milliseconds. */
const GROUP_POSTINGS = 1_024
const NOTHING = Buffer.alloc(0)

/**
 * Writes the cells of local partitions. It keeps the rule that queries rest on: **a replica that
 * stores a cell stores that cell's postings in the same commit, or before.**
 *
 * Each local cell gets a *local stamp*, which is above all earlier ones. Under its cell's stamp, a
 * posting could lose to the tombstone of an earlier posting with the same key.
 */
export class PostingWriter implements Postings {
  additions = 0
  private readonly byTable = new Map<number, readonly StoredIndex[]>()
  private readonly stamp = Buffer.alloc(STAMP_BYTES)
  private scratch = Buffer.alloc(1_024)

  constructor(
    private readonly store: CellStore,
    private readonly timers: Timers,
  ) {
    this.takeStamp()
  }

  /** From now on, written cells get their postings in this index. */
  add(index: StoredIndex): void {
    const { number } = index.definition.table
    this.byTable.set(number, [...(this.byTable.get(number) ?? []), index])
    this.additions += 1
  }

  remove(index: StoredIndex): void {
    const { number } = index.definition.table
    const others = this.byTable.get(number)?.filter((each) => each !== index) ?? []
    if (others.length > 0) this.byTable.set(number, others)
    else this.byTable.delete(number)
  }

  indexesOf(cell: Buffer, at: Offset): readonly StoredIndex[] | undefined {
    const keyAt = at + CELL_HEADER_BYTES
    if (cell[keyAt] !== RESERVED_BYTE || this.byTable.size === 0) return undefined
    const indexes = this.byTable.get(readUint32(cell, keyAt + COLOCATED_TABLE_AT))
    const isRow = indexes && cqlPrefixBytes(cell, keyAt, keyAt + cellKeyLength(cell, at)) > 0
    return isRow ? indexes : undefined
  }

  write(
    cells: Buffer,
    at: Offset,
    partition: Partition,
    hash: KeyHash,
    sink: WriteSink,
    token: CallToken,
  ): void {
    const size = cellSize(cells, at)
    const cell = size === cells.length ? cells : cells.subarray(at, at + size)
    const give = () => {
      // The cell comes first, because it may lie in the store's reserved memory.
      this.store.write(cells, at, partition, hash, sink, token)
      for (const index of this.indexesOf(cell, 0)!) this.post(index, cell, UNHEARD)
    }
    const refusal = this.store.group(size, give, isTombstone(cell, 0))
    if (refusal !== undefined) this.timers.soon(() => sink.onWriteFailed(token, refusal))
  }

  /** Stores the postings of cells without the cells, by default for all indexes. */
  async writeFor(cells: readonly Buffer[], only?: StoredIndex): Promise<void> {
    this.takeStamp()
    for (let next = 0; next < cells.length; ) {
      await this.commit(false, (sink) => {
        let count = 0
        while (next < cells.length && count < GROUP_POSTINGS) {
          const cell = cells[next++]!
          for (const index of this.indexesOf(cell, 0) ?? []) {
            if (index === (only ?? index)) count += this.post(index, cell, sink)
          }
        }
        return count
      })
    }
  }

  /** Stores the same value under some keys of a local partition, or else tombstones. */
  put(
    partition: Partition,
    keys: readonly Buffer[],
    value: Buffer | undefined,
    stamp: Buffer = this.takeStamp(),
  ): Promise<void> {
    return this.commit(value === undefined, (sink) => {
      for (const key of keys) {
        const cell = Buffer.allocUnsafe(cellBytes(key.length, value?.length ?? 0))
        writeCell(cell, 0, key, value ?? NOTHING, value ? 0 : CellFlag.tombstone, ValueKind.bytes)
        cell.set(stamp, CELL_STAMP_AT)
        this.store.write(cell, 0, partition, keyHash(key, 0, key.length), sink, 0)
      }
      return keys.length
    })
  }

  /** Returns a new local stamp. It is recent, since old stamps in a memtable delay all purges. */
  takeStamp(): Buffer {
    this.advance(this.store.newestStamp() ?? this.stamp, 0)
    return Buffer.from(this.stamp)
  }

  private advance(seen: Buffer, at: Offset): void {
    const { stamp } = this
    if (compareStamps(seen, at, stamp, 0) > 0) copyBytes(seen, at, at + STAMP_BYTES, stamp, 0)
    for (let byte = STAMP_BYTES - 1; byte >= 0; byte -= 1) {
      stamp[byte]! += 1
      if (stamp[byte] !== 0) return
    }
  }

  /** @param give Writes cells, and returns their number. They are one group with one outcome. */
  private commit(isRemoval: boolean, give: (sink: WriteSink) => number): Promise<void> {
    return new Promise((resolve, reject) => {
      const sink: WriteSink = {
        ignoresNewer: true,
        onWritten: () => resolve(),
        onWriteFailed: (_, error) => reject(error),
      }
      const refusal = this.store.group(1, () => give(sink) > 0 || resolve(), isRemoval)
      if (refusal !== undefined) reject(refusal)
    })
  }

  /** Passes a cell's postings to the store, and returns their number. */
  private post(index: StoredIndex, cell: Buffer, sink: WriteSink): number {
    const { prefix, partition } = index
    const postings = postingsOf(index.definition, index.limits, cell)
    index.changes += Math.max(1, postings.length)
    if (postings.length === 0) index.isSwept ||= (cellValue(cell, 0)[1]! & SWEPT_FLAG) !== 0
    for (const { term, row, value = NOTHING } of postings) {
      const rowAt = CELL_HEADER_BYTES + prefix.length + term.length
      const keyEnd = rowAt + row.length + 1
      const size = keyEnd + value.length
      if (size > this.scratch.length) this.scratch = Buffer.alloc(2 * size)
      const posting = this.scratch
      this.advance(cell, CELL_STAMP_AT)
      setCellSize(posting, 0, size)
      setCellKeyLength(posting, 0, keyEnd - CELL_HEADER_BYTES)
      copyBytes(this.stamp, 0, STAMP_BYTES, posting, CELL_STAMP_AT)
      copyBytes(prefix, 0, prefix.length, posting, CELL_HEADER_BYTES)
      copyBytes(term, 0, term.length, posting, rowAt - term.length)
      copyBytes(row, 0, row.length, posting, rowAt)
      posting[keyEnd - 1] = term.length
      copyBytes(value, 0, value.length, posting, keyEnd)
      this.store.write(posting, 0, partition, keyHash(posting, CELL_HEADER_BYTES, keyEnd), sink, 0)
      index.bytes += size
      index.observer?.onPosted(posting, 0)
      if (term === WILDCARD) index.hasWildcards = true
    }
    return postings.length
  }
}
