import type { Schema } from '@cassiopeia/cql'
import type { Ports } from '@cassiopeia/env'
import type {
  ClusterView,
  Counters,
  NodeSettings,
  PartitionAccess,
  PeerCalls,
  RepairService,
  Stamper,
} from '@cassiopeia/kv'
import type { CellStore } from '@cassiopeia/storage'
import type { ConditionService } from '../conditions/condition-service'
import type { BatchHold } from '../rows/batch-hold'

/** The parts of a node that the sweep needs. */
export interface SweepParts {
  readonly settings: NodeSettings
  readonly ports: Pick<Ports, 'clock' | 'timers' | 'tuning' | 'usage'>
  readonly store: CellStore
  readonly stamper: Stamper
  readonly counters: Counters
  readonly calls: PeerCalls
  readonly repair: Pick<RepairService, 'state' | 'markDirty' | 'hurry'>
  readonly partitions: Pick<PartitionAccess, 'mutate'>
  readonly batches: Pick<BatchHold, 'heldAfterMs'>
  readonly conditions: Pick<ConditionService, 'rules' | 'settle'>
  readonly view: () => ClusterView
  readonly schema: () => Schema
  readonly monotonicMs: () => number
  readonly onFailed: (error: Error) => void
}

/** The time limit of one of the sweep's mutations. */
export const MUTATION_MS = 10_000
