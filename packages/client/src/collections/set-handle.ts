import type { CallOptions, ReadOptions } from '../call-options'
import type { ItemsOptions } from '../keys/items'
import { allBytesOf, bytesOf, type CollectionCalls } from './collection-calls'
import { numberOf } from './replies'

/** The set in one key, made by `client.setAt`. Redis clients see the same set. */
export class SetHandle<Item extends string | Buffer = string> {
  /** @internal */
  constructor(private readonly calls: CollectionCalls<Item>) {}

  /** A handle for the same set, whose members are Buffers. */
  asBytes(): SetHandle<Buffer> {
    return new SetHandle(this.calls.asBytes())
  }

  /** Whether this is a member. */
  async has(member: Item, options?: ReadOptions): Promise<boolean> {
    return numberOf(await this.calls.read('sismember', [bytesOf(member)], options)) === 1
  }

  /** The number of members. */
  async size(options?: ReadOptions): Promise<number> {
    return numberOf(await this.calls.read('scard', [], options))
  }

  /** Iterates over the members, like `client.items`. */
  async *values(options?: ItemsOptions): AsyncGenerator<Item, void> {
    for await (const item of this.calls.items<string>('set', options)) yield this.calls.itemOf(item)
  }

  /** Adds one member or up to 10,000, and returns how many of them are new. */
  async add(members: Item | readonly Item[], options?: CallOptions): Promise<number> {
    return this.calls.count('sadd', allBytesOf(members), options)
  }

  /** Removes one member or up to 10,000, and returns how many of them existed. */
  async del(members: Item | readonly Item[], options?: CallOptions): Promise<number> {
    return this.calls.count('srem', allBytesOf(members), options)
  }

  /** Removes and returns a random member; undefined if the set is empty. */
  async pop(options?: CallOptions): Promise<Item | undefined> {
    return this.calls.optionalItemOf(await this.calls.change('spop', [], options))
  }
}
