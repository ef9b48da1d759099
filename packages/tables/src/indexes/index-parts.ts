import type { Schema } from '@cassiopeia/cql'
import type { Ports } from '@cassiopeia/env'
import type { LocalReplica, LoopTime, Membership, NodeContext, PeerCalls } from '@cassiopeia/kv'
import type { CellStore } from '@cassiopeia/storage'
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
