import type { Clock } from '@cassiopeia/env'
import { keyspaceNumber } from '@cassiopeia/protocol'
import { activeHolds } from '../../cluster/members/backups/tombstone-holds'
import type { ClusterView } from '../../cluster/topology/cluster-view'
import {
  type Leadership,
  type LedPartition,
  leadingMember,
} from '../../cluster/topology/leadership'
import type { RepairState } from './repair-state'
import type { Unproven } from './unproven-partitions'

/** Repair notices a newly written partition within this time. */
const NOTICE_MS = 5_000
/** How often to look for partitions whose full comparison is due. */
const SEARCH_MS = 3_600_000
/** Caps the two times above at this share of `intervalMs` and `fullIntervalMs`, respectively. */
const INTERVAL_SHARE = 1 / 4
/** After this many intervals without a comparison, a replica reminds the partition's leader. */
const PATIENCE = 1.5

export interface KeyspaceLeadsParts {
  readonly state: RepairState
  readonly clock: Clock
  readonly intervalMs: number
  readonly fullIntervalMs: number
  /** Returns a test of whether a partition's next comparison must be full. */
  readonly fullDue: () => (partition: number) => boolean
  /** Called for a partition that needs no comparison until it is written again. */
  readonly onProven: (partition: number) => void
  /** Called for a partition whose leader must be reminded to compare it. */
  readonly onOverdue: (partition: number) => void
}

/**
 * Chooses the partitions of keyspaces other than 0 whose repair this node leads. These partitions
 * are compared only after they were written, and each replica tracks that in `UnprovenPartitions`.
 * The first live replica leads. It may have missed the only write to a partition, so the other
 * replicas remind it of partitions that have waited too long.
 *
 * Rejected: the other replicas lead such a comparison themselves. After a long outage all of them
 * would do so at the same time, and each would copy the missing cells.
 *
 * While backups keep tombstones from being purged, idle partitions are compared too. An incremental
 * backup begins at the oldest stamp up to which a partition of its keyspace is proven equal, and an
 * idle partition would keep that stamp old for ever.
 */
export class KeyspaceLeads {
  /** The earliest `sinceMsOf` among the chosen partitions, when they were last chosen. */
  oldestMs = Number.POSITIVE_INFINITY
  /** The partitions of keyspace 0 with which `all` begins. Undefined forces a rebuild of `all`. */
  private first: readonly LedPartition[] | undefined
  private all: readonly LedPartition[] = []
  private seen = { atMs: 0, timesAdded: 0, timesDirtied: 0 }
  private view: ClusterView | undefined
  /** The numbers of the keyspaces whose idle partitions are compared too, for backups. */
  private backedUp: ReadonlySet<number> = new Set()
  private searchedMs = Number.NEGATIVE_INFINITY

  constructor(private readonly parts: KeyspaceLeadsParts) {}

  /** Returns `Leadership.led` plus the chosen partitions. The array is cached until they change. */
  ledBy(leadership: Leadership): readonly LedPartition[] {
    const { led, view } = leadership
    if (view !== this.view) this.addBackedUp(view)
    if (led !== this.first) {
      const further = this.choose(leadership)
      const wallMs = this.parts.clock.wallMs()
      this.first = led
      this.oldestMs = further.reduce(
        (ms, { partition }) => Math.min(ms, this.sinceMsOf(partition, wallMs)),
        Number.POSITIVE_INFINITY,
      )
      this.all = further.length === 0 ? led : [...led, ...further]
    }
    return this.all
  }

  /** Call this before looking for due partitions. */
  refresh(): void {
    const { state, clock, intervalMs, fullIntervalMs } = this.parts
    const { cutoffs, unproven, timesDirtied } = state
    if (cutoffs.partitions === cutoffs.blockSize) return
    const nowMs = clock.monotonicMs()
    if (nowMs >= this.searchedMs + Math.min(SEARCH_MS, fullIntervalMs * INTERVAL_SHARE)) {
      this.searchedMs = nowMs
      this.addFullDue()
    }
    if (unproven.entries.size === 0 && this.all === this.first) return
    const { seen } = this
    const { timesAdded } = unproven
    const usualMs = intervalMs * INTERVAL_SHARE
    const restMs = timesAdded === seen.timesAdded ? usualMs : Math.min(NOTICE_MS, usualMs)
    if (timesDirtied === seen.timesDirtied && nowMs < seen.atMs + restMs) return
    this.seen = { atMs: nowMs, timesAdded, timesDirtied }
    this.first = undefined
  }

  /**
   * Returns the time since which a partition has waited for a comparison. The replicas count as
   * equal until the partition is written, so this is the later of that write and the last
   * comparison. It is 0 if there was neither.
   */
  sinceMsOf(partition: number, wallMs: number): number {
    const { state } = this.parts
    const verifiedMs = state.verifiedMs[partition]!
    const writtenMs = Math.min(wallMs, state.unproven.entries.get(partition)?.sinceMs ?? 0)
    return Math.max(writtenMs, verifiedMs > wallMs ? 0 : verifiedMs)
  }

  private addBackedUp(view: ClusterView): void {
    const { cutoffs, unproven } = this.parts.state
    const keyspaces = activeHolds(view.map).length > 0 ? (view.map.keyspaces ?? []) : []
    const serving = keyspaces.filter(({ isDropped }) => !isDropped)
    if (serving.length + this.backedUp.size > 0) this.first = undefined
    this.view = view
    this.backedUp = new Set(serving.map(({ id }) => keyspaceNumber(id)))
    for (const number of this.backedUp) {
      const first = number * cutoffs.blockSize
      for (let partition = first; partition < first + cutoffs.blockSize; partition += 1) {
        if (view.rowOf(partition).targets.includes(view.ownIndex)) unproven.add(partition)
      }
    }
  }

  private addFullDue(): void {
    const { state } = this.parts
    const { cutoffs, unproven } = state
    const isFullDue = this.parts.fullDue()
    for (const partition of state.recordedInKeyspaces()) {
      const isDue = cutoffs.provenOf(partition) > 0 && isFullDue(partition)
      if (isDue || state.isIncomplete(partition)) unproven.add(partition)
    }
  }

  private choose(leadership: Leadership): readonly LedPartition[] {
    const { state, clock, onProven } = this.parts
    const { unproven, cutoffs } = state
    if (unproven.entries.size === 0) return []
    const { view } = leadership
    const wallMs = clock.wallMs()
    const isFullDue = this.parts.fullDue()
    for (const [partition, entry] of unproven.entries) {
      const isProven =
        !this.backedUp.has(Math.floor(partition / cutoffs.blockSize)) &&
        cutoffs.provenOf(partition) >= entry.newestMs &&
        !state.isDirty(partition) &&
        !isFullDue(partition)
      if (isProven || !view.rowOf(partition).targets.includes(view.ownIndex)) {
        unproven.delete(partition)
        onProven(partition)
        continue
      }
      // The clock may have been set back.
      if (entry.sinceMs === 0 || entry.sinceMs > wallMs) entry.sinceMs = wallMs
      this.remindIfOverdue(view, partition, entry, wallMs)
    }
    return leadership.among([...unproven.entries.keys()])
  }

  private remindIfOverdue(
    view: ClusterView,
    partition: number,
    entry: Unproven,
    wallMs: number,
  ): void {
    const { intervalMs, onOverdue } = this.parts
    const isOld = (sinceMs: number) => Math.abs(wallMs - sinceMs) > intervalMs * PATIENCE
    if (!isOld(this.sinceMsOf(partition, wallMs)) || view.rowOf(partition).move !== undefined)
      return
    const leader = leadingMember(view, partition)
    if (entry.reminded?.leader === leader && !isOld(entry.reminded.atMs)) return
    entry.reminded = { leader, atMs: wallMs }
    if (leader !== view.ownIndex) onOverdue(partition)
  }
}
