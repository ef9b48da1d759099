import { partitionOfKey } from '@cassiopeia/placement'
import { ConsistencyLevel, FeatureLevel, featureLevelOf, quorum } from '@cassiopeia/protocol'
import type { ClusterView, Row } from '../../cluster/topology/cluster-view'
import { FIRST_EPOCH, type Membership, type WatchCursor } from './cursor'
import type { KeyFilter } from './filter'
import type { CoversWrites } from './freshness'
import { partitionsOfFilter, WatchedReplicas, type WatchLevel } from './watched-replicas'

/**
 * Decides which members a feed follows, and which of them must have shown their journals. Pure.
 *
 * A feed of a prefix follows all members. So does a feed of one key below feature level 2. From
 * there on it follows the nodes that take the key's writes, and keeps up with moves by these rules.
 * A prefix with a whole hash tag counts as one key.
 *
 * 1. *A newcomer's journal begins with the feed's first request.* Until its move ends, the holders
 *    acknowledge every write, so nothing is lost. Later that is a loss like a restart, which the
 *    other replicas must make up for, or the watchers get a gap.
 * 2. *Former holders count until they are drained.* A write that only they have acknowledged was
 *    taken before the feed's map changed. So the feed needs witnesses among them, too, until it has
 *    seen all writes up to that time. Meanwhile its cursor lists them, and a newcomer does not show
 *    that no earlier version is missing.
 * 3. *An answer from a member with a newer map waits for that map*, because the key may have
 *    replicas that the feed does not know. No move ends before a majority of the holders has its
 *    map.
 * 4. *A node that joins a key's replicas begins a new journal of the key* (`hasJoined`). One from
 *    an earlier time as a replica would lack the writes in between, without a sign.
 *
 * Rule 2 also applies to a feed that follows all members. Otherwise a newcomer could show a later
 * version first, or a former holder could leave the cluster with changes that it has not shown.
 * Such a feed's cursor does not say what has moved. So after it has continued from one, any row may
 * have former holders until enough members have shown their journals (`movedAfterEpoch`).
 * The map does not say who those holders were, so any members count as such (`hasLostQuorum`).
 * That check needs the members' map, so rule 3 applies until the feed has caught up. Until then its
 * cursors keep the first one's `Membership`, so that a later feed repeats the check.
 *
 * With datacenters, a feed follows only those that acknowledge writes at its level
 * (`WatchedReplicas`). These change when the home moves, or this node's datacenter begins or ceases
 * to count. Then rule 3 applies to a feed of a prefix, too.
 */

/** The replicas that acknowledged writes before a move. */
interface FormerHolders {
  readonly ids: readonly string[]
  readonly factor: number
  readonly isWitnessed: CoversWrites
  /** Set if only some of many partitions have moved: those whose rows are newer than this. */
  readonly epoch?: number
  /** When the feed learned that the key has other holders. */
  untilMs: number
  isDrained: boolean
}

/** If former holders are not drained in this time, the watchers get a gap. */
const DRAIN_MS_MAX = 15_000
/** They are followed for at least this long, because rule 6 of `KeyVersions` may need them. */
const LINGER_MS = 5_000

/** See the top of this file. */
export class FeedScope {
  /** Whether the feed has one partition or many. Undefined below feature level 2. */
  kind: WatchCursor['scope']
  /** The members to follow. It may name nodes that have left the cluster. */
  ids: ReadonlySet<string> = new Set()
  private replicas: WatchedReplicas | undefined
  private former: FormerHolders[] = []
  /** The latest newcomer, and the last epoch at which its move is known to have been under way. */
  private joiner: { readonly seat: number; readonly epoch: number } | undefined
  /** The members that the cursor lists from which the feed continues, until it has a view. */
  private resumed: readonly string[] | undefined
  /** Whether that cursor is of all members, and too few of them have shown their journals yet. */
  private isCatchingUp = false

  constructor(
    private readonly filter: KeyFilter,
    /** The cursor from which the feed continues, until `onCaughtUp`. */
    private from: WatchCursor | undefined,
    private readonly level: WatchLevel = ConsistencyLevel.QUORUM,
  ) {
    if (from === undefined) return
    if (from.scope !== 'key') this.isCatchingUp = true
    else if ('key' in filter) this.kind = 'key'
    this.resumed = [...from.nodes.keys()]
  }

  /** Which members the feed's cursor lists. While datacenters change, it must name each. */
  get cursorScope(): WatchCursor['scope'] {
    if (this.kind !== 'all') return this.kind
    return this.replicas!.isSettled && this.replaced.length === 0 ? 'all' : 'key'
  }

  /** Only after the first view. */
  get membership(): Membership {
    const { from, presentMembership: present } = this
    if (from === undefined) return present
    const departed = Math.max(0, present.departed - (from.dropped ?? 0))
    return from.membership ?? { departed, epoch: FIRST_EPOCH }
  }

  /** Whether the feed continues from a cursor, and `hasLostQuorum` may still become true. */
  get isResuming(): boolean {
    return this.from !== undefined
  }

  /** Call it when enough members have shown their journals, or the watchers got a gap instead. */
  onCaughtUp(): void {
    this.from = undefined
  }

  private get presentMembership(): Membership {
    const { view } = this.replicas!
    const needed = this.undrained.flatMap(({ ids }) => ids.filter((id) => view.seatOf(id) < 0))
    const { seats, members, epoch } = view.map
    return {
      departed: seats.length - members.length - new Set(needed).size,
      epoch: Math.min(epoch, ...this.undrained.map((each) => each.epoch ?? epoch)),
    }
  }

  /**
   * Whether a write since the feed's first cursor may be in no journal that the feed can read. If
   * nodes have left or rows have moved, the map no longer says which replicas could have
   * acknowledged the write, so any quorum of nodes counts. If a factor has changed, the size of
   * that quorum is unknown too, and one node counts.
   * @param unknown The number of members that are silent, or have lost changes.
   */
  hasLostQuorum(unknown: number): boolean {
    if (this.from === undefined) return false
    const replicas = this.replicas!
    // Such a cursor names the former holders. With many partitions, it does not say of which.
    if (this.from.scope === 'key' && replicas.isSingle) return false
    const { membership: before, dropped = 0 } = this.from
    const left = before ? Math.max(0, this.presentMembership.departed - before.departed) : dropped
    const epoch = before?.epoch ?? FIRST_EPOCH
    if (left === 0 && !replicas.hasRowsAfter(epoch)) return false
    const factor = Math.min(replicas.factor, ...this.undrained.map((each) => each.factor))
    const { factorEpoch = FIRST_EPOCH } = replicas.view.map
    return left + unknown >= (factorEpoch > epoch ? 1 : quorum(factor))
  }

  /** Whether the feed must notice when other members begin to acknowledge its writes. */
  get isNarrow(): boolean {
    return this.kind === 'key' || this.view?.hasDatacenters === true
  }

  /** @returns whether former holders must be drained from now on. */
  setView(view: ClusterView, nowMs: number): boolean {
    const before = this.replicas
    const replicas = WatchedReplicas.of(view, this.filter, this.level)
    this.replicas = replicas
    if (featureLevelOf(view.map) >= FeatureLevel.sharedPolls) {
      this.kind = replicas.isSingle ? 'key' : 'all'
    }
    // A cursor of all members names former holders if the feature level has narrowed the feed.
    if (this.isCatchingUp ? this.kind !== 'key' : !this.isNarrow) this.resumed = undefined
    const former = this.formerHolders(before)
    if (former !== undefined) this.former.push({ ...former, untilMs: nowMs, isDrained: false })
    const seat = this.kind === 'key' ? (replicas.row.move?.joiner ?? -1) : -1
    if (seat >= 0) this.joiner = { seat, epoch: view.map.epoch }
    this.resumed = undefined
    this.listIds()
    return former !== undefined
  }

  /** Call it when the watchers get a gap. Former holders in another datacenter may be gone. */
  onGap(): void {
    if (this.view?.hasDatacenters !== true) return
    for (const holders of this.former) holders.untilMs = Number.NEGATIVE_INFINITY
  }

  /**
   * Applies rule 2.
   * @param seenMs The feed has seen every write that was acknowledged before this time.
   * @returns 'gap' if former holders were given up; 'changed' if others are no longer needed.
   */
  drain(seenMs: number, nowMs: number): 'gap' | 'changed' | undefined {
    if (this.former.length === 0) return undefined
    let outcome: 'gap' | 'changed' | undefined
    for (const holders of this.undrained) {
      const isReachable = holders.isWitnessed((id) => this.view!.seatOf(id) >= 0)
      if (seenMs >= holders.untilMs) outcome ??= 'changed'
      else if (!isReachable || nowMs - holders.untilMs > DRAIN_MS_MAX) outcome = 'gap'
      else continue
      holders.isDrained = true
    }
    const kept = this.former.filter((each) => !each.isDrained || nowMs - each.untilMs < LINGER_MS)
    if (kept.length === this.former.length) return outcome
    this.former = kept
    this.listIds()
    return outcome ?? 'changed'
  }

  /** Whether a feed that continues from this one's cursor would need the member. */
  isNeeded(id: string): boolean {
    if (this.cursorScope !== 'key') return true
    return this.replicas!.seats.includes(this.view!.seatOf(id)) || this.isUndrained(id)
  }

  /** Whether a member may lack versions that former holders have not shown yet. */
  isNewcomer(id: string): boolean {
    // Among many partitions, a member may be a former holder of one and a newcomer to another.
    const isNew = ({ ids }: FormerHolders) => this.kind === 'all' || !ids.includes(id)
    return this.replaced.some(isNew)
  }

  /**
   * Every member counts as a newcomer to the rows that are newer than the returned epoch.
   * @param hasShown Whether a member has shown its journal up to the feed's start.
   * @returns undefined if there are no such rows.
   */
  movedAfterEpoch(hasShown: (id: string) => boolean): number | undefined {
    this.isCatchingUp &&= !this.coversWrites(hasShown)
    if (this.isCatchingUp) return FIRST_EPOCH
    return this.former.find(({ epoch, isDrained }) => epoch !== undefined && !isDrained)?.epoch
  }

  /** Rule 3. @param epoch That of the member's map. */
  isAhead(epoch: number | undefined): boolean {
    return (this.isNarrow || this.isResuming) && epoch !== undefined && epoch > this.view!.map.epoch
  }

  /** Rule 1: whether a member was still joining when its map had this epoch. */
  wasJoining(id: string, epoch = Number.POSITIVE_INFINITY): boolean {
    const { joiner, view } = this
    return joiner?.seat === view!.seatOf(id) && epoch <= joiner.epoch && !this.isUndrained(id)
  }

  /** Whether every acknowledged write is known to at least one of these members. */
  coversWrites(isKnown: (id: string) => boolean): boolean {
    const isCovered = (holders: FormerHolders) => holders.isDrained || holders.isWitnessed(isKnown)
    return this.coversNewWrites(isKnown) && this.former.every(isCovered)
  }

  /** The same for the writes that the present holders acknowledge. */
  coversNewWrites(isKnown: (id: string) => boolean): boolean {
    return this.replicas?.coversWrites(isKnown) ?? false
  }

  private get view(): ClusterView | undefined {
    return this.replicas?.view
  }

  private get undrained(): FormerHolders[] {
    return this.former.filter(({ isDrained }) => !isDrained)
  }

  /** The undrained holders that concern all the feed's keys. */
  private get replaced(): FormerHolders[] {
    return this.undrained.filter(({ epoch }) => epoch === undefined)
  }

  private isUndrained(id: string): boolean {
    return this.undrained.some(({ ids }) => ids.includes(id))
  }

  /** The holders of an earlier view, or those in the cursor, if the keys have others now. */
  private formerHolders(
    before: WatchedReplicas | undefined,
  ): Omit<FormerHolders, 'untilMs' | 'isDrained'> | undefined {
    const { resumed } = this
    const replicas = this.replicas!
    if (resumed !== undefined) {
      // A cursor does not say which of its members were holders, so all count as such.
      const isFollowed = (id: string) => replicas.seats.includes(replicas.view.seatOf(id))
      if (replicas.isSettled && resumed.every(isFollowed)) return undefined
      const { factor } = replicas
      return {
        ids: resumed,
        factor,
        isWitnessed: (isKnown) => hasWitness(resumed, factor, isKnown),
      }
    }
    if (before === undefined) return undefined
    const hasReplaced = replicas.hasReplaced(before)
    if (!hasReplaced && (before.isSingle || !replicas.hasMovedSince(before.view))) return undefined
    const { seats, epoch } = before.view.map
    const ids = before.holders.map((seat) => seats[seat]!)
    const { factor } = before
    if (!hasReplaced) {
      return { ids, factor, epoch, isWitnessed: (isKnown) => before.coversWrites(isKnown) }
    }
    if (!before.isSingle) {
      return { ids, factor, isWitnessed: (isKnown) => before.isWitnessed(isKnown) }
    }
    return { ids, factor, isWitnessed: (isKnown) => hasWitness(ids, factor, isKnown) }
  }

  private listIds(): void {
    const { view, seats } = this.replicas!
    const followed = this.kind === undefined ? view.everyone : seats
    const present = followed.flatMap((seat) => view.memberAt(seat)?.id ?? [])
    this.ids = new Set([...present, ...this.former.flatMap(({ ids }) => ids)])
  }
}

/** Rule 4: whether this node has begun to join the replicas of a key between two of its views. */
export function hasJoined(filter: KeyFilter, before: ClusterView, view: ClusterView): boolean {
  const { first, isSingle } = partitionsOfFilter(filter, view.table.partitionBits)
  const isJoining = (each: ClusterView) => each.rowOf(first).move?.joiner === each.ownIndex
  return isSingle && isJoining(view) && !isJoining(before)
}

export function rowOfKey(view: ClusterView, key: Buffer): Row {
  return view.rowOf(partitionOfKey(key, view.table.partitionBits))
}

/** Like `ReplicaQuorum.isWitnessed`, for nodes that may have left the cluster. */
function hasWitness(ids: readonly string[], factor: number, isKnown: (id: string) => boolean) {
  const unknown = ids.filter((id) => !isKnown(id)).length
  return unknown < ids.length && unknown < quorum(factor)
}
