import { type ClusterMap, type MoveProgress, sum, sumOf } from '@cassiopeia/protocol'
import type { MemberLoads } from '../gossip/member-loads'
import type { ClusterView } from '../topology/cluster-view'
import { reportedSpaceOf } from '../topology/disk-margin'
import { isSameChange, type PlanProgress, PlanProgressCount } from './plan/plan-progress'

/** Rates are averages over this time. */
const WINDOW_MS = 15_000
const NO_SPACE = 'its disk has too little space: enlarge the disk, or replace the node'

interface Sample {
  readonly atMs: number
  readonly done: number
  /** Undefined if the members' loads were not current. */
  readonly movedBytes: number | undefined
}

/**
 * Tracks the progress of partitions that move between nodes. Every node can compute the progress,
 * from the cluster map and the loads that nodes report.
 */
export class MoveWatch {
  private samples: Sample[] = []
  private known: { readonly map: ClusterMap; readonly progress: PlanProgress } | undefined
  private counting = new PlanProgressCount()

  constructor(
    private readonly view: () => ClusterView | undefined,
    private readonly loads: Pick<MemberLoads, 'of' | 'areCurrent'>,
  ) {}

  /** Call this regularly. It costs nothing while nothing moves. */
  tick(nowMs: number): void {
    const map = this.view()?.map
    if (map === undefined || !isMoving(map)) {
      this.samples = []
      this.known = undefined
      this.counting = new PlanProgressCount()
      return
    }
    const last = this.samples.at(-1)
    if (last !== undefined && nowMs < last.atMs + 1_000) return
    this.count(map)
    const { done } = this.of(map)
    const bytes = map.members.map(({ id }) => this.loads.of(id)?.movedBytes ?? 0)
    const movedBytes = this.loads.areCurrent ? sum(bytes) : undefined
    this.samples.push({ atMs: nowMs, done, movedBytes })
    while (this.samples[0]!.atMs < nowMs - WINDOW_MS) this.samples.shift()
  }

  /** null if nothing moves. */
  get progress(): MoveProgress | null {
    const map = this.view()?.map
    return map === undefined ? null : this.progressOf(map)
  }

  progressOf(map: ClusterMap): MoveProgress | null {
    if (!isMoving(map)) return null
    const { total, done, waiting, steps } = this.of(map)
    const blocked = [...waiting].flatMap(([seat, left]) => this.obstacleAt(map, seat, left) ?? [])
    // An average would go on showing the rate from before the move came to a stop.
    const standsStill =
      blocked.length > 0 &&
      sumOf(blocked, ({ replicas }) => replicas) === sum([...waiting.values()])
    const doneRate = standsStill ? 0 : this.perSecond('done')
    return {
      total,
      done,
      bytesPerSecond: standsStill ? 0 : Math.round(this.perSecond('movedBytes')),
      secondsLeft: doneRate > 0 ? Math.ceil((total - done) / doneRate) : -1,
      waiting: blocked,
      ...(steps && { steps }),
    }
  }

  /** Says why a node does not receive all of the `left` replicas; undefined if it does. */
  private obstacleAt(
    map: ClusterMap,
    seat: number,
    left: number,
  ): MoveProgress['waiting'][number] | undefined {
    const view = this.view()!
    const node = view.addressOf(seat)
    if (!view.isLive(seat)) return { node, replicas: left, reason: 'it does not answer' }
    const { isOutOfSpace, oversized } = reportedSpaceOf(this.loads.of(map.seats[seat]!))
    const replicas = isOutOfSpace ? left : Math.min(left, oversized.length)
    return replicas === 0 ? undefined : { node, replicas, reason: NO_SPACE, lacksSpace: true }
  }

  private perSecond(figure: 'done' | 'movedBytes'): number {
    const samples = this.samples.filter((sample) => sample[figure] !== undefined)
    if (samples.length < 2) return 0
    const [first, last] = [samples[0]!, samples.at(-1)!]
    return Math.max(0, last[figure]! - first[figure]!) / ((last.atMs - first.atMs) / 1000)
  }

  /**
   * Returns the progress as of at most a second ago: the map changes several times a second, and
   * counting takes milliseconds.
   */
  private of(map: ClusterMap): PlanProgress {
    const { known } = this
    if (known !== undefined && isSameChange(known.map, map)) return known.progress
    return this.count(map)
  }

  private count(map: ClusterMap): PlanProgress {
    if (this.known?.map !== map) this.known = { map, progress: this.counting.of(map) }
    return this.known.progress
  }
}

/** Whether a change of members is under way. */
export function isMoving(map: ClusterMap): boolean {
  return map.rows.size > 0 || map.before !== undefined
}
