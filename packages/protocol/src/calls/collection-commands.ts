import type { ConsistencyLevel } from '../cluster/consistency-level'

/**
 * The Redis commands that clients of the native protocol may run on one key. Reads are sent in the
 * call 'collection-read'. Changes are sent in the call 'serial', as its command 'collection'. That
 * call applies a change only once, even if the call is repeated.
 */
export const COLLECTION_READS = Object.freeze([
  ...(['hget', 'hmget', 'hexists', 'hlen', 'lindex', 'lrange', 'llen'] as const),
  ...(['sismember', 'scard', 'zscore', 'zrank', 'zrevrank', 'zrange', 'zcard'] as const),
] as const)
export const COLLECTION_CHANGES = Object.freeze([
  ...(['hset', 'hsetnx', 'hdel', 'hincrby', 'sadd', 'srem', 'spop'] as const),
  ...(['lpush', 'rpush', 'lpop', 'rpop', 'lset', 'lrem', 'ltrim'] as const),
  ...(['zadd', 'zincrby', 'zrem', 'zremrangebyscore', 'zpopmin', 'zpopmax'] as const),
] as const)
export type CollectionRead = (typeof COLLECTION_READS)[number]
export type CollectionChange = (typeof COLLECTION_CHANGES)[number]

/** One command has at most this many items, so that it runs in one event-loop turn. */
export const COMMAND_ITEMS_MAX = 10_000

export interface CollectionCommand<Name extends string = string> {
  readonly name: Name
  /** The arguments after the key. */
  readonly args: readonly Buffer[]
}

/** The call 'collection-read'. */
export interface CollectionReadParams extends CollectionCommand<CollectionRead> {
  readonly key: Buffer
  readonly level: ConsistencyLevel
}

export interface CollectionReadAnswer {
  /** The command's reply in RESP 2. */
  readonly reply: Buffer
}

/** MessagePack's largest overhead per argument. */
const ARGUMENT_BYTES = 5

/** The size of a command's arguments in a call. */
export function argumentBytes({ args }: CollectionCommand): number {
  return args.reduce((sum, { length }) => sum + length + ARGUMENT_BYTES, 0)
}
