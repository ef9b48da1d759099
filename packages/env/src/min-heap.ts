/** A binary heap with the smallest item on top. Equal items come out in no particular order. */
export class MinHeap<Item extends object> {
  private heap: Item[] = []

  constructor(private readonly isBefore: (a: Item, b: Item) => boolean) {}

  get size(): number {
    return this.heap.length
  }

  /** All items, in no particular order; valid until the next change. */
  get items(): readonly Item[] {
    return this.heap
  }

  peek(): Item | undefined {
    return this.heap[0]
  }

  push(item: Item): void {
    const { heap, isBefore } = this
    let index = heap.length
    while (index > 0) {
      const parent = (index - 1) >>> 1
      if (!isBefore(item, heap[parent]!)) break
      heap[index] = heap[parent]!
      index = parent
    }
    heap[index] = item
  }

  pop(): Item | undefined {
    const { heap } = this
    const top = heap[0]
    const last = heap.pop()
    if (heap.length > 0) this.siftDown(0, last!)
    return top
  }

  /** Keeps only the items that `isWanted` accepts. */
  retain(isWanted: (item: Item) => boolean): void {
    this.heap = this.heap.filter(isWanted)
    for (let index = (this.heap.length >>> 1) - 1; index >= 0; index -= 1) {
      this.siftDown(index, this.heap[index]!)
    }
  }

  clear(): void {
    this.heap = []
  }

  /** Puts `item` at `index` or below it. */
  private siftDown(index: number, item: Item): void {
    const { heap, isBefore } = this
    for (let child = 2 * index + 1; child < heap.length; child = 2 * index + 1) {
      if (child + 1 < heap.length && isBefore(heap[child + 1]!, heap[child]!)) child += 1
      if (!isBefore(heap[child]!, item)) break
      heap[index] = heap[child]!
      index = child
    }
    heap[index] = item
  }
}
