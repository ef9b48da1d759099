import type { CellStore } from '@cassiopeia/storage'

/** A connection that sends values directly from the store's memory. */
export interface LentMemoryHolder {
  /** Bytes that the connection has to send, and that the operating system has not taken yet. */
  readonly outputBytes: number
}

type Lender = Pick<CellStore, 'lend' | 'takeBack'>

/** When lent memory is at its limit, up to this many holders are checked for memory to free. */
const CHECKS_MAX = 4

/**
 * Limits the memory that the store has lent to connections, which send values from it without a
 * copy. The store lends whole pieces. A piece cannot be freed before all of its values have been
 * sent, so its whole size counts. Beyond the limit, values are copied. Pure.
 */
export class LentMemory {
  /** The size of all pieces that have holders. */
  bytes = 0
  /** How many holders each piece has. */
  private readonly pieces = new Map<ArrayBufferLike, number>()
  private readonly holders = new Map<LentMemoryHolder, Set<ArrayBufferLike>>()

  constructor(private readonly bytesMax: number) {}

  /**
   * Borrows the memory of a cell that `store` has returned just now.
   * @returns whether the holder may refer to the cell until `settle`.
   */
  hold(holder: LentMemoryHolder, cell: Buffer, store: Lender): boolean {
    const memory = cell.buffer
    const own = this.holders.get(holder)
    if (own?.has(memory) === true) return true
    const users = this.pieces.get(memory) ?? 0
    if (users === 0) {
      if (this.bytes + memory.byteLength > this.bytesMax) this.settleIdle(store)
      if (this.bytes + memory.byteLength > this.bytesMax || !store.lend(cell)) return false
      this.bytes += memory.byteLength
    }
    this.pieces.set(memory, users + 1)
    if (own === undefined) this.holders.set(holder, new Set([memory]))
    else own.add(memory)
    return true
  }

  /** Gives the holder's pieces back. Call it once the operating system has all the output. */
  settle(holder: LentMemoryHolder, store: Lender): void {
    const own = this.holders.get(holder)
    if (own === undefined) return
    this.holders.delete(holder)
    for (const memory of own) {
      const users = this.pieces.get(memory)! - 1
      if (users > 0) this.pieces.set(memory, users)
      else {
        this.pieces.delete(memory)
        this.bytes -= memory.byteLength
        store.takeBack(memory)
      }
    }
  }

  /** Settles holders that have sent everything. No event reports that, so a few are polled. */
  private settleIdle(store: Lender): void {
    let checks = 0
    for (const [holder, own] of this.holders) {
      if (checks === CHECKS_MAX) return
      checks += 1
      if (holder.outputBytes === 0) this.settle(holder, store)
      else {
        // Move this holder to the end, so that the next call checks the others first.
        this.holders.delete(holder)
        this.holders.set(holder, own)
      }
    }
  }
}
