import type { Bindings } from '../../terms'

/** A shorter list is cheap to bind again. */
const KEPT_LENGTH_MIN = 256
/** About the memory of the objects of one key or range. */
const ITEM_BYTES = 400

/**
 * The keys, ranges and filters that the long `IN` lists of one `SELECT` have become. A driver sends
 * the lists again for each page, and sorting them each time would take quadratic time.
 */
export class BoundLists {
  /** An estimate of the lists' memory. */
  bytes = 0
  private readonly lists = new Map<object, unknown[]>()

  /**
   * Returns the result of `bind`, which the caller must not modify.
   * @param owner The part of the plan that the list belongs to.
   */
  of<Item>(owner: object, bindings: Bindings, bind: (bindings: Bindings) => Item[]): Item[] {
    const kept = this.lists.get(owner)
    if (kept !== undefined) return kept as Item[]
    const watched = new WatchedBindings(bindings)
    const before = bindings.work?.countedBytes ?? 0
    const list = bind(watched)
    if (watched.isRepeatable && list.length >= KEPT_LENGTH_MIN) {
      this.lists.set(owner, list)
      this.bytes += list.length * ITEM_BYTES + (bindings.work?.countedBytes ?? 0) - before
    }
    return list
  }
}

/** Notices functions such as `now()`, which give each page another value. */
class WatchedBindings implements Bindings {
  isRepeatable = true
  readonly values: Bindings['values']
  readonly work: Bindings['work']

  constructor(private readonly bindings: Bindings) {
    this.values = bindings.values
    this.work = bindings.work
  }

  get wallMs(): number {
    this.isRepeatable = false
    return this.bindings.wallMs
  }

  get source(): Bindings['source'] {
    this.isRepeatable = false
    return this.bindings.source
  }
}
