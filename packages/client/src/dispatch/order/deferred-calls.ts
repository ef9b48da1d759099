/** A `getMany`, `setMany` or `delMany`, which begins its calls a few at a time. */
export interface CallBatch {
  readonly size: number
  readonly isRead: boolean
  /** The key id and the index of each call that has not begun. */
  rest(): Iterable<readonly [number, number]>
  /** Begins a call, unless it has begun or the batch has failed. */
  begin(index: number): void
}

interface Listing {
  /** The number of the batch's first call. */
  readonly first: number
  /** The indexes of its calls by key id. */
  byKey: Map<number, number[]> | undefined
}

/**
 * Numbers a client's calls in the order in which the program makes them, and keeps later calls from
 * overtaking those that a batch has not begun: such a call begins the batch's calls of its key
 * first. A batch's keys are listed only when a later call arrives.
 */
export class DeferredCalls {
  /**
   * True while calls are begun ahead of their turn. `inFlightMax` must not refuse them, or a later
   * call would make the batch fail.
   */
  isBeginningEarly = false
  private count = 0
  /** The number of the call that a batch is making now; otherwise 0. */
  private current = 0
  /** The batches, oldest first. */
  private readonly batches = new Map<CallBatch, Listing>()

  /** The number of a call that is being made. Numbers are unique, and begin at 1. */
  nextNumber(): number {
    const { current } = this
    this.current = 0
    return current || ++this.count
  }

  /** @returns the number of the batch's first call. The others follow without gaps. */
  add(batch: CallBatch): number {
    const first = this.count + 1
    this.count += batch.size
    this.batches.set(batch, { first, byKey: undefined })
    return first
  }

  delete(batch: CallBatch): void {
    this.batches.delete(batch)
  }

  /** Makes the call of a batch that has this number. */
  callAs<Item, Result>(number: number, call: (item: Item) => Result, item: Item): Result {
    this.current = number
    try {
      return call(item)
    } finally {
      this.current = 0
    }
  }

  /** Begins the deferred calls of a key that the call with this number must follow. */
  beginBefore(number: number, keyId: number, isRead: boolean): void {
    if (this.batches.size === 0) return
    for (const [batch, listing] of this.batches) {
      if (listing.first + batch.size > number) return
      if (isRead && batch.isRead) continue
      listing.byKey ??= listKeys(batch)
      const indexes = listing.byKey.get(keyId)
      if (indexes === undefined) continue
      listing.byKey.delete(keyId)
      const wasEarly = this.isBeginningEarly
      this.isBeginningEarly = true
      for (const index of indexes) batch.begin(index)
      this.isBeginningEarly = wasEarly
    }
  }
}

function listKeys(batch: CallBatch): Map<number, number[]> {
  const byKey = new Map<number, number[]>()
  for (const [keyId, index] of batch.rest()) {
    if (byKey.has(keyId)) byKey.get(keyId)!.push(index)
    else byKey.set(keyId, [index])
  }
  return byKey
}
