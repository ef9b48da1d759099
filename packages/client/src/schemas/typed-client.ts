import type {
  CallOptions,
  DeleteOptions,
  DeletePrefixOptions,
  ReadOptions,
  ScanOptions,
  UpdateOptions,
  ValueOptions,
  WriteOptions,
} from '../call-options'
import type { Entry, WriteReceipt } from '../dispatch/answers'
import type { DeletionReport } from '../keys/batch'
import type { Key } from '../keys/keys'
import type { ScanEntry } from '../keys/scan'
import type { TouchOptions } from '../keys/touch'
import type { OpenTransaction, TransactionWriteOptions } from '../transactions/transaction'
import type { Watch, WatchOptions } from '../watch/watch'
import type { StandardSchema } from './schema'

/** Options of `withPrefix`. */
export interface PrefixOptions<Value, Input = Value> {
  /** Checks each value before it is sent, and after it is read. */
  readonly schema: StandardSchema<Input, Value>
}

/**
 * A client for keys with one prefix and one type of value, made by `client.withPrefix`. Reads return
 * a `Value`. Writes take an `Input`, which differs if the schema has defaults or transforms.
 */
export interface TypedClient<Value, Input = Value> {
  /** Reads a key, like `client.get`. */
  get(key: Key, options?: Omit<ValueOptions, 'valueEncoding'>): Promise<Value | undefined>
  /** Reads a value with its stamp and expiry, like `client.getEntry`. */
  getEntry(
    key: Key,
    options?: Omit<ValueOptions, 'valueEncoding'>,
  ): Promise<Entry<Value> | undefined>
  /** Reads many keys, like `client.getMany`. */
  getMany(
    keys: Iterable<Key>,
    options?: Omit<ValueOptions, 'valueEncoding'>,
  ): Promise<(Value | undefined)[]>
  /** Stores a value, like `client.set`. With an async schema, do not change it meanwhile. */
  set(key: Key, value: Input, options?: WriteOptions): Promise<WriteReceipt>
  /** Sets many keys, like `client.setMany`. If the schema refuses one value, none is sent. */
  setMany(entries: Iterable<readonly [Key, Input]>, options?: WriteOptions): Promise<WriteReceipt[]>
  /**
   * Replaces a value atomically by what `change` returns, like `client.update`. Stored fields that
   * the schema does not know are kept.
   */
  update(
    key: Key,
    change: (value: Value | undefined) => Input | undefined | PromiseLike<Input | undefined>,
    options?: UpdateOptions,
  ): Promise<Value | undefined>
  /** Changes several keys with this prefix atomically, like `client.transaction`. */
  transaction<Result>(
    body: (transaction: TypedTransaction<Value, Input>) => Result | Promise<Result>,
    options?: CallOptions,
  ): Promise<Result>
  /** With `keyEncoding: 'buffer'`, the keys are Buffers. */
  scan(
    options: Omit<ScanOptions, 'valueEncoding'> & { readonly keyEncoding: 'buffer' },
  ): AsyncGenerator<ScanEntry<Value, Buffer>, void>
  /** Iterates like `client.scan`. With a schema, it fails at a value that does not fit. */
  scan(options?: Omit<ScanOptions, 'valueEncoding'>): AsyncGenerator<ScanEntry<Value>, void>
  /** With `keyEncoding: 'buffer'`, the keys are Buffers. */
  watch(
    options: Omit<WatchOptions, 'valueEncoding'> & { readonly keyEncoding: 'buffer' },
  ): Watch<Value, Buffer>
  /** Follows changes, like `client.watch`. An event whose value does not fit has an `error`. */
  watch(options?: Omit<WatchOptions, 'valueEncoding'>): Watch<Value>
  /** Whether the key has a value. */
  has(key: Key, options?: ReadOptions): Promise<boolean>
  /** Milliseconds until the value expires, like `client.ttl`. */
  ttl(key: Key, options?: ReadOptions): Promise<number | undefined>
  /** Changes when a value expires, like `client.touch`. */
  touch(key: Key, options: TouchOptions): Promise<boolean>
  /** Deletes a key's value, like `client.del`. */
  del(key: Key, options?: DeleteOptions): Promise<WriteReceipt>
  /** Deletes many keys, like `client.delMany`. */
  delMany(keys: Iterable<Key>, options?: DeleteOptions): Promise<WriteReceipt[]>
  /** Deletes the keys that begin with this client's prefix followed by `prefix`. */
  deletePrefix(prefix: Key, options?: DeletePrefixOptions): Promise<DeletionReport>
  /** Deletes every key that begins with this client's prefix. */
  deleteAll(options?: DeletePrefixOptions): Promise<DeletionReport>
  /** With `keyEncoding: 'buffer'`, the keys are Buffers. */
  keys(options: ScanOptions & { readonly keyEncoding: 'buffer' }): AsyncGenerator<Buffer, void>
  /** Iterates over the keys like `client.keys`, and returns them without the prefix. */
  keys(options?: ScanOptions): AsyncGenerator<string, void>
  /** Returns a client for a longer prefix, with the same type and schema. */
  withPrefix(prefix: Key): TypedClient<Value, Input>
}

/** A transaction of a `TypedClient`. The keys of `keyspace(name)` have no prefix and no schema. */
export interface TypedTransaction<Value, Input = Value>
  extends Pick<OpenTransaction, 'del' | 'keyspace'> {
  /** Reads a key. The transaction commits only if the key has not changed since. */
  get(key: Key): Promise<Value | undefined>
  /** Sets a key when the transaction commits. After a `get`, it keeps what `update` keeps. */
  set(key: Key, value: Input, options?: TransactionWriteOptions): void
}
