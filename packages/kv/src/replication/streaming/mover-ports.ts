import type { Clock, Logger, Random, Timers, Tuning } from '@cassiopeia/env'
import type { CellStore } from '@cassiopeia/storage'
import type { Stamper } from '../../base/clock/stamper'
import type { Counters } from '../../base/common/counters'
import type { PeerCalls } from '../../base/transport/peer-calls'
import type { MemberLoads } from '../../cluster/gossip/member-loads'
import type { ClusterView } from '../../cluster/topology/cluster-view'
import type { CellRelay } from '../repair/cell-relay'
import type { Participant } from '../repair/repair-calls'
import type { RepairLimits } from '../repair/repair-limits'
import type { RepairService } from '../repair/repair-service'
import type { RepairState } from '../repair/repair-state'
import type { LocalReplica } from '../replica/local-replica'

/** The answer to the call `replica-damage`. */
export interface ReplicaDamage {
  /** The partitions of which the node's replica is damaged or distrusted. */
  readonly partitions: readonly number[]
  /** Whether it is repairing itself. It then gives out nothing of these partitions. */
  readonly isDistrusted?: boolean
  /** See `RepairState.isIncomplete`. */
  readonly incomplete?: readonly number[]
}

/** What `Mover` needs to stream partitions to this node and to compare their replicas. */
export interface MoverPorts {
  readonly store: CellStore
  readonly local: LocalReplica
  readonly stamper: Stamper
  readonly partitionBits: number
  readonly state: RepairState
  readonly calls: PeerCalls
  /** This node's side of a comparison. It refuses calls that a newer cluster map forbids. */
  readonly own: Participant
  readonly ownDamage: () => Promise<ReplicaDamage>
  /**
   * Stores a partition's well-formed cells, packed in one buffer, on this node. The caller has
   * checked that the partition's replicas have not changed.
   */
  readonly applyAll: (partition: number, cells: Buffer) => Promise<void>
  readonly participant: (view: ClusterView, seat: number) => Participant
  readonly relay: () => CellRelay
  readonly streams: () => RepairService['streams']
  readonly prove: RepairService['prove']
  readonly cutoffs: RepairService['cutoffs']
  readonly clock: Clock
  readonly timers: Timers
  readonly random: Random
  readonly logger: Logger
  readonly counters: Counters
  /** The number of client requests in flight. */
  readonly operations: () => number
  readonly loads: () => Pick<MemberLoads, 'of' | 'refresh'>
  readonly bytesPerSecondMax: number
  readonly diskReserveBytes: number
  readonly limits: RepairLimits
  readonly tuning: Tuning | undefined
}
