import { CassioError, type Explanation, keyHash, type TouchResult } from '@cassiopeia/protocol'
import { conditionOf } from './atomic/conditions'
import type { IncrementOptions, UnboundedIncrementOptions } from './atomic/counters'
import {
  type CallOptions,
  checkNames,
  copyOptions,
  type DeleteOptions,
  type DeletePrefixOptions,
  expiresAtOf,
  isSerial,
  keyEncodingOf,
  NO_OPTIONS,
  OptionNames,
  type ReadOptions,
  type ScanOptions,
  stampOf,
  ttlOf,
  type UpdateOptions,
  type ValueOptions,
  type WriteOptions,
  wantsStored,
} from './call-options'
import { type ClientCore, scanCallerOf } from './client-core'
import type { CollectionCalls } from './collections/collection-calls'
import type { HashHandle } from './collections/hash-handle'
import type { ListHandle } from './collections/list-handle'
import type { SetHandle } from './collections/set-handle'
import type { SortedSetHandle } from './collections/sorted-set-handle'
import type { KeyLocation } from './connection/cluster-view'
import { AnswerShape, type Entry, type WriteReceipt } from './dispatch/answers'
import { type DeletionReport, runAll } from './keys/batch'
import { deleteByPrefix } from './keys/delete-prefix'
import { type ItemsOptions, type ItemsPage, itemsOf, readPages } from './keys/items'
import { encodeBound, encodeKey, type Key } from './keys/keys'
import { listOf, pairsOf } from './keys/lists'
import { beginScan, readKey, readScanEntry, type ScanEntry } from './keys/scan'
import { STAGED_ID_BYTES, StagedCollection } from './keys/staged-collection'
import { type TouchOptions, touchParams } from './keys/touch'
import { tombstoneCell, valueCell } from './keys/values'
import type { Lease, LeaseInfo, LeaseListOptions, LeaseOptions } from './leases/lease'
import type { Mirror } from './mirror/client-mirror'
import type { MirrorOptions } from './mirror/mirror-options'
import { PrefixedClient } from './prefixed-client'
import type { PrefixOptions, TypedClient } from './schemas/typed-client'
import type { OpenTransaction } from './transactions/transaction'
import { Watch, type WatchOptions } from './watch/watch'

type CallsOnKeys = Pick<KeyValueClient, keyof KeyValueClient>

// A plain `set` checks its options and encodes a cell (`keys/values`). `Caller.write` adds the
// client's defaults, `Dispatcher` chooses a replica and retries, and `NodeConnection` sends.

/** The calls of `CassioClient` that read and write keys. */
export abstract class KeyValueClient {
  /** @internal */
  protected readonly core: ClientCore

  /** @internal */
  constructor(core: ClientCore) {
    this.core = core
  }

  /**
   * Reads a key.
   * @returns the value as it was set, or undefined when the key has none.
   * @throws CassioError CASSIO_KEY_TOO_LARGE, CASSIO_CORRUPT; CASSIO_VALUE_TOO_LARGE for a
   *   collection above 4 MiB: use `items`.
   * @example
   * await client.set('pet:1', { name: 'Momo' })
   * const pet = await client.get<{ name: string }>('pet:1')
   * console.log(pet?.name) // Momo
   */
  get<T = unknown>(key: Key, options?: ValueOptions): Promise<T | undefined> {
    return this.readValue(key, AnswerShape.value, AnswerShape.storedValue, options)
  }

  /**
   * Reads a key's value with its stamp and expiry.
   * @returns undefined when the key has no value.
   * @throws as `get` does.
   * @example
   * const entry = await client.getEntry('pet:1', { consistency: 'SERIAL' })
   * if (entry !== undefined) await client.set('pet:1', { name: 'Kiki' }, { ifStamp: entry.stamp })
   */
  getEntry<T = unknown>(key: Key, options?: ValueOptions): Promise<Entry<T> | undefined> {
    return this.readValue(key, AnswerShape.entry, AnswerShape.storedEntry, options)
  }

  /**
   * Iterates over a hash, list, set, sorted set or stream of any size, which it reads in pages. The
   * items are `[name, value]` for a hash, `[member, score]` for a sorted set, `{ id, fields }` for
   * a stream, and otherwise the elements. UTF-8 comes as text, anything else as a Buffer. Hashes
   * and sets have no particular order. A key without a value has no items.
   *
   * An item that is there from the first page to the last is returned, unless it is moved, as by a
   * new score. The iteration ends if the collection is deleted or replaced.
   * @throws CassioError CASSIO_INVALID when the value is no collection, and from a node whose
   *   version lacks this call.
   * @example
   * for await (const job of client.items<string>('jobs')) console.log(job)
   */
  items<Item = unknown>(key: Key, options?: ItemsOptions): AsyncGenerator<Item, void> {
    return itemsOf(this.itemPages<Item>(key, options))
  }

  /**
   * Iterates like `items`, page by page. A page also has the collection's type and count, a cursor
   * to continue from, and whether the key has changed since the first page.
   * @example
   * for await (const { items, cursor } of client.itemPages('jobs', { pageSize: 100 })) {
   *   console.log(items.length, cursor)
   * }
   */
  itemPages<Item = unknown>(
    key: Key,
    options: ItemsOptions = NO_OPTIONS,
  ): AsyncGenerator<ItemsPage<Item>, void> {
    return readPages(this.core.caller, encodeKey(key), options, this.core.settings)
  }

  /**
   * Returns a handle that reads and changes the hash in a key. It sends no request yet.
   * @example
   * const pet = client.hashAt('pet:1:facts')
   * await pet.setMany({ name: 'Momo', kind: 'cat' })
   * await pet.increment('visits')
   */
  hashAt<Item extends string = string>(key: Key): HashHandle<Item> {
    return new (loadHandles().HashHandle)(this.collectionCalls<Item>(key))
  }

  /**
   * Returns a handle that reads and changes the list in a key. It sends no request yet.
   * @example
   * const queue = client.listAt('queue')
   * await queue.push(['first', 'second'])
   * await queue.shift() // 'first'
   */
  listAt<Item extends string = string>(key: Key): ListHandle<Item> {
    return new (loadHandles().ListHandle)(this.collectionCalls<Item>(key))
  }

  /**
   * Returns a handle that reads and changes the set in a key. It sends no request yet.
   * @example
   * await client.setAt<'new' | 'sale'>('book:1:tags').add('sale')
   */
  setAt<Item extends string = string>(key: Key): SetHandle<Item> {
    return new (loadHandles().SetHandle)(this.collectionCalls<Item>(key))
  }

  /**
   * Returns a handle that reads and changes the sorted set in a key. It sends no request yet.
   * @example
   * const board = client.sortedSetAt('board')
   * await board.increment('Momo', 10)
   * const best = await board.range(0, 9, { reverse: true })
   */
  sortedSetAt<Item extends string = string>(key: Key): SortedSetHandle<Item> {
    return new (loadHandles().SortedSetHandle)(this.collectionCalls<Item>(key))
  }

  /**
   * Whether the key has a value.
   * @example
   * await client.has('pet:0') // false
   */
  has(key: Key, options: ReadOptions = NO_OPTIONS): Promise<boolean> {
    return this.core.caller.read(key, AnswerShape.presence, options, OptionNames.read)
  }

  /**
   * Milliseconds until the value expires: Infinity when it never does, undefined when the key has
   * no value. The expiry is compared with this machine's clock, or with the nodes' clocks if this
   * machine's clock has been wrong since the client connected.
   * @example
   * await client.set('code:1', 4711, { ttlMs: 60_000 })
   * const leftMs = await client.ttl('code:1')
   */
  async ttl(key: Key, options?: ReadOptions): Promise<number | undefined> {
    const undecoded = { ...options, valueEncoding: 'stored' } as const
    const entry = await this.getEntry(key, undecoded).catch(async (error: CassioError) => {
      if (error.code !== 'CASSIO_VALUE_TOO_LARGE') throw error
      const { value: page } = await this.itemPages(key, { ...options, pageSize: 1 }).next()
      return page ?? undefined
    })
    if (entry === undefined) return undefined
    if (entry.expiresAtMs === undefined) return Number.POSITIVE_INFINITY
    return Math.max(0, entry.expiresAtMs - this.core.session.wallMs())
  }

  /**
   * Stores a value: a string, a Buffer or Uint8Array, a `StoredValue`, or anything that MessagePack
   * can carry: null, booleans, numbers, bigints, dates, arrays, plain objects, Map, Set and typed
   * arrays. It may be as large as the nodes allow, by default 1 MiB.
   *
   * Values come back unchanged, with these exceptions:
   * - A Uint8Array comes back as a Buffer, -0 as 0, and a hole in an array as undefined.
   * - An instance of a class comes back as a plain object of its own properties, or as what its
   *   `toJSON` returns. A subclass of Map, Set, Date or a typed array comes back as that class.
   * - Properties whose keys are symbols, and named properties of arrays, are left out.
   * @throws CassioError CASSIO_KEY_TOO_LARGE, CASSIO_VALUE_TOO_LARGE; CASSIO_STAMP_AHEAD or
   *   CASSIO_STAMP_OLD for a `timestamp`; CASSIO_FENCED for a `fence`.
   * @throws TypeError for `undefined`, and for values that would change in other ways: promises,
   *   functions, symbols, errors, regular expressions, WeakMaps, iterators, objects with private
   *   state, boxed primitives, `Float16Array`, getters that throw, cycles, a key `__proto__`, and
   *   text with a lone surrogate.
   * @example
   * await client.set('pet:2', 'Tama', { ttlMs: 3_600_000 })
   * const { applied } = await client.set('pet:2', 'Hachi', { ifAbsent: true })
   * console.log(applied) // false
   */
  set(key: Key, value: unknown, options: WriteOptions = NO_OPTIONS): Promise<WriteReceipt> {
    try {
      checkNames(options, OptionNames.write)
      const expiresAtMs = expiresAtOf(options)
      const condition = conditionOf(options)
      const ttlMs = ttlOf(options, this.core.caller.isInKeyspace)
      const cellOptions = { ttlMs, expiresAtMs, stamp: stampOf(options) }
      const keyBytes = encodeKey(key)
      if (condition !== undefined || isSerial(options))
        return this.core.atomic.set(keyBytes, value, cellOptions, condition, options)
      return this.core.caller.write(keyBytes, valueCell(keyBytes, value, cellOptions), options)
    } catch (error) {
      return Promise.reject(error)
    }
  }

  /**
   * Changes when the key's value expires: `{ ttlMs }` or `{ expiresAtMs }`, or
   * `{ ttlMs: Infinity }` for never. The value itself is kept, even one that is written at the same
   * time. A consistency level below QUORUM counts as QUORUM. After a lost answer, the call fails
   * with `applied: 'unknown'` instead of shortening the life of a value that may be newer.
   * @returns whether the key has a value.
   * @example
   * await client.set('code:2', 4711, { ttlMs: 60_000 })
   * await client.touch('code:2', { ttlMs: Infinity }) // true
   */
  async touch(key: Key, options: TouchOptions): Promise<boolean> {
    const bytes = encodeKey(key)
    const params = touchParams(bytes, options, this.core.settings.writeLevel)
    const { timeoutMs, signal } = options
    const hash = keyHash(bytes, 0, bytes.length)
    const result = await this.core.caller.call<TouchResult>('touch', params, hash, {
      timeoutMs,
      signal,
    })
    return result.found
  }

  /**
   * Begins to write a hash, list, set, sorted set or stream of any size, page by page. The key
   * keeps its value until `commit`. It sends no request yet.
   * @example
   * const copy = client.stage('jobs:copy')
   * for await (const { stored } of client.itemPages('jobs')) if (stored) await copy.append(stored)
   * await (copy.pages > 0 ? copy.commit() : copy.discard())
   */
  stage(key: Key): StagedCollection {
    const id = this.core.session.waitPorts.random.bytes(STAGED_ID_BYTES)
    return new StagedCollection(this.core.caller.pinned(), Buffer.from(encodeKey(key)), id)
  }

  /**
   * Deletes the key's value. Succeeds when there is none, too.
   * @throws as `set` does for its key and options.
   * @example
   * await client.del('pet:2')
   * await client.get('pet:2') // undefined
   */
  del(key: Key, options: DeleteOptions = NO_OPTIONS): Promise<WriteReceipt> {
    try {
      checkNames(options, OptionNames.del)
      const condition = conditionOf(options)
      const cellOptions = { ttlMs: undefined, stamp: stampOf(options) }
      const keyBytes = encodeKey(key)
      if (condition !== undefined || isSerial(options))
        return this.core.atomic.del(keyBytes, condition, options)
      return this.core.caller.write(keyBytes, tombstoneCell(keyBytes, cellOptions), options)
    } catch (error) {
      return Promise.reject(error)
    }
  }

  /**
   * Adds `by`, by default 1, to a whole number. A key without a value counts as 0, and numbers that
   * Redis clients have stored work, too. The addition takes effect once, however often the call is
   * sent.
   * @returns the sum, exact up to 2^53; or undefined when the sum would lie outside `min` and
   *   `max`, and nothing was changed.
   * @throws CassioError CASSIO_INVALID when the value is not a whole number.
   * @example
   * await client.increment('tickets:1', 2) // 2
   * await client.increment('tickets:1', -3, { min: 0 }) // undefined
   */
  increment(key: Key, by?: number, options?: UnboundedIncrementOptions): Promise<number>
  /** With `min` or `max`, it returns undefined when the sum would lie outside them. */
  increment(key: Key, by: number, options: IncrementOptions): Promise<number | undefined>
  increment(key: Key, by = 1, options: IncrementOptions = {}): Promise<number | undefined> {
    const { session, atomic } = this.core
    return session.calls.run('write', () => atomic.increment(key, by, options))
  }

  /**
   * Reads a value and replaces it by what `change` returns. If another client changes the key in
   * between, the update starts again, so `change` may be called several times. The key keeps its
   * expiry unless you give `expiry`.
   *
   * Concurrent updates of a key by one client run one after the other, and only the last result is
   * stored. `timeoutMs` applies to the whole call; without it, the time that `change` takes does
   * not count.
   * @param change Gets the current value, and may be async. Returns the new value, or undefined to
   *   leave the key as it is.
   * @returns the key's value afterwards.
   * @throws what `change` throws; CassioError CASSIO_OVERLOADED when other clients changed the key
   *   first 64 times in a row.
   * @example
   * await client.update<string[]>('toys:1', (toys = []) => [...toys, 'ball']) // ['ball']
   */
  update<T = unknown, Next extends T = T>(
    key: Key,
    change: (value: T | undefined) => Next | undefined | PromiseLike<Next | undefined>,
    options: UpdateOptions = NO_OPTIONS,
  ): Promise<T | undefined> {
    const { session, atomic } = this.core
    return session.calls.run('write', (call) =>
      atomic.update(key, call.outside(change, options.timeoutMs), options),
    )
  }

  /**
   * Reads and changes several keys atomically: other clients see all of the changes or none. It
   * commits only if no key that `body` has read was changed meanwhile. Otherwise `body` is called
   * again, so it should do nothing that cannot be repeated.
   *
   * A transaction may use 1,024 keys, and write as many bytes as one value may have. `timeoutMs`
   * applies to the whole call, including `body`. After an error with `applied: 'unknown'`, read the
   * keys to see whether it took effect.
   * @returns what `body` returns.
   * @throws what `body` throws, and then nothing is changed; CassioError CASSIO_OVERLOADED when
   *   other clients changed the keys first 64 times in a row.
   * @example
   * await client.transaction(async (t) => {
   *   const coins = (await t.get<number>('purse:1')) ?? 0
   *   t.set('purse:2', ((await t.get<number>('purse:2')) ?? 0) + coins)
   *   t.del('purse:1')
   * })
   */
  transaction<Result>(
    body: (transaction: OpenTransaction) => Result | Promise<Result>,
    options: CallOptions = NO_OPTIONS,
  ): Promise<Result> {
    const { session, transactions, caller } = this.core
    return session.calls.run('write', (call) =>
      transactions.run(call.outside(body, options?.timeoutMs), options, caller.keyspaceName),
    )
  }

  /**
   * Reads many keys, each by a call of its own. Up to 128 calls are in flight, and the time of each
   * begins when it is sent. After the first failure no more are begun.
   * @returns the values in the order of the keys, undefined for keys without one.
   * @throws as `get` does. The message says how many calls failed, succeeded and were not begun.
   * @example
   * const [first, second] = await client.getMany<string>(['pet:3', 'pet:4'])
   */
  getMany<T = unknown>(keys: Iterable<Key>, options?: ValueOptions): Promise<(T | undefined)[]> {
    return this.runAll(keys, listOf, options, 'value', (key, terms) => this.get<T>(key, terms))
  }

  /**
   * Sets many keys, given as an array of pairs or a Map. Each is a write of its own, sent as the
   * reads of `getMany` are; for all or nothing use `transaction`. A value is read only when its
   * write begins, so do not change it before the call has ended.
   * @returns the receipts in the order of the entries.
   * @throws as `set` does. `applied` is 'unknown' when some of the entries were written or may have
   *   been.
   * @example
   * await client.setMany([['pet:3', 'Rex'], ['pet:4', 'Bo']], { ttlMs: 3_600_000 })
   */
  setMany(
    entries: Iterable<readonly [Key, unknown]>,
    options?: WriteOptions,
  ): Promise<WriteReceipt[]> {
    return this.runAll(
      entries,
      pairsOf,
      options,
      'write',
      ([key, value], terms) => this.set(key, value, terms),
      ([key]) => key,
    )
  }

  /**
   * Deletes many keys, each by a write of its own, as `setMany` does.
   * @example
   * await client.delMany(['pet:3', 'pet:4'])
   */
  delMany(keys: Iterable<Key>, options?: DeleteOptions): Promise<WriteReceipt[]> {
    return this.runAll(
      keys,
      listOf,
      options,
      'del',
      (key, terms) => this.del(key, terms),
      (key) => key,
    )
  }

  /**
   * Deletes all keys that begin with `prefix`. Each is a delete of its own: after a failure some
   * keys are deleted, and the same call deletes the rest. Keys that are written meanwhile may be
   * deleted or stay.
   * @returns how many keys were deleted.
   * @throws CassioError as `del` does; CASSIO_INVALID for an empty prefix: use `deleteAll`;
   *   CASSIO_FORBIDDEN, before any delete, if the user may read such a key but not write it.
   * @example
   * const { deleted } = await client.deletePrefix('code:')
   */
  async deletePrefix(
    prefix: Key,
    options: DeletePrefixOptions = NO_OPTIONS,
  ): Promise<DeletionReport> {
    const bytes = encodeBound(prefix)
    if (bytes.length > 0) return deleteByPrefix(this.core, bytes, options)
    throw new CassioError('CASSIO_INVALID', 'the prefix is empty; deleteAll() deletes every key')
  }

  /** Like `deletePrefix`, for all keys of the keyspace that this user may read. Keeps files. */
  async deleteAll(options: DeletePrefixOptions = NO_OPTIONS): Promise<DeletionReport> {
    return deleteByPrefix(this.core, Buffer.alloc(0), options)
  }

  /** With `keyEncoding: 'buffer'`, the keys are Buffers. */
  keys(options: ScanOptions & { readonly keyEncoding: 'buffer' }): AsyncGenerator<Buffer, void>
  /**
   * Iterates over the keys of the whole cluster, or those that begin with `prefix` or lie between
   * `from` and `to`. They come partition by partition, or sorted by their bytes with `order:
   * 'key'`. Keys that this user may not read are left out.
   *
   * At QUORUM, a key that exists throughout the scan comes exactly once; one that is written or
   * deleted meanwhile may be missing. The scan continues when a node fails, holds at most two
   * pages, and stops when you leave the loop.
   * @throws CassioError CASSIO_INVALID at a key that is not UTF-8, unless `keyEncoding` is
   *   'buffer'.
   * @example
   * for await (const key of client.keys({ prefix: 'pet:', order: 'key' })) console.log(key)
   */
  keys(options?: ScanOptions): AsyncGenerator<string, void>
  keys(options: ScanOptions = NO_OPTIONS): AsyncGenerator<string | Buffer, void> {
    const encoding = keyEncodingOf(options)
    const scans = scanCallerOf(this.core.caller.pinned())
    return beginScan(scans, options, true, (cells, at) => readKey(cells, at, encoding))
  }

  /** With `keyEncoding: 'buffer'`, the keys are Buffers. */
  scan<T = unknown>(
    options: ScanOptions & { readonly keyEncoding: 'buffer' },
  ): AsyncGenerator<ScanEntry<T, Buffer>, void>
  /**
   * Iterates like `keys`, and returns values, stamps and expiries as well.
   * @example
   * for await (const { key, value } of client.scan({ prefix: 'pet:' })) console.log(key, value)
   */
  scan<T = unknown>(options?: ScanOptions): AsyncGenerator<ScanEntry<T>, void>
  scan(
    options: ScanOptions = NO_OPTIONS,
  ): AsyncGenerator<ScanEntry<unknown, string | Buffer>, void> {
    const encoding = keyEncodingOf(options)
    const isStored = wantsStored(options)
    return beginScan(scanCallerOf(this.core.caller.pinned()), options, false, (cells, at) =>
      readScanEntry(cells, at, encoding, isStored),
    )
  }

  /** With `keyEncoding: 'buffer'`, the keys are Buffers. */
  watch<T = unknown>(options: WatchOptions & { readonly keyEncoding: 'buffer' }): Watch<T, Buffer>
  /**
   * Follows the changes of a key, of the keys that begin with `prefix`, or of all keys. No change
   * that begins after `await watch.started` is missed, unless a 'gap' event says so.
   * @example
   * const watch = client.watch({ prefix: 'door:' })
   * await watch.started
   * await client.set('door:1', 'open')
   * for await (const event of watch) {
   *   if (event.type === 'set') console.log(event.key, event.value) // door:1 open
   *   break
   * }
   */
  watch<T = unknown>(options?: WatchOptions): Watch<T>
  watch(options: WatchOptions = NO_OPTIONS): Watch<unknown, string | Buffer> {
    return new Watch(this.core.caller.pinned(), options)
  }

  /**
   * Takes a lease: keys that are written through it are deleted when this program releases it or
   * dies. It does not wait for an earlier holder of the name, but takes the lease over. Keys of
   * that holder that are not written again within 5 s are deleted.
   * @param name 1 to 512 bytes of text without control characters.
   * @throws CassioError CASSIO_FORBIDDEN unless this user may write the name and the lease's keys;
   *   CASSIO_REFUSED or CASSIO_INVALID while a member runs a version without leases.
   * @example
   * const lease = await client.lease('kiosk/1', { ttlMs: 15_000 })
   * await lease.set('kiosk/1/state', 'open')
   * await lease.release()
   * await client.has('kiosk/1/state') // false
   */
  lease(name: string, options: LeaseOptions = NO_OPTIONS): Promise<Lease> {
    return this.core.leases.take(name, options)
  }

  /**
   * Lists the leases whose keys this user may write, sorted by name.
   * @example
   * const leases = await client.leases({ prefix: 'kiosk/' })
   */
  leases(options: LeaseListOptions = NO_OPTIONS): Promise<LeaseInfo[]> {
    return this.core.leases.list(options)
  }

  /** With `keyEncoding: 'buffer'`, the keys are Buffers. */
  mirror<T = unknown>(
    prefix: Key,
    options: MirrorOptions & { readonly keyEncoding: 'buffer' },
  ): Mirror<T, Buffer>
  /**
   * Keeps a copy of all keys that begin with `prefix` in this process. It connects by itself, and
   * keeps trying until `close` or `disconnect`.
   * @throws TypeError or RangeError for wrong options; CassioError CASSIO_CLOSED.
   * @example
   * await client.set('price/tea', 3)
   * const prices = client.mirror<number>('price/')
   * await prices.ready
   * console.log(prices.get('price/tea')) // 3
   * await prices.close()
   */
  mirror<T = unknown>(prefix: Key, options?: MirrorOptions): Mirror<T>
  mirror(prefix: Key, options: MirrorOptions = NO_OPTIONS): Mirror<unknown, string | Buffer> {
    // Programs without a mirror do not load its code.
    const mirrors = require('./mirror/client-mirror') as typeof import('./mirror/client-mirror')
    const caller = this.core.caller.pinned()
    return new mirrors.Mirror(caller, scanCallerOf(caller), encodeBound(prefix), options)
  }

  // The untyped form stands first for calls, and again last for `ReturnType` and the like.
  /** Returns a client for the keys that begin with `prefix`. */
  withPrefix(prefix: Key): PrefixedClient
  /** With a type, the calls are typed. Values are not checked. */
  withPrefix<Value>(prefix: Key): TypedClient<Value>
  /** With a schema, the calls are typed, and a value that does not fit causes CASSIO_INVALID. */
  withPrefix<Value, Input = Value>(
    prefix: Key,
    options: PrefixOptions<Value, Input>,
  ): TypedClient<Value, Input>
  /**
   * Returns a client for the keys that begin with `prefix`: it adds the prefix to keys that you
   * pass and removes it from keys that it returns. It uses the connections of this client.
   * With a type or a `schema`, the values of these keys are typed.
   * @throws TypeError for a prefix that is neither text nor bytes; CassioError
   *   CASSIO_KEY_TOO_LARGE.
   * @example
   * const pets = client.withPrefix('pet:')
   * await pets.set('5', 'Luna')
   * await client.get('pet:5') // 'Luna'
   */
  withPrefix(prefix: Key): PrefixedClient
  withPrefix(prefix: Key, options?: PrefixOptions<unknown>): unknown {
    // A number is the index that `prefixes.map(client.withPrefix, client)` passes.
    if (options !== undefined && typeof options !== 'number') {
      const loaded = require('./schemas/schema-client') as typeof import('./schemas/schema-client')
      return new loaded.SchemaClient(this, this.core, encodeBound(prefix), options)
    }
    // The compiler checks here that `PrefixedClient` has every call that concerns keys.
    return new PrefixedClient(this, this.core.leases, prefix) satisfies CallsOnKeys
  }

  /**
   * Every replica's vote on a key, and the rule that decides between them.
   * @example
   * const { votes, rule } = await client.explain('pet:5')
   */
  async explain(key: Key, options?: CallOptions): Promise<Explanation> {
    const bytes = encodeKey(key)
    return this.core.caller.call(
      'explain',
      { key: bytes },
      keyHash(bytes, 0, bytes.length),
      options,
    )
  }

  /**
   * Where a key is stored, computed from the cluster map without a request.
   * @throws CassioError CASSIO_INVALID before `connect` has succeeded; CASSIO_NO_KEYSPACE if that
   *   map lacks the keyspace.
   * @example
   * const { partition, replicas } = client.where('pet:5')
   */
  where(key: Key): KeyLocation {
    return this.core.caller.locate(encodeKey(key))
  }

  private readValue<T>(
    key: Key,
    decoded: AnswerShape,
    stored: AnswerShape,
    options: ValueOptions = NO_OPTIONS,
  ): Promise<T> {
    try {
      checkNames(options, OptionNames.value)
      const isStored = wantsStored(options)
      if (!isSerial(options)) {
        const { atomic, caller } = this.core
        const shape = isStored ? stored : decoded
        const mayJoin = atomic.changes.size > 0 && shape === AnswerShape.value
        const joined = mayJoin ? atomic.getAmongUpdates<T>(key, options as ReadOptions) : undefined
        return joined ?? caller.read(key, shape, options as ReadOptions)
      }
      const entry = this.core.atomic.get(key, isStored, options)
      if (decoded === AnswerShape.entry) return entry as Promise<T>
      return entry.then((found) => found?.value as T)
    } catch (error) {
      return Promise.reject(error)
    }
  }

  private collectionCalls<Item>(key: Key): CollectionCalls<Item> {
    const { CollectionCalls } = loadHandles()
    return new CollectionCalls(this.core.caller, this.core.atomic, Buffer.from(encodeKey(key)))
  }

  private async runAll<I, T, Options extends object>(
    items: Iterable<I>,
    check: (items: Iterable<I>) => I[],
    options: Options | undefined,
    kind: keyof typeof OptionNames,
    callWith: (item: I, terms: Options | undefined) => Promise<T>,
    keyOf = (item: I) => item as Key,
  ): Promise<T[]> {
    if (options !== undefined) checkNames(options, OptionNames[kind])
    const terms = copyOptions(options)
    const call = (item: I) => callWith(item, terms)
    const { caller, session, windowSize } = this.core
    const isRead = kind === 'value'
    const limits = { window: windowSize, isFull: () => session.isFull, isRead }
    const all = check(items)
    const order = {
      deferred: session.deferredCalls,
      keyIdOf: (item: I) => caller.keyIdOf(encodeKey(keyOf(item))),
    }
    const traced = caller.tracing?.bind(call, all.length) ?? call
    const { calls } = session
    const resumed = (item: I) => calls.resume(() => traced(item))
    return calls.run(isRead ? 'other' : 'write', () => runAll(all, limits, resumed, order))
  }
}

function loadHandles(): typeof import('./collections/handles') {
  return require('./collections/handles')
}
