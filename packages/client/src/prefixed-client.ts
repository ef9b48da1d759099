import { isUint8Array } from 'node:util/types'
import type { Explanation } from '@cassiopeia/protocol'
import type { IncrementOptions, UnboundedIncrementOptions } from './atomic/counters'
import {
  type CallOptions,
  type DeleteOptions,
  type DeletePrefixOptions,
  keyEncodingOf,
  keyOnly,
  type ReadOptions,
  type ScanOptions,
  type UpdateOptions,
  type ValueOptions,
  type WriteOptions,
} from './call-options'
import type { HashHandle } from './collections/hash-handle'
import type { ListHandle } from './collections/list-handle'
import type { SetHandle } from './collections/set-handle'
import type { SortedSetHandle } from './collections/sorted-set-handle'
import type { KeyLocation } from './connection/cluster-view'
import type { Entry, WriteReceipt } from './dispatch/answers'
import type { DeletionReport } from './keys/batch'
import type { ItemsOptions, ItemsPage } from './keys/items'
import { decodeTextKey, encodeBound, type Key } from './keys/keys'
import { listOf, pairsOf } from './keys/lists'
import { mapEach, type ScanEntry } from './keys/scan'
import type { StagedCollection } from './keys/staged-collection'
import type { TouchOptions } from './keys/touch'
import type { ClientLeases, LeaseScope } from './leases/client-leases'
import type { Lease, LeaseInfo, LeaseListOptions, LeaseOptions } from './leases/lease'
import type { Mirror } from './mirror/client-mirror'
import type { MirrorOptions } from './mirror/mirror-options'
import type { PrefixOptions, TypedClient } from './schemas/typed-client'
import type { OpenTransaction } from './transactions/transaction'
import type { Watch, WatchOptions } from './watch/watch'

/** The methods that work on keys. Both `PrefixedClient` and `CassioClient` have them. */
export type KeyCalls = Omit<PrefixedClient, 'lease' | 'leases'>

/** The scan options, besides `prefix`, whose values are keys and so need the prefix too. */
const KEY_OPTIONS = ['after', 'from', 'to'] as const

/**
 * A client for the keys that begin with one prefix, made by `client.withPrefix`. It adds the prefix
 * to every key that you pass, and removes the prefix from every key that it returns. It shares the
 * connections of its parent client, and is closed when the parent disconnects.
 *
 * Errors show the full keys.
 */
export class PrefixedClient {
  private readonly bytes: Buffer
  /** The prefix, if it was given as text. */
  private readonly text: string | undefined

  /**
   * @throws as `withPrefix` does.
   * @internal
   */
  constructor(
    private readonly client: KeyCalls,
    private readonly leaseCalls: ClientLeases,
    prefix: Key,
  ) {
    this.bytes = encodeBound(prefix)
    this.text = typeof prefix === 'string' ? prefix : undefined
  }

  /** Reads a key, like `client.get`. */
  get<T = unknown>(key: Key, options?: ValueOptions): Promise<T | undefined> {
    return this.client.get(this.whole(key), options)
  }

  /** Reads a value with its stamp and expiry, like `client.getEntry`. */
  getEntry<T = unknown>(key: Key, options?: ValueOptions): Promise<Entry<T> | undefined> {
    return this.client.getEntry(this.whole(key), options)
  }

  /** Iterates over a collection, like `client.items`. */
  items<Item = unknown>(key: Key, options?: ItemsOptions): AsyncGenerator<Item, void> {
    return this.client.items(this.whole(key), options)
  }

  /** Iterates over the pages of a collection, like `client.itemPages`. */
  itemPages<Item = unknown>(
    key: Key,
    options?: ItemsOptions,
  ): AsyncGenerator<ItemsPage<Item>, void> {
    return this.client.itemPages(this.whole(key), options)
  }

  /** A handle for the hash in a key, like `client.hashAt`. */
  hashAt<Item extends string = string>(key: Key): HashHandle<Item> {
    return this.client.hashAt(this.whole(key))
  }

  /** A handle for the list in a key, like `client.listAt`. */
  listAt<Item extends string = string>(key: Key): ListHandle<Item> {
    return this.client.listAt(this.whole(key))
  }

  /** A handle for the set in a key, like `client.setAt`. */
  setAt<Item extends string = string>(key: Key): SetHandle<Item> {
    return this.client.setAt(this.whole(key))
  }

  /** A handle for the sorted set in a key, like `client.sortedSetAt`. */
  sortedSetAt<Item extends string = string>(key: Key): SortedSetHandle<Item> {
    return this.client.sortedSetAt(this.whole(key))
  }

  /** Whether the key has a value. */
  has(key: Key, options?: ReadOptions): Promise<boolean> {
    return this.client.has(this.whole(key), options)
  }

  /** Milliseconds until the value expires, like `client.ttl`. */
  ttl(key: Key, options?: ReadOptions): Promise<number | undefined> {
    return this.client.ttl(this.whole(key), options)
  }

  /** Stores a value, like `client.set`. */
  set(key: Key, value: unknown, options?: WriteOptions): Promise<WriteReceipt> {
    return this.client.set(this.whole(key), value, options)
  }

  /** Adds to a whole number, like `client.increment`. */
  increment(key: Key, by?: number, options?: UnboundedIncrementOptions): Promise<number>
  /** With `min` or `max`, it may return undefined. */
  increment(key: Key, by: number, options: IncrementOptions): Promise<number | undefined>
  increment(key: Key, by = 1, options: IncrementOptions = {}): Promise<number | undefined> {
    return this.client.increment(this.whole(key), by, options)
  }

  /** Reads a value and atomically replaces it by what `change` returns, like `client.update`. */
  update<T = unknown, Next extends T = T>(
    key: Key,
    change: (value: T | undefined) => Next | undefined | PromiseLike<Next | undefined>,
    options?: UpdateOptions,
  ): Promise<T | undefined> {
    return this.client.update(this.whole(key), change, options)
  }

  /**
   * Changes several keys with this prefix atomically, like `client.transaction`. The keys of
   * `transaction.keyspace(name)` get no prefix.
   */
  transaction<Result>(
    body: (transaction: OpenTransaction) => Result | Promise<Result>,
    options?: CallOptions,
  ): Promise<Result> {
    return this.client.transaction((whole) => {
      const transaction: OpenTransaction = {
        get: keyOnly((key: Key) => whole.get(this.whole(key))) as OpenTransaction['get'],
        set: (key, value, terms) => whole.set(this.whole(key), value, terms),
        del: keyOnly((key) => whole.del(this.whole(key))),
        keyspace: (name) => whole.keyspace(name),
      }
      return body(transaction)
    }, options)
  }

  /** Begins to write a collection page by page, like `client.stage`. */
  stage(key: Key): StagedCollection {
    return this.client.stage(this.whole(key))
  }

  /** Changes when a value expires, like `client.touch`. */
  touch(key: Key, options: TouchOptions): Promise<boolean> {
    return this.client.touch(this.whole(key), options)
  }

  /** Deletes a key's value, like `client.del`. */
  del(key: Key, options?: DeleteOptions): Promise<WriteReceipt> {
    return this.client.del(this.whole(key), options)
  }

  /** Reads many keys, like `client.getMany`. */
  getMany<T = unknown>(keys: Iterable<Key>, options?: ValueOptions): Promise<(T | undefined)[]> {
    return this.client.getMany(this.wholes(keys), options)
  }

  /** Sets many keys, like `client.setMany`. */
  setMany(
    entries: Iterable<readonly [Key, unknown]>,
    options?: WriteOptions,
  ): Promise<WriteReceipt[]> {
    const whole = ([key, value]: readonly [Key, unknown]) => [this.whole(key), value] as const
    return this.client.setMany(mapItems(entries, pairsOf, whole), options)
  }

  /** Deletes many keys, like `client.delMany`. */
  delMany(keys: Iterable<Key>, options?: DeleteOptions): Promise<WriteReceipt[]> {
    return this.client.delMany(this.wholes(keys), options)
  }

  /** Deletes the keys that begin with this client's prefix followed by `prefix`. */
  deletePrefix(prefix: Key, options?: DeletePrefixOptions): Promise<DeletionReport> {
    // An empty prefix is passed on unchanged, so that the wrapped client refuses it.
    const isEmpty = typeof prefix === 'string' || isUint8Array(prefix) ? !prefix.length : true
    return this.client.deletePrefix(isEmpty ? prefix : this.whole(prefix), options)
  }

  /** Deletes every key that begins with this client's prefix. */
  deleteAll(options?: DeletePrefixOptions): Promise<DeletionReport> {
    if (this.bytes.length === 0) return this.client.deleteAll(options)
    return this.client.deletePrefix(this.bytes, options)
  }

  /** With `keyEncoding: 'buffer'`, the keys are Buffers. */
  keys(options: ScanOptions & { readonly keyEncoding: 'buffer' }): AsyncGenerator<Buffer, void>
  /**
   * Iterates over the keys like `client.keys`, and returns them without the prefix. The option
   * `prefix` is appended to this client's prefix.
   */
  keys(options?: ScanOptions): AsyncGenerator<string, void>
  keys(options: ScanOptions = {}): AsyncGenerator<string | Buffer, void> {
    const rest = this.restAs(options)
    return mapEach(this.client.keys(this.scanOptions(options)), rest)
  }

  /** With `keyEncoding: 'buffer'`, the keys are Buffers. */
  scan<T = unknown>(
    options: ScanOptions & { readonly keyEncoding: 'buffer' },
  ): AsyncGenerator<ScanEntry<T, Buffer>, void>
  /** Iterates like `keys`, and returns values, stamps and expiries as well. */
  scan<T = unknown>(options?: ScanOptions): AsyncGenerator<ScanEntry<T>, void>
  scan(options: ScanOptions = {}): AsyncGenerator<ScanEntry<unknown, string | Buffer>, void> {
    const rest = this.restAs(options)
    return mapEach(this.client.scan(this.scanOptions(options)), (entry) => {
      return { ...entry, key: rest(entry.key) }
    })
  }

  /** With `keyEncoding: 'buffer'`, the keys are Buffers. */
  watch<T = unknown>(options: WatchOptions & { readonly keyEncoding: 'buffer' }): Watch<T, Buffer>
  /** Follows the changes of keys with this prefix, like `client.watch`. */
  watch<T = unknown>(options?: WatchOptions): Watch<T>
  watch(options: WatchOptions = {}): Watch<unknown, string | Buffer> {
    const { key, prefix } = options
    const isAll = key === undefined && prefix === undefined
    const whole = {
      ...options,
      ...(key !== undefined && { key: this.whole(key) }),
      ...((isAll || prefix !== undefined) && { prefix: this.whole(prefix ?? '') }),
      keyEncoding: 'buffer',
    } as const
    return this.client.watch(whole).renamed(this.restAs(options))
  }

  /** Takes a lease. This client's prefix (UTF-8 only) is added to the lease's name and keys. */
  async lease(name: string, options: LeaseOptions = {}): Promise<Lease> {
    return this.leaseCalls.take(name, options, this.leaseScope())
  }

  /** Lists the leases whose names begin with the prefix. */
  async leases(options: LeaseListOptions = {}): Promise<LeaseInfo[]> {
    return this.leaseCalls.list(options, this.leaseScope())
  }

  /** With `keyEncoding: 'buffer'`, the keys are Buffers. */
  mirror<T = unknown>(
    prefix: Key,
    options: MirrorOptions & { readonly keyEncoding: 'buffer' },
  ): Mirror<T, Buffer>
  /** Keeps a local copy of keys, like `client.mirror`. Its keys lack this client's prefix. */
  mirror<T = unknown>(prefix: Key, options?: MirrorOptions): Mirror<T>
  mirror(prefix: Key, options?: MirrorOptions): Mirror<unknown, string | Buffer> {
    return this.client.mirror(this.whole(prefix), options).hiding(this.bytes)
  }

  /** Every replica's vote on a key, like `client.explain`. */
  explain(key: Key, options?: CallOptions): Promise<Explanation> {
    return this.client.explain(this.whole(key), options)
  }

  /** Where a key is stored, like `client.where`. */
  where(key: Key): KeyLocation {
    return this.client.where(this.whole(key))
  }

  /** Returns a client for the keys that begin with this client's prefix followed by `prefix`. */
  withPrefix(prefix: Key): PrefixedClient
  /** With a type, the calls are typed. Values are not checked. */
  withPrefix<Value>(prefix: Key): TypedClient<Value>
  /** With a schema, the calls are typed, and a value that does not fit causes CASSIO_INVALID. */
  withPrefix<Value, Input = Value>(
    prefix: Key,
    options: PrefixOptions<Value, Input>,
  ): TypedClient<Value, Input>
  /** Returns a client for the keys that begin with this client's prefix followed by `prefix`. */
  withPrefix(prefix: Key): PrefixedClient
  withPrefix(prefix: Key, options?: PrefixOptions<unknown>): unknown {
    return this.client.withPrefix(this.whole(prefix), options!)
  }

  /** Adds the prefix. An invalid key is left unchanged, so that the wrapped client refuses it. */
  private whole(key: Key): Key {
    if (typeof key === 'string') {
      return this.text === undefined ? this.join(encodeBound(key)) : this.text + key
    }
    return isUint8Array(key) ? this.join(key) : key
  }

  private leaseScope(): LeaseScope {
    return { namePrefix: decodeTextKey(this.bytes), wholeKey: (key) => this.whole(key) }
  }

  private join(key: Uint8Array): Buffer {
    return Buffer.concat([this.bytes, key])
  }

  private wholes(keys: Iterable<Key>): Iterable<Key> {
    return mapItems(keys, listOf, (key) => this.whole(key))
  }

  private scanOptions(options: ScanOptions): ScanOptions & { readonly keyEncoding: 'buffer' } {
    const whole: Record<string, unknown> = { ...options, keyEncoding: 'buffer' }
    for (const name of KEY_OPTIONS) {
      const key = options[name]
      if (key !== undefined) whole[name] = this.whole(key)
    }
    const { prefix = '', after, order } = options
    // The prefix alone lies in some partition, so the scan would skip all keys of lower partitions.
    // An empty key is passed on unchanged, so that the wrapped client refuses it.
    if (after?.length === 0 && order !== 'key') whole.after = after
    return { ...whole, prefix: this.whole(prefix), keyEncoding: 'buffer' }
  }

  /** Returns a function that removes the prefix from a key, and applies `keyEncoding`. */
  private restAs(options: ScanOptions): (key: Buffer) => string | Buffer {
    const { length } = this.bytes
    if (keyEncodingOf(options) === 'utf8') return (key) => decodeTextKey(key.subarray(length))
    return (key) => key.subarray(length)
  }
}

/** Checks and maps a list lazily, so that a wrong list rejects the call and does not throw. */
function* mapItems<T, U>(
  items: Iterable<T>,
  check: (items: Iterable<T>) => T[],
  map: (item: T) => U,
): Iterable<U> {
  for (const item of check(items)) yield map(item)
}
