import type { Schema } from '@cassiopeia/cql'
import type { Ports } from '@cassiopeia/env'
import type {
  LocalReplica,
  LoopTime,
  Membership,
  NodeContext,
  PeerCalls,
  RepairService,
  SerialService,
  Stamper,
} from '@cassiopeia/kv'
import type { RowStore } from '../rows/row-store'

/** The parts of a node that conditions need. */
export interface ConditionParts {
  readonly node: NodeContext
  readonly ports: Pick<Ports, 'clock' | 'random' | 'timers'>
  readonly time: LoopTime
  readonly calls: Pick<PeerCalls, 'call'>
  readonly stamper: Pick<Stamper, 'servingRefusal' | 'hybridMs'>
  readonly local: Pick<LocalReplica, 'cutoffs'>
  readonly serial: SerialService
  readonly repair: Pick<RepairService, 'markDirty'>
  readonly membership: Pick<Membership, 'reach'>
  readonly rows: RowStore
  readonly schema: () => Schema
}
