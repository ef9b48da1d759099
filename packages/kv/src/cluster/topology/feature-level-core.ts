import {
  type ClusterMap,
  featureLevelOf,
  invariant,
  type LevelBlocker,
  type MapChange,
} from '@cassiopeia/protocol'

/** Returns the highest feature level that a member supports; undefined if it does not answer. */
export type Announced = (id: string) => number | undefined

type LevelMap = Pick<ClusterMap, 'epoch' | 'members' | 'featureLevel'>

/** The feature level that these members must store, in step 1 of `LevelCore`. */
export interface LevelRequest {
  readonly level: number
  readonly members: readonly string[]
}

/**
 * Decides when the cluster's feature level rises. The Raft leader runs it. Each member *announces*
 * the highest level that it supports. Pure.
 *
 *   idle ── all members announce more ──> asking ── all have confirmed ──> a change of the map
 *    ^──────────── any has failed ──────────┘
 *
 * 1. The leader asks each member to write the level into its store's manifest, and to confirm. From
 *    then on no release without that level starts on the member's directory.
 * 2. The leader proposes the level as a change of the cluster map. The change takes effect only if
 *    the map has gained no member since step 1.
 *
 * Invariant: when the voters commit a level, every member of that map has the level on its disk.
 * All its members have confirmed, and a stored level never falls. Nodes that join later must
 * support the level, and store it before their first map. So no member can misread a feature, even
 * if its own map is still old. In particular, no voter runs a release so old that it would ignore
 * the level in the change.
 *
 * Nothing here is durable. A new leader begins again, and members confirm again.
 *
 * Rejected: raising by the announcements alone, because a member can be downgraded just after its
 * announcement. Also rejected: asking before all members announce the level, because the asked
 * members could no longer be downgraded, although the level cannot rise yet.
 */
export class LevelCore {
  private attempt: Attempt | undefined

  /** Begins an attempt, if the level can rise and none is under way. */
  begin(map: LevelMap, announced: Announced): LevelRequest | undefined {
    if (this.attempt !== undefined) return undefined
    const members = map.members.map(({ id }) => id)
    const level = Math.min(...members.map((id) => announced(id) ?? 0))
    if (level <= featureLevelOf(map)) return undefined
    this.attempt = { epoch: map.epoch, level, waiting: new Set(members), hasFailed: false }
    return { level, members }
  }

  /**
   * Call it once for each member that was asked. The attempt ends with the last answer.
   * @param stored The level that the member has on its disk; undefined if the call has failed.
   * @returns the change to propose, once all members have confirmed.
   */
  onAnswer(id: string, stored: number | undefined): MapChange | undefined {
    const { attempt } = this
    invariant(attempt?.waiting.delete(id) === true, 'each member that was asked answers once')
    attempt.hasFailed ||= stored === undefined || stored < attempt.level
    if (attempt.waiting.size > 0) return undefined
    this.attempt = undefined
    return attempt.hasFailed ? undefined : { epoch: attempt.epoch, featureLevel: attempt.level }
  }
}

interface Attempt {
  readonly epoch: number
  readonly level: number
  readonly waiting: Set<string>
  hasFailed: boolean
}

/** The members that keep a map from reaching a level; none if it has the level. */
export function blockersOf(map: LevelMap, level: number, announced: Announced): LevelBlocker[] {
  if (featureLevelOf(map) >= level) return []
  return map.members.flatMap(({ id, address }): LevelBlocker[] => {
    const max = announced(id)
    if (max === undefined) return [{ address, reason: 'down' }]
    return max < level ? [{ address, reason: 'limited' }] : []
  })
}
