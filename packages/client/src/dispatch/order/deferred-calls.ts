/** A `getMany`, `setMany` or `delMany`, which begins its calls a few at a time. */
export interface CallBatch {
  readonly size: number
  readonly isRead: boolean
  /** The key id and the index of each call that has not begun. */
  rest(): Iterable<readonly [number, number]>
  /** Begins a call, unless it has begun or the batch has failed. */
  begin(index: number): void
}

/** A batch with its place among the client's calls. */
export interface Deferred {
  readonly batch: CallBatch
  /** The number of its first call. The others follow without gaps. */
  readonly first: number
  /** The keys under which it is listed. */
  readonly keyIds: number[]
}

/** Batches by their keys. A batch's keys are listed only when a later call arrives. */
class BatchIndex {
  /** Oldest first. */
  private readonly unlisted = new Set<Deferred>()
  private readonly byKey = new Map<number, Map<Deferred, number[]>>()

  get isEmpty(): boolean {
    return this.unlisted.size + this.byKey.size === 0
  }

  add(deferred: Deferred): void {
    this.unlisted.add(deferred)
  }

  delete(deferred: Deferred): void {
    this.unlisted.delete(deferred)
    for (const keyId of deferred.keyIds.splice(0)) {
      const batches = this.byKey.get(keyId)
      if (batches?.delete(deferred) && batches.size === 0) this.byKey.delete(keyId)
    }
  }

  /** Begins the calls on a key of the batches that were made before the call with this number. */
  beginBefore(number: number, keyId: number): void {
    const isEarlier = ({ first, batch }: Deferred) => first + batch.size <= number
    for (const deferred of this.unlisted) {
      if (!isEarlier(deferred)) break
      this.list(deferred)
    }
    const batches = this.byKey.get(keyId)
    for (const [deferred, indexes] of batches ?? []) {
      if (!isEarlier(deferred)) break
      batches!.delete(deferred)
      if (batches!.size === 0) this.byKey.delete(keyId)
      for (const index of indexes) deferred.batch.begin(index)
    }
  }

  private list(deferred: Deferred): void {
    this.unlisted.delete(deferred)
    for (const [keyId, index] of deferred.batch.rest()) {
      const batches = this.byKey.get(keyId) ?? new Map<Deferred, number[]>()
      this.byKey.set(keyId, batches)
      if (batches.get(deferred)?.push(index) !== undefined) continue
      batches.set(deferred, [index])
      deferred.keyIds.push(keyId)
    }
  }
}

/**
 * Numbers a client's calls in the order in which the program makes them, and keeps later calls from
 * overtaking those that a batch has not begun: such a call begins the batch's calls of its key
 * first.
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
  private readonly reads = new BatchIndex()
  private readonly writes = new BatchIndex()

  /** The number of a call that is being made. Numbers are unique, and begin at 1. */
  nextNumber(): number {
    const { current } = this
    this.current = 0
    return current || ++this.count
  }

  add(batch: CallBatch): Deferred {
    const deferred = { batch, first: this.count + 1, keyIds: [] }
    this.count += batch.size
    this.indexOf(batch).add(deferred)
    return deferred
  }

  delete(deferred: Deferred): void {
    this.indexOf(deferred.batch).delete(deferred)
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
    const { reads, writes, isBeginningEarly } = this
    if (writes.isEmpty && (isRead || reads.isEmpty)) return
    this.isBeginningEarly = true
    writes.beginBefore(number, keyId)
    if (!isRead) reads.beginBefore(number, keyId)
    this.isBeginningEarly = isBeginningEarly
  }

  private indexOf({ isRead }: CallBatch): BatchIndex {
    return isRead ? this.reads : this.writes
  }
}
