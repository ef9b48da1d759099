import {
  ConsistencyLevel,
  EXPIRY_MS_MAX,
  parseConsistencyLevel,
  parseStamp,
} from '@cassiopeia/protocol'
import type { RepairReport } from './admin/repair-summary'
import type { DeletionReport } from './keys/batch'
import { TIMEOUT_MS_MAX } from './options'

/** Options that nearly all calls have. */
export interface CallOptions {
  /** Milliseconds until the call fails, 1 to 600,000. Default: the client's `timeoutMs`. */
  readonly timeoutMs?: number | undefined
  /**
   * Ends the call at once with CASSIO_ABORTED. A write that was already sent may still be applied.
   */
  readonly signal?: AbortSignal | undefined
}

/** Options of calls that have a consistency level. */
export interface ReadOptions extends CallOptions {
  /** How many replicas must answer. Default: the client's level. */
  readonly consistency?: ConsistencyLevel | undefined
}

/** Options of calls that return values. */
export interface ValueOptions extends Omit<ReadOptions, 'consistency'> {
  /**
   * How many replicas must answer. Default: the client's level. With 'SERIAL', `get`, `getEntry`
   * and `getMany` read linearizably: the result includes every atomic operation that completed
   * before the read began, and never half of one.
   */
  readonly consistency?: ConsistencyLevel | 'SERIAL' | undefined
  /**
   * 'decoded' returns values as they were set. 'stored' returns each as a `StoredValue`, which
   * `set` stores again without any change. Default 'decoded'.
   */
  readonly valueEncoding?: 'decoded' | 'stored' | undefined
}

/**
 * Options of `del` and `delMany`. With `ifStamp` or `fence`, a write is an atomic operation: it
 * needs a quorum of the key's replicas at any `consistency`, and cannot have a `timestamp`.
 */
export interface DeleteOptions extends CallOptions {
  /**
   * How many replicas must answer. Default: the client's level. With 'SERIAL' the write is an
   * atomic operation, which takes effect at most once under any fault.
   */
  readonly consistency?: ConsistencyLevel | 'SERIAL' | undefined
  /**
   * This write's stamp, which orders the versions of a key. To repeat a write exactly, give the
   * `stamp` from its receipt or error. Or give whole milliseconds since the Unix epoch. Default:
   * the coordinator chooses the stamp.
   */
  readonly timestamp?: string | number | undefined
  /** Write only if the key's last change has this stamp, taken from a receipt or an entry. */
  readonly ifStamp?: string
  /**
   * The `fence` (fencing token) of a lock that you hold. The write fails with CASSIO_FENCED when a
   * later holder of the lock has already written the key. The key is protected only if all writes
   * to it give a fence.
   */
  readonly fence?: bigint
}

/** Options of `set` and `setMany`. Give at most one of `ifAbsent`, `ifPresent` and `ifStamp`. */
export interface WriteOptions extends DeleteOptions {
  /** Write only if the key has no value. */
  readonly ifAbsent?: boolean | undefined
  /** Write only if the key has a value. */
  readonly ifPresent?: boolean | undefined
  /**
   * Milliseconds until the value expires, 1 to 2^47, or `Infinity` for never. Default: the time to
   * live of the keyspace, or never.
   */
  readonly ttlMs?: number | undefined
  /** An alternative to `ttlMs`: the expiry in milliseconds since the Unix epoch, 1 to 2^48 - 1. */
  readonly expiresAtMs?: number | undefined
}

/** Options of `update`. */
export interface UpdateOptions extends CallOptions {
  /**
   * When the new value expires: `{ ttlMs }` or `{ expiresAtMs }`, as for `set`. It is written
   * atomically with the value. Default: the key keeps its expiry.
   */
  readonly expiry?: { readonly ttlMs: number } | { readonly expiresAtMs: number } | undefined
}

/** Options of `keys` and `scan`. */
export interface ScanOptions extends ValueOptions {
  /** Only keys that begin with these bytes. */
  readonly prefix?: string | Uint8Array | undefined
  /** Only this key and those above it, compared as bytes. */
  readonly from?: string | Uint8Array | undefined
  /** Only keys below this one, compared as bytes. */
  readonly to?: string | Uint8Array | undefined
  /**
   * 'partition' returns the keys partition by partition. 'key' sorts them by their bytes over the
   * whole cluster, which is slower: each page reads from every partition. Default 'partition'.
   */
  readonly order?: 'partition' | 'key' | undefined
  /**
   * How many entries to ask a node for at a time, 1 to 10,000. Default: 1,000 for the first page,
   * then 5,000. `timeoutMs` applies to each page.
   */
  readonly pageSize?: number | undefined
  /** End after this number of entries; no more are fetched. Default: all. */
  readonly limit?: number | undefined
  /** Whether keys come as text or as Buffers. Default 'utf8'. */
  readonly keyEncoding?: 'utf8' | 'buffer' | undefined
  /**
   * Continue after this key, usually the last key of an earlier scan in the same order. This option
   * requires a connected client, and must not be empty. Default: start at the beginning.
   */
  readonly after?: string | Uint8Array | undefined
}

/**
 * Options of `deletePrefix` and `deleteAll`. `timeoutMs` applies to each page of keys and to each
 * delete; the whole call has no time limit.
 */
export interface DeletePrefixOptions extends CallOptions {
  /**
   * The consistency level of each delete. A level below QUORUM counts as QUORUM, and LOCAL_ONE as
   * LOCAL_QUORUM. Default: the client's level for writes.
   */
  readonly consistency?: ConsistencyLevel | undefined
  /** Called after every thousand keys and at the end. */
  readonly onProgress?: ((report: DeletionReport) => void) | undefined
}

/**
 * Options of `repair`. `timeoutMs` applies to each request to a node; the repair itself has no time
 * limit.
 */
export interface RepairOptions extends CallOptions {
  /** Repair only these partitions. Default: all. */
  readonly partitions?: readonly number[] | undefined
  /**
   * Also reread data that earlier repairs found equal on all replicas. Only a full repair finds
   * data that a replica has silently lost. Default false.
   */
  readonly full?: boolean | undefined
  /**
   * Called with the progress so far, after each report of a node. If it throws, the repair stops.
   */
  readonly onProgress?: ((report: RepairReport) => void) | undefined
}

/** The default for `options`, shared so that a call allocates no object for it. */
export const NO_OPTIONS = Object.freeze({})

/** The longest TTL. Added to any current time, it still fits in the expiry field of a cell. */
const TTL_MS_MAX = (EXPIRY_MS_MAX + 1) / 2
const PAGE_SIZE_MAX = 10_000
/** A small first page arrives soon; larger pages cost less per entry. */
const PAGE_SIZES_DEFAULT = Object.freeze({ first: 1_000, later: 5_000 })

const CALL_NAMES = ['timeoutMs', 'signal'] as const
const READ_NAMES = [...CALL_NAMES, 'consistency'] as const
const VALUE_NAMES = [...READ_NAMES, 'valueEncoding'] as const
const DELETE_NAMES = [...READ_NAMES, 'timestamp', 'ifStamp', 'fence'] as const
const WRITE_NAMES = [...DELETE_NAMES, 'ttlMs', 'expiresAtMs', 'ifAbsent', 'ifPresent'] as const
const SCAN_NAMES = [
  ...VALUE_NAMES,
  'prefix',
  'from',
  'to',
  'order',
  'pageSize',
  'limit',
  'keyEncoding',
  'after',
] as const
const DELETE_PREFIX_NAMES = [...READ_NAMES, 'onProgress'] as const
const WATCH_NAMES = [
  ...CALL_NAMES,
  'key',
  'prefix',
  'from',
  'keyEncoding',
  'valueEncoding',
  'onProblem',
  'consistency',
] as const
const REPAIR_NAMES = [...CALL_NAMES, 'partitions', 'full', 'onProgress'] as const

/** The names of the options that each kind of call takes. */
export const OptionNames = Object.freeze({
  call: new Set<string>(CALL_NAMES),
  read: new Set<string>(READ_NAMES),
  value: new Set<string>(VALUE_NAMES),
  del: new Set<string>(DELETE_NAMES),
  write: new Set<string>(WRITE_NAMES),
  scan: new Set<string>(SCAN_NAMES),
  deletePrefix: new Set<string>(DELETE_PREFIX_NAMES),
  repair: new Set<string>(REPAIR_NAMES),
  watch: new Set<string>(WATCH_NAMES),
  update: new Set<string>([...CALL_NAMES, 'expiry']),
  expiry: new Set<string>(['ttlMs', 'expiresAtMs']),
})

/**
 * Refuses unknown option names, so that a misspelt `ttlMs` is not silently ignored.
 * @param hints What to do instead, for options that other calls have.
 * @throws TypeError.
 */
export function checkNames(
  options: object,
  names: ReadonlySet<string>,
  hints?: ReadonlyMap<string, string>,
): void {
  if (typeof options !== 'object' || options === null)
    throw new TypeError('options must be an object')
  for (const name of Object.keys(options)) {
    if (names.has(name)) continue
    const hint = hints?.get(name) ?? `options: ${[...names].join(', ')}`
    throw new TypeError(`${name}: no such option here; ${hint}`)
  }
}

/**
 * Checks the surplus arguments of a call that takes no options, although the client's call of the
 * same name does. Other values pass, such as the index that `map` adds.
 * @throws TypeError for an option.
 */
export function refuseOptions([options]: readonly unknown[]): void {
  const [name] = typeof options === 'object' ? Object.keys(options ?? {}) : []
  if (name !== undefined) throw new TypeError(`${name}: this call takes no options`)
}

/** Wraps a call that takes only a key: see `refuseOptions`. */
export function keyOnly<Key, Result>(call: (key: Key) => Result): (key: Key) => Result {
  return (key, ...surplus: unknown[]) => {
    refuseOptions(surplus)
    return call(key)
  }
}

/** @throws RangeError outside 1 to 600,000. */
export function timeoutOf(options: CallOptions, fallback: number): number {
  const { timeoutMs } = options
  if (timeoutMs === undefined) return fallback
  return wholeNumber('timeoutMs', timeoutMs, TIMEOUT_MS_MAX)
}

/** @throws TypeError when `signal` is not an AbortSignal. */
export function signalOf({ signal }: CallOptions): AbortSignal | undefined {
  if (signal === undefined || signal instanceof AbortSignal) return signal
  throw new TypeError('signal must be an AbortSignal')
}

/** A placeholder for the keyspace's consistency level, replaced on sending. No real level is 0. */
export const KEYSPACE_LEVEL = 0

/** @throws TypeError unless `name` is text, and not empty. */
export function checkKeyspaceName(name: string): void {
  if (typeof name !== 'string' || name === '') throw new TypeError('a keyspace needs a name')
}

/** @throws RangeError for an unknown level. The message lists the valid levels. */
export function levelOf(
  options: { readonly consistency?: string | undefined },
  fallback: number,
): number {
  const { consistency } = options
  if (consistency === undefined) return fallback
  if (Object.hasOwn(ConsistencyLevel, consistency)) {
    return ConsistencyLevel[consistency as ConsistencyLevel]
  }
  return ConsistencyLevel[parseConsistencyLevel(`${consistency}`)]
}

/**
 * Returns `ttlMs`. Infinity overrides a keyspace's default TTL, so it is kept only if
 * `isInKeyspace`. Otherwise it becomes undefined, which means the same there.
 * @throws RangeError outside 1 to `TTL_MS_MAX`, except for Infinity.
 */
export function ttlOf(options: WriteOptions, isInKeyspace: boolean): number | undefined {
  const { ttlMs } = options
  if (ttlMs === Number.POSITIVE_INFINITY) return isInKeyspace ? ttlMs : undefined
  return ttlMs === undefined ? undefined : wholeNumber('ttlMs', ttlMs, TTL_MS_MAX)
}

/** @throws RangeError outside 1 to `EXPIRY_MS_MAX`; TypeError when `ttlMs` is given as well. */
export function expiresAtOf(options: WriteOptions): number | undefined {
  const { ttlMs, expiresAtMs } = options
  if (expiresAtMs === undefined) return undefined
  if (ttlMs !== undefined) throw new TypeError('give ttlMs or expiresAtMs, not both')
  return wholeNumber('expiresAtMs', expiresAtMs, EXPIRY_MS_MAX)
}

/**
 * @returns whether `valueEncoding` is 'stored'.
 * @throws RangeError for an unknown encoding.
 */
export function wantsStored({ valueEncoding = 'decoded' }: ValueOptions): boolean {
  if (valueEncoding === 'decoded' || valueEncoding === 'stored') return valueEncoding === 'stored'
  throw new RangeError(`valueEncoding must be 'decoded' or 'stored', not ${String(valueEncoding)}`)
}

/**
 * @returns the stamp's 16 bytes.
 * @throws RangeError when `timestamp` is not a stamp.
 */
export function stampOf(options: DeleteOptions): Buffer | undefined {
  const { timestamp } = options
  return timestamp === undefined ? undefined : parseStamp(timestamp)
}

/** @throws RangeError outside 1 to `max`. */
export function wholeNumber(name: string, value: number, max: number): number {
  if (Number.isInteger(value) && value >= 1 && value <= max) return value
  throw new RangeError(`${name} must be a whole number from 1 to ${max}, not ${String(value)}`)
}

/** @throws RangeError for an unknown encoding. */
export function keyEncodingOf({ keyEncoding = 'utf8' }: ScanOptions): 'utf8' | 'buffer' {
  if (keyEncoding === 'utf8' || keyEncoding === 'buffer') return keyEncoding
  throw new RangeError(`keyEncoding must be 'utf8' or 'buffer', not ${String(keyEncoding)}`)
}

/** @throws RangeError for an unknown order. */
export function orderOf({ order = 'partition' }: ScanOptions): 'partition' | 'key' {
  if (order === 'partition' || order === 'key') return order
  throw new RangeError(`order must be 'partition' or 'key', not ${String(order)}`)
}

/**
 * @throws RangeError for a page size outside 1 to 10,000, or a limit that is not a whole number of
 *   at least 0.
 */
export function scanSizesOf({ pageSize, limit = Number.POSITIVE_INFINITY }: ScanOptions): {
  readonly first: number
  readonly later: number
  readonly limit: number
} {
  if (limit !== Number.POSITIVE_INFINITY && !(Number.isSafeInteger(limit) && limit >= 0)) {
    throw new RangeError(`limit must be a whole number of at least 0, not ${String(limit)}`)
  }
  if (pageSize === undefined) return { ...PAGE_SIZES_DEFAULT, limit }
  const size = wholeNumber('pageSize', pageSize, PAGE_SIZE_MAX)
  return { first: size, later: size, limit }
}

/**
 * @param count How many partitions the cluster has.
 * @returns the partitions without repetitions; undefined for all.
 * @throws TypeError when `partitions` is not a list; RangeError when it is empty or names a
 *   partition that does not exist.
 */
export function partitionsOf({ partitions }: RepairOptions, count: number): number[] | undefined {
  if (partitions === undefined) return undefined
  if (!Array.isArray(partitions)) throw new TypeError('partitions must be a list of whole numbers')
  if (partitions.length === 0) throw new RangeError('partitions is empty')
  for (const partition of partitions) {
    if (Number.isInteger(partition) && partition >= 0 && partition < count) continue
    throw new RangeError(
      `partitions must be whole numbers from 0 to ${count - 1}, not ${String(partition)}`,
    )
  }
  return [...new Set<number>(partitions)]
}

/** @throws TypeError when `onProgress` is not a function. */
export function progressOf<Report>({
  onProgress,
}: {
  readonly onProgress?: ((report: Report) => void) | undefined
}): ((report: Report) => void) | undefined {
  if (onProgress === undefined || typeof onProgress === 'function') return onProgress
  throw new TypeError('onProgress must be a function')
}

export function isSerial({ consistency }: ValueOptions): boolean {
  return consistency !== undefined && `${consistency}`.toUpperCase() === 'SERIAL'
}

/** A batch reads its options for each item, and the caller may have changed them by then. */
export function copyOptions<Options>(options: Options): Options {
  if (typeof options !== 'object' || options === null) return options
  const inherited: Record<string, unknown> = {}
  for (const name of [...OptionNames.write, ...OptionNames.value]) {
    if (name in options) inherited[name] = options[name as keyof Options]
  }
  return Object.assign(Object.create(inherited), options)
}

/** @throws TypeError unless the option is a function or absent. */
export function checkCallback(name: string, given: unknown): void {
  if (given !== undefined && typeof given !== 'function') {
    throw new TypeError(`${name} must be a function`)
  }
}
