import { type Clock, nextTurn, type Timers } from '@cassiopeia/env'
import { type CassioError, keyHash } from '@cassiopeia/protocol'
import type { PartitionOf } from '../memtable/key-bytes'
import type { CellStore, ReadSink } from '../store'
import { copyOfValue, isLive } from './pending-reads'

/** How many reads of one `getMany` may wait for the disk at the same time. */
const READS_WAITING_MAX = 64
/** A `getMany` yields to the event loop after this many reads, as an iteration does. */
const TURN_READS = 4_096

export interface MultiGetParts {
  readonly cells: CellStore
  readonly clock: Clock
  readonly timers?: Timers | undefined
  readonly partitionOf: PartitionOf
}

/** Reads many keys, for one call. The store identifies each read by a token: the key's index. */
export class MultiGet implements ReadSink {
  private readonly values: (Buffer | undefined)[]
  private next = 0
  /** The reads before this index belong to the current turn. */
  private end = 0
  private waiting = 0
  /** Whether `give`, which starts reads, is running. `give` must not be called recursively. */
  private isGiving = false
  private resolve!: () => void
  private reject!: (error: unknown) => void

  constructor(
    private readonly parts: MultiGetParts,
    private readonly keys: readonly Buffer[],
  ) {
    this.values = new Array(keys.length)
  }

  async run(): Promise<(Buffer | undefined)[]> {
    const { timers } = this.parts
    while (this.end < this.keys.length) {
      if (this.end > 0 && timers !== undefined) await nextTurn(timers)
      this.end = Math.min(this.end + TURN_READS, this.keys.length)
      await new Promise<void>((resolve, reject) => {
        this.resolve = resolve
        this.reject = reject
        this.give()
      })
    }
    return this.values
  }

  onRead(token: number, cell: Buffer | undefined, at: number): void {
    const isThere = cell !== undefined && isLive(cell, at, this.parts.clock)
    this.values[token] = isThere ? copyOfValue(cell, at) : undefined
    this.waiting -= 1
    if (!this.isGiving) this.give()
  }

  onReadFailed(_token: number, error: CassioError): void {
    this.next = this.keys.length
    this.reject(error)
  }

  /** Starts reads until too many wait for the disk. Reads from memory are answered immediately. */
  private give(): void {
    this.isGiving = true
    const { cells, partitionOf } = this.parts
    while (this.next < this.end && this.waiting < READS_WAITING_MAX) {
      const token = this.next
      const key = this.keys[token]!
      const hash = keyHash(key, 0, key.length)
      this.next += 1
      this.waiting += 1
      cells.read(key, 0, key.length, partitionOf(hash, key, 0, key.length), hash, this, token)
    }
    this.isGiving = false
    if (this.waiting === 0) this.resolve()
  }
}
