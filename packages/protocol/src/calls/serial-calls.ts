import type { Moment, StampText } from '../cells/serial-record'
import type { ConsistencyLevel } from '../cluster/consistency-level'
import type { CounterTerms } from '../values/counter'
import type { GivenValue, StoredValue } from '../values/value'
import { argumentBytes, type CollectionChange, type CollectionCommand } from './collection-commands'

/**
 * The condition for a change of a key. If it does not hold, the key is unchanged and the answer
 * says so.
 */
export interface SerialCondition {
  /** Whether the key must have a value or must have none. */
  readonly isThere?: boolean
  /** The stamp that the key's last change must have. */
  readonly stamp?: StampText
  /** The writer's fencing token. The write fails if the key was written with a higher token. */
  readonly fence?: Moment
  /**
   * The key's value must not belong to a lease. Each lease session has a record that lists its
   * keys. The array has the fencing tokens of the sessions that list this key: see `isLeased`.
   */
  readonly unlessLeased?: readonly Moment[]
}

/** An atomic operation on one key. */
export type SerialCommand =
  /**
   * With `member`, the id of an entry, a lock's line is answered by its `excerptFor` that member.
   */
  | { readonly do: 'get'; readonly member?: string }
  | {
      readonly do: 'set'
      readonly value: GivenValue
      readonly when?: SerialCondition
      /** Keep the expiry of the current value. */
      readonly keepsExpiry?: boolean
    }
  | { readonly do: 'del'; readonly when?: SerialCondition }
  | ({ readonly do: 'increment' } & Pick<CounterTerms, 'by' | 'kind'>)
  /** Like 'increment', with bounds or an expiry. */
  | ({
      readonly do: 'count'
      readonly ttlMs?: number | undefined
      readonly when?: SerialCondition
    } & CounterTerms)
  /**
   * Edits the queue of a lock's holders and waiters, which is called its line. `edit` is a
   * `LineEdit`, encoded like a value.
   */
  | { readonly do: 'line'; readonly edit: Buffer }
  /** Raises the key's highest fencing token to `fence`, and changes neither value nor stamp. */
  | {
      readonly do: 'fence'
      readonly fence: Moment
      readonly when?: Pick<SerialCondition, 'unlessLeased'>
    }
  /** Changes a collection by one of `COLLECTION_CHANGES`. */
  | ({ readonly do: 'collection' } & CollectionCommand<CollectionChange>)
  /** Like 'get', with a condition and without the value. */
  | { readonly do: 'check'; readonly when: Pick<SerialCondition, 'unlessLeased'> }
  /** Asks what became of the operation with the id `token`. If it had no effect, it never will. */
  | { readonly do: 'outcome'; readonly token: StampText }

/** The size of the value, or of the collection items, that a command carries. */
export function givenBytesOf(command: SerialCommand): number {
  if (command.do === 'collection') return argumentBytes(command)
  return command.do === 'set' ? command.value.bytes.length : 0
}

/** The error message for a command that is malformed or unknown. */
export const MALFORMED_COMMAND = 'the request about a key is malformed'

/** The call 'serial', from a client or from a node that forwards it. */
export interface SerialParams {
  readonly key: Buffer
  readonly command: SerialCommand
  /** The operation's unique id. Its first 8 bytes are a timestamp from before the first attempt. */
  readonly token: StampText
  /** Whether an earlier attempt may have been carried out. */
  readonly isRepeat?: boolean
  /**
   * For a chain of calls in flight: the token of the call that must take effect first, or '' for
   * the first call.
   */
  readonly follows?: StampText
  /** In a chain: this 'set' or 'del' is a plain write, so it discards the key's fencing token. */
  readonly isPlain?: boolean
  /** A change is answered only once these replicas have it. */
  readonly commitLevel?: ConsistencyLevel
}

/** The call 'pass-time': asks that all later stamps, and so all fencing tokens, exceed `ms`. */
export interface PassTimeParams {
  readonly ms: number
}

/** The client calls again until `stampTimeMs` exceeds `ms` and `isSettled` is true. */
export interface PassTimeAnswer {
  /** No live member assigns stamps below this time any more. */
  readonly stampTimeMs: number
  /** False while a node refuses writes because its clock may be ahead of the other nodes'. */
  readonly isSettled: boolean
}

/** The call 'transaction', from a client. */
export interface TransactionParams {
  /**
   * The keys that were read: the stamp of their last change, and whether they had a value. The
   * writes are applied only if all of this still holds.
   */
  readonly reads: readonly {
    readonly key: Buffer
    readonly stamp: StampText
    readonly isThere: boolean
  }[]
  /** A null value deletes the key. */
  readonly writes: readonly { readonly key: Buffer; readonly value: GivenValue | null }[]
  /** Asks for `TransactionAnswer.snapshot`. Only for a transaction without writes. */
  readonly wantsSnapshot?: boolean
}

export interface TransactionAnswer {
  readonly applied: boolean
  /**
   * If a key has changed since it was read: a snapshot of the keys in `reads`, in the same order.
   * Absent if the values are large.
   */
  readonly snapshot?: readonly (StoredValue | null)[]
}

export interface SerialAnswer {
  /** Whether the change was made. For 'get' and 'check': whether the key has a value. */
  readonly applied: boolean
  /** The stamp of the key's last change, which may be this one. */
  readonly stamp?: StampText
  /** The current value, if nothing was changed. Absent if there is none. */
  readonly found?: GivenValue
  /** Set if `unlessLeased` has prevented the change. */
  readonly isLeased?: boolean
  /** The sum after an increment, in decimal digits. */
  readonly number?: string
  /**
   * The reply of the command 'collection' in RESP2. A repeated call does not get it if the reply
   * was too large to be kept.
   */
  readonly reply?: Buffer
  /** After an edit that joins a lock's line: true if the new entry is known to be the only one. */
  readonly isAlone?: boolean
  /**
   * The call was not run, because the call that it `follows` has not run. 'unknown': an earlier
   * attempt may still take effect.
   */
  readonly early?: 'none' | 'unknown'
  /** Only in a key's record: `found` was too large to be kept. */
  readonly isValueLost?: boolean
  /**
   * The answer to the command 'outcome': what became of the earlier operation. Absent means 'done'.
   */
  readonly outcome?: 'none' | 'unknown'
}
