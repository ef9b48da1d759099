import {
  BoundedMap,
  CassioError,
  type ClusterMap,
  type ConsistencyCode,
  ConsistencyLevel,
  type ControlMethod,
  consistencyName,
  DEFAULT_KEYSPACE,
  type Explanation,
  type HotKeysReport,
  keyHash,
  type LogLevelAnswer,
  type MembersAnswer,
  type NodeStatus,
  type SerialCommand,
  type TouchResult,
} from '@cassiopeia/protocol'
import { ClientAccess } from './admin/access'
import type { LogLevelOptions, ProfileOptions } from './admin/diagnostics'
import { EditSender } from './admin/edit-sender'
import { ClientKeyspaces } from './admin/keyspaces'
import { type MembersOptions, membersParams } from './admin/members'
import { repairCluster } from './admin/repair-run'
import type { RepairSummary } from './admin/repair-summary'
import { AtomicCalls } from './atomic/atomic-calls'
import { conditionOf } from './atomic/conditions'
import type { IncrementOptions, UnboundedIncrementOptions } from './atomic/counters'
import {
  type CallOptions,
  checkKeyspaceName,
  checkNames,
  type DeleteOptions,
  type DeletePrefixOptions,
  expiresAtOf,
  isSerialRead,
  keyEncodingOf,
  levelOf,
  OptionNames,
  progressOf,
  type ReadOptions,
  type RepairOptions,
  type ScanOptions,
  stampOf,
  ttlOf,
  type ValueOptions,
  type WriteOptions,
  wantsStored,
} from './call-options'
import type { CollectionCalls } from './collections/collection-calls'
import type { HashHandle } from './collections/hash-handle'
import type { ListHandle } from './collections/list-handle'
import type { SetHandle } from './collections/set-handle'
import type { SortedSetHandle } from './collections/sorted-set-handle'
import type { KeyLocation } from './connection/cluster-view'
import type { DeadlineLimit } from './connection/fixed-deadline'
import { Session } from './connection/session'
import { Coordination } from './coordination/coordination'
import type { LineMembership } from './coordination/membership'
import { AnswerShape, type Entry, type WriteReceipt } from './dispatch/answers'
import { Caller } from './dispatch/caller'
import type { OperationOutcome } from './dispatch/operation-name'
import type { ClientEvents, ClientListener } from './events'
import { explainUnsupported } from './failures'
import { ClientFiles } from './files/client-files'
import { type DeletionReport, deleteKeys, runAll } from './keys/batch'
import { checkDeletable, deletionLevel } from './keys/deletable'
import { type ItemsOptions, type ItemsPage, itemsOf, readPages } from './keys/items'
import { encodeBound, encodeKey, type Key } from './keys/keys'
import { beginScan, readKey, readScanEntry, type ScanCaller, type ScanEntry } from './keys/scan'
import { STAGED_ID_BYTES, StagedCollection } from './keys/staged-collection'
import { type TouchOptions, touchParams } from './keys/touch'
import { tombstoneCell, valueCell } from './keys/values'
import { KeyspaceClient } from './keyspace-client'
import { ClientLeases } from './leases/client-leases'
import type { Lease, LeaseInfo, LeaseListOptions, LeaseOptions } from './leases/lease'
import type { Mirror } from './mirror/client-mirror'
import type { MirrorOptions } from './mirror/mirror-options'
import { type ClientOptions, type ClientSettings, parseOptions } from './options'
import { PrefixedClient } from './prefixed-client'
import { ClientSql } from './sql/sql'
import type { CallTracing } from './tracing/call-tracing'
import type { ClientTracer } from './tracing/tracer'
import { type OpenTransaction, TransactionCalls } from './transactions/transaction'
import { Watch, type WatchOptions } from './watch/watch'

/** The members of `CassioClient` that concern the whole client or cluster, rather than keys. */
type Whole =
  | 'connect'
  | 'disconnect'
  | 'on'
  | 'off'
  | 'status'
  | 'hotKeys'
  | 'logLevel'
  | 'profile'
  | 'members'
  | 'repair'
  | 'clusterMap'
  | 'outcome'
  | 'coordination'
  | 'files'
  | 'access'
  | 'keyspaces'
  | 'sql'
  | 'keyspace'
type CallsOnKeys = Omit<CassioClient, Whole | 'control' | typeof Symbol.asyncDispose>

/** One `getMany`, `setMany` or `delMany` has at most this many calls in flight. */
const BATCH_WINDOW = 128
const NO_OPTIONS = Object.freeze({})
/** `keyspace()` caches this many clients, because each client has its own queues for `update`. */
const KEYSPACE_CLIENTS_MAX = 256

/** Replaces the constructor's options: makes a client of `keyspace` on `origin`'s connections. */
class Sibling {
  constructor(
    readonly origin: CassioClient,
    readonly keyspace: string,
    /** The keyspace's id. If given, calls fail once the name belongs to a different keyspace. */
    readonly id?: number,
  ) {}
}

/**
 * A client of a Cassiopeia cluster. Make one for each process and share it.
 *
 * Any number of calls may be in flight; those made in the same turn of the event loop are sent
 * together. Every call settles by its deadline. Until then it is retried, if retrying is safe.
 *
 * Calls reject with a `CassioError`. Its `code` is stable, and its `applied` says whether a write
 * may have taken effect. Any call may fail with CASSIO_TIMEOUT, CASSIO_CONNECTION,
 * CASSIO_UNAVAILABLE, CASSIO_OVERLOADED, CASSIO_UNAUTHORIZED, CASSIO_FORBIDDEN, CASSIO_ABORTED or
 * CASSIO_CLOSED. Each method lists only its additional codes.
 *
 * Wrong arguments and unknown options cause a TypeError or RangeError: as a rejection, or thrown if
 * the call returns no promise. Only `increment`, `update` and `outcome` ignore unknown options,
 * with one warning per option.
 *
 * Buffers that you pass are copied before the call returns. Buffers that you get are yours.
 */
export class CassioClient {
  private readonly settings: ClientSettings
  private readonly session: Session
  private readonly caller: Caller
  private readonly atomic: AtomicCalls
  private readonly transactions: TransactionCalls
  private readonly leaseCalls: ClientLeases
  /** The locks, semaphores and leaderships that this client holds, in all keyspaces. */
  private readonly held: Set<LineMembership>
  private readonly keyspaceClients = new BoundedMap<KeyspaceClient>({
    entriesMax: KEYSPACE_CLIENTS_MAX,
  })
  /** Locks, semaphores, leaders and other ways to coordinate programs on different machines. */
  readonly coordination: Coordination
  /** Files of any size. They are stored apart from the keys. */
  readonly files: ClientFiles
  /** Users, their permissions and their tokens. */
  readonly access: ClientAccess
  /** Creates, changes, drops and lists keyspaces. */
  readonly keyspaces: ClientKeyspaces
  /** SQL tables, queries, and subscriptions to queries. */
  readonly sql: ClientSql

  /**
   * Checks the options. It opens no connection yet.
   * @throws CassioError CASSIO_CONFIG, which names every wrong option.
   * @example
   * import { CassioClient } from '@cassiopeia/client'
   *
   * const client = new CassioClient({ contactPoints: ['127.0.0.1:9000'], timeoutMs: 10_000 })
   * await client.connect()
   * await client.disconnect()
   */
  constructor(options: ClientOptions = {}) {
    const origin = options instanceof Sibling ? options.origin : undefined
    const given = options instanceof Caller ? options : origin?.caller.root
    const root = given ?? rootCaller(parseOptions(options))
    const keyspace = (origin ? options : root.settings).keyspace ?? DEFAULT_KEYSPACE
    this.session = root.session
    const id = origin && (options as Sibling).id
    this.caller = keyspace === DEFAULT_KEYSPACE ? root : keyspaceCaller(root, keyspace, id)
    this.settings = this.caller.settings
    const { timeoutMs } = this.settings
    root.tracing?.instrument(this)
    this.atomic = new AtomicCalls(this.caller, this.settings)
    const atomic = this.caller === root ? this.atomic : new AtomicCalls(root, root.settings)
    this.transactions = origin?.transactions ?? new TransactionCalls(root, atomic, timeoutMs)
    this.leaseCalls =
      origin?.leaseCalls.through(this.caller) ?? new ClientLeases(this.caller, timeoutMs)
    this.held = origin?.held ?? new Set()
    // What the waiting lines of locks, semaphores and leaderships need from this client.
    const linePorts = () => ({
      ...this.session.waitPorts,
      atomic: this.atomic,
      loginError: () => this.session.lateLoginError,
    })
    this.coordination = new Coordination(this, linePorts, this.held)
    this.access = new ClientAccess(root)
    this.keyspaces = new ClientKeyspaces(root)
    const viewCallers = () => ({ caller: root, scans: scanCallerOf(root), atomic })
    this.sql = new ClientSql(root, timeoutMs, viewCallers)
    this.files =
      this.caller === root
        ? new ClientFiles(this, () => this.session)
        : (origin?.files ?? new CassioClient(new Sibling(this, DEFAULT_KEYSPACE)).files)
  }

  /**
   * Connects to a contact point and fetches the cluster map. Connections to the other members
   * follow in the background. Other calls wait until `connect` is done, and concurrent calls of
   * `connect` share one attempt. After a failure the next call of any kind connects again.
   * @throws CassioError CASSIO_CONNECTION, with a cause for each contact point, when none was
   *   reached within `connectTimeoutMs`; CASSIO_UNAVAILABLE when the cluster has not formed by
   *   then; CASSIO_UNAUTHORIZED at once when every contact point refuses the secret; CASSIO_CLOSED
   *   after `disconnect`.
   */
  connect(): Promise<void> {
    return this.session.connect()
  }

  /**
   * Releases locks and leases, refuses new calls, waits until the calls in flight have settled, and
   * closes all connections for good. This method never fails, and may be called twice.
   */
  disconnect(): Promise<void> {
    const end = () => this.session.disconnect()
    const releases = [this.coordination.releaseAll(), this.leaseCalls.releaseAll()]
    return releases.some(Boolean) ? Promise.all(releases).then(end) : end()
  }

  /** Calls `disconnect`, for `await using`. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.disconnect()
  }

  /**
   * Calls `listener` on each event with this name (see `ClientEvents`), until `off` or
   * `disconnect`. Exceptions in listeners are ignored.
   * @throws TypeError for an unknown event.
   * @example
   * client.on('nodeLost', ({ address, error }) => console.warn(address, error.message))
   */
  on<Name extends keyof ClientEvents>(name: Name, listener: ClientListener<Name>): this {
    this.session.listeners.add(name, listener)
    return this
  }

  /** Removes a listener that was added with `on`. */
  off<Name extends keyof ClientEvents>(name: Name, listener: ClientListener<Name>): this {
    this.session.listeners.remove(name, listener)
    return this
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
    return readPages(this.caller, encodeKey(key), options, this.settings)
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
    return this.caller.read(key, AnswerShape.presence, options, OptionNames.read)
  }

  /**
   * Milliseconds until the value expires: Infinity when it never does, undefined when the key has
   * no value. The expiry was set by the coordinator's clock and is compared with this machine's, so
   * the result is off by the difference between the two.
   * @example
   * await client.set('code:1', 4711, { ttlMs: 60_000 })
   * const leftMs = await client.ttl('code:1')
   */
  async ttl(key: Key, options?: ReadOptions): Promise<number | undefined> {
    const entry = await this.getEntry(key, options).catch(async (error: CassioError) => {
      if (error.code !== 'CASSIO_VALUE_TOO_LARGE') throw error
      const { value: page } = await this.itemPages(key, { ...options, pageSize: 1 }).next()
      return page ?? undefined
    })
    if (entry === undefined) return undefined
    if (entry.expiresAtMs === undefined) return Number.POSITIVE_INFINITY
    return Math.max(0, entry.expiresAtMs - this.session.ports.clock.wallMs())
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
      const when = conditionOf(options)
      const ttlMs = ttlOf(options, this.caller.isInKeyspace)
      const terms = { ttlMs, expiresAtMs, stamp: stampOf(options) }
      const keyBytes = encodeKey(key)
      if (when !== undefined) return this.atomic.set(keyBytes, value, terms, when, options)
      const receipt = this.caller.write(keyBytes, valueCell(keyBytes, value, terms), options)
      if (expiresAtMs === undefined) return receipt
      return receipt.catch((error: unknown) => {
        throw explainUnsupported(error, 'expiresAtMs')
      })
    } catch (error) {
      return Promise.reject(error)
    }
  }

  /**
   * Changes when the key's value expires: `{ ttlMs }` or `{ expiresAtMs }`, or
   * `{ ttlMs: Infinity }` for never. The value itself is kept, even one that is written at the same
   * time. A consistency level below QUORUM counts as QUORUM.
   * @returns whether the key has a value.
   * @throws CassioError CASSIO_INVALID from a node whose version lacks this call.
   * @example
   * await client.set('code:2', 4711, { ttlMs: 60_000 })
   * await client.touch('code:2', { ttlMs: Infinity }) // true
   */
  async touch(key: Key, options: TouchOptions): Promise<boolean> {
    const bytes = encodeKey(key)
    const params = touchParams(bytes, options, this.settings.writeLevel)
    const { timeoutMs, signal } = options
    const hash = keyHash(bytes, 0, bytes.length)
    try {
      const result = await this.caller.call<TouchResult>('touch', params, hash, {
        timeoutMs,
        signal,
      })
      return result.found
    } catch (error) {
      throw explainUnsupported(error, 'touch')
    }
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
    const id = this.session.waitPorts.random.bytes(STAGED_ID_BYTES)
    return new StagedCollection(this.caller.pinned(), Buffer.from(encodeKey(key)), id)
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
      const when = conditionOf(options)
      const terms = { ttlMs: undefined, stamp: stampOf(options) }
      const keyBytes = encodeKey(key)
      if (when !== undefined) return this.atomic.del(keyBytes, when, options)
      return this.caller.write(keyBytes, tombstoneCell(keyBytes, terms), options)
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
    return this.atomic.increment(key, by, options)
  }

  /**
   * Reads a value and replaces it by what `change` returns. The expiry stays. If another client
   * changes the key in between, the update starts again, so `change` may be called several times.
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
  update<T = unknown>(
    key: Key,
    change: (value: T | undefined) => unknown,
    options: CallOptions = NO_OPTIONS,
  ): Promise<T | undefined> {
    return this.atomic.update(key, change, options)
  }

  /**
   * Reads and changes several keys atomically: other clients see all of the changes or none. It
   * commits only if no key that `body` has read was changed meanwhile. Otherwise `body` is called
   * again, so it should do nothing that cannot be repeated.
   *
   * A transaction may use 1,024 keys, and write as many bytes as one value may have. `timeoutMs`
   * applies to the whole call. After an error with `applied: 'unknown'`, read the keys to see
   * whether it took effect.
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
    return this.transactions.run(body, options, this.caller.keyspaceName)
  }

  /**
   * Finds out what became of an atomic operation whose call failed with `applied: 'unknown'`. It
   * does not cover transactions.
   * @param operation The error's `operation`.
   * @example
   * import { CassioError } from '@cassiopeia/client'
   *
   * try {
   *   await client.increment('tickets:2')
   * } catch (error) {
   *   if (!(error instanceof CassioError) || error.operation === undefined) throw error
   *   const { state } = await client.outcome(error.operation)
   *   if (state !== 'done') throw error
   * }
   */
  outcome(operation: string, options: CallOptions = NO_OPTIONS): Promise<OperationOutcome> {
    return this.atomic.outcome(operation, options)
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
    return this.runAll(keys, (key) => this.get<T>(key, options))
  }

  /**
   * Sets many keys, given as an array of pairs or a Map. Each is a write of its own, sent as the
   * reads of `getMany` are; for all or nothing use `transaction`.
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
    return this.runAll(entries, ([key, value]) => this.set(key, value, options))
  }

  /**
   * Deletes many keys, each by a write of its own, as `setMany` does.
   * @example
   * await client.delMany(['pet:3', 'pet:4'])
   */
  delMany(keys: Iterable<Key>, options?: DeleteOptions): Promise<WriteReceipt[]> {
    return this.runAll(keys, (key) => this.del(key, options))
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
    if (bytes.length > 0) return this.deleteFound(bytes, options)
    throw new CassioError('CASSIO_INVALID', 'the prefix is empty; deleteAll() deletes every key')
  }

  /** Like `deletePrefix`, for all keys of the keyspace that this user may read. Keeps files. */
  async deleteAll(options: DeletePrefixOptions = NO_OPTIONS): Promise<DeletionReport> {
    return this.deleteFound(Buffer.alloc(0), options)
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
    const scans = scanCallerOf(this.caller.pinned())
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
    return beginScan(scanCallerOf(this.caller.pinned()), options, false, (cells, at) =>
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
    return new Watch(this.caller.pinned(), options)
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
    return this.leaseCalls.take(name, options)
  }

  /**
   * Lists the leases whose keys this user may write, sorted by name.
   * @example
   * const leases = await client.leases({ prefix: 'kiosk/' })
   */
  leases(options: LeaseListOptions = NO_OPTIONS): Promise<LeaseInfo[]> {
    return this.leaseCalls.list(options)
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
    const caller = this.caller.pinned()
    return new mirrors.Mirror(caller, scanCallerOf(caller), encodeBound(prefix), options)
  }

  /**
   * Returns a client for the keys that begin with `prefix`: it adds the prefix to keys that you
   * pass and removes it from keys that it returns. It uses the connections of this client.
   * @throws TypeError for a prefix that is neither text nor bytes; CassioError
   *   CASSIO_KEY_TOO_LARGE.
   * @example
   * const pets = client.withPrefix('pet:')
   * await pets.set('5', 'Luna')
   * await client.get('pet:5') // 'Luna'
   */
  withPrefix(prefix: Key): PrefixedClient {
    // The compiler checks here that `PrefixedClient` has every call that concerns keys.
    return new PrefixedClient(this, this.leaseCalls, prefix) satisfies CallsOnKeys
  }

  /**
   * Returns a client for the keys of a keyspace. It uses the connections of this client, and sends
   * no request yet. A call without a consistency level uses this client's level, if you gave the
   * client one, and otherwise the keyspace's level.
   * @param name 'default' is the keyspace that every cluster has.
   * @throws TypeError if `name` is empty or not text.
   * @example
   * const plain = client.keyspace('default')
   * await plain.set('pet:6', 'Nala')
   */
  keyspace(name: string): KeyspaceClient {
    checkKeyspaceName(name)
    const known = this.keyspaceClients.get(name)
    if (known !== undefined) return known
    const isOwn = name === (this.caller.keyspaceName ?? DEFAULT_KEYSPACE)
    const inner = isOwn ? this : new CassioClient(new Sibling(this, name))
    const made = new KeyspaceClient(name, inner, inner.caller, inner.leaseCalls)
    this.keyspaceClients.set(name, made)
    return made
  }

  /**
   * The state of the cluster as one node sees it.
   * @param address HOST:PORT of a member or contact point. Default: any node.
   * @throws CassioError CASSIO_INVALID for any other address; CASSIO_CONNECTION.
   * @example
   * for (const { address, state } of (await client.status()).members) console.log(address, state)
   */
  async status(address?: string, options?: CallOptions): Promise<NodeStatus> {
    const target = address === undefined ? undefined : this.session.nodeAt(address)
    return this.caller.call('status', null, -1, options, { target })
  }

  /**
   * The keys with the most requests in the last minute, over all nodes.
   * @example
   * for (const { key, reads } of (await client.hotKeys()).keys) console.log(key.toString(), reads)
   */
  hotKeys(options?: CallOptions): Promise<HotKeysReport> {
    return this.caller.call('hot-keys', null, -1, options)
  }

  /**
   * Reports the level of a node's log, or changes it for a time. Needs the grant `members`.
   * @param address HOST:PORT of a member or contact point.
   * @throws CassioError CASSIO_INVALID for any other address, and for a node of an earlier version.
   * @example
   * const { address } = await client.status()
   * await client.logLevel(address, { level: 'debug', durationMs: 60_000 })
   */
  async logLevel(address: string, options: LogLevelOptions = NO_OPTIONS): Promise<LogLevelAnswer> {
    return loadDiagnostics().callLogLevel(this.caller, address, options)
  }

  /**
   * Samples where a node's event loop spends its time. Needs the grant `members`.
   * @param address HOST:PORT of a member or contact point.
   * @returns the content of a `.cpuprofile` file.
   * @throws CassioError CASSIO_REFUSED while the node takes another profile; as `logLevel`.
   * @example
   * const { address } = await client.status()
   * const profile = await client.profile(address, { durationMs: 1_000 })
   */
  async profile(address: string, options: ProfileOptions = NO_OPTIONS): Promise<Buffer> {
    return loadDiagnostics().takeProfile(this.caller, address, options)
  }

  /**
   * Every replica's vote on a key, and the rule that decides between them.
   * @example
   * const { votes, rule } = await client.explain('pet:5')
   */
  async explain(key: Key, options?: CallOptions): Promise<Explanation> {
    const bytes = encodeKey(key)
    return this.caller.call('explain', { key: bytes }, keyHash(bytes, 0, bytes.length), options)
  }

  /**
   * Compares the replicas of each partition now, and makes them equal where they differ. Nodes also
   * do this by themselves, over time. Every member repairs the partitions that it leads, after
   * finishing an earlier run if it has one. `where(key).partition` is a key's partition. Data on
   * which the replicas have agreed before is read again only with `full`.
   *
   * A member that cannot be reached, or is lost on the way, is reported among the summary's
   * failures. While it is down the next live replica leads its partitions, but partitions of which
   * it holds a replica cannot be verified. When `signal` fires, all nodes are told to stop; after
   * `disconnect` they continue.
   * @throws CassioError CASSIO_CONNECTION or CASSIO_TIMEOUT, with a cause for each member, when no
   *   member could be told to begin; RangeError for a partition that does not exist.
   * @example
   * const partitions = [client.where('pet:5').partition]
   * const { total, verified } = await client.repair({ partitions })
   */
  async repair(options: RepairOptions = NO_OPTIONS): Promise<RepairSummary> {
    return repairCluster(this.caller, this.settings.timeoutMs, options)
  }

  /**
   * Plans, begins or cancels a change of the cluster's members, or reports its progress (the
   * default). The cluster completes a change even when this client is gone.
   * @throws CassioError CASSIO_REFUSED, whose message says what to do instead; CASSIO_STALE_MAP
   *   when the members have changed since `epoch`. With `applied: 'unknown'` the change, or its
   *   cancelling, may have begun: make the call again with `isRepeat: true`.
   * @example
   * const change = { add: ['10.0.0.4:9000'] }
   * const { plan, epoch } = await client.members({ action: 'plan', change })
   * await client.members({ action: 'change', change, epoch })
   * const { move } = await client.members() // null when all data has moved
   */
  async members(
    request: MembersOptions = { action: 'progress' },
    options?: CallOptions,
  ): Promise<MembersAnswer> {
    const params = membersParams(request)
    const isOnce = params.action === 'change' || params.action === 'cancel'
    try {
      return await this.caller.call('members', params, -1, options, { isOnce })
    } catch (error) {
      throw explainUnsupported(error, 'members')
    }
  }

  /**
   * Where a key is stored, computed from the cluster map without a request.
   * @throws CassioError CASSIO_INVALID before `connect` has succeeded; CASSIO_NO_KEYSPACE if that
   *   map lacks the keyspace.
   * @example
   * const { partition, replicas } = client.where('pet:5')
   */
  where(key: Key): KeyLocation {
    return this.caller.locate(encodeKey(key))
  }

  /**
   * The cluster map in use.
   * @throws CassioError CASSIO_INVALID before `connect` has succeeded.
   */
  clusterMap(): ClusterMap {
    return this.session.view().map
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
      if (!isSerialRead(options)) {
        return this.caller.read(key, isStored ? stored : decoded, options as ReadOptions)
      }
      const entry = this.atomic.get(key, isStored, options)
      if (decoded === AnswerShape.entry) return entry as Promise<T>
      return entry.then((found) => found?.value as T)
    } catch (error) {
      return Promise.reject(error)
    }
  }

  /** The calls that the project's own tools need besides the public ones. @internal */
  get control() {
    const { caller, session } = this
    return {
      call: (method: ControlMethod, params: unknown, options?: CallOptions, address?: string) => {
        const target = address === undefined ? undefined : session.nodeAt(address)
        return caller.call(method, params, -1, options, { target })
      },
      callOnce: (method: ControlMethod, params: unknown, options: CallOptions, address = '') => {
        const node = session.dispatcher().pool.nodeAt(address)
        const target = node?.isReady ? node : undefined
        return caller.call(method, params, -1, options, { target, isOnce: true })
      },
      edit: (method: 'access' | 'keyspaces', edit: object) => new EditSender(caller, method, edit),
      serial: (key: Buffer, command: SerialCommand, options: CallOptions) =>
        this.atomic.run(key, command, options),
      ending: session.ending,
      clientIn: (name: string, id?: number) => new CassioClient(new Sibling(this, name, id)),
      fixDeadline: (inMs: number) => session.dispatcher().pool.fixDeadline(inMs),
      clientUntil: (limit: DeadlineLimit, timeoutMs = this.settings.timeoutMs) => {
        const settings = { ...caller.root.settings, timeoutMs }
        return new CassioClient(
          new Caller(session, settings, caller.tracing, limit) as ClientOptions,
        )
      },
      fileStore: (signal?: AbortSignal) => this.files.store(signal),
      get valueBytesMax(): number {
        return session.valueBytesMax
      },
    }
  }

  private async deleteFound(prefix: Buffer, options: DeletePrefixOptions): Promise<DeletionReport> {
    checkNames(options, OptionNames.deletePrefix)
    const onProgress = progressOf(options)
    const caller = this.caller.pinned()
    const terms = { ttlMs: undefined, stamp: undefined }
    const remove = (key: Buffer) => caller.write(key, tombstoneCell(key, terms), calls)
    const del = caller.tracing?.bind(remove) ?? remove
    const keyspace = await caller.findKeyspace(options)
    const { id, level = 'QUORUM' } = keyspace
    const { timeoutMs, signal } = options
    const fallback = this.settings.writeLevel || ConsistencyLevel[level]
    const asked = levelOf(options, fallback) as ConsistencyCode
    const consistency = consistencyName(deletionLevel(asked, keyspace))
    const calls = { timeoutMs, signal, consistency }
    const keyOf = (cells: Buffer, at: number) => readKey(cells, at, 'buffer') as Buffer
    const keysOf = (prefix: Buffer) =>
      beginScan(scanCallerOf(caller), { ...calls, prefix }, true, keyOf)
    const { secret, user, token, tls } = this.settings
    if (secret === undefined && (user ?? token ?? tls)) {
      await checkDeletable(this.access.whoami({ timeoutMs, signal }), prefix, keysOf, id)
    }
    return deleteKeys(keysOf(prefix), this.windowSize, del, onProgress)
  }

  private get windowSize(): number {
    return Math.min(BATCH_WINDOW, Math.ceil(this.settings.inFlightMax / 2))
  }

  private collectionCalls<Item>(key: Key): CollectionCalls<Item> {
    const { CollectionCalls } = loadHandles()
    return new CollectionCalls(this.caller, this.atomic, Buffer.from(encodeKey(key)))
  }

  private async runAll<I, T>(items: Iterable<I>, call: (item: I) => Promise<T>): Promise<T[]> {
    // A single key is iterable too: each character or byte would be treated as a key.
    if (typeof items === 'string' || items instanceof Uint8Array) {
      throw new TypeError('expected a list, not one key')
    }
    const limits = { window: this.windowSize, isFull: () => this.session.isFull }
    const all = [...items]
    return runAll(all, limits, this.caller.tracing?.bind(call, all.length) ?? call)
  }
}

function rootCaller(settings: ClientSettings): Caller {
  const tracing = settings.tracer && loadTracing(settings.tracer)
  return new Caller(new Session(settings), settings, tracing)
}

/** Loads the code for keyspaces on first use, as many programs never need it. */
function keyspaceCaller(root: Caller, name: string, id: number | undefined): Caller {
  const loaded =
    require('./keyspaces/keyspace-caller') as typeof import('./keyspaces/keyspace-caller')
  return new loaded.KeyspaceCaller(root, name, id !== undefined, id)
}

function scanCallerOf(caller: Caller): ScanCaller {
  return {
    readLevel: caller.settings.readLevel,
    // In a keyspace, 0 is a placeholder: the real partition is filled in when the request is sent.
    partitionOf: (key) => (caller.isInKeyspace ? 0 : caller.locate(key).partition),
    call: (method, params, options) => caller.call(method, params, -1, options),
  }
}

function loadHandles(): typeof import('./collections/handles') {
  return require('./collections/handles')
}

function loadDiagnostics(): typeof import('./admin/diagnostics') {
  return require('./admin/diagnostics')
}

/** Loads the code for tracing on first use, as programs without a tracer never need it. */
function loadTracing(tracer: ClientTracer): CallTracing {
  const loaded = require('./tracing/call-tracing') as typeof import('./tracing/call-tracing')
  return new loaded.CallTracing(tracer)
}
