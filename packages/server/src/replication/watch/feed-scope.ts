import { partitionOfKey } from '@cassiopeia/placement'
import {
  ConsistencyLevel,
  FeatureLevel,
  featureLevelOf,
  quorum,
  replicaBits,
} from '@cassiopeia/protocol'
import { type ClusterView, quorumOf, type Row } from '../../cluster/topology/cluster-view'
import type { WatchCursor } from './cursor'
import type { KeyFilter } from './filter'

/**
 * Decides which members a feed follows, and which of them must have shown their journals. Pure.
 *
 * A feed of a prefix follows all members. So does a feed of one key below feature level 2. From
 * there on it follows the nodes that take the key's writes, and keeps up with moves by these rules:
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
 */

/** The holders of a key before a move. */
interface FormerHolders {
  readonly ids: readonly string[]
  readonly factor: number
  /** When the feed learned that the key has other holders. */
  readonly untilMs: number
  isDrained: boolean
}

/** If former holders are not drained in this time, the watchers get a gap. */
const DRAIN_MS_MAX = 15_000
/** They are followed for at least this long, because rule 6 of `KeyVersions` may need them. */
const LINGER_MS = 5_000

/** See the top of this file. */
export class FeedScope {
  /** Which members the feed's cursor lists. Undefined below feature level 2. */
  kind: WatchCursor['scope']
  /** The members to follow. It may name nodes that have left the cluster. */
  ids: ReadonlySet<string> = new Set()
  private view: ClusterView | undefined
  private former: FormerHolders[] = []
  /** The latest newcomer, and the last epoch at which its move is known to have been under way. */
  private joiner: { readonly seat: number; readonly epoch: number } | undefined
  /** The members in the cursor of a key from which the feed continues, until it has a view. */
  private resumed: readonly string[] | undefined

  constructor(
    private readonly filter: KeyFilter,
    from: WatchCursor | undefined,
  ) {
    if (from?.scope !== 'key' || !('key' in filter)) return
    this.kind = 'key'
    this.resumed = [...from.nodes.keys()]
  }

  /** @returns whether former holders must be drained from now on. */
  setView(view: ClusterView, nowMs: number): boolean {
    const before = this.view
    this.view = view
    if (featureLevelOf(view.map) >= FeatureLevel.sharedPolls) {
      this.kind = 'key' in this.filter ? 'key' : 'all'
    }
    const former = this.kind === 'key' ? this.formerHolders(before) : undefined
    if (former !== undefined) this.former.push({ ...former, untilMs: nowMs, isDrained: false })
    const seat = this.kind === 'key' ? (this.row.move?.joiner ?? -1) : -1
    if (seat >= 0) this.joiner = { seat, epoch: view.map.epoch }
    this.resumed = undefined
    this.listIds()
    return former !== undefined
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
      const isReachable = hasWitness(holders, (id) => this.view!.seatOf(id) >= 0)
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
    if (this.kind !== 'key') return true
    return this.row.targets.includes(this.view!.seatOf(id)) || this.isUndrained(id)
  }

  /** Whether a member may lack versions that former holders have not shown yet. */
  isNewcomer(id: string): boolean {
    return this.former.some(({ ids, isDrained }) => !isDrained && !ids.includes(id))
  }

  /** Rule 3. @param epoch That of the member's map. */
  isAhead(epoch: number | undefined): boolean {
    return this.kind === 'key' && epoch !== undefined && epoch > this.view!.map.epoch
  }

  /** Rule 1: whether a member was still joining when its map had this epoch. */
  wasJoining(id: string, epoch = Number.POSITIVE_INFINITY): boolean {
    const { joiner, view } = this
    return joiner?.seat === view!.seatOf(id) && epoch <= joiner.epoch && !this.isUndrained(id)
  }

  /** Whether every acknowledged write is known to at least one of these members. */
  coversWrites(isKnown: (id: string) => boolean): boolean {
    const isCovered = (holders: FormerHolders) => holders.isDrained || hasWitness(holders, isKnown)
    return this.coversNewWrites(isKnown) && this.former.every(isCovered)
  }

  /** The same for the writes that the present holders acknowledge. */
  coversNewWrites(isKnown: (id: string) => boolean): boolean {
    const { view } = this
    if (view === undefined) return false
    const isSeen = (row: Row) => {
      const known = replicaBits(row.targets, (seat) => isKnown(view.memberAt(seat)?.id ?? ''))
      return quorumOf(row, ConsistencyLevel.QUORUM).present.isWitnessed(known)
    }
    if (view.everyone.every((seat) => isKnown(view.memberAt(seat)!.id))) return true
    return 'key' in this.filter ? isSeen(this.row) : view.allRows.every(isSeen)
  }

  private get row(): Row {
    return rowOfKey(this.view!, (this.filter as { readonly key: Buffer }).key)
  }

  private get undrained(): FormerHolders[] {
    return this.former.filter(({ isDrained }) => !isDrained)
  }

  private isUndrained(id: string): boolean {
    return this.undrained.some(({ ids }) => ids.includes(id))
  }

  /** The holders that the key had in an earlier view, or by the cursor, if it has others now. */
  private formerHolders(
    before: ClusterView | undefined,
  ): Pick<FormerHolders, 'ids' | 'factor'> | undefined {
    const { row, resumed, view } = this
    if (resumed !== undefined) {
      // A cursor does not say which of its members were holders, so all count as such.
      const isSame = resumed.every((id) => row.targets.includes(view!.seatOf(id)))
      return isSame ? undefined : { ids: resumed, factor: row.factor }
    }
    if (before === undefined) return undefined
    const { holders, factor } = rowOfKey(before, (this.filter as { readonly key: Buffer }).key)
    const isSame =
      factor === row.factor &&
      holders.length === row.holders.length &&
      holders.every((seat) => row.holders.includes(seat))
    return isSame ? undefined : { ids: holders.map((seat) => before.map.seats[seat]!), factor }
  }

  private listIds(): void {
    const view = this.view!
    const seats = this.kind === 'key' ? this.row.targets : view.everyone
    const present = seats.flatMap((seat) => view.memberAt(seat)?.id ?? [])
    this.ids = new Set([...present, ...this.former.flatMap(({ ids }) => ids)])
  }
}

/** Rule 4: whether this node has begun to join the replicas of a key between two of its views. */
export function hasJoined(key: Buffer, before: ClusterView, view: ClusterView): boolean {
  const isJoining = (each: ClusterView) => rowOfKey(each, key).move?.joiner === each.ownIndex
  return isJoining(view) && !isJoining(before)
}

export function rowOfKey(view: ClusterView, key: Buffer): Row {
  return view.rowOf(partitionOfKey(key, view.table.partitionBits))
}

/** Like `ReplicaQuorum.isWitnessed`, for nodes that may have left the cluster. */
function hasWitness({ ids, factor }: FormerHolders, isKnown: (id: string) => boolean): boolean {
  const unknown = ids.filter((id) => !isKnown(id)).length
  return unknown < ids.length && unknown < quorum(factor)
}
