import {
  type ClusterMap,
  FeatureLevel,
  featureLevelOf,
  homeFactor,
  invariant,
  type MapChange,
  type MoveReport,
  type ReplicaRow,
} from '@cassiopeia/protocol'
import type { CellStore } from '@cassiopeia/storage'
import { sitesOf } from '../../topology/cluster-view'
import { GoalRows } from '../../topology/goal-rows'
import { type Detour, loadSchemeSteps } from './misplaced-rows'
import {
  atRest,
  isAloneInGroup,
  isSchemeMove,
  type SiteOf,
  withFactor,
  withoutDatacenter,
} from './row-moves'
import type { SchemeRow } from './scheme-steps'

/** At most this many rebuilds begin at a time. They wait while as many rows are misplaced. */
const ROWS_MAX = 64

/**
 * Rebuilds damaged replicas:
 *
 * 1. The damaged replica leaves its partition. A write may have been acknowledged by just the
 *    damaged replica and one other. So this move compares the remaining replicas, and all of them
 *    have that write before step 2.
 * 2. The placement still lists the node, so the `Rebalancer` soon moves the partition back.
 *    The node empties its replica, and fills it from the others, as every newcomer does.
 *
 * A rebuild begins only if the partition has all its other replicas, and all of them answer. With a
 * scheme this concerns the replica's own group: the home, or its datacenter.
 *
 * Other moves end first, because they can do without a damaged replica. A change of the scheme may
 * need just that one, so it is interrupted.
 *
 * A replica that is alone in its group cannot simply leave, and no move can do without it. Its row
 * takes a **detour** instead of step 1: the usual steps of a scheme take its datacenter out of the
 * row, and move the home if they must. Their comparisons salvage its cells (`repair/salvage.ts`).
 * Only the leader knows of a detour. The next one turns back, until the damage is reported again.
 */
export class DamagedReplicas {
  /**
   * By partition: the seat of the damaged replica, and the version of the row that it has reported.
   */
  private readonly reports = new Map<number, { readonly seat: number; readonly version: number }>()

  /** @param detours Those of the `Rebalancer`. */
  constructor(private readonly detours: Map<number, Detour> = new Map()) {}

  onReport(seat: number, { partitions, versions }: MoveReport): void {
    partitions.forEach((partition, at) => {
      this.reports.set(partition, { seat, version: versions[at]! })
    })
  }

  /** @param isLive Whether the node with this seat answers. */
  next(map: ClusterMap, isLive: (seat: number) => boolean): MapChange | undefined {
    if (this.reports.size === 0) return undefined
    const placed = new GoalRows(map, map.seats)
    const siteOf = sitesOf(map).of
    const rows: [number, ReplicaRow][] = []
    for (const [partition, { seat, version }] of this.reports) {
      if (rows.length >= ROWS_MAX) break
      const present = map.rows.get(partition)
      const isAlone = present !== undefined && isAloneInGroup(present, seat, siteOf)
      if (map.rows.size >= ROWS_MAX && !isSchemeMove(present?.move) && !isAlone) continue
      // The node reports the damage again if nothing can be done now.
      this.reports.delete(partition)
      if (map.versions[partition] !== version) continue
      // During a detour, any other replica may have the last copy of a cell.
      const detour = this.detours.get(partition)
      if (present !== undefined && detour !== undefined && detour.version !== version) continue
      const goal = placed.rowOf(partition)
      if (isAloneInGroup(present ?? goal, seat, siteOf)) {
        const { holders } = present ?? goal
        const isKnown = featureLevelOf(map) >= FeatureLevel.salvage
        if (!isKnown || holders.length === 1 || !holders.every(isLive)) continue
        this.detours.set(partition, { seat, version })
        rows.push([partition, present ? atRest(present) : firstStep(goal, seat, siteOf)])
        continue
      }
      if (present !== undefined && !mayInterrupt(present, goal, seat, siteOf, isLive)) continue
      const row = withoutReplica(atRest(present ?? goal), seat, siteOf, isLive)
      if (row !== undefined) rows.push([partition, row])
    }
    return rows.length === 0 ? undefined : { epoch: map.epoch, rows }
  }
}

/** A row that has met its goal, with the first move of a detour. */
function firstStep(row: ReplicaRow, damaged: number, siteOf: SiteOf): ReplicaRow {
  const goal = withoutDatacenter(row, siteOf(damaged), siteOf)
  const seats = { siteOf: (seat: number) => siteOf(seat)!, isMember: () => true }
  const { SchemeSteps } = loadSchemeSteps()
  const move = new SchemeSteps(row as SchemeRow, goal as SchemeRow, seats).schemeMove()
  invariant(move !== undefined, 'a detour begins with a change of the scheme')
  return { ...row, move }
}

/**
 * Whether a misplaced row may give its damaged replica up. One that lacks a replica must not lose
 * another, which may have the only copy of some write.
 */
function mayInterrupt(
  { holders, scheme = [], move }: ReplicaRow,
  goal: ReplicaRow,
  damaged: number,
  siteOf: SiteOf,
  isLive: (seat: number) => boolean,
): boolean {
  const counts = (seat: number) => scheme.some(({ datacenter }) => datacenter === siteOf(seat))
  const isWhole = goal.holders.filter(counts).every((seat) => holders.includes(seat))
  return isSchemeMove(move) && isWhole && goal.holders.includes(damaged) && holders.every(isLive)
}

/** The row as it gives a damaged replica up; undefined if its group cannot do without it now. */
function withoutReplica(
  row: ReplicaRow,
  leaver: number,
  siteOf: SiteOf,
  isLive: (seat: number) => boolean,
): ReplicaRow | undefined {
  const { holders, scheme } = row
  const shareOf = (seat: number) => scheme?.find(({ datacenter }) => datacenter === siteOf(seat))
  const own = shareOf(leaver)
  const others = holders.filter((seat) => seat !== leaver)
  if (others.length === holders.length) return undefined
  // A replica that does not count is in no group.
  if (scheme !== undefined && own === undefined) return { ...row, holders: others }
  const group = others.filter((seat) =>
    own?.isHome ? shareOf(seat)?.isHome : shareOf(seat) === own,
  )
  if (group.length === 0 || !group.every(isLive)) return undefined
  const move = { stage: 'joining', joiner: -1, leaver, factor: others.length } as const
  if (scheme === undefined) return { ...row, move }
  const staying = others.filter((seat) => shareOf(seat) === own).length
  const next = withFactor(scheme, own!.datacenter, staying)
  return { ...row, move: { ...move, factor: homeFactor(next), scheme: next } }
}

/** Partitions that are still damaged after this time are reported again. */
const POLL_INTERVAL_MS = 10_000

/**
 * Finds partitions of which this node's store has lost data, and has them rebuilt from the other
 * replicas.
 */
export class DamageWatch {
  /** True at first, because damage may have been found before this start. */
  private isSuspected = true
  private isChecking = false
  private checkedAtMs = Number.NEGATIVE_INFINITY

  /** Called when the store has found damage. */
  note(): void {
    this.isSuspected = true
  }

  /** Called twice a second. It costs nothing without damage. */
  tick(
    nowMs: number,
    store: Pick<CellStore, 'damagedPartitions'>,
    rebuild: (partitions: readonly number[]) => Promise<void>,
  ): void {
    if (!this.isSuspected || this.isChecking || nowMs < this.checkedAtMs + POLL_INTERVAL_MS) return
    this.checkedAtMs = nowMs
    this.isChecking = true
    void this.check(store, rebuild)
  }

  private async check(
    store: Pick<CellStore, 'damagedPartitions'>,
    rebuild: (partitions: readonly number[]) => Promise<void>,
  ): Promise<void> {
    this.isSuspected = false
    try {
      const partitions = await store.damagedPartitions()
      if (partitions.length === 0) return
      this.isSuspected = true
      await rebuild(partitions)
    } catch {
      // The store is closing, or the voters have no leader at the moment. The next check tries
      // again.
      this.isSuspected = true
    } finally {
      this.isChecking = false
    }
  }
}
