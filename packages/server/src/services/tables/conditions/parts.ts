import type { Schema } from '@cassiopeia/cql'
import type { Ports } from '@cassiopeia/env'
import type { Stamper } from '../../../base/clock/stamper'
import type { LoopTime } from '../../../base/transport/loop-time'
import type { PeerCalls } from '../../../base/transport/peer-calls'
import type { Membership } from '../../../cluster/topology/membership'
import type { SerialService } from '../../../replication/paxos/serial-service'
import type { RepairService } from '../../../replication/repair/repair-service'
import type { LocalReplica } from '../../../replication/replica/local-replica'
import type { NodeContext } from '../../keys/node-context'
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
