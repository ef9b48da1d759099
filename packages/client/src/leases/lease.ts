import type { CassioError } from '@cassiopeia/protocol'
import type { Held } from '../coordination/membership'
import type { Key } from '../keys/keys'

/** Options of `client.lease`. */
export interface LeaseOptions {
  /**
   * The lease ends when the cluster has had no heartbeat for this many milliseconds. The client
   * sends three heartbeats within that time. 1,000 to 3,600,000; default 15,000.
   */
  readonly ttlMs?: number | undefined
  /**
   * Called when the lease is or may be lost: no heartbeat was acknowledged for `ttlMs`, another
   * program has taken the lease's name, or the client is disconnected. Without `retake` that is the
   * end of the lease. Not called after `release`.
   */
  readonly onLost?: ((reason: Error) => void) | undefined
  /**
   * After a loss the client takes the lease again, however long that takes, and rewrites its keys.
   * It waits while another program holds the name, and skips keys that others have written. `fence`
   * and `signal` are new each time. Default: false.
   */
  readonly retake?: boolean | undefined
  /** With `retake`: called when the lease is held again and has written its keys. */
  readonly onRetaken?: ((retaken: LeaseRetaken) => void) | undefined
  /**
   * Called when the client's login ends; the lease is lost unless a new login comes in time. With
   * `retake`, also called when retaking the lease or rewriting its keys fails, unless the error
   * code is the same as last time. CASSIO_LOCKED means that another program holds the name.
   */
  readonly onProblem?: ((error: CassioError) => void) | undefined
}

/** The argument of a lease's `onRetaken`. */
export interface LeaseRetaken {
  /** The lease's new fencing token. */
  readonly fence: bigint
  /**
   * The keys that the lease has given up, because another writer has them now, or the cluster has
   * refused them.
   */
  readonly leftKeys: readonly string[]
}

/**
 * A named set of up to 10,000 keys that live as long as this program. Writes take effect in the
 * order of the calls, and a refused write does not affect the others. `fence` rises each time that
 * the name is taken.
 *
 * Besides the usual errors, a write fails with CASSIO_FENCED when the lease is lost or released. It
 * also fails so when a later lease or lock has written the key; then `signal` does not fire. With
 * `retake`, a write that fails because of an outage is repeated later.
 */
export interface Lease extends Held {
  /** The name under which it was taken. */
  readonly name: string
  /** Stores a value, as `client.set` does. The key is deleted when the lease ends. */
  set(key: Key, value: unknown): Promise<void>
  /** Sets many keys, given as an array of pairs or a Map. Each is a write of its own. */
  setMany(entries: Iterable<readonly [Key, unknown]>): Promise<void>
  /** Deletes a key before the lease ends. */
  del(key: Key): Promise<void>
  /**
   * Ends the lease, and resolves when its keys are deleted. If it fails, the keys are deleted after
   * `ttlMs` at the latest. Does nothing if a later lease has the name. May be called twice.
   */
  release(): Promise<void>
}

/** Options of `client.leases`. */
export interface LeaseListOptions {
  /** Only leases whose names begin with this text. */
  readonly prefix?: string | undefined
  /** The time limit of each page of 1,000 leases. */
  readonly timeoutMs?: number | undefined
  /** Ends the call with CASSIO_ABORTED. */
  readonly signal?: AbortSignal | undefined
}

/** A lease as `client.leases` lists it. */
export interface LeaseInfo {
  /** The name under which it was taken. */
  readonly name: string
  /** 'ended': the lease was released or has expired. It is listed for some 10 s more. */
  readonly state: 'held' | 'ended'
  /** The fencing token of its latest holder. */
  readonly fence: bigint
  /** How many milliseconds it lives without a heartbeat. */
  readonly ttlMs: number
  /** The user that took it. */
  readonly user: string
  /** How many keys it has, including those that it has deleted lately. */
  readonly keys: number
}
