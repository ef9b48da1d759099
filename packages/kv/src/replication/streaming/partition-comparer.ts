import { tuningOf } from '@cassiopeia/env'
import { invariant, STAMP_MS_MAX } from '@cassiopeia/protocol'
import { leaverForDamage } from '../../cluster/members/rebalance/damaged-replicas'
import { isSchemeMove } from '../../cluster/members/rebalance/row-moves'
import type { ClusterView } from '../../cluster/topology/cluster-view'
import type { Participant } from '../repair/repair-calls'
import { RepairSession } from '../repair/repair-session'
import type { SessionWatch } from '../repair/session-plan'
import { comparisonSet } from './comparison-set'
import { type DamageSurvey, surveyDamage, unfitHolders } from './damage-survey'
import type { DiskGuard } from './disk-guard'
import type { MoverPorts } from './mover-ports'
import { isUrgent, leadsMove, type MovingPartitions, type PartitionTask } from './moving-partitions'
import type { Pace } from './pace'
import { Refill } from './refill'
import type { StepResult } from './work-loop'

/** The most partitions in one comparison. After a failed comparison, the next ones are smaller. */
const BATCH_MAX = 64
/** After a node has made a comparison fail, it is left out for this long, if others suffice. */
const TROUBLE_MS = 5_000
/**
 * A comparison waits this long for a leaving node that does not answer. Writes at consistency level
 * ONE may be on that node alone.
 */
const LEAVER_PATIENCE_MS = 10_000
/** A leaving node's absence is timed anew if no check has noticed it for this long. */
const ABSENCE_MS_MAX = 60_000

/** No cutoff: all cells count, however new they are. */
const NO_CUTOFF_MS = STAMP_MS_MAX - 1

/**
 * How the replicas of a moving partition are compared. Both methods include the proven cells,
 * because the holder that a joiner has copied from may have lost some without noticing it.
 *
 * - `keys`: key by key. This relies on nothing that happened before.
 * - `remote`: by digests, between datacenters and for a change of the replication scheme. They are
 *   full until a full comparison has included the joiner.
 */
type Method = 'keys' | 'remote'

interface Absence {
  readonly sinceMs: number
  readonly seenMs: number
}

/**
 * Step 4 of `mover.ts`: compares the replicas of moving partitions and copies what differs, before
 * the next replicas count for quorums. `comparisonSet` chooses the participants.
 */
export class PartitionComparer {
  private readonly batchMax: number
  private batchSize: number
  /** The tasks of running comparisons. */
  private readonly taken = new Set<PartitionTask>()
  /** Whether to ask all holders about damage: after a failure, and while any has some. */
  private suspectsDamage = false
  private readonly troubledUntilMs = new Map<number, number>()
  /** Leaving holders that could not take part, by seat. */
  private readonly absences = new Map<number, Absence>()

  constructor(
    private readonly rows: MovingPartitions,
    private readonly ports: MoverPorts,
    private readonly pace: Pace,
    private readonly guard: DiskGuard,
    private readonly onCompared: () => void,
  ) {
    this.batchMax = tuningOf(ports).threshold('moves.compared-partitions', BATCH_MAX, 8)
    this.batchSize = this.batchMax
  }

  readonly step = async (): Promise<StepResult> => {
    let view = this.rows.view!
    let waiting = this.rows.waiting('compare')
    // Start timing a leaving node's absence during the copy already. `isGone` starts that clock.
    for (const { row } of this.rows.waiting('copy')) {
      const leaver = row.move?.leaver ?? -1
      if (leaver >= 0 && !view.isLive(leaver)) this.isGone(view, leaver)
    }
    if (waiting.length === 0) return 'idle'
    let survey: DamageSurvey = new Map()
    const asked = waiting.filter(
      ({ row, partition }) =>
        !isSchemeMove(row.move) && (this.suspectsDamage || leaverForDamage(view, partition) >= 0),
    )
    if (asked.length > 0) {
      survey = await surveyDamage(
        view,
        new Set(asked.flatMap(({ row }) => row.holders)),
        this.ports,
      )
      this.suspectsDamage = [...survey.values()].some(({ partitions }) => partitions.length > 0)
      view = this.rows.view!
      waiting = waiting.filter((task) => this.rows.isCurrent(task) && task.work === 'compare')
    }
    const batch = new Map<PartitionTask, readonly number[]>()
    // All rows of a batch use the same method.
    let method: Method | undefined
    // Avoided nodes come last, so that their failures do not hold up the other partitions.
    for (const usesAvoided of [false, true]) {
      for (const task of waiting) {
        if (batch.size >= this.batchSize) break
        if (this.taken.has(task) || this.guard.blocks(task)) continue
        const others = leadsMove(view, task.row)
          ? this.othersOf(view, task, usesAvoided, survey)
          : undefined
        if (others === undefined) continue
        const own = methodOf(view, task, others)
        method ??= own
        if (own === method) batch.set(task, others)
      }
      if (batch.size > 0) break
    }
    if (batch.size === 0) return 'later'
    const { clock } = this.ports
    const startedMs = clock.monotonicMs()
    for (const task of batch.keys()) this.taken.add(task)
    let keys = 0
    try {
      keys = await this.compare(view, batch, method!)
    } catch (error) {
      this.batchSize = Math.max(1, batch.size >>> 1)
      throw error
    } finally {
      for (const task of batch.keys()) this.taken.delete(task)
    }
    this.batchSize = Math.min(this.batchMax, this.batchSize * 2)
    const tookMs = clock.monotonicMs() - startedMs
    await this.pace.giveWay(keys, tookMs, isUrgent(view, [...batch.keys()]), method === 'remote')
    return 'more'
  }

  /** The other nodes that take part in a comparison; undefined if too few are usable. */
  private othersOf(
    view: ClusterView,
    { row, partition }: PartitionTask,
    usesAvoided: boolean,
    survey: DamageSurvey,
  ): readonly number[] | undefined {
    // A comparison without other nodes reads nothing, so it would succeed. The leaving node would
    // then delete what may be the only copy.
    if (this.ports.local.distrusted.has(partition)) return undefined
    const nowMs = this.ports.clock.monotonicMs()
    // A change of the scheme may salvage a damaged replica.
    const unfit = isSchemeMove(row.move)
      ? []
      : unfitHolders(survey, partition, row.holders, leaverForDamage(view, partition))
    if (unfit.includes(view.ownIndex)) return undefined
    const isUsable = (seat: number) =>
      !unfit.includes(seat) &&
      view.isLive(seat) &&
      (usesAvoided || (this.troubledUntilMs.get(seat) ?? 0) <= nowMs)
    const isGone = (seat: number) => unfit.includes(seat) || this.isGone(view, seat)
    const isMember = (seat: number) => view.memberAt(seat) !== undefined
    return comparisonSet(row, view.ownIndex, isUsable, isGone, isMember)
  }

  /** Whether the comparison need not wait any longer for a leaving node that cannot take part. */
  private isGone(view: ClusterView, seat: number): boolean {
    if (view.memberAt(seat) === undefined) return true
    const nowMs = this.ports.clock.monotonicMs()
    const known = this.absences.get(seat)
    const isRecent = known !== undefined && nowMs - known.seenMs < ABSENCE_MS_MAX
    const sinceMs = isRecent ? known.sinceMs : nowMs
    this.absences.set(seat, { sinceMs, seenMs: nowMs })
    return nowMs - sinceMs >= LEAVER_PATIENCE_MS
  }

  /** @returns how many keys were compared. @throws Error if no row was compared successfully. */
  private async compare(
    view: ClusterView,
    batch: ReadonlyMap<PartitionTask, readonly number[]>,
    method: Method,
  ): Promise<number> {
    const { own, store, cutoffs, relay } = this.ports
    const tasks = [...batch.keys()]
    for (const { partition, row } of tasks) {
      invariant(
        row.move?.stage === 'joining',
        'a row is compared when writes need its next holders',
      )
      invariant(row.version === view.map.versions[partition], 'a task is for the present row')
      invariant(!this.ports.local.closed.has(partition), 'a compared partition accepts writes')
    }
    const seats = [...new Set([...batch.values()].flat())]
    const participants = new Map<number, Participant>(
      seats.map((seat) => [seat, this.ports.participant(view, seat)]),
    )
    const plan = {
      epoch: view.map.epoch,
      partitions: tasks.map(({ partition }) => partition),
      others: tasks.map((task) => batch.get(task)!.map((seat) => participants.get(seat)!)),
      complete: false,
      cutoffMs: NO_CUTOFF_MS,
      isMove: true,
      refill: this.refillOf(view, batch),
      ...(method === 'remote' && {
        ...cutoffs(),
        paged: { isFullDue: () => false },
        relays: relay().relaysIn(view),
      }),
    }
    let keys = 0
    const watch: SessionWatch = {
      onDiffered: () => {},
      onCompared: (more) => {
        keys += more
      },
      onCopied: (_cells, bytes) => this.count(bytes),
      admit: (partition, bytes) => {
        const task = tasks.find((each) => each.partition === partition)!
        if (task.row.move!.joiner === view.ownIndex) this.guard.admit(task, bytes)
      },
    }
    const outcomes = await new RepairSession(own, plan, watch, this.ports.limits).run()
    // The copied cells must be durable before this node counts for consistency levels.
    await store.sync()
    let reason = ''
    let compared = 0
    outcomes.forEach(({ state, blockers }, i) => {
      const task = tasks[i]!
      if (!this.rows.isCurrent(task)) return
      if (state === 'compared') {
        invariant(task.work === 'compare', 'a row is reported after one comparison')
        task.work = 'report'
        for (const seat of batch.get(task)!) this.absences.delete(seat)
        if (task.row.move!.joiner >= 0) this.ports.counters.partitionsJoined += 1
        compared += 1
        return
      }
      this.suspectsDamage = true
      reason = blockers.map((each) => `${each.node}: ${each.reason}`).join('; ')
      for (const { node } of blockers)
        this.avoid(seats.find((seat) => view.addressOf(seat) === node))
    })
    if (compared > 0) this.onCompared()
    else if (reason !== '') throw new Error(reason)
    return keys
  }

  /** Returns `SessionPlan.refill`. The partitions of a batch share one survey. */
  private refillOf(
    view: ClusterView,
    batch: ReadonlyMap<PartitionTask, readonly number[]>,
  ): (partition: number) => Promise<void> {
    let survey: DamageSurvey | undefined
    return async (partition) => {
      const tasks = [...batch.keys()]
      const holders = new Set(tasks.flatMap(({ row }) => row.holders))
      survey ??= await surveyDamage(view, holders, this.ports)
      const others = batch.get(tasks.find((task) => task.partition === partition)!)!
      const refill = new Refill(view, partition, this.ports, (bytes) => this.count(bytes))
      await refill.run(survey, [view.ownIndex, ...others])
    }
  }

  private count(bytes: number): void {
    this.ports.counters.bytesMoved += bytes
    this.pace.count(bytes)
  }

  private avoid(seat: number | undefined): void {
    if (seat === undefined) return
    this.troubledUntilMs.set(seat, this.ports.clock.monotonicMs() + TROUBLE_MS)
  }
}

function methodOf(view: ClusterView, task: PartitionTask, others: readonly number[]): Method {
  const isRemote = isSchemeMove(task.row.move) || others.some((seat) => view.isRemote(seat))
  return isRemote ? 'remote' : 'keys'
}
