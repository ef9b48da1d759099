import { type CallOptions, checkNames, OptionNames, type ReadOptions } from '../call-options'
import type { ItemsOptions } from '../keys/items'
import { pairsOf } from '../keys/lists'
import {
  allBytesOf,
  bytesOf,
  type CollectionCalls,
  integerBytes,
  limited,
} from './collection-calls'
import { numberOf, type Reply } from './replies'

/** The fields of one key, made by `client.hashAt`. Redis clients see the same hash. */
export class HashHandle<Item extends string | Buffer = string> {
  /** @internal */
  constructor(private readonly calls: CollectionCalls<Item>) {}

  /** A handle for the same hash, whose fields and values are returned as Buffers. */
  asBytes(): HashHandle<Buffer> {
    return new HashHandle(this.calls.asBytes())
  }

  /** The value of a field; undefined if there is none. */
  async get(field: string | Uint8Array, options?: ReadOptions): Promise<Item | undefined> {
    return this.calls.optionalItemOf(await this.calls.read('hget', [bytesOf(field)], options))
  }

  /** The values of up to 10,000 fields, in the order given. */
  async getMany(
    fields: readonly (string | Uint8Array)[],
    options: ReadOptions = {},
  ): Promise<(Item | undefined)[]> {
    checkNames(options, OptionNames.read)
    const args = allBytesOf(fields)
    if (args.length === 0) return []
    const values = (await this.calls.read('hmget', args, options)) as Reply[]
    return values.map((value) => this.calls.optionalItemOf(value))
  }

  /** Whether the field exists. */
  async has(field: string | Uint8Array, options?: ReadOptions): Promise<boolean> {
    return numberOf(await this.calls.read('hexists', [bytesOf(field)], options)) === 1
  }

  /** The number of fields. */
  async size(options?: ReadOptions): Promise<number> {
    return numberOf(await this.calls.read('hlen', [], options))
  }

  /** Iterates over the fields and their values, like `client.items`. */
  async *entries(options?: ItemsOptions): AsyncGenerator<[string | Item, Item], void> {
    const { calls } = this
    for await (const [field, value] of calls.items<[string, string]>('hash', options)) {
      yield [calls.itemOf(field), calls.itemOf(value)]
    }
  }

  /** Sets a field, and returns whether it is new. */
  async set(field: string | Uint8Array, value: Item, options?: CallOptions): Promise<boolean> {
    return (await this.calls.count('hset', [bytesOf(field), bytesOf(value)], options)) === 1
  }

  /** Sets up to 10,000 fields atomically, and returns how many of them are new. */
  async setMany(
    fields: Readonly<Record<string, Item>> | Iterable<readonly [string | Uint8Array, Item]>,
    options?: CallOptions,
  ): Promise<number> {
    const isRecord = typeof fields === 'object' && !(Symbol.iterator in fields)
    const entries = isRecord ? Object.entries(fields) : (fields as Iterable<[string, Item]>)
    const pairs = limited(pairsOf(entries, '[field, value]'))
    const args = pairs.flatMap(([field, value]) => [bytesOf(field), bytesOf(value)])
    return this.calls.count('hset', args, options)
  }

  /** Sets a field unless it exists, and returns whether it has done so. */
  async setIfAbsent(
    field: string | Uint8Array,
    value: Item,
    options?: CallOptions,
  ): Promise<boolean> {
    return (await this.calls.count('hsetnx', [bytesOf(field), bytesOf(value)], options)) === 1
  }

  /**
   * Adds to the whole number in a field, and returns the sum. A missing field counts as 0. A sum
   * beyond 2^53 is stored exactly, but returned rounded.
   */
  async increment(field: string | Uint8Array, by = 1, options?: CallOptions): Promise<number> {
    return this.calls.count('hincrby', [bytesOf(field), integerBytes('by', by)], options)
  }

  /** Deletes one field or up to 10,000, and returns how many of them existed. */
  async del(
    fields: string | Uint8Array | readonly (string | Uint8Array)[],
    options?: CallOptions,
  ): Promise<number> {
    return this.calls.count('hdel', allBytesOf(fields), options)
  }
}
