import {
  CassioError,
  type ConsistencyCode,
  invariant,
  type NodeCause,
  ReplicaAnswer,
  type ReplicaOutcome,
  STAMP_BYTES,
  WriteMode,
} from '@cassiopeia/protocol'
import { sendMutation } from '../replica/replica-channel'
import { BATCH_BYTES_MAX, MUTATION_BYTES_MAX } from '../replica/slice'
import { placeCells, storeMutation } from '../replica/store-mutation'
import { BusyReplicas } from './busy-replicas'
import { type Coordination, failureCode, replicaCause, shortfall } from './coordination'
import { type MutationOperation, PARTITION_OPERATIONS_MAX } from './operation'
import { isIn } from './read-core'
import { REMOTE_LINGERING_SHARE, RemoteWrites } from './remote-writes'

/**
 * `WriteCore.onOutcome` takes the newer stamp that a refusing replica reports, so that a plain
 * write can get a higher stamp. A mutation never changes its stamps, so it passes this dummy.
 */
const DUMMY_STAMP = Buffer.alloc(STAMP_BYTES)
/**
 * A mutation *lingers* if it waits for late replicas after it was acknowledged. Lingering mutations
 * may hold this share of the coordinator's operations and bytes, as plain writes may. Beyond it, a
 * mutation ends immediately and stores hints for those replicas.
 */
const LINGERING_SHARE = 1 / 4
/** Leaves the other half of `PARTITION_OPERATIONS_MAX` to requests that are not answered yet. */
export const LINGERING_MAX: number = PARTITION_OPERATIONS_MAX / 2

/**
 * Serves mutations: writes of several cells of one partition. Sends the cells to every replica as
 * one message, and answers when the consistency level is reached. The mutation then lingers: it
 * stays in flight until every replica has answered or its deadline has passed.
 *
 * A replica that has missed a CQL mutation gets one hint with all cells (`whole-rule.ts`). Other
 * mutations leave a hint for each cell.
 */
export class MutationCoordinator {
  /** Acknowledged mutations that still wait for some replica, and their bytes. */
  lingering = 0
  private lingeringBytes = 0
  private readonly remote: RemoteWrites
  private readonly busy: BusyReplicas

  constructor(private readonly shared: Coordination) {
    this.remote = new RemoteWrites(shared)
    this.busy = new BusyReplicas(shared, this.remote)
  }

  /** See `PartitionAccess.mutate`. */
  mutate(
    partition: number,
    cells: readonly Buffer[],
    level: ConsistencyCode,
    deadlineMs: number,
    isBatch = false,
  ): Promise<void> {
    return new Promise((resolve, reject) => {
      if (cells.length === 0) return resolve()
      const { shared } = this
      const bytes = cells.reduce((sum, cell) => sum + cell.length, 0)
      shared.admitPartitionOperation(bytes)
      const placed = placeCells(cells, partition, shared.view!.table.partitionBits)
      const bytesMax = isBatch ? BATCH_BYTES_MAX : MUTATION_BYTES_MAX
      if (placed === undefined || (cells.length > 1 && bytes > bytesMax)) {
        const rule = `up to ${bytesMax} bytes of plain cells of one partition`
        throw new CassioError('CASSIO_INVALID', `a mutation must have ${rule}`)
      }
      const write = shared.operations.takeMutation()
      write.cells = cells
      write.placed = placed
      write.isBatch = isBatch
      write.resolve = resolve
      write.reject = reject
      write.partition = partition
      write.level = level
      write.deadlineMs = deadlineMs
      write.acknowledged = false
      write.isSpread = false
      shared.placeReplicas(write, shared.view!, level, false)
      shared.begin(write, bytes)
      if (!shared.isPossible(write)) return shared.fail(write, shared.unavailable(write))
      shared.counters.mutations += 1
      shared.watch(write, deadlineMs)
      this.send(write)
    })
  }

  /** Sends the cells again, because the partition's replicas have changed. */
  replan(write: MutationOperation): void {
    const { shared } = this
    if (write.acknowledged) return
    shared.counters.replans += 1
    write.isSpread ||= write.core.mayBeApplied()
    write.sequence = shared.operations.nextSequence()
    shared.placeReplicas(write, shared.view!, write.level, false)
    this.send(write)
  }

  /** Ends a mutation that has waited for a newer map, if that map has retired its table. */
  onSameReplicas(write: MutationOperation): void {
    if (write.core.isOutdated && !write.acknowledged && this.isRetired(write)) this.proceed(write)
  }

  onAck(write: MutationOperation, member: number, buffer: Buffer, from: number): void {
    const replica = write.replicaOf(member)
    if (replica < 0) return
    write.core.onOutcome(
      replica,
      buffer[from + ReplicaAnswer.outcome] as ReplicaOutcome,
      DUMMY_STAMP,
    )
    this.proceed(write)
  }

  onLost(write: MutationOperation, member: number): void {
    const replica = write.replicaOf(member)
    if (replica >= 0 && this.remote.onPeerLost(write, member)) this.proceed(write)
  }

  /** See `WriteCoordinator.onUnforwarded`. */
  onUnforwarded(write: MutationOperation, receiver: number, replica: number): void {
    if (this.remote.bypass(write, receiver, 1 << replica)) this.proceed(write)
  }

  onDue(write: MutationOperation): void {
    const { shared } = this
    const isEarly = shared.ports.time.nowMs < write.deadlineMs
    if (write.acknowledged) {
      if (isEarly) shared.watch(write, write.deadlineMs)
      else if (!this.remote.lingers(write)) this.settle(write)
    } else if (write.core.isPaused) {
      if (isEarly) this.remote.hedge(write)
      this.sendNearby(write, this.busy.resume(write))
    } else if (isEarly) {
      this.remote.hedge(write)
      this.remote.watch(write, write.deadlineMs)
    } else {
      shared.counters.timeouts += 1
      this.giveUp(write, 'CASSIO_TIMEOUT')
    }
  }

  /** Ends an acknowledged mutation. Replicas that have not confirmed it by now get hints. */
  settle(write: MutationOperation): void {
    invariant(write.acknowledged, 'only acknowledged mutations linger')
    this.lingering -= 1
    this.lingeringBytes -= write.bytes
    invariant(this.lingering >= 0 && this.lingeringBytes >= 0, 'a mutation is settled once')
    this.keepHints(write)
    this.shared.end(write)
  }

  private send(write: MutationOperation): void {
    const { core, members, remote } = write
    core.begin(members.length, write.quorum, true)
    if (remote !== 0) this.remote.send(write, this.lingersMoreThan(REMOTE_LINGERING_SHARE))
    this.sendNearby(write, ~remote)
  }

  /** Sends the cells to `replicas` (as bits), which are in this datacenter. */
  private sendNearby(write: MutationOperation, replicas: number): void {
    const { core, view, members, partition, cells } = write
    members.forEach((member, replica) => {
      if (!isIn(replicas, replica)) return
      const peer = view.peers[member]
      if (member === view.ownIndex) this.writeSelf(write, replica)
      else if (peer !== undefined && sendMutation(peer, write, WriteMode.write, partition, cells)) {
        core.sent(replica)
      } else if (peer?.isUsable === true) core.onLinkFull(replica)
    })
    this.proceed(write)
  }

  private writeSelf(write: MutationOperation, replica: number): void {
    const { core, sequence } = write
    core.sent(replica)
    const refusal = storeMutation(this.shared, WriteMode.write, write.placed, (outcome) => {
      if (write.sequence !== sequence) return
      core.onOutcome(replica, outcome, DUMMY_STAMP)
      this.proceed(write)
    })
    if (refusal !== undefined) core.onOutcome(replica, refusal, DUMMY_STAMP)
  }

  private proceed(write: MutationOperation): void {
    const { core } = write
    if (write.acknowledged) {
      if (core.pending === 0) this.settle(write)
    } else if (core.isReached) this.acknowledge(write)
    else if ((core.busy !== 0 && this.busy.awaits(write)) || core.mayReach) return
    // The mutation starts again when the newer map arrives.
    else if (core.isOutdated && !this.isRetired(write)) this.shared.awaitMap()
    else this.giveUp(write, 'CASSIO_FAILED')
  }

  private isRetired({ cells }: MutationOperation): boolean {
    return this.shared.local.retiredTables.areWrittenBy(cells)
  }

  private acknowledge(write: MutationOperation): void {
    invariant(write.core.isReached, 'an acknowledged mutation has reached its level')
    write.acknowledged = true
    write.resolve()
    this.lingering += 1
    this.lingeringBytes += write.bytes
    const lingersTooMuch =
      this.lingersMoreThan(1) || this.shared.ports.buggify?.('write.settle-early') === true
    if (write.core.pending === 0 || lingersTooMuch) this.settle(write)
  }

  /** Whether the lingering mutations exceed this share of their limits. */
  private lingersMoreThan(share: number): boolean {
    const { operationsMax, operationBytesMax } = this.shared.options
    return (
      this.lingering > share * Math.min(LINGERING_MAX, operationsMax * LINGERING_SHARE) ||
      this.lingeringBytes > share * operationBytesMax * LINGERING_SHARE
    )
  }

  private keepHints(write: MutationOperation): void {
    if (write.core.isHeldByAll) return
    const { cells, isBatch } = write
    if (isBatch) this.shared.keepHints(write, cells[0]!, 0, cells.slice(1))
    else for (const cell of cells) this.shared.keepHints(write, cell, 0)
  }

  private giveUp(write: MutationOperation, reason: 'CASSIO_TIMEOUT' | 'CASSIO_FAILED'): void {
    const { core, view, members, required } = write
    const causes: NodeCause[] = []
    members.forEach((member, replica) => {
      const mayAnswer =
        reason !== 'CASSIO_TIMEOUT' && core.isPending(replica) && view.isLive(member)
      if (core.isHeldBy(replica) || mayAnswer || !core.counts(replica)) return
      causes.push(replicaCause(view, member, core.outcomeOf(replica)))
    })
    const isUnknown = write.isSpread || core.mayBeApplied()
    // A replica refuses stamps below its repair cutoff, which never falls. So no retry can help.
    const isBelowCutoff = causes.some(({ code }) => code === 'CASSIO_STAMP_OLD')
    const code = isBelowCutoff ? 'CASSIO_STAMP_OLD' : failureCode(reason, causes, isUnknown)
    const details = { applied: isUnknown ? 'unknown' : 'none', causes } as const
    // Keep no hints for a mutation that is reported as not applied: it must never take effect.
    if (isUnknown && !write.isBatch) this.keepHints(write)
    const error = shortfall(code, 'acknowledged the write', core.received, required, details)
    this.shared.fail(write, error)
  }
}
