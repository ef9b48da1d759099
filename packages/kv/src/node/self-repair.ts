import { messageOf } from '@cassiopeia/env'
import { keyspaceAt } from '@cassiopeia/protocol'
import { type CellStore, restoreRecords } from '@cassiopeia/storage'
import type { PeerCalls } from '../base/transport/peer-calls'
import type { Finding } from '../cluster/health/own-problems'
import type { Authority } from '../cluster/topology/authority'
import type { ClusterView } from '../cluster/topology/cluster-view'
import { moveHeadroomOf } from '../cluster/topology/disk-margin'
import { relearnVotes } from '../cluster/topology/lost-votes'
import type { ProvisionalMap } from '../cluster/topology/provisional-map'
import type { RepairState } from '../replication/repair/repair-state'
import type { LocalReplica } from '../replication/replica/local-replica'
import type { ReplicaDamage } from '../replication/streaming/mover-ports'
import {
  type DirectoryCheck,
  hasOnlyCopy,
  isOnlyCopy,
  type Loss,
  ownPartitions,
  without,
} from './directory-check'

const LOG_EVERY_MS = 10_000
/** The record files are checked this often, and more often where their loss would cost data. */
const RECORDS_EVERY_MS = 3_600_000
const ONLY_COPY_RECORDS_EVERY_MS = 60_000

export interface SelfRepairParts {
  readonly check: DirectoryCheck
  readonly store: Pick<
    CellStore,
    'distrust' | 'damagedFiles' | 'damagedPartitions' | 'stats' | 'flushIfLogMissing'
  >
  readonly diskReserveBytes: number
  readonly local: Pick<LocalReplica, 'distrusted'>
  readonly repairState: Pick<RepairState, 'leave' | 'incompletePartitions'>
  readonly calls: Pick<PeerCalls, 'call'>
  /** Has `DamageWatch` ask the store for its damaged partitions. */
  readonly onDamage: () => void
}

/**
 * Gets back what `DirectoryCheck` has found lost, while the node runs.
 *
 * A replica that may have forgotten something is *distrusted*. Its reads fail like those of a
 * damaged block, and it refuses writes, so it counts for no quorum. `DamagedReplicas` then rebuilds
 * it as usual: the node leaves the partition, the other replicas compare their cells and promises,
 * and the node joins again, empty. So nothing of its old data is used, not even a deleted value.
 *
 * If the node was only joining a partition, it finishes that move first. The present replicas decide
 * meanwhile. It is rebuilt afterwards, since a report from before the damage may end the move early.
 */
export class SelfRepair {
  /** The partitions of which this node's replica is still to be rebuilt. */
  private left: readonly number[] = []
  private epoch: number | undefined
  private total = 0
  private view: ClusterView | undefined
  private hasBlockDamage = true
  private loggedMs = Number.NEGATIVE_INFINITY
  private working: Promise<void> | undefined
  private checking: Promise<void> = Promise.resolve()
  private checkedMs: number | undefined
  private isClosed = false

  constructor(private readonly parts: SelfRepairParts) {}

  has(loss: Loss): boolean {
    return this.parts.check.record.losses.includes(loss)
  }

  get provisional(): ProvisionalMap | undefined {
    return this.parts.check.provisional
  }

  get hasAccepted(): boolean {
    return this.parts.check.record.acceptedMs !== undefined
  }

  /** Answers the call `replica-damage`. */
  async replicaDamage(): Promise<ReplicaDamage> {
    const partitions = await this.parts.store.damagedPartitions()
    const incomplete = this.parts.repairState.incompletePartitions()
    return {
      partitions,
      ...(this.left.length > 0 && { isDistrusted: true }),
      ...(incomplete.length > 0 && { incomplete }),
    }
  }

  /** Call it before any other part of the node uses the map. */
  setView(view: ClusterView): void {
    const previous = this.view ?? view
    this.view = view
    if (!this.has('replicas')) return
    const { store, local, onDamage } = this.parts
    if (this.epoch === undefined) this.begin(view)
    const own = view.ownIndex
    this.left = this.left.filter((partition) => {
      if (partition >= view.map.versions.length) return false
      const row = view.rowOf(partition)
      // A new keyspace has the number of a purged one. It has lost nothing, and has no other copy.
      const idIn = ({ map }: ClusterView) => keyspaceAt(map, partition >>> map.partitionBits)?.id
      if (isOnlyCopy(view, row) && idIn(view) !== idIn(previous)) return false
      const { targets, move, version } = row
      const isEmptiedAnew =
        move?.joiner === own && move.stage === 'copying' && version > this.epoch!
      return targets.includes(own) && !isEmptiedAnew
    })
    local.distrusted = new Set(this.left.filter((each) => view.rowOf(each).holders.includes(own)))
    store.distrust(local.distrusted)
    onDamage()
  }

  /** The number of this node's replicas that are distrusted, or not yet filled again. */
  get replicasLeft(): number {
    const { view } = this
    if (view === undefined || !this.has('replicas')) return 0
    const own = view.ownIndex
    const owed = [...view.map.rows].filter(
      ([partition, { holders }]) => !holders.includes(own) && view.isPlaced(partition, own),
    )
    return Math.min(this.total, this.left.length + owed.length)
  }

  /** Says how far the repair has come; undefined if there is none. */
  get progress(): string | undefined {
    const { losses, cause } = this.parts.check.record
    if (losses.length === 0) return undefined
    const step = this.has('replicas')
      ? `${this.total - this.replicasLeft} of ${this.total} partitions are rebuilt`
      : this.has('map')
        ? 'it waits until the voters confirm its cluster map'
        : 'it asks the other nodes for the state of the voters'
    return `the node repairs itself, ${step} (${cause})`
  }

  findings(node: string): Finding[] {
    const message = this.progress
    const { check } = this.parts
    // Another acceptance would change nothing.
    const isAccepted = (check.record.areVotesAccepted || this.has('map')) && !this.has('replicas')
    const advice = isAccepted
      ? 'The damage is accepted. The repair waits until most voters answer, and their logs say what they need.'
      : `The repair needs all other replicas. Check the disk. If another replica is damaged too, not yet repaired after accept-damage, or lost for good, each damaged node waits for you. ${check.acceptAdvice}`
    return message === undefined ? [] : [{ kind: 'data-damaged', node, message, advice }]
  }

  /** Called when the store has found a damaged block. */
  onBlockDamage(): void {
    // The status reports the block now, so an acceptance may come before the next tick.
    if (!this.hasBlockDamage && !this.isClosed) {
      this.checking = this.checking.then(() => this.parts.check.noteReported(['blocks']))
    }
    this.hasBlockDamage = true
  }

  /** Writes damaged record files, and the cells of a deleted log, from memory. Never rejects. */
  checkRecords(): Promise<void> {
    if (this.isClosed) return this.checking
    const { disk, logger } = this.parts.check.ports
    this.checking = this.checking.then(async () => {
      await restoreRecords(disk, (path, damage, failure) => {
        const outcome = failure ? `cannot be written: ${messageOf(failure)}` : 'was written again'
        logger.error(`a damaged file ${outcome}`, { path, damage, advice: 'Check the disk.' })
      })
      await this.parts.store
        .flushIfLogMissing((path) => {
          logger.error('a file of the commit log was deleted; memtables are flushed', { path })
        })
        // The store reports a failed flush, and the next check tries again.
        .catch(() => {})
    })
    return this.checking
  }

  /** Called once a second. */
  tick(nowMs: number, authority: Authority): void {
    const { view } = this
    this.checkedMs ??= nowMs
    const sinceMs = nowMs - this.checkedMs
    if (view !== undefined && sinceMs >= ONLY_COPY_RECORDS_EVERY_MS) {
      if (sinceMs >= RECORDS_EVERY_MS || hasOnlyCopy(view)) {
        this.checkedMs = nowMs
        void this.checkRecords()
        this.checking = this.checking.then(() => this.endNeedlessAcceptance()).catch(() => {})
      }
    }
    const isNeeded =
      this.hasBlockDamage || authority.hasLostState || this.parts.check.record.losses.length > 0
    if (view === undefined || !isNeeded) return
    // After a failure, the next tick tries again.
    this.working ??= this.work(view, nowMs, authority)
      .catch(() => {})
      .finally(() => {
        this.working = undefined
      })
  }

  /**
   * Call it after the last `tick`.
   * @param oldCopy Set if the other nodes have found that the directory is an old copy.
   * @returns whether that was recorded for the next start.
   */
  async close(oldCopy: boolean): Promise<boolean> {
    await this.working
    const checked = this.checkRecords()
    this.isClosed = true
    await checked
    if (!oldCopy) return false
    // The record has this loss already.
    if (this.provisional?.state === 'refuted') return true
    const { check } = this.parts
    const saved = check.save({
      losses: ['replicas', 'votes', 'map', 'starts'],
      cause: 'its data directory is an old copy',
      ...(check.record.isMapProvisional && { isMapProvisional: true }),
    })
    return saved.then(
      () => true,
      () => false,
    )
  }

  private async endNeedlessAcceptance(): Promise<void> {
    const { check, store } = this.parts
    if (check.record.losses.length > 0 || store.damagedFiles().length > 0) return
    if ((await store.damagedPartitions()).length === 0) await check.endAcceptance()
  }

  private begin(view: ClusterView): void {
    const { replicas, kept } = this.parts.check.record
    const { versions, epoch } = view.map
    const isOwn = (each: number) =>
      each < versions.length && view.rowOf(each).targets.includes(view.ownIndex)
    this.left = replicas?.partitions.filter(isOwn) ?? without(ownPartitions(view), kept)
    this.epoch = replicas?.epoch ?? epoch
    this.total = replicas?.total ?? this.left.length
    for (const partition of this.left) {
      // This makes a joiner empty its replica again.
      if (view.rowOf(partition).move?.joiner === view.ownIndex)
        this.parts.repairState.leave(partition)
    }
  }

  private async work(view: ClusterView, nowMs: number, authority: Authority): Promise<void> {
    const { check, store, calls, diskReserveBytes } = this.parts
    const { logger } = check.ports
    const damages = this.hasBlockDamage ? store.damagedFiles() : []
    this.hasBlockDamage = false
    if (damages.length > 0) await check.noteReported(['blocks'])
    await check.aside.link(damages)
    const { replicas, kept: _, isMapProvisional: __, ...record } = check.record
    // An earlier release may have marked the Raft state as outdated without recording the loss.
    if (authority.hasLostState && !this.has('votes')) {
      const cause = record.losses.length > 0 ? record.cause! : 'its Raft state is an old copy'
      const losses = [...record.losses, 'votes' as const]
      return check.save({ ...check.record, losses, cause, areVotesAccepted: false })
    }
    if (record.losses.length === 0) return damages.length > 0 ? check.aside.trim() : undefined
    // The former files may take the space of the rebuild. They stay until it is known to progress.
    const { headroomBytes, marginBytes } = moveHeadroomOf(store.stats(), diskReserveBytes)
    if (headroomBytes < marginBytes && this.left.length < this.total) await check.aside.trim(0)
    const isAccepted = record.areVotesAccepted === true
    if (authority.hasLostState) await relearnVotes(authority, view, calls, isAccepted)
    const losses = record.losses.filter((loss) => {
      if (loss === 'map') return this.provisional?.state !== 'confirmed'
      return loss === 'votes' ? authority.hasLostState : this.replicasLeft > 0
    })
    const { left: partitions, epoch = 0, total } = this
    if (
      losses.length < record.losses.length ||
      partitions.length !== (replicas?.partitions.length ?? 0)
    ) {
      if (losses.length === 0) {
        await check.endAcceptance()
        await check.aside.trim()
      }
      await check.save({
        ...record,
        losses,
        ...(losses.includes('replicas') && { replicas: { partitions, epoch, total } }),
        ...(losses.includes('map') && { isMapProvisional: true }),
      })
    }
    if (losses.length === 0) logger.info('the node has repaired itself', { partitions: total })
    else if (nowMs >= this.loggedMs + LOG_EVERY_MS) {
      this.loggedMs = nowMs
      logger.info('self-repair', { progress: this.progress })
    }
  }
}
