/** A `setMany` or `delMany`, which begins its writes a few at a time. */
export interface WriteBatch {
  /** The lane and the index of each write that has not begun. */
  rest(): Iterable<readonly [number, number]>
  /** Begins a write, unless it has begun or the batch has failed. */
  begin(index: number): void
}

/**
 * Keeps later calls from overtaking the writes that a batch has not begun: such a call begins the
 * batch's writes of its key first. A batch's keys are listed only when a later call arrives.
 */
export class DeferredWrites {
  /**
   * True while writes are begun ahead of their turn. `inFlightMax` must not refuse them, or a later
   * call would make the batch fail.
   */
  isBeginningEarly = false
  /** The batch that is making a call now. Only older batches come before that call. */
  private current: WriteBatch | undefined
  /** The batches, oldest first, with the indexes of their writes by lane. */
  private readonly batches = new Map<WriteBatch, Map<number, number[]> | undefined>()

  add(batch: WriteBatch): void {
    this.batches.set(batch, undefined)
  }

  delete(batch: WriteBatch): void {
    this.batches.delete(batch)
  }

  /** Makes a call on behalf of `batch`. */
  callAs<Item, Result>(batch: WriteBatch, call: (item: Item) => Result, item: Item): Result {
    const outer = this.current
    this.current = batch
    try {
      return call(item)
    } finally {
      this.current = outer
    }
  }

  begin(lane: number): void {
    if (this.batches.size === 0) return
    for (const batch of this.batches.keys()) {
      if (batch === this.current) return
      const byLane = this.batches.get(batch) ?? this.list(batch)
      const indexes = byLane.get(lane)
      if (indexes === undefined) continue
      byLane.delete(lane)
      const wasEarly = this.isBeginningEarly
      this.isBeginningEarly = true
      for (const index of indexes) batch.begin(index)
      this.isBeginningEarly = wasEarly
    }
  }

  private list(batch: WriteBatch): Map<number, number[]> {
    const byLane = new Map<number, number[]>()
    for (const [lane, index] of batch.rest()) {
      if (byLane.has(lane)) byLane.get(lane)!.push(index)
      else byLane.set(lane, [index])
    }
    this.batches.set(batch, byLane)
    return byLane
  }
}
