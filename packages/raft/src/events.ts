import type { NodeId } from './configuration'
import type { Entry, Snapshot } from './log'
import type { Message } from './messages'
import type { State } from './state'

/** The inputs of `Raft.step`. The "owner" is the caller, which does all I/O. */
export type Event<Command, Data> =
  /** One tick of the logical clock. The owner sends it at a fixed interval. */
  | { readonly type: 'tick' }
  /** A message has arrived. Its content is not checked yet. */
  | { readonly type: 'message'; readonly message: unknown }
  /** Confirms a 'save' effect: the state with this `State.saves`, or a later one, is durable. */
  | { readonly type: 'saved'; readonly saves: number }
  | { readonly type: 'propose'; readonly command: Command }
  /** Changes the voters, and the listeners: members that receive the log but do not vote. */
  | {
      readonly type: 'reconfigure'
      readonly voters: readonly NodeId[]
      readonly listeners: readonly NodeId[]
    }
  /** Compacts the log. `data` has the effects of all commands up to the committed `index`. */
  | { readonly type: 'compact'; readonly index: number; readonly data: Data }

/** The outputs of `Raft.step`. The owner carries them out in order. */
export type Effect<Command, Data> =
  | { readonly type: 'send'; readonly message: Message<Command, Data> }
  /** These entries are committed. Entries without a command need no action. */
  | { readonly type: 'commit'; readonly entries: readonly Entry<Command>[] }
  /** The owner must replace its state machine's data by this newer snapshot. */
  | { readonly type: 'install'; readonly snapshot: Snapshot<Data> }
  /**
   * The proposal is in the log. It takes effect if an entry with this index and term is committed.
   */
  | { readonly type: 'accepted'; readonly index: number; readonly term: number }
  | { readonly type: 'refused'; readonly reason: Refusal }
  /** This node's disk was restored from an old copy, or lost writes. It takes no more part. */
  | { readonly type: 'outdated' }
  /** Replace the saved state by this one, then send `saved`. Always the last effect of a step. */
  | { readonly type: 'save'; readonly state: State<Command, Data> }

/**
 * Why an event was refused:
 *
 * - `notLeader`: ask `raft.leader`.
 * - `busy`: the leader was just elected, or another change of voters is in progress. Try again.
 * - `full`: there are too many entries since the snapshot. `compact` first.
 * - `malformed`: the message is invalid, or for another node.
 * - `outdated`: this node has dropped out, because its disk has lost state.
 */
export type Refusal = 'notLeader' | 'busy' | 'full' | 'malformed' | 'outdated'
