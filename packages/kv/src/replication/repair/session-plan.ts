import type { RepairSend, RepairSent } from '@cassiopeia/protocol'
import type { Participant } from './repair-calls'

/** A node that kept repair from comparing a partition, and the reason. */
export interface Blocker {
  readonly node: string
  readonly reason: string
}

/** The input of a `RepairSession`: the partitions, their replicas, and the repair cutoff. */
export interface SessionPlan {
  readonly epoch: number
  /** In rising order. */
  readonly partitions: readonly number[]
  /** The other replicas that take part, for each entry of `partitions`. */
  readonly others: readonly (readonly Participant[])[]
  /**
   * Whether all replicas of all partitions take part. Only then can a partition become *proven*:
   * known to be equal on all replicas up to the cutoff (`proof-rule.ts`).
   */
  readonly complete: boolean
  readonly cutoffMs: number
  /** The time at which expiry is judged: see `DigestRequest`. */
  readonly judgedMs?: number | undefined
  /**
   * Set if a node is becoming a replica of these partitions. Every cell that one participant has is
   * copied to the others once, even if it is proven. Nothing becomes proven, and no repair cutoff
   * rises. The session then compares key by key, unless `paged` is set: digests cost less between
   * datacenters.
   */
  readonly isMove?: boolean
  /** Runs before a move's copy if a participant is incomplete: see `streaming/refill.ts`. */
  readonly refill?: (partition: number) => Promise<void>
  /**
   * Absent only for a move that compares key by key. Digests skip the cells that are already
   * proven, unless a replica or `isFullDue` asks for a full comparison.
   */
  readonly paged?: { isFullDue(partition: number, provenMs: number): boolean } | undefined
  /** See `RepairCommit.isRoutine`. */
  readonly isRoutine?: boolean
  /** Present in a cluster with datacenters. Relays are used only together with `paged`. */
  readonly relays?: Relays | undefined
}

/** How cells travel between replicas in different datacenters: see `cell-relay.ts`. */
export interface Relays {
  siteOf(participant: Participant): string | undefined
  /** Whether the replica is in a home datacenter, and so takes part in Paxos rounds. */
  isInHome(partition: number, participant: Participant): boolean
  /** Whether the replica gets cells that are salvaged from a damaged one: see `salvage.ts`. */
  isHeir(partition: number, participant: Participant): boolean
  send(
    from: Participant,
    to: readonly Participant[],
    call: Omit<RepairSend, 'to'>,
  ): Promise<RepairSent>
}

export interface PartitionOutcome {
  readonly partition: number
  /**
   * 'verified': all replicas were found equal, and the partition is proven. 'compared': the
   * replicas that took part are equal. 'blocked': the comparison failed, as `blockers` explain.
   */
  readonly state: 'verified' | 'compared' | 'blocked'
  readonly blockers: readonly Blocker[]
  /** Whether the comparison skipped the cells that were already proven. */
  readonly isPartial?: boolean
}

/** Receives counters and progress. */
export interface SessionWatch {
  onDiffered(partitions: number): void
  onCopied(cells: number, bytes: number): void
  /** Called with the bytes that are copied to this node. It throws to block their partition. */
  admit?(partition: number, bytes: number): void
  /** Counts the keys that were copied because only some replicas had a cell above the cutoff. */
  onOvertaken?(keys: number): void
  /** Counts the versions of keys that were hashed, or compared one by one. */
  onCompared?(keys: number): void
  /** Called when a replica refuses a call because it has another cluster map. */
  onStaleMap?(): void
  /** Called between pages of digests; may delay the session. @returns false to stop it. */
  mayContinue?(): Promise<boolean>
  /** If present, the session works in short steps, and waits for this between them. */
  readonly pause?: (() => Promise<void>) | undefined
  /** Whether a simulation loses the message that a partition is proven. */
  losesCommit?(): boolean
}
