export interface Expiry {
  readonly name: string
  readonly expiryMs: number
}

/** Keys in the order of their expiry: a binary heap. Pure. */
export class ExpiryQueue {
  private heap: Expiry[] = []

  get size(): number {
    return this.heap.length
  }

  get first(): Expiry | undefined {
    return this.heap[0]
  }

  add(expiry: Expiry): void {
    const { heap } = this
    let at = heap.length
    while (at > 0 && heap[(at - 1) >> 1]!.expiryMs > expiry.expiryMs) {
      heap[at] = heap[(at - 1) >> 1]!
      at = (at - 1) >> 1
    }
    heap[at] = expiry
  }

  removeFirst(): void {
    const { heap } = this
    const last = heap.pop()
    if (last === undefined || heap.length === 0) return
    let at = 0
    for (let child = 1; child < heap.length; child = 2 * at + 1) {
      if (child + 1 < heap.length && heap[child + 1]!.expiryMs < heap[child]!.expiryMs) child += 1
      if (heap[child]!.expiryMs >= last.expiryMs) break
      heap[at] = heap[child]!
      at = child
    }
    heap[at] = last
  }

  /** Keeps one item for each key that `isWanted` accepts. */
  retain(isWanted: (expiry: Expiry) => boolean): void {
    const wanted = new Map(this.heap.filter(isWanted).map((each) => [each.name, each]))
    this.heap = []
    for (const expiry of wanted.values()) this.add(expiry)
  }
}
