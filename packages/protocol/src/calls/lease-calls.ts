import type { Moment, StampText } from '../cells/serial-record'
import { CassioError } from '../common/errors'
import type { GivenValue } from '../values/value'
import type { CONTROL_METHODS } from './methods'

/**
 * The control calls of leases. A lease has a name, and owns keys that are deleted when its holder
 * releases it or stops sending heartbeats. Clients never write a lease's own record. The node does
 * that, after it has checked the caller's permission for the lease's name and each of its keys.
 *
 * | method        | params               | result             |
 * | ------------- | -------------------- | ------------------ |
 * | lease-take    | `LeaseTakeParams`    | `LeaseTakeAnswer`  |
 * | lease-beat    | `LeaseSessionParams` | null               |
 * | lease-write   | `LeaseWriteParams`   | `LeaseWriteAnswer` |
 * | lease-release | `LeaseSessionParams` | null               |
 * | leases        | `LeasesParams`       | `LeasesAnswer`     |
 *
 * Each `lease-take` begins a session, and returns a fencing token (the fence) that identifies the
 * session. After the session has ended, its heartbeats and writes fail with CASSIO_FENCED.
 *
 * Outside keyspace 0 each call also has `keyspace`, the keyspace's id. Keys then have the keyspace
 * prefix, but lease names do not. Writes and releases may have `level`, the consistency level of
 * the client's plain requests.
 */
export type LeaseMethod = Exclude<
  Extract<(typeof CONTROL_METHODS)[number], `lease${string}`>,
  'lease-at-home'
>

/** Backup runners exclude each other by leases with this prefix. The grant `backup` allows them. */
export const BACKUP_LEASE_PREFIX = 'cassio-backup/'

export const LEASE_TTL_MS = Object.freeze({ min: 1_000, standard: 15_000, max: 3_600_000 })
export const LEASE_NAME_BYTES_MAX = 512
/** A lease has at most this many keys, because one record lists them all. */
export const LEASE_KEYS_MAX = 10_000
/** One call writes at most this many keys, so that it ends well within its deadline. */
export const LEASE_WRITES_MAX = 250
/** A node spends at most this long on a heartbeat or write after reading the lease's record. */
export const LEASE_CALL_MS_MAX = 5_000
/** How many leading digits of a session's id identify the holder. All its sessions share them. */
export const LEASE_HOLDER_DIGITS = 16

export interface LeaseTakeParams {
  readonly name: string
  /** The session's id: 32 random hex digits. By it, the node recognises a call that is resent. */
  readonly id: string
  readonly ttlMs: number
  /** If set, fails with CASSIO_LOCKED while another holder has the name. */
  readonly isRetake?: boolean
}

export interface LeaseTakeAnswer {
  readonly fence: Moment
}

/** Names one session of a lease: the time from a `lease-take` to its end. */
export interface LeaseSessionParams {
  readonly name: string
  readonly fence: Moment
}

export interface LeaseWriteParams extends LeaseSessionParams {
  /** Each key occurs once. */
  readonly writes: readonly {
    readonly key: Buffer
    /** Null deletes the key. */
    readonly value: GivenValue | null
    /** The client repeats a write of an earlier session. It needs `firstFence`. */
    readonly isRewrite?: boolean
    /** An earlier session has stored this write. If the key still has that value, it is kept. */
    readonly wasStored?: boolean
  }[]
  /**
   * The fence of the holder's first session, if the lease was retaken. Writes then do not replace
   * the values of other holders (`FenceRules.isOfAnother`).
   */
  readonly firstFence?: Moment
  /**
   * Deleted keys to drop from the lease's record, because no write of them can still be in flight.
   * They are dropped only if `sequence` is higher than any that the record has seen.
   */
  readonly forget?: { readonly sequence: number; readonly keys: readonly Buffer[] }
  /** The operation's unique id: see `SerialParams`. */
  readonly token: StampText
  readonly isRepeat?: boolean
}

export interface LeaseWriteAnswer {
  /** The indexes of the writes that were refused, because other holders have their keys. */
  readonly fenced: readonly number[]
}

export interface LeasesParams {
  /** Only leases whose names begin like this. */
  readonly prefix: string
  /** Only leases whose names come after this one. */
  readonly after?: string
}

export interface ListedLease {
  readonly name: string
  /** 'ended': the lease was released or fell silent, and its keys are being deleted. */
  readonly state: 'held' | 'ended'
  readonly fence: Moment
  readonly ttlMs: number
  /** The user that took it. */
  readonly user: string
  /** How many keys it lists, including those that were deleted lately. */
  readonly keys: number
}

export interface LeasesAnswer {
  /** Sorted by the bytes of their names. */
  readonly leases: readonly ListedLease[]
  /** Whether more may follow the last one. */
  readonly isMore: boolean
}

/** @returns why this is not a valid lease name; undefined if it is valid. */
export function leaseNameFault(name: unknown): string | undefined {
  if (typeof name !== 'string') return 'the name of a lease must be text'
  const bytes = Buffer.byteLength(name)
  if (bytes === 0 || bytes > LEASE_NAME_BYTES_MAX) {
    return `the name of a lease has 1 to ${LEASE_NAME_BYTES_MAX} bytes, not ${bytes}`
  }
  if (!/[\p{Cc}\p{Cs}]/u.test(name)) return undefined
  return 'the name of a lease must not contain control characters or lone surrogates'
}

/** The error for a lease that cannot be retaken, because another holder has its name. */
export function leaseHeldError(name: string): CassioError {
  const message = `another program holds the lease ${JSON.stringify(name)}`
  const advice = 'Stop one of the programs, or give each a name of its own.'
  return new CassioError('CASSIO_LOCKED', message, { advice })
}
