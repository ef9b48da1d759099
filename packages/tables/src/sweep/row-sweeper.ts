import { tablesSpan } from '@cassiopeia/cql'
import { nextTurn } from '@cassiopeia/env'
import { type ClusterView, type Finding, Leadership, leadingMember } from '@cassiopeia/kv'
import { formatDuration, keyspaceAt, keyspaceNumber } from '@cassiopeia/protocol'
import { Visit } from '@cassiopeia/storage'
import { DeadTables } from './dead-tables'
import { KnownTables } from './known-tables'
import { Pacer } from './pacer'
import { type DuePartition, PartitionPasses } from './partition-passes'
import { Piles } from './piles'
import type { SweepParts } from './sweep-parts'
import { SweepSchedule } from './sweep-schedule'

/** Without new proofs or maps, the node still looks for due partitions at least this often. */
const PLAN_MS = 30_000
/** A plan looks at this many partitions in one turn of the event loop. */
const PLAN_STEP = 512
/** The sweep is behind if a partition has waited this long, beyond two intervals of repair. */
const BEHIND_MS = 3_600_000
/** A long cycle counts as being behind only if it changes this share of the cells that it reads. */
const BEHIND_SHARE = 0.2

/**
 * Frees the space of deleted, overwritten and expired rows. The store cannot do that by itself,
 * because such rows are live cells to it. A node sweeps the partitions whose repair it leads, in
 * *cycles*: it lists the partitions that are due, and passes over each of them.
 *
 * - `SweepRule` in the package `cql` says what may be removed, and why. Read it first.
 * - `SweepSchedule` decides which partitions are due, and which need a proof. `Piles` puts those
 *   first whose reads are slow.
 * - `PartitionPasses` reads partitions, `ChangeWriter` writes the changes, and `Pacer` limits both.
 *   `WorkShare` lowers that limit on a busy node.
 * - `KnownTables` follows the schema. `DeadTables` removes dropped and truncated tables.
 *
 * A node whose clients may only read sweeps too, since no other node leads its partitions.
 * @see docs/internals/sweep.md
 */
export class RowSweeper {
  private readonly pacer: Pacer
  private readonly dead: DeadTables
  private readonly tables: KnownTables
  private readonly passes: PartitionPasses
  private readonly piles: Piles
  /** By keyspace id, for the keyspaces that have or had tables. */
  private readonly schedules = new Map<number, SweepSchedule>()
  /** The keyspaces from this node's start, until they are searched for cells of dropped tables. */
  private unsearched: number[] | undefined
  /** Keyspaces to reconsider after the present cycle, whose passes may have used the old schema. */
  private readonly changed = new Set<number>()
  /** What the last cycle has seen when it began. */
  private planned = { view: undefined as ClusterView | undefined, proofs: 0, atMs: 0 }
  /** Since when a partition has waited for a pass, as of the last plan. */
  private wantedMs = Number.POSITIVE_INFINITY
  /** The sum of reports and proofs when the piles were last checked. */
  private pileEvents = 0
  /** The number of proofs when the schedules last noted them. */
  private notedProofs = -1
  private cycle: Promise<void> | undefined
  /** Whether the cycle has partitions left. */
  private isPassing = false

  constructor(private readonly parts: SweepParts) {
    const { ports, monotonicMs, stamper, settings } = parts
    this.pacer = new Pacer(ports.timers, monotonicMs, parts.counters)
    this.dead = new DeadTables(parts)
    this.tables = new KnownTables({
      aboveStampsMs: () => stamper.hybridMs + settings.clockAheadMaxMs,
      onDead: (keyspaceId, number) => {
        this.dead.add(keyspaceId, number)
        // The leaders of the other partitions may stop before they have finished.
        this.schedules.get(keyspaceId)?.forgetPasses((partition) => !this.leads(partition))
      },
      onChanged: (keyspaceId) => this.changed.add(keyspaceId),
    })
    this.passes = new PartitionPasses(parts, this.tables, this.pacer)
    this.piles = new Piles(parts, (partition) => this.needsProof(partition))
  }

  setView({ map }: ClusterView): void {
    this.unsearched ??= [0, ...(map.keyspaces ?? []).map(({ id }) => id)]
    this.tables.setSchema(this.parts.schema())
    for (const id of this.tables.keyspaceIds) this.follow(id)
  }

  tick(nowMs: number): void {
    if (this.unsearched === undefined || this.pacer.isClosed) return
    this.dead.tick()
    const { counters, settings, onFailed } = this.parts
    if (counters.partitionsProven !== this.notedProofs) {
      this.notedProofs = counters.partitionsProven
      for (const [id, schedule] of this.schedules) {
        if (this.stateOf(id) === 'served') schedule.noteProofs(this.parts.monotonicMs())
      }
    }
    if (this.cycle !== undefined) return
    const view = this.parts.view()
    const { planned } = this
    const isSame = view === planned.view && counters.partitionsProven === planned.proofs
    if (isSame && nowMs < planned.atMs + Math.min(PLAN_MS, settings.repairIntervalMs / 4)) return
    this.planned = { view, proofs: counters.partitionsProven, atMs: nowMs }
    this.cycle = this.runCycle()
      .catch((error: Error) => this.pacer.isClosed || onFailed(error))
      .then(() => {
        this.cycle = undefined
        this.isPassing = false
      })
  }

  /** Call this when a read has passed many cells that contribute nothing to its rows. */
  noteHidden(partition: number, cells: number): void {
    this.piles.note(partition, cells)
  }

  answerPeer(_from: string, method: string, params: unknown): Promise<unknown> | undefined {
    if (method !== 'table-pile') return undefined
    if (this.unsearched !== undefined) this.piles.onReport(params)
    return Promise.resolve(null)
  }

  findings(nowMs: number): readonly Finding[] {
    const { settings } = this.parts
    const { read, changed } = this.passes.tally
    const isSlow = this.isPassing && changed > 0 && changed >= read * BEHIND_SHARE
    // A large store takes days for a cycle. That is no problem while the cycle finds little.
    const isCalm = this.isPassing && !isSlow && this.wantedMs >= this.planned.atMs - BEHIND_MS
    const wantedMs = isCalm ? Number.POSITIVE_INFINITY : this.wantedMs
    const waitedMs = nowMs - Math.min(wantedMs, this.dead.failingSinceMs)
    if (waitedMs < BEHIND_MS + 2 * settings.repairIntervalMs) return []
    const waited = formatDuration(waitedMs)
    const message = `deleted and expired rows have waited ${waited} for the sweep`
    let advice = 'Start the nodes that are down, and run cassio repair. The log may have a reason.'
    if (!settings.antiEntropy)
      advice = 'The sweep needs repair. Switch it on, or run cassio repair regularly.'
    else if (isSlow) advice = 'The sweep is too slow for this load. Add nodes.'
    return [{ kind: 'sweep-behind', node: settings.advertise, message, advice }]
  }

  async close(): Promise<void> {
    this.pacer.close()
    await Promise.all([this.cycle, this.dead.close()])
  }

  private async runCycle(): Promise<void> {
    const { passes, pacer } = this
    await this.searchKeyspaces()
    const due = await this.plan()
    if (due.length === 0 || pacer.isClosed) return
    await this.parts.store.settled()
    passes.begin()
    this.isPassing = true
    for (const each of due) {
      if (this.piles.partitions.size > 0) await this.sweepPiles()
      if (pacer.isClosed) return
      if (this.isDue(each)) await passes.pass(each)
    }
    await passes.flush()
    // This updates `wantedMs`. What has become due meanwhile is left to the next cycle.
    await this.plan()
  }

  /**
   * Asks for the proofs that are needed. @returns the due partitions, the longest waiting first.
   */
  private async plan(): Promise<DuePartition[]> {
    const { repair, stamper, settings, counters, ports } = this.parts
    const times = {
      monotonicMs: this.parts.monotonicMs(),
      reachableMs: stamper.hybridMs - settings.repairLagMs,
      intervalMs: settings.repairIntervalMs,
    }
    for (const id of this.changed) this.schedules.get(id)?.reconsider()
    this.changed.clear()
    const due: DuePartition[] = []
    let wantedMs = Number.POSITIVE_INFINITY
    for (const [keyspaceId, schedule] of this.schedules) {
      if (this.stateOf(keyspaceId) === 'purged') this.schedules.delete(keyspaceId)
      for (let from = 0; from < repair.state.cutoffs.blockSize; from += PLAN_STEP) {
        if (this.stateOf(keyspaceId) !== 'served' || this.pacer.isClosed) break
        const candidates = schedule.candidates(from, PLAN_STEP, times.reachableMs)
        for (const { partition, absent } of new Leadership(this.parts.view()).among(candidates)) {
          const need = schedule.needOf(
            partition,
            times,
            absent.length === 0 && settings.antiEntropy,
          )
          wantedMs = Math.min(wantedMs, schedule.wantedMsOf(partition))
          if (need === 'pass') due.push(this.dueOf(partition, keyspaceId))
          else if (need === 'proof') {
            counters.sweepProofsAsked += 1
            repair.markDirty(partition)
          }
        }
        await nextTurn(ports.timers)
      }
    }
    this.wantedMs = wantedMs
    const sinceMsOf = ({ schedule, partition }: DuePartition) => schedule.wantedMsOf(partition)
    return due.sort((a, b) => sinceMsOf(a) - sinceMsOf(b))
  }

  /** Passes over the piles that are due. The others stay until their next proof has come. */
  private async sweepPiles(): Promise<void> {
    const { partitions, reports } = this.piles
    const events = reports + this.parts.counters.partitionsProven
    if (events === this.pileEvents) return
    this.pileEvents = events
    for (const partition of [...partitions]) {
      const keyspaceId = this.keyspaceOf(partition)
      if (keyspaceId === undefined || !this.leads(partition)) partitions.delete(partition)
      else if (this.schedules.get(keyspaceId)!.isDue(partition)) {
        partitions.delete(partition)
        const due = this.dueOf(partition, keyspaceId)
        await this.pacer.idle(this.parts.store.settled())
        await this.passes.pass(due, true)
        await this.passes.flush()
      }
    }
  }

  private needsProof(partition: number): boolean {
    const { stamper, settings } = this.parts
    const keyspaceId = this.keyspaceOf(partition)
    if (keyspaceId === undefined || !this.leads(partition)) return false
    return this.schedules
      .get(keyspaceId)!
      .hasWorkUnder(partition, stamper.hybridMs - settings.repairLagMs)
  }

  private dueOf(partition: number, keyspaceId: number): DuePartition {
    const arrivals = this.parts.repair.state.cutoffs.arrivals[partition]!
    return { partition, keyspaceId, arrivals, schedule: this.schedules.get(keyspaceId)! }
  }

  private isDue({ partition, keyspaceId, schedule }: DuePartition): boolean {
    const isServed = this.stateOf(keyspaceId) === 'served'
    return isServed && this.leads(partition) && schedule.isDue(partition)
  }

  private leads(partition: number): boolean {
    const view = this.parts.view()
    const isMoving = view.rowOf(partition).move !== undefined
    return !isMoving && leadingMember(view, partition) === view.ownIndex
  }

  /** Returns the id of the partition's keyspace, if that is swept. */
  private keyspaceOf(partition: number): number | undefined {
    const { map } = this.parts.view()
    const number = partition >>> map.partitionBits
    const id = number === 0 ? 0 : keyspaceAt(map, number)?.id
    const isSwept = id !== undefined && this.schedules.has(id) && this.stateOf(id) === 'served'
    return isSwept ? id : undefined
  }

  private stateOf(keyspaceId: number): 'served' | 'dropped' | 'purged' {
    if (keyspaceId === 0) return 'served'
    const keyspace = keyspaceAt(this.parts.view().map, keyspaceNumber(keyspaceId))
    if (keyspace?.id !== keyspaceId) return 'purged'
    return keyspace.isDropped === true ? 'dropped' : 'served'
  }

  private follow(keyspaceId: number): void {
    if (this.schedules.has(keyspaceId)) return
    const { state } = this.parts.repair
    const first = keyspaceNumber(keyspaceId) * state.cutoffs.blockSize
    this.schedules.set(keyspaceId, new SweepSchedule(first, state))
  }

  /**
   * A keyspace without tables may still have their cells, if this node has stopped after a drop.
   */
  private async searchKeyspaces(): Promise<void> {
    for (const id of this.unsearched!.splice(0)) {
      if (this.schedules.has(id) || this.pacer.isClosed) continue
      const partitions = new Leadership(this.parts.view()).blockAt(keyspaceNumber(id))
      const range = { partitions, ...tablesSpan(id), withoutValues: true, skipsDamage: true }
      await this.parts.store.scanRange(range, () => {
        this.follow(id)
        return Visit.stop
      })
    }
  }
}
