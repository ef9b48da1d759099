import { partitionOfKey, partitionsOfPrefix } from '@cassiopeia/placement'
import {
  type ConsistencyCode,
  ConsistencyLevel,
  isLocalLevel,
  keyspaceNumber,
  quorum,
  type ReplicaRow,
  type RowQuorum,
  replicaBits,
  type Scheme,
} from '@cassiopeia/protocol'
import { type ClusterView, quorumOf, type Row } from '../../cluster/topology/cluster-view'
import type { RowHistory } from '../../cluster/topology/map-updates'
import { seatsAmong } from '../../cluster/topology/row-levels'
import { type KeyFilter, prefixesOf } from './filter'

/**
 * Finds the replicas whose journals of changes contain all acknowledged writes to the keys of a
 * watch. Pure. These are the replicas that acknowledge writes at the watch's consistency level.
 * They form the watch's *group*. For QUORUM the group is in the *home* datacenters, which run
 * Paxos. For LOCAL_QUORUM it is in this node's datacenter.
 *
 * A *row* is a partition's entry in the cluster map. Its *holders* are the present replicas, and
 * its *scheme* says how many replicas each datacenter has. A *seat* is a member's index in the map.
 *
 * Rejected: following nearer replicas at QUORUM. They answer promptly even while they are cut off
 * from the home, so the watch would report a small `staleMs` although writes are missing.
 */

export type WatchLevel = typeof ConsistencyLevel.QUORUM | typeof ConsistencyLevel.LOCAL_QUORUM

/** The level of a watch on a keyspace whose requests use `level`. */
export function watchLevelFor(level: ConsistencyCode): WatchLevel {
  return isLocalLevel(level) ? ConsistencyLevel.LOCAL_QUORUM : ConsistencyLevel.QUORUM
}

/** The partitions of the watched keys: only `first`, or all of a keyspace, from `first` on. */
export function partitionsOfFilter(
  filter: KeyFilter,
  partitionBits: number,
): { readonly first: number; readonly isSingle: boolean } {
  if ('key' in filter) return { first: partitionOfKey(filter.key, partitionBits), isSingle: true }
  if ('table' in filter) {
    return { first: keyspaceNumber(filter.keyspaceId) << partitionBits, isSingle: false }
  }
  const ranges = prefixesOf(filter).map((prefix) => partitionsOfPrefix(prefix, partitionBits))
  const first = ranges[0]?.first ?? 0
  const isSingle = ranges.every((each) => each.first === first && each.end === first + 1)
  return { first: isSingle ? first : (first >>> partitionBits) << partitionBits, isSingle }
}

/** The datacenters whose replicas acknowledge writes at a level, as `levelGroups` chooses them. */
function groupOf(scheme: Scheme, level: WatchLevel, own: string): Scheme {
  const local = scheme.find(({ datacenter }) => datacenter === own)
  const isLocal = level === ConsistencyLevel.LOCAL_QUORUM && local?.isHome === false
  return isLocal ? [local] : scheme.filter(({ isHome }) => isHome)
}

/** The size of a row's group. A majority of this many replicas acknowledges each write. */
export function factorOf(
  view: ClusterView,
  { scheme, factor }: Pick<Row, 'scheme' | 'factor'>,
  level: WatchLevel,
): number {
  if (scheme === undefined) return factor
  return groupOf(scheme, level, view.ownDatacenter).reduce((sum, each) => sum + each.factor, 0)
}

/** The groups, as sets of datacenters, that acknowledge writes to the watched partitions. */
interface Groups {
  /** The names of the distinct groups that acknowledge writes now. */
  readonly present: ReadonlySet<string>
  /** The number of distinct groups: now, after the running moves, and in the final placement. */
  readonly count: number
  /** The members of all these groups. */
  readonly seats: readonly number[]
}

/** A partition's replicas in some cluster map. A quorum of them has acknowledged each write. */
export interface HolderSet {
  readonly ids: readonly string[]
  readonly factor: number
}

/** Caches `WatchedReplicas` by view, because many *feeds* (pollers of journals) need the same. */
const SHARED = new WeakMap<ClusterView, Map<string, WatchedReplicas>>()

/** `holdsForAllRows` remembers this many results. */
const VERDICTS_MAX = 128

/** The replicas of some partitions at one level, by one cluster map. */
export class WatchedReplicas {
  private known: Groups | undefined
  private leastFactor: number | undefined
  /** Caches `holdsForAllRows`: each feed calls it several times a second, for thousands of rows. */
  private verdicts: Map<string, boolean> | undefined
  /** The last result of `hasMovedSince`, which each feed needs. */
  private moves: { readonly epoch: number; readonly hasMoved: boolean } | undefined
  /** The last result of `holdersSince`. */
  private past: { readonly epoch: number; readonly sets: HolderSet[] | undefined } | undefined
  private latestVersion: number | undefined

  private constructor(
    readonly view: ClusterView,
    private readonly first: number,
    readonly isSingle: boolean,
    private readonly level: WatchLevel,
  ) {}

  static of(view: ClusterView, filter: KeyFilter, level: WatchLevel): WatchedReplicas {
    const { first, isSingle } = partitionsOfFilter(filter, view.table.partitionBits)
    if (isSingle) return new WatchedReplicas(view, first, true, level)
    const shared = SHARED.get(view) ?? new Map<string, WatchedReplicas>()
    const name = `${first} ${level}`
    const found = shared.get(name) ?? new WatchedReplicas(view, first, false, level)
    SHARED.set(view, shared.set(name, found))
    return found
  }

  get row(): Row {
    return this.view.rowOf(this.first)
  }

  /** The members to poll. This includes groups that will acknowledge writes only after a move. */
  get seats(): readonly number[] {
    return this.view.hasDatacenters ? this.groups.seats : this.candidates
  }

  /** The members that may have acknowledged writes. */
  get holders(): readonly number[] {
    if (!this.isSingle) return this.seats
    const { row } = this
    const counted = seatsAmong(row, quorumOf(row, this.level).present.replicas)
    return row.holders.filter((seat) => counted.includes(seat))
  }

  /** Whether all partitions acknowledge writes in the same datacenters, and will go on doing so. */
  get isSettled(): boolean {
    return !this.view.hasDatacenters || this.groups.count === 1
  }

  /** The smallest group's size. */
  get factor(): number {
    const factorIn = (row: Row) => factorOf(this.view, row, this.level)
    const lesser = (least: number, row: Row) => Math.min(least, factorIn(row))
    this.leastFactor ??= this.rows.reduce(lesser, factorIn(this.row))
    return this.leastFactor
  }

  /** Whether every acknowledged write has reached at least one member that passes `isKnown`. */
  isWitnessed(isKnown: (id: string) => boolean): boolean {
    return this.holdsForAllRows('witness', isKnown, ({ present }, known) =>
      present.isWitnessed(known),
    )
  }

  /** Like `isWitnessed`, but all members together suffice even if rows have lost replicas. */
  coversWrites(isKnown: (id: string) => boolean): boolean {
    const { view } = this
    if (view.everyone.every((seat) => isKnown(view.memberAt(seat)!.id))) return true
    return this.isWitnessed(isKnown)
  }

  /**
   * Whether one of the members that pass `isKnown` would know if a move had ended and other
   * replicas had acknowledged a write. A witness of the present replicas need not: see
   * `confirm-next.ts` and `confirm-map.ts`.
   */
  noticesEndOfMoves(isKnown: (id: string) => boolean): boolean {
    const { view } = this
    if (view.everyone.every((seat) => isKnown(view.memberAt(seat)!.id))) return true
    return this.holdsForAllRows('move', isKnown, ({ joint }, known) =>
      joint.overlapsWitnesses(known),
    )
  }

  /** Whether the watch has a LOCAL level, and `datacenter` is not this node's. */
  isElsewhere(datacenter: string | undefined): boolean {
    const { view, level } = this
    return (
      isLocalLevel(level) &&
      datacenter !== undefined &&
      view.hasDatacenters &&
      datacenter !== view.ownDatacenter
    )
  }

  /** Whether one of the partitions has a row that is newer than an epoch. */
  hasRowsAfter(epoch: number): boolean {
    this.latestVersion ??= this.view.map.versions
      .subarray(this.first, this.end)
      .reduce((latest, each) => Math.max(latest, each), 0)
    return this.latestVersion > epoch
  }

  /**
   * Returns the distinct sets of holders that may have acknowledged writes in the cluster maps
   * after `epoch`. Undefined if this node does not know all these maps.
   */
  holdersSince(epoch: number, history: RowHistory): readonly HolderSet[] | undefined {
    if (this.past?.epoch === epoch) return this.past.sets
    const rows = history(epoch, this.view.map.epoch)
    const gone = new Set(
      this.view.map.removed.flatMap((node) => (node.epoch > epoch ? [] : node.id)),
    )
    const byName = new Map<string, HolderSet>()
    for (const [partition, row] of rows ?? []) {
      if (partition < this.first || partition >= this.end) continue
      const factor = factorOf(this.view, row, this.level)
      const ids = this.countedIn(row).filter((id) => !gone.has(id))
      // Half of the holders can end Paxos rounds: see `paxos/proposer/round-quorum.ts`.
      const least = row.move?.stage === 'joining' ? Math.ceil(factor / 2) : quorum(factor)
      if (ids.length >= least) byName.set(`${factor} of ${ids}`, { ids, factor })
    }
    this.past = { epoch, sets: rows && [...byName.values()] }
    return this.past.sets
  }

  /** Whether any partition of the keyspace may have changed holders or factor since `before`. */
  hasMovedSince(before: ClusterView): boolean {
    const { view, first } = this
    const { epoch } = before.map
    if (this.moves?.epoch === epoch) return this.moves.hasMoved
    const describe = ({ factor, holders }: Row) => `${factor} of ${holders}`
    const differs = (at: number) => describe(before.rowOf(at)) !== describe(view.rowOf(at))
    const versions = view.map.versions.subarray(first, first + view.table.partitionCount)
    // A row that is more than one epoch newer may have moved away and back between the two views.
    const hasMoved = versions.some(
      (version, at) => version > epoch + 1 || (version > epoch && differs(first + at)),
    )
    this.moves = { epoch, hasMoved }
    return hasMoved
  }

  /** Whether writes that were acknowledged in `before` may be missing on the present replicas. */
  hasReplaced(before: WatchedReplicas): boolean {
    if (this.isSingle) return before.describeHolders() !== this.describeHolders()
    if (!this.view.hasDatacenters && !before.view.hasDatacenters) return false
    const names = new Set([...before.groups.present, ...this.groups.present])
    return names.size > 1
  }

  /** @param rule Gets a row's quorums, and its replicas that pass `isKnown`, as bits. */
  private holdsForAllRows(
    ruleName: string,
    isKnown: (id: string) => boolean,
    rule: (quorums: RowQuorum, known: number) => boolean,
  ): boolean {
    const { view, level } = this
    const isKnownAt = (seat: number) => isKnown(view.memberAt(seat)?.id ?? '')
    const holds = (row: Row) => rule(quorumOf(row, level), replicaBits(row.targets, isKnownAt))
    if (this.isSingle) return holds(this.row)
    this.verdicts ??= new Map()
    const { verdicts } = this
    const name = ruleName + view.map.seats.map((_, seat) => Number(isKnownAt(seat))).join('')
    const verdict = verdicts.get(name) ?? this.rows.every(holds)
    if (verdicts.size === VERDICTS_MAX) verdicts.clear()
    verdicts.set(name, verdict)
    return verdict
  }

  /** The sorted ids of the holders that count for the level. */
  private countedIn(row: ReplicaRow): string[] {
    const { view, level } = this
    const group = row.scheme && groupOf(row.scheme, level, view.ownDatacenter)
    const counts = (seat: number) =>
      group?.some(({ datacenter }) => datacenter === view.datacenterOf(seat)) ?? true
    const seats = row.holders.filter(counts)
    return seats.map((seat) => view.map.seats[seat]!).sort()
  }

  /** One more than the last partition. */
  private get end(): number {
    return this.first + (this.isSingle ? 1 : this.view.table.partitionCount)
  }

  private describeHolders(): string {
    return `${this.factor} of ${[...this.holders].sort((a, b) => a - b)}`
  }

  private get rows(): readonly Row[] {
    const { view, first } = this
    return this.isSingle ? [this.row] : view.rowsOfBlock(first >>> view.table.partitionBits)
  }

  private get candidates(): readonly number[] {
    return this.isSingle ? this.row.targets : this.view.everyone
  }

  private get groups(): Groups {
    this.known ??= this.findGroups()
    return this.known
  }

  private findGroups(): Groups {
    const { view, level, rows } = this
    const present = new Set(rows.map(({ scheme }) => scheme))
    const next = rows.flatMap(({ move }) => (move === undefined ? [] : [move.scheme]))
    const all = [...new Set([...present, ...next, view.goal.rowOf(this.first).scheme])]
    // Without a scheme, all datacenters form one group.
    const namesIn = (scheme: Scheme | undefined) =>
      scheme && groupOf(scheme, level, view.ownDatacenter).map(({ datacenter }) => datacenter)
    const nameOf = (scheme: Scheme | undefined) => JSON.stringify(namesIn(scheme) ?? null)
    const groups = all.map(namesIn)
    const isFollowed = (seat: number) =>
      groups.some((names) => names?.includes(view.datacenterOf(seat)!) ?? true)
    return {
      present: new Set([...present].map(nameOf)),
      count: new Set(all.map(nameOf)).size,
      seats: this.candidates.filter(isFollowed),
    }
  }
}
