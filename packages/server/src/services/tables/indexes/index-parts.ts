import type { Schema } from '@cassiopeia/cql'
import type { Ports } from '@cassiopeia/env'
import type { CellStore } from '@cassiopeia/storage'
import type { LoopTime } from '../../../base/transport/loop-time'
import type { PeerCalls } from '../../../base/transport/peer-calls'
import type { Membership } from '../../../cluster/topology/membership'
import type { LocalReplica } from '../../../replication/replica/local-replica'
import type { NodeContext } from '../../keys/node-context'
import type { SourceContext } from '../rows/replica-source'
import type { Catalogue } from './catalogue'

/** The parts of a node that indexes need. */
export interface IndexParts {
  readonly node: NodeContext
  readonly ports: Ports
  readonly time: LoopTime
  readonly calls: PeerCalls
  readonly store: CellStore
  readonly local: LocalReplica
  readonly membership: Membership
  readonly catalogue: Catalogue
  /** Look-ups share the turns of the event loop with the readers of rows. */
  readonly turns: Pick<SourceContext, 'count' | 'pause'>
  readonly schema: () => Schema
}
