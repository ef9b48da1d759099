import type { NodeId } from './configuration'
import type { Ballot } from './election'
import type { Entry, Snapshot } from './log'

/** The fields of every message that describe its sender. */
export interface Sender {
  readonly from: NodeId
  readonly term: number
  /** A random number that the sender draws at each start, to identify this incarnation. */
  readonly life: number
  /** The sequence number of the saved state that the sender started from (`State.saves`). */
  readonly born: number
  /** The sequence number of the sender's latest state. See `rollback-detector.ts`. */
  readonly saves: number
}

/** The paper's three RPCs and their answers. Any may be lost, repeated, late or reordered. */
export type Body<Command, Data> =
  | ({
      readonly type: 'requestVote'
      readonly lastIndex: number
      readonly lastTerm: number
    } & Ballot)
  | ({ readonly type: 'voteAnswer'; readonly granted: boolean } & Ballot)
  | {
      readonly type: 'appendEntries'
      /** The entry before the first of `entries`. The receiver must have it. */
      readonly previousIndex: number
      readonly previousTerm: number
      readonly entries: readonly Entry<Command>[]
      readonly committed: number
    }
  | { readonly type: 'installSnapshot'; readonly snapshot: Snapshot<Data> }
  | {
      readonly type: 'appendAnswer'
      /**
       * Whether the sender's log equals the leader's up to `index`. If not, the leader resends the
       * entries after `index`.
       */
      readonly matched: boolean
      readonly index: number
    }
  | {
      /**
       * The receiver's disk has lost state. The receiver's incarnation `ofLife` started from a
       * state older than number `seen`, which the sender has seen from another incarnation.
       */
      readonly type: 'outdated'
      readonly ofLife: number
      readonly seen: number
    }

/** Plain data. JSON or any other format can encode it, if it can encode `Command` and `Data`. */
export type Message<Command, Data> = Sender & { readonly to: NodeId } & Body<Command, Data>
