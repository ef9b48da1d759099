import type { ErrorCode } from '../common/errors'

/**
 * Control calls between replicas that compare their data (`docs/internals/repair.md`). They compare
 * a digest of each partition: a hash tree with 256 leaves, to which keys are assigned by hash.
 *
 * A comparison covers the cells with stamps up to a time called the cutoff. If it succeeds, all
 * replicas have the partition's newest cells up to that time. The partition is then *proven* up to
 * that time, and the time is called its *proof*.
 *
 * | method          | params               | result               |
 * | --------------- | -------------------- | -------------------- |
 * | repair-begin    | `RepairBegin`        | `RepairBegun`        |
 * | repair-list     | `RepairList`         | `RepairListed`       |
 * | repair-fetch    | `RepairFetch`        | `RepairCells`        |
 * | repair-apply    | `RepairApply`        | `RepairApplied`      |
 * | repair-prepare  | `RepairPrepare`      | `RepairPrepared`     |
 * | repair-commit   | `RepairCommit`       | null                 |
 * | repair-mark     | `RepairMark`         | null                 |
 * | repair-promises | `RepairPromises`     | `RepairPromised`     |
 * | repair-promise  | `RepairPromise`      | null                 |
 * | repair-page     | `RepairPage`         | `RepairPaged`        |
 * | repair-restore  | `RepairRestore`      | `RepairApplied`      |
 * | repair-send     | `RepairSend`         | `RepairSent`         |
 * | repair-relay    | `RepairRelay`        | null                 |
 * | repair-copy     | `RepairCopy`         | `PackedPage`         |
 * | repair-pull     | `RepairPull`         | `RepairPulled`       |
 * | repair-tail     | `RepairTail`         | `RepairTailPage`     |
 */

interface RepairCall {
  /** The epoch of the sender's map. A node at another epoch refuses with CASSIO_STALE_MAP. */
  readonly epoch: number
}

/** Raises the partitions' repair cutoffs: writes and hints up to `cutoffMs` are then refused. */
export interface RepairBegin extends RepairCall {
  readonly partitions: readonly number[]
  /** The time of a stamp. It is 0 (no change) if a replica is absent, as nothing can be proven. */
  readonly cutoffMs: number
}

export interface RepairBegun {
  /** Rises when the node restarts. A restart loses the cutoffs that are not yet durable. */
  readonly generation: number
  /** The time up to which each partition is proven, as far as this node knows. */
  readonly provenMs: readonly number[]
  /** The partitions in which this node may lack cells below the proof. */
  readonly fullDue: readonly number[]
  /** The damaged partitions from which this node offers the cells that it can still read. */
  readonly salvaged?: readonly number[]
}

/** Which cells a comparison includes, and which of them count as dead (deleted or expired). */
interface RepairLimits {
  /** A stamp time. Newer cells are left out. */
  readonly cutoffMs: number
  /** Expiry is judged at this time. Default: `cutoffMs`. Set if stamps are ahead of the clocks. */
  readonly judgedMs?: number
}

/** Asks for the next page of the partitions' digests. */
export interface RepairPage extends RepairCall, RepairLimits {
  readonly partitions: readonly number[]
  /**
   * The time up to which each partition is proven. The receiver adopts these times, and leaves
   * older tombstones out of the digests.
   */
  readonly provenMs: readonly number[]
  /**
   * Which cells to cover. 'full': all, except dead cells up to the proof. 'partial': those above
   * the proof.
   */
  readonly scope: 'full' | 'partial'
  /** In the first partition, only keys above this one. */
  readonly afterKey?: Buffer
  /** One bit per leaf of each partition. If given, the answer lists the keys of these leaves. */
  readonly listedLeaves?: readonly Buffer[]
  /** Cover the cells that can still be read: see `RepairBegun.salvaged`. Only with 'partial'. */
  readonly isSalvage?: boolean
}

export interface RepairPaged {
  /**
   * One part for each partition, in order. The page may end early, but has at least one part.
   * `leaves` has 9 bytes for each leaf that is not zero: u8 index, two u32 sums. `entries` has the
   * format of `RepairListed`. It lists the keys with a cell above the cutoff, or the keys of
   * `listedLeaves`.
   */
  readonly parts: readonly { readonly leaves: Buffer; readonly entries: Buffer }[]
  /** Present if the last part covers its partition only up to this key, inclusive. */
  readonly until?: Buffer
  readonly damaged: readonly number[]
  /** How many keys were examined. */
  readonly cells: number
}

/** Asks for the versions of a partition's keys, sorted by key. */
export interface RepairList extends RepairCall, RepairLimits {
  readonly partition: number
  readonly provenMs: number
  /** One bit for each leaf, and all are set. Only release 0.7.0 reads it. */
  readonly leaves: Buffer
  readonly afterKey?: Buffer
  /** Asks for what can still be read despite damage. */
  readonly isSalvage?: boolean
}

export interface RepairListed {
  /**
   * One after the other: u16 key length, u8 flags (1: dead), 16 B stamp, u32 value checksum, key.
   */
  readonly entries: Buffer
  /** The last key that the entries cover; absent if they are complete. */
  readonly until?: Buffer
}

export interface RepairFetch extends RepairCall {
  readonly partition: number
  readonly keys: readonly Buffer[]
  /** Makes the answer smaller than the node's usual size of a message. */
  readonly bytesMax?: number
  /**
   * Asks also for the cells that keep CQL statements whole, up to this size for each CQL partition.
   */
  readonly wholeBytesMax?: number
  /** With `wholeBytesMax`: asks for all later cells of the CQL partitions, proven or not. */
  readonly aboveMs?: number
  /** Asks for what can still be read despite damage. */
  readonly isSalvage?: boolean
}

export interface RepairCells {
  /**
   * The encoded cells. Keys without a cell are left out, as are the last keys if space runs out.
   */
  readonly cells: readonly Buffer[]
  /** How many of the keys were looked up. */
  readonly looked: number
  /** Set if the cells lack their tail, which is too large. They are of one CQL partition. */
  readonly isCut?: boolean
}

export interface RepairApply extends RepairCall {
  readonly partition: number
  readonly cells: readonly Buffer[]
}

/** Like `RepairApply`, for cells below the proof that a full comparison has found missing. */
export interface RepairRestore extends RepairApply {
  /** The proof that the comparison relied on. A node with a later proof refuses. */
  readonly provenMs: number
  /** Stores the cells even if a later ballot is promised. The promise stays. */
  readonly passesPromises?: boolean
}

/** Asks a replica to send its cells for some keys to other replicas. */
export interface RepairSend extends RepairFetch {
  /** The seats (member numbers) of the target replicas, in any datacenters. */
  readonly to: readonly number[]
  /** Only release 0.7.0 reads it. Without it, that release never answers with `RepairSent.cut`. */
  readonly hasStreams?: true
}

export interface RepairSent {
  /** The entries of the cells that were not sent, because their tail needs a stream. */
  readonly cut?: readonly Buffer[]
  /** How many of the keys were dealt with. */
  readonly looked: number
  /** How many cells were sent, and their size. A cell counts once for each replica. */
  readonly cells: number
  readonly bytes: number
}

/** Asks a node to pass cells on within its datacenter. It answers when all targets have them. */
export interface RepairRelay extends RepairApply {
  /** The seats (member numbers) of the target replicas. */
  readonly to: readonly number[]
  /** Whether the cells come from another datacenter. */
  readonly isRemote: boolean
}

/**
 * Like the call 'page', for a joining node in another datacenter. Undecided Paxos proposals are
 * left out.
 */
export interface RepairCopy extends RepairCall {
  readonly partitions: readonly number[]
  readonly afterKey?: Buffer | undefined
  /** The page's limits in cells and in bytes. A single cell may exceed `bytesMax`. */
  readonly limit: number
  readonly bytesMax: number
}

export interface RepairApplied {
  /** How many cells are now the newest version of their key. The others were no longer needed. */
  readonly applied: number
}

/** Asks a node to make its cutoffs durable, and all the data that it can read at that moment. */
export interface RepairPrepare extends RepairCall {
  readonly partitions: readonly number[]
  readonly cutoffMs: number
  /** From `repair-begin`. A node that has restarted since has lost its cutoffs. */
  readonly generation: number
}

export interface RepairPrepared {
  readonly prepared: boolean
}

/** Reports that all replicas are equal up to `cutoffMs`, and have done `repair-prepare`. */
export interface RepairCommit extends RepairCall {
  readonly partitions: readonly number[]
  readonly cutoffMs: number
  /** The partitions that were compared only above their proof. Default: none. */
  readonly partial?: readonly number[]
  /**
   * Nothing waits for this proof, so a replica may save it later, together with the next one. A
   * crash before that is like a lost commit.
   */
  readonly isRoutine?: boolean
}

/** Tells the repair leader of these partitions that one of their replicas lacks data. */
export interface RepairMark extends RepairCall {
  readonly partitions: readonly number[]
}

/** A replica's Paxos promise: for this key, it accepts nothing older than `ballot`. */
export interface KeyPromise {
  readonly partition: number
  readonly key: Buffer
  /** A stamp of 16 bytes. */
  readonly ballot: Buffer
}

/** Asks for the open promises about keys of these partitions, sorted by partition and key. */
export interface RepairPromises extends RepairCall {
  readonly partitions: readonly number[]
  /** In the first partition, only promises about later keys. */
  readonly afterKey?: Buffer
}

export interface RepairPromised {
  readonly promises: readonly KeyPromise[]
  /** Whether an accepted loss has left the replica of one of the partitions incomplete. */
  readonly isIncomplete?: boolean
  /** Whether more promises follow after the last one. */
  readonly isCut?: boolean
}

/** Asks a replica to adopt promises that other replicas have made. */
export interface RepairPromise extends RepairCall {
  readonly partition: number
  readonly promises: readonly KeyPromise[]
}

/** Asks a replica to get cells of one CQL partition, together with their tail, by a stream. */
export interface RepairPull
  extends Pick<RepairFetch, 'epoch' | 'partition' | 'aboveMs' | 'isSalvage'> {
  /** The seat of the source. */
  readonly from: number
  /** The cells that the replica may lack, each as in `RepairListed`. */
  readonly entries: readonly Buffer[]
  /** Set together with `aboveMs` if lost cells are restored: see `RepairRestore`. */
  readonly provenMs?: number
  /** The `id` of the previous answer. */
  readonly id?: string
}

export interface RepairPulled {
  /** If false, the caller repeats its call with `id`, unless the source has failed. */
  readonly isDone: boolean
  readonly id?: string
  readonly bytes?: number
  readonly sourceError?: { readonly code: ErrorCode; readonly message: string }
}

/** Asks for a page of a stream: the plain cells of a CQL partition, from one snapshot. */
export interface RepairTail extends Pick<RepairFetch, 'epoch' | 'partition' | 'isSalvage'> {
  /** Any key of the CQL partition. */
  readonly key: Buffer
  /** The first millisecond of the tail. Stamps up to `aboveMs` are left out too. */
  readonly fromMs: number
  readonly aboveMs: number
  /** A name that the caller has not used for any other stream. */
  readonly stream: string
  /** Counts from 0, which takes the snapshot. */
  readonly page: number
  /** The page ends once it has this size. 0 cancels the stream. */
  readonly bytesMax: number
}

export interface RepairTailPage {
  /** Back to back, in key order. */
  readonly cells: Buffer
  /** 'busy': the source has too many snapshots, so the caller asks for this page again. */
  readonly state: 'more' | 'last' | 'busy'
}
