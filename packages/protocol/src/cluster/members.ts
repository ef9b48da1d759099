import type { MemberPhase } from './cluster-map'
import type { Labels } from './labels'

/**
 * A change of the cluster's members that an operator asks for. Nodes are named by address or id. An
 * id may be shortened to its first characters if no other id begins with them. In `add`, `drain`
 * and `remove`, the name of a datacenter or a host stands for all its nodes. A machine with several
 * lanes changes as a whole, whichever of them is named.
 */
export interface MembersRequest {
  /** Nodes that should now get their share, or divide it among as many lanes as they have cores. */
  readonly add?: readonly string[]
  /** Nodes that should give their data away and leave. */
  readonly drain?: readonly string[]
  /** Dead nodes that will not come back. */
  readonly remove?: readonly string[]
  /** Dead or wiped nodes, each with a joined node that takes its place. */
  readonly replace?: readonly { readonly old: string; readonly by: string }[]
  /** Nodes that should get a new weight: their share of the data, relative to the others. */
  readonly weights?: readonly { readonly node: string; readonly weight: number }[]
  /** How many replicas each key should have from now on. */
  readonly replicationFactor?: number
  /**
   * How many replicas each key should have in these datacenters, as in `{ west: 3 }`. 0 removes a
   * datacenter, and omitted ones stay. Once `factors` was used, `replicationFactor` is refused.
   */
  readonly factors?: Readonly<Record<string, number>>
  /** The datacenters whose replicas should decide at QUORUM, and on atomic operations. */
  readonly home?: readonly string[]
  /** Datacenters that will not come back. Their nodes must have stopped. */
  readonly lost?: readonly string[]
  /** Corrects the datacenters and racks of nodes. Possible only until `factors` is first used. */
  readonly place?: readonly {
    readonly node: string
    readonly datacenter: string
    readonly rack?: string
  }[]
  /** Continue even if the lost replicas may have been the only ones with acknowledged writes. */
  readonly acceptLoss?: boolean
  /**
   * From now on, the cluster removes a node that has been dead for this long, and restores its
   * replicas. At least a minute; null for never, the default. Give no other field with it.
   */
  readonly removeDeadAfterMs?: number | null
}

/** A change of members that the cluster will make by itself. */
export interface AutomaticChange {
  /** 'add' and 'replace' follow from a node's option `add`, 'remove' from `removeDeadAfterMs`. */
  readonly action: 'add' | 'replace' | 'remove'
  /** The addresses of the machines, HOST:PORT. */
  readonly nodes: readonly string[]
  /** The time until the change begins; null while there is an `obstacle`. */
  readonly inMs: number | null
  /** What stands in the way, with the command to type if there is one. */
  readonly obstacle?: string
}

/** The call `members` as it is sent. Any node accepts it. */
export interface MembersParams {
  /**
   * 'plan' shows what a change would do, 'change' begins it, 'cancel' undoes the change that is in
   * progress, and 'progress' only reports.
   */
  readonly action: 'plan' | 'change' | 'cancel' | 'progress'
  /** The change to plan or begin. The SDK calls this field `change`. */
  readonly wish?: MembersRequest
  /**
   * The epoch of the plan that the operator has seen. The change is refused if the map has changed
   * since.
   */
  readonly epoch?: number
  /**
   * Set when the call is sent again because its answer was lost. If the first call took effect, the
   * repeat gets the same answer.
   */
  readonly isRepeat?: boolean
}

/** The result of the call `members`. */
export interface MembersAnswer {
  /** The epoch of the map that the plan was made for, or that contains the change. */
  readonly epoch: number
  /** The data that the change moves. */
  readonly plan?: MembersPlan
  /** The progress of the current change; null if no data is moving. */
  readonly move: MoveProgress | null
  /** How long a node is dead before the cluster removes it. Absent for never. */
  readonly removeDeadAfterMs?: number
}

/** The data that a change of members will move, and how long that takes. */
export interface MembersPlan {
  /** The effect on each node. */
  readonly members: readonly PlannedMember[]
  /** How many replicas of partitions will move. */
  readonly replicas: number
  /** A lower bound for `replicas`. */
  readonly leastReplicas: number
  /** How much data will move, by its size on disk. */
  readonly bytes: number
  /** How long the move takes at the nodes' rate limit for moves, without other load. */
  readonly seconds: number
  /** Describes the data that will be lost by removing dead nodes. Absent if none will be. */
  readonly lost?: string
  /** The effect on each datacenter. Absent unless replicas are set by datacenter. */
  readonly datacenters?: readonly PlannedDatacenter[]
  /** The consistency levels that will take longer. Absent if there are none. */
  readonly slower?: readonly SlowerLevel[]
  /** Other consequences that an operator should know, one sentence each. */
  readonly notes?: readonly string[]
}

/** The effect of a planned change on one datacenter. */
export interface PlannedDatacenter {
  /** Its name. */
  readonly datacenter: string
  /** How many replicas of each key of the default keyspace it will have. */
  readonly factor: number
  /** Whether it will be a home datacenter of the default keyspace, and so decide on QUORUM. */
  readonly isHome: boolean
  /** How many bytes its nodes will receive. */
  readonly bytes: number
  /** How many of these come from other datacenters. */
  readonly remoteBytes: number
}

/** A consistency level that a planned change makes slower in the default keyspace. */
export interface SlowerLevel {
  /** The datacenter of the clients. */
  readonly datacenter: string
  /** The name of the level. */
  readonly level: string
  /** How long a request waits for its replicas now, estimated from measured round trips. */
  readonly nowMs: number
  /** How long it will wait after the change. */
  readonly thenMs: number
}

/** The effect of a planned change on one node. */
export interface PlannedMember {
  /** The node's UUID. */
  readonly id: string
  /** Its address, HOST:PORT. */
  readonly address: string
  /** The name of its datacenter. Absent unless replicas are set by datacenter. */
  readonly datacenter?: string
  /** How many bytes its data takes on disk now. */
  readonly now: number
  /** How many it will have after the change. */
  readonly then: number
  /** How many bytes it will receive. */
  readonly in: number
  /** How many bytes it will give away. */
  readonly out: number
  /** How many bytes will be free on its machine's disk after the change; null if unknown. */
  readonly freeThen: number | null
  /** Whether it is still a member after the change. */
  readonly isMember: boolean
}

/** The progress of moving data to where the cluster map wants it. */
export interface MoveProgress {
  /** How many replicas of partitions this change moves. */
  readonly total: number
  /** How many of them have arrived. */
  readonly done: number
  /** The recent rate of copying. */
  readonly bytesPerSecond: number
  /** An estimate of the remaining time; -1 if there is none yet. */
  readonly secondsLeft: number
  /** The replicas that wait for a node, and why. */
  readonly waiting: readonly {
    readonly node: string
    readonly replicas: number
    readonly reason: string
    /** Set if the node answers, but its disk has too little space. */
    readonly lacksSpace?: boolean
  }[]
  /** The unfinished steps in each datacenter. Absent unless replicas are set by datacenter. */
  readonly steps?: readonly MoveStep[]
}

/** How many partitions are at one step of a change in one datacenter. */
export interface MoveStep {
  /** The name of the datacenter. */
  readonly datacenter: string
  /**
   * 'fill': replicas are copied to the datacenter. 'prove': they are compared with the others.
   * 'count': they begin to count towards consistency levels. 'home': the datacenter becomes, or
   * ceases to be, a home datacenter. 'remove': its replicas are given up.
   */
  readonly step: 'fill' | 'prove' | 'count' | 'home' | 'remove'
  /** How many partitions are at this step, or wait for it. */
  readonly partitions: number
}

/**
 * The call `join`, node to node: a node asks to become a member. The answer is the encoded cluster
 * map that contains it.
 */
export interface JoinParams {
  readonly id: string
  readonly address: string
  readonly rack: string
  readonly datacenter: string
  readonly labels?: Labels
  readonly weight: number
  /** These three are as in `ClusterMember`. */
  readonly machine?: string | undefined
  readonly lane?: number | undefined
  readonly cores?: number | undefined
  /** The node's option `add`. */
  readonly add?: boolean
  /** Only the previous release reads it. */
  readonly mapFormat?: number
  /** The highest feature level that the node supports. */
  readonly featureLevelMax?: number
}

/** The message MAP_CHANGE. It has the next change, from `encodeMapChange`, or the whole map. */
export type MapUpdate = { readonly change: Buffer } | { readonly map: Buffer }

/**
 * The call `move-report`, to the Raft leader: these partitions are ready for the next stage of
 * their move. It is repeated until the cluster map shows that stage.
 *
 * The call `move-damage` uses the same parameters: the sender's replicas of these partitions are
 * damaged and must be copied again.
 */
export interface MoveReport {
  /** In rising order. */
  readonly partitions: readonly number[]
  /** The version of each partition: the epoch in which its replicas last changed. */
  readonly versions: readonly number[]
  /** For `move-damage`: an operator has accepted the damage, so these replicas are to stay. */
  readonly isWithdrawn?: boolean
}

/** The call `move-fences`: asks a replica for the repair cutoffs of partitions being copied. */
export interface MoveCutoffsParams {
  readonly epoch: number
  readonly partitions: readonly number[]
}

export interface MoveCutoffs {
  /**
   * The repair cutoff of each partition: the stamp time up to which the replica accepts no writes
   * and hints. See `RepairBegun.provenMs`.
   */
  readonly fencesMs: readonly number[]
}

/** A member's role, which `cassio status` shows besides its health. */
export type MemberRole = MemberPhase | 'normal'
