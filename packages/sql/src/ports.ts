import type { Clock, Random, Timers, Tuning } from '@cassiopeia/env'
import type { MirrorSource } from '@cassiopeia/mirror'
import type {
  ScanCursor,
  ScanParams,
  SqlAccess,
  StampText,
  StoredValue,
  TransactionParams,
} from '@cassiopeia/protocol'

export interface SqlPorts {
  readonly clock: Clock
  readonly timers: Timers
  readonly random: Random
  readonly tuning?: Tuning | undefined
}

/** The result of reading a key at the consistency level SERIAL. */
export interface FoundKey {
  /** The stamp of the key's last change. */
  readonly stamp: StampText
  readonly value: StoredValue | undefined
}

/** The engine's access to the cluster's keys. Nodes and clients implement it differently. */
export interface SqlStore {
  /** Returns a source from which to mirror the keys with a prefix. Its `reads` must be set. */
  source(prefix: Buffer): MirrorSource
  /** Whether the sources follow a datacenter outside the home, which has no locks to wait for. */
  readonly isLocal?: boolean
  /** Makes one request of a scan with `awaitsLocks`. @returns where to continue, if anywhere. */
  awaitLocks(params: ScanParams): Promise<ScanCursor | undefined>
  /** Reads a key at SERIAL. */
  read(key: Buffer, timeoutMs: number): Promise<FoundKey>
  /**
   * Commits a transaction, like the protocol's call 'transaction'.
   * @param access The same object that was passed to `write` or `applySchema`. A node identifies
   * the caller by this object, and refuses a commit without it.
   * @returns false if a key has changed since it was read. Nothing was written then.
   */
  commit(params: TransactionParams, timeoutMs: number, access?: SqlAccess): Promise<boolean>
}
