import type { Configuration, NodeId } from './configuration'
import type { Entry, Snapshot } from './log'

/**
 * Everything that a node needs after a restart. It is plain data, saved and replaced as a whole. If
 * `snapshot` is the same object as in the previous state, it need not be written again.
 */
export interface State<Command, Data> {
  /** The state's sequence number. It rises with each save, also across restarts. */
  readonly saves: number
  readonly term: number
  /** The candidate that this node voted for in this term. */
  readonly vote: NodeId | null
  /** Whether this node's disk is known to have lost state. The node then no longer takes part. */
  readonly outdated: boolean
  readonly snapshot: Snapshot<Data>
  readonly entries: readonly Entry<Command>[]
}

/** The first state of each founding member. All get the same voters and the same data. */
export function foundingState<Command, Data>(
  voters: readonly NodeId[],
  data: Data,
): State<Command, Data> {
  return firstState(1, { voters, listeners: [] }, data)
}

/**
 * The first state of a node that joins later. It knows no voters, so it waits for a message from
 * the leader, which sends a snapshot first.
 */
export function joiningState<Command, Data>(data: Data): State<Command, Data> {
  return firstState(0, { voters: [], listeners: [] }, data)
}

function firstState<Command, Data>(
  index: number,
  configuration: Configuration,
  data: Data,
): State<Command, Data> {
  const snapshot = { index, term: index, configuration, data }
  return { saves: 0, term: index, vote: null, outdated: false, snapshot, entries: [] }
}
