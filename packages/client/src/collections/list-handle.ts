import type { CallOptions, ReadOptions } from '../call-options'
import type { ItemsOptions } from '../keys/items'
import { allBytesOf, bytesOf, type CollectionCalls, integerBytes } from './collection-calls'
import { numberOf, type Reply } from './replies'

/**
 * The list in one key, made by `client.listAt`. Redis clients see the same list. Indexes begin at
 * 0, and negative ones count from the end: -1 is the last item.
 */
export class ListHandle<Item extends string | Buffer = string> {
  /** @internal */
  constructor(private readonly calls: CollectionCalls<Item>) {}

  /** A handle for the same list, whose items are Buffers. */
  asBytes(): ListHandle<Buffer> {
    return new ListHandle(this.calls.asBytes())
  }

  /** The item at an index; undefined if there is none. */
  async at(index: number, options?: ReadOptions): Promise<Item | undefined> {
    const args = [integerBytes('index', index)]
    return this.calls.optionalItemOf(await this.calls.read('lindex', args, options))
  }

  /** The items from `first` to `last`, both included. Their total size is limited to 4 MiB. */
  async range(first = 0, last = -1, options?: ReadOptions): Promise<Item[]> {
    const args = [integerBytes('first', first), integerBytes('last', last)]
    const items = (await this.calls.read('lrange', args, options)) as Reply[]
    return items.map((item) => this.calls.itemOf(item))
  }

  /** The number of items. */
  async size(options?: ReadOptions): Promise<number> {
    return numberOf(await this.calls.read('llen', [], options))
  }

  /** Iterates over the items, like `client.items`. */
  async *values(options?: ItemsOptions): AsyncGenerator<Item, void> {
    for await (const item of this.calls.items<string>('list', options))
      yield this.calls.itemOf(item)
  }

  /** Adds one item or up to 10,000 at the end, and returns the new length. */
  async push(items: Item | readonly Item[], options?: CallOptions): Promise<number> {
    return this.add('rpush', allBytesOf(items), options)
  }

  /** Adds one item or up to 10,000 at the start, in the order given. Returns the new length. */
  async unshift(items: Item | readonly Item[], options?: CallOptions): Promise<number> {
    return this.add('lpush', allBytesOf(items).reverse(), options)
  }

  /** Removes and returns the last item; undefined if the list is empty. */
  async pop(options?: CallOptions): Promise<Item | undefined> {
    return this.calls.optionalItemOf(await this.calls.change('rpop', [], options))
  }

  /** Removes and returns the first item; undefined if the list is empty. */
  async shift(options?: CallOptions): Promise<Item | undefined> {
    return this.calls.optionalItemOf(await this.calls.change('lpop', [], options))
  }

  /**
   * Replaces the item at an index.
   * @throws CassioError CASSIO_INVALID if there is none.
   */
  async set(index: number, item: Item, options?: CallOptions): Promise<void> {
    await this.calls.change('lset', [integerBytes('index', index), bytesOf(item)], options)
  }

  /** Removes all items that equal `item`, and returns how many. This reads the whole list. */
  async del(item: Item, options?: CallOptions): Promise<number> {
    return this.calls.count('lrem', [Buffer.from('0'), bytesOf(item)], options)
  }

  /** Keeps only the items from `first` to `last`, both included. */
  async trim(first: number, last: number, options?: CallOptions): Promise<void> {
    const args = [integerBytes('first', first), integerBytes('last', last)]
    await this.calls.change('ltrim', args, options)
  }

  private add(name: 'lpush' | 'rpush', items: Buffer[], options?: CallOptions): Promise<number> {
    return items.length === 0 ? this.size(options) : this.calls.count(name, items, options)
  }
}
