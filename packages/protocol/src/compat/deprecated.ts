/** Former names of this package's exports. */

export {
  /** @deprecated Use `whitespaceDifference`. */
  whitespaceDifference as spaceBetween,
  /** @deprecated Use `whitespaceIn`. */
  whitespaceIn as spaceIn,
} from '../access/secret-whitespace'

export type {
  /** @deprecated Use `LeaseSessionParams`. */
  LeaseSessionParams as LeaseRunParams,
} from '../calls/lease-calls'
export type {
  /** @deprecated Use `TargetPlacement`. */
  TargetPlacement as MapGoal,
} from '../cluster/cluster-map'
export type {
  /** @deprecated Use `MapUpdate`. */
  MapUpdate as MapNews,
  /** @deprecated Use `MoveCutoffs`. */
  MoveCutoffs as MoveFences,
  /** @deprecated Use `MoveCutoffsParams`. */
  MoveCutoffsParams as MoveFencesParams,
} from '../cluster/members'
export type {
  /** @deprecated Use `LockLine`. */
  LockLine as Line,
  /** @deprecated Use `LockLineEntry`. */
  LockLineEntry as LineEntry,
} from '../values/lock-line'
export {
  /** @deprecated Use `filterLine`. */
  filterLine as withOnly,
  /** @deprecated Use `updateLineEntry`. */
  updateLineEntry as withEntry,
} from '../values/lock-line'
export {
  /** @deprecated Use `abbreviate`. */
  abbreviate as short,
} from '../values/notation'
export {
  /** @deprecated Use `LatencyEstimate`. */
  LatencyEstimate as AnswerTime,
} from '../wire/latency-estimate'
