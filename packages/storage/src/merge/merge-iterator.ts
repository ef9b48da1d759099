import { invariant } from '@cassiopeia/protocol'
import { compareCellKeys } from '../memtable/key-bytes'
import type { Position } from '../table/position'
import { reconcileStored } from '../values/reference'
import type { CellCursor } from './cell-cursor'

const NO_CELL = Buffer.alloc(0)

/**
 * Merges cursors (the *inputs*) into one cursor that has each key once, in its newest version
 * (`reconcile`). If several inputs have equal cells, it returns the cell of the first such input.
 *
 * The inputs are kept in a list, ordered by their current keys, with a flag where two neighbours
 * have the same key. After an input has advanced, its key is compared with that of the next input
 * in the list. If its key is now greater, a binary search finds the input's new place. With one
 * long input and a few short inputs, that takes one comparison per cell. With n inputs of similar
 * length, it takes about log2(n). Nothing is allocated per cell.
 */
export class MergeIterator implements CellCursor {
  /**
   * The inputs that are not at their end, in the order of their current keys: `order[0..count)`.
   */
  protected readonly order: Int32Array
  /** Whether `order[i]` has the same key as `order[i + 1]`. */
  private readonly tied: Uint8Array
  protected count = 0
  /** The number of inputs that have the current key. They come first in `order`. */
  private group = 0
  private readonly moving: Int32Array
  /** Inputs whose next cell must be loaded. */
  protected readonly pending: number[] = []
  private winnerInput = -1
  private current: CellCursor | undefined

  /** The iterator owns the cursors from now on: `close` closes them. */
  constructor(private readonly inputs: readonly CellCursor[]) {
    this.order = new Int32Array(inputs.length)
    this.tied = new Uint8Array(inputs.length)
    this.moving = new Int32Array(inputs.length)
  }

  get ended(): boolean {
    return this.current === undefined
  }

  get buffer(): Buffer {
    return this.current?.buffer ?? NO_CELL
  }

  get at(): number {
    return this.current?.at ?? 0
  }

  get partition(): number {
    return this.current?.partition ?? 0
  }

  /** The index of the input that has the current cell; -1 when `ended`. */
  get winnerIndex(): number {
    return this.winnerInput
  }

  /** After an error the iterator can only seek again or be closed. */
  async seek(after: Position | undefined): Promise<void> {
    this.forget()
    // Seek in parallel, as each input reads its own file. Wait for all, even if one has failed.
    const sought = await Promise.allSettled(this.inputs.map((input) => input.seek(after)))
    for (const outcome of sought) if (outcome.status === 'rejected') throw outcome.reason
    for (let input = 0; input < this.inputs.length; input += 1) {
      if (!this.inputs[input]!.ended) this.insert(input)
    }
    this.choose()
  }

  advance(): boolean {
    if (this.group > 1) return this.advanceGroup()
    invariant(this.group === 1, 'a merge has a current cell when it advances')
    const input = this.order[0]!
    const cursor = this.inputs[input]!
    if (!cursor.advance()) {
      this.removeFirst(1)
      this.pending.push(input)
      return false
    }
    if (cursor.ended) this.removeFirst(1)
    else this.reorderFirst(input)
    this.choose()
    return true
  }

  /** After an error the iterator can only seek again or be closed. */
  async load(): Promise<void> {
    while (this.pending.length > 0) {
      const input = this.pending.at(-1)!
      const cursor = this.inputs[input]!
      await cursor.load()
      this.pending.pop()
      if (!cursor.ended) this.insert(input)
    }
    this.choose()
  }

  async close(): Promise<void> {
    this.forget()
    const closed = await Promise.allSettled(this.inputs.map((input) => input.close()))
    for (const outcome of closed) if (outcome.status === 'rejected') throw outcome.reason
  }

  private forget(): void {
    this.count = 0
    this.pending.length = 0
    this.choose()
  }

  private advanceGroup(): boolean {
    const { group, moving } = this
    for (let i = 0; i < group; i += 1) moving[i] = this.order[i]!
    this.removeFirst(group)
    for (let i = 0; i < group; i += 1) {
      const input = moving[i]!
      const cursor = this.inputs[input]!
      if (!cursor.advance()) this.pending.push(input)
      else if (!cursor.ended) this.insert(input)
    }
    if (this.pending.length > 0) return false
    this.choose()
    return true
  }

  /** Restores the order after `order[0]` has advanced. Often it stays the first. */
  private reorderFirst(input: number): void {
    if (this.count === 1) return
    const comparison = this.compare(input, this.order[1]!)
    if (comparison <= 0) {
      this.tied[0] = comparison === 0 ? 1 : 0
      return
    }
    this.removeFirst(1)
    this.insert(input)
  }

  protected insert(input: number): void {
    const { order, tied } = this
    let low = 0
    let high = this.count
    let same = false
    while (low < high) {
      const middle = (low + high) >>> 1
      const comparison = this.compare(input, order[middle]!)
      if (comparison === 0) {
        // Insert after the equal input. The new entry inherits that input's `tied` flag.
        low = middle + 1
        same = true
        break
      }
      if (comparison < 0) high = middle
      else low = middle + 1
    }
    for (let i = this.count; i > low; i -= 1) {
      order[i] = order[i - 1]!
      tied[i] = tied[i - 1]!
    }
    order[low] = input
    tied[low] = same ? tied[low - 1]! : 0
    if (low > 0) tied[low - 1] = same ? 1 : 0
    this.count += 1
  }

  protected removeFirst(removed: number): void {
    const { order, tied } = this
    this.count -= removed
    for (let i = 0; i < this.count; i += 1) {
      order[i] = order[i + removed]!
      tied[i] = tied[i + removed]!
    }
  }

  private compare(a: number, b: number): number {
    const left = this.inputs[a]!
    const right = this.inputs[b]!
    const byPartition = left.partition - right.partition
    if (byPartition !== 0) return byPartition
    return compareCellKeys(left.buffer, left.at, right.buffer, right.at)
  }

  /** Finds the inputs with the lowest key, and the newest of their cells. */
  protected choose(): void {
    const { order, tied, count } = this
    if (count === 0) {
      this.group = 0
      this.winnerInput = -1
      this.current = undefined
      return
    }
    let winner = order[0]!
    let group = 1
    while (group < count && tied[group - 1] === 1) {
      const input = order[group]!
      const a = this.inputs[input]!
      const b = this.inputs[winner]!
      const comparison = reconcileStored(a.buffer, a.at, b.buffer, b.at)
      if (comparison > 0 || (comparison === 0 && input < winner)) winner = input
      group += 1
    }
    this.group = group
    this.winnerInput = winner
    this.current = this.inputs[winner]!
  }
}
