import {
  CassioError,
  CELL_STAMP_AT,
  CellFlag,
  type ConsistencyCode,
  ConsistencyLevel,
  cellFault,
  cellFlags,
  cellKey,
  cellSize,
  ERROR_CODES,
  invariant,
  isExpired,
  isLocked,
  isRefusal,
  isSerial,
  isTombstone,
  ReadMode,
  ReplicaAnswer,
  ReplicaOutcome,
  VOTE_BYTES,
  withoutRecord,
} from '@cassiopeia/protocol'
import type { ReadSink } from '@cassiopeia/storage'
import { usesShortcut } from '../../base/common/shortcuts'
import { Outcome, Verb } from '../../base/telemetry/request-times'
import { quorumOf } from '../../cluster/topology/cluster-view'
import { isWeak, mayPassLocks, remoteReplicasOf } from '../../cluster/topology/row-levels'
import { readOrShed } from '../replica/read-or-shed'
import { sendRead } from '../replica/replica-channel'
import { isUnchangedCell } from '../replica/weak-writes'
import { needsNext, unconfirmed } from './confirm-next'
import { type Coordination, replicaCause, shortfall } from './coordination'
import { BACKGROUND, type ReadOperation, type Requester, ticketOf } from './operation'
import { readAsSerial } from './plain-operations'
import { isIn, ReadStep } from './read-core'
import { ReadOrder } from './read-order'
import { findRead, ReadRepairs, type RepairedReads } from './read-repairs'
import {
  hedgeDelay,
  hedgeRemote,
  holdsReplica,
  isLocalRead,
  OWN_REPLICA,
  slowestAsked,
} from './read-replicas'

/** Above this number of comparisons in flight, replicas do not keep up, and further are skipped. */
const BACKGROUND_READS_MAX = 256

/**
 * Serves plain reads of one key: does the I/O for the steps that `ReadCore` chooses. It collects
 * the replicas' votes, which say what version of the key each replica holds. If a replica is slow,
 * it asks another one (a hedge). It repairs stale replicas before it answers.
 */
export class ReadCoordinator implements ReadSink, RepairedReads {
  /** The `reader…` fields describe the synchronous local read in progress, for `atHand`. */
  private reader = BACKGROUND
  private readerDeadlineMs = 0
  private readerLevel: ConsistencyCode = ConsistencyLevel.ONE
  private readerPassesLocks = false
  /** Receives the result of a synchronous read of this node's own store. */
  private readonly atHand: ReadSink = {
    onRead: (token, cell, at) => {
      const { reader, readerDeadlineMs: untilMs, readerLevel: level, readerPassesLocks } = this
      const { nowMs } = this.shared.ports.time
      if (!hasLock(cell, at)) reader.onVoted?.(token, cell, at + CELL_STAMP_AT, true)
      this.deliver(reader, token, cell, at, untilMs, nowMs, level, readerPassesLocks)
    },
    onReadFailed: () => {},
  }

  readonly repairs: ReadRepairs
  private readonly order: ReadOrder
  private readonly readsAtHand: boolean
  private readonly asksForVotes: boolean

  constructor(private readonly shared: Coordination) {
    this.repairs = new ReadRepairs(shared, this)
    this.order = new ReadOrder(shared)
    this.readsAtHand = usesShortcut(shared.ports, 'coordinator.read-at-hand')
    this.asksForVotes = usesShortcut(shared.ports, 'coordinator.votes')
  }

  /**
   * @param key A buffer with the key at offsets `from` to `to`. The key is copied if needed later.
   * @param deadlineMs By this node's monotonic clock.
   */
  get(
    requester: Requester,
    token: number,
    level: ConsistencyCode,
    deadlineMs: number,
    key: Buffer,
    from: number,
    to: number,
    partition: number,
    hash: number,
  ): void {
    const { shared } = this
    const bytes = to - from
    const refusal = shared.keyspaces.refusalOf(key, from, to)
    if (refusal !== undefined) {
      shared.refuse(requester, token, Verb.read, level, refusal)
      return
    }
    if (!shared.admits(requester, token, bytes, Verb.read, level)) return
    if (shared.hotKeys.isDue() && requester.isBackground !== true)
      shared.hotKeys.add(key, from, to, false, hash)
    const view = shared.view!
    const row = view.rowOf(partition)
    const isWeakRead = isWeak(row, level)
    if (this.readsAtHand && isLocalRead(view, row, level)) {
      // This node's own vote is enough, so there is nothing to coordinate.
      this.reader = requester
      this.readerDeadlineMs = deadlineMs
      this.readerLevel = level
      this.readerPassesLocks = mayPassLocks(row, level)
      if (shared.store.readNow(key, from, to, partition, hash, this.atHand, token)) {
        shared.counters.reads += 1
        if (isWeakRead) this.maybeRepairInBackground(deadlineMs, key, from, to, partition, hash)
        return
      }
    }
    const read = shared.operations.takeRead()
    read.requester = requester
    read.token = token
    read.partition = partition
    read.hash = hash
    read.keepKey(key, from, to)
    read.deadlineMs = deadlineMs
    read.restarts = 0
    read.hasAwaitedHints = false
    shared.placeReplicas(read, view, level, true)
    shared.begin(read, bytes)
    const isBackground = requester.isBackground === true
    if (isBackground) shared.background += 1
    const isStampOnly = isBackground && requester.onNewestStamp !== undefined
    read.isStampOnly = isStampOnly
    read.orderedSequence = -1
    const { serial } = read
    if (!this.start(read) || isStampOnly) return
    if (requester.partner !== undefined && read.serial === serial) this.order.onAsked(read)
    shared.counters.reads += 1
    if (isWeakRead) this.maybeRepairInBackground(deadlineMs, key, from, to, partition, hash)
  }

  /**
   * Starts a read again, because the partition's replicas have changed.
   * @param epoch `KeyspaceRules.epoch` before the change.
   */
  replan(read: ReadOperation, epoch: number): void {
    const { shared } = this
    const refusal = shared.keyspaces.refusalOf(read.key, 0, read.keyBytes, epoch)
    if (refusal !== undefined) {
      this.fail(read, refusal)
      return
    }
    shared.counters.replans += 1
    read.core.release()
    this.nextSequence(read)
    shared.placeReplicas(read, shared.view!, read.level, true)
    this.start(read)
  }

  /** @returns whether enough replicas are live. If not, the requester gets an error. */
  private start(read: ReadOperation): boolean {
    read.core.begin(read.members.length, read.quorum)
    if (this.shared.isPossible(read)) {
      this.askFirst(read)
      return true
    }
    this.fail(read, this.shared.unavailable(read))
    return false
  }

  /** Starts a read again, without the votes of some replicas: see `excludedAfterRepair`. */
  startWithout(read: ReadOperation, excluded: number): void {
    this.nextSequence(read)
    const { serial, sequence } = read
    // Deferred, because the store may still be in the middle of the repair that it has refused.
    this.shared.ports.timers.soon(() => {
      if (read.serial !== serial || read.sequence !== sequence) return
      read.core.beginWithout(excluded)
      this.askFirst(read)
    })
  }

  /**
   * A read below QUORUM rarely notices stale replicas. So `readRepairPercent` of such reads are
   * repeated at QUORUM in the background, which repairs differences. In a cluster with datacenters
   * they are repeated at LOCAL_QUORUM, and only if that level needs no other datacenter.
   */
  private maybeRepairInBackground(
    deadlineMs: number,
    key: Buffer,
    from: number,
    to: number,
    partition: number,
    hash: number,
  ): void {
    const { options, ports, counters } = this.shared
    if (ports.random.unit() * 100 >= options.readRepairPercent) return
    if (this.shared.background >= BACKGROUND_READS_MAX) return
    const view = this.shared.view!
    const level = view.hasDatacenters ? ConsistencyLevel.LOCAL_QUORUM : ConsistencyLevel.QUORUM
    if (view.hasDatacenters) {
      const row = view.rowOf(partition)
      if ((quorumOf(row, level).joint.replicas & remoteReplicasOf(view, row).all) !== 0) return
    }
    counters.backgroundReads += 1
    const copy = Buffer.from(key.subarray(from, to))
    ports.timers.soon(() => {
      this.get(BACKGROUND, 0, level, deadlineMs, copy, 0, copy.length, partition, hash)
    })
  }

  onAck(read: ReadOperation, member: number, buffer: Buffer, from: number, to: number): void {
    const { core } = read
    const replica = read.replicaOf(member)
    if (replica < 0) return
    const outcome = buffer[from + ReplicaAnswer.outcome]!
    const rest = from + ReplicaAnswer.rest
    if (outcome === ReplicaOutcome.none) {
      this.perform(read, core.onNone(replica))
    } else if (outcome === ReplicaOutcome.cell && cellFault(buffer, rest, to) === undefined) {
      this.perform(read, core.onCell(replica, buffer, rest))
    } else if (outcome === ReplicaOutcome.vote && to - rest === VOTE_BYTES) {
      this.perform(read, core.onVote(replica, buffer, rest))
    } else if (isRefusal(outcome)) {
      if (outcome === ReplicaOutcome.staleMap) core.isOutdated = true
      if (outcome === ReplicaOutcome.overloaded) core.isOverloaded = true
      if (outcome === ReplicaOutcome.expired) core.isExpired = true
      this.perform(read, core.onLost(replica))
    }
  }

  /** Finishes the read as an atomic operation. That also completes a conflicting operation. */
  finishAsSerial(read: ReadOperation): void {
    const { token, deadlineMs, level } = read
    const { serial, counters } = this.shared
    const key = read.copyKey()
    const requester = this.shared.timed(read, key)
    counters.serialReads += 1
    this.end(read)
    readAsSerial(serial!, key, requester, token, deadlineMs, level)
  }

  /** Handles this node's own vote. */
  onRead(ticket: number, cell: Buffer | undefined, at: number): void {
    const read = findRead(this.shared, ticket)
    if (read === undefined) return
    const { core } = read
    const step = cell === undefined ? core.onNone(0) : core.onCell(0, cell, at)
    if (cell !== undefined && step !== ReadStep.answer) core.keepCell(0, cellSize(cell, at))
    this.perform(read, step)
  }

  onReadFailed(ticket: number, error: CassioError): void {
    const read = findRead(this.shared, ticket)
    if (read === undefined) return
    if (error.code === 'CASSIO_OVERLOADED') read.core.isOverloaded = true
    this.perform(read, read.core.onLost(0))
  }

  onLost(read: ReadOperation, member: number): void {
    const replica = read.replicaOf(member)
    if (replica >= 0) this.perform(read, read.core.onLost(replica))
  }

  /** Called whenever a hedge is due, and at the deadline. */
  onDue(read: ReadOperation): void {
    const isLate = this.shared.ports.time.nowMs >= read.deadlineMs
    if (isLate || ((read.core.pending & read.remote) !== 0 && !this.shared.stall(read))) {
      if (!read.requester.isBackground) this.shared.counters.timeouts += 1
      this.giveUp(read, 'CASSIO_TIMEOUT')
      return
    }
    this.shared.watch(read, read.deadlineMs)
    if (!this.hedge(read)) return
    this.shared.counters.hedges += 1
    // With five replicas, the one that was asked now may be silent too.
    this.watchHedge(read)
  }

  /** @returns whether there was another replica to ask. */
  private hedge(read: ReadOperation): boolean {
    const { core, quorum } = read
    if (core.isRepairing) return this.repairs.askOneMore(read, core.holding)
    if (!core.isVoting) return false
    const ownVote = holdsReplica(read) && core.isUnasked(0) ? OWN_REPLICA : 0
    if (hedgeRemote(read, core.voted | ownVote, (wanted) => this.askRemote(read, wanted)))
      return true
    const lacking = quorum.present.lacking(core.voted | ownVote)
    return this.askRemote(read, lacking === 0 ? quorum.present.replicas : lacking)
  }

  /**
   * Asks the other replicas first, and this node's own replica last. If all votes agree, the local
   * cell is then returned straight from the store, without a copy.
   */
  private askFirst(read: ReadOperation): void {
    const { serial } = read
    if (!this.askUntilPossible(read)) return
    if (read.core.pending === 0) this.askSelf(read)
    if (read.serial === serial) this.watchHedge(read)
  }

  private askSelf(read: ReadOperation): void {
    invariant(read.members[0] === read.view.ownIndex, 'a node votes only as a replica')
    read.core.asked(0)
    const ticket = ticketOf(read.slot, read.sequence)
    const { store } = this.shared
    const sink = this.shared.spanOf(read.requester, read.token)?.reading(this) ?? this
    readOrShed(store, read.key, 0, read.keyBytes, read.partition, read.hash, sink, ticket)
  }

  /** Asks one more of the `wanted` replicas (as bits). @returns false if no live one is left. */
  private askRemote(read: ReadOperation, wanted: number): boolean {
    const { core, view } = read
    const replica = this.order.choose(read, wanted)
    if (replica < 0) return false
    const needsValue =
      !read.isStampOnly && !holdsReplica(read) && core.pending === 0 && core.voted === 0
    const mode = needsValue || !this.asksForVotes ? ReadMode.value : ReadMode.stamp
    invariant(!core.isPending(replica), 'a replica is asked once at a time')
    const peer = view.peers[read.members[replica]!]!
    // The link to a replica that hangs can fill up while the replica still counts as live.
    if (!sendRead(peer, read, mode)) return this.askRemote(read, wanted & ~(1 << replica))
    core.asked(replica)
    return true
  }

  private watchHedge(read: ReadOperation): void {
    const { options, ports, watch } = this.shared
    const isImmediate = ports.buggify?.('read.hedge-at-once') === true
    const usualMs = slowestAsked(read)
    if ((read.core.pending & read.remote) !== 0) read.distanceMs = usualMs
    const delayMs = isImmediate ? 0 : hedgeDelay(usualMs, options)
    watch.call(this.shared, read, Math.min(ports.time.nowMs + delayMs, read.deadlineMs))
  }

  perform(read: ReadOperation, step: ReadStep): void {
    if (step === ReadStep.wait) this.completeOwnVote(read)
    else if (step === ReadStep.askMore) this.askMore(read)
    else if (read.isStampOnly) this.reportStamp(read)
    else if (step === ReadStep.answer) this.answer(read)
    else if (step === ReadStep.fetch) this.fetch(read)
    else if (step === ReadStep.repair) this.repairs.begin(read)
    else this.repairs.askUntilPossible(read)
  }

  private reportStamp(read: ReadOperation): void {
    const { core, requester, row, level } = read
    const stamp = needsNext(row, level, core.voted) ? undefined : core.copyWinningStamp()
    this.end(read)
    requester.onNewestStamp!(stamp)
  }

  /** Takes this node's own vote, if it is the last one missing. */
  private completeOwnVote(read: ReadOperation): void {
    const { core, quorum } = read
    if (!core.isVoting || !quorum.present.isMet(core.voted | OWN_REPLICA)) return
    if (holdsReplica(read) && core.isUnasked(0)) this.askSelf(read)
  }

  private askMore(read: ReadOperation): void {
    if (this.askUntilPossible(read)) this.completeOwnVote(read)
  }

  /**
   * Asks other replicas until the votes received and expected, including this node's own, are
   * enough for the consistency level.
   * @returns whether there are enough. If not, the read has been given up.
   */
  private askUntilPossible(read: ReadOperation): boolean {
    const { core, quorum } = read
    const ownVote = holdsReplica(read) && core.isUnasked(0) ? OWN_REPLICA : 0
    const { present } = quorum
    while (!present.isMet(core.voted | core.pending | ownVote)) {
      if (this.askRemote(read, present.lacking(core.voted | core.pending | ownVote))) continue
      this.giveUp(read, 'CASSIO_UNAVAILABLE')
      return false
    }
    return true
  }

  private fetch(read: ReadOperation): void {
    const { core, view, members } = read
    this.nextSequence(read)
    members.forEach((member, replica) => {
      if (!core.wantsCell(replica) || member === view.ownIndex) return
      const peer = view.peers[member]
      if (peer !== undefined && sendRead(peer, read, ReadMode.value)) core.asked(replica)
    })
    if (core.pending === 0) this.giveUp(read, 'CASSIO_UNAVAILABLE')
  }

  /** Gives the read a new sequence number, so that answers to earlier requests are ignored. */
  nextSequence(read: ReadOperation): void {
    read.sequence = this.shared.operations.nextSequence()
  }

  private answer(read: ReadOperation): void {
    const { core, requester } = read
    invariant(
      read.quorum.present.isMet(core.voted) || core.isRepairing,
      'an answer has the votes of its level',
    )
    const cell = core.winningCell
    if (cell === undefined && core.winner >= 0 && requester.readsRemovals === true) {
      // Votes suffice to answer that a key is deleted, but this requester needs the tombstone.
      this.perform(read, core.resolve())
      return
    }
    if (core.winner < 0 && needsNext(read.row, read.level, core.voted)) {
      core.beginConfirming()
      const onUnconfirmed = () => this.giveUp(read, 'CASSIO_UNAVAILABLE')
      this.shared.confirmNext(read, () => this.finish(read), onUnconfirmed)
    } else if (read.level === ConsistencyLevel.ALL && this.mayMissHintedWrite(read)) {
      this.repeatAfterHints(read)
    } else this.finish(read)
  }

  /** Whether the read has found the cell of a round that changed nothing: see `HintedWrites`. */
  private mayMissHintedWrite({ core, hasAwaitedHints }: ReadOperation): boolean {
    const cell = core.winningCell
    return !hasAwaitedHints && cell !== undefined && isUnchangedCell(cell, core.winningCellAt)
  }

  private repeatAfterHints(read: ReadOperation): void {
    read.core.release()
    this.nextSequence(read)
    const { serial, sequence } = read
    const isCurrent = () => read.serial === serial && read.sequence === sequence
    this.shared.serial!.awaitHints(read.copyKey(), read.deadlineMs).then(
      () => {
        if (!isCurrent()) return
        read.hasAwaitedHints = true
        this.start(read)
      },
      (error: CassioError) => isCurrent() && this.fail(read, error),
    )
  }

  private finish(read: ReadOperation): void {
    const { core, requester, token, deadlineMs, level, row, startedMs, distanceMs } = read
    const cell = core.winningCell
    const at = cell === undefined ? 0 : core.winningCellAt
    if (requester.onVoted !== undefined && !hasLock(cell, at)) {
      const isInOrder = requester.partner !== undefined && this.order.onEnded(read)
      requester.onVoted(token, core.winningStamps, core.winningStampAt, isInOrder)
    }
    this.shared.judge(read, Outcome.ok)
    this.end(read)
    const passesLocks = mayPassLocks(row, level)
    this.deliver(requester, token, cell, at, deadlineMs, startedMs, level, passesLocks, distanceMs)
  }

  /** @param passesLocks The read need not wait for a transaction's lock: see `mayPassLocks`. */
  private deliver(
    requester: Requester,
    token: number,
    cell: Buffer | undefined,
    at: number,
    deadlineMs: number,
    startedMs: number,
    level: ConsistencyCode,
    passesLocks: boolean,
    distanceMs = 0,
  ): void {
    const { shared } = this
    const isOfSerial = cell !== undefined && isSerial(cell, at)
    if (isOfSerial && isLocked(cell, at) && !passesLocks) {
      invariant(shared.serial !== undefined, 'a locked key is read atomically')
      shared.counters.serialReads += 1
      const key = Buffer.from(cellKey(cell, at))
      const asker = shared.timed({ requester, verb: Verb.read, level, startedMs }, key)
      readAsSerial(shared.serial!, key, asker, token, deadlineMs, level)
      return
    }
    shared.note(requester, Verb.read, level, Outcome.ok, startedMs, distanceMs)
    if (cell === undefined || this.isHidden(requester, cell, at)) {
      requester.onNotFound(token)
    } else if (isOfSerial && (requester.readsRecords !== true || isLocked(cell, at))) {
      const plain = withoutRecord(cell, at)
      if (this.isHidden(requester, plain, 0)) requester.onNotFound(token)
      else requester.onFound(token, plain, 0)
    } else requester.onFound(token, cell, at)
  }

  private isHidden(requester: Requester, cell: Buffer, at: number): boolean {
    return (isTombstone(cell, at) || this.isExpired(cell, at)) && requester.readsRemovals !== true
  }

  /** Reads the clock anew for each cell with an expiry, because a disk read may take any time. */
  private isExpired(cell: Buffer, at: number): boolean {
    const expires = (cellFlags(cell, at) & CellFlag.expires) !== 0
    return expires && isExpired(cell, at, this.shared.ports.clock.wallMs())
  }

  giveUp(read: ReadOperation, code: 'CASSIO_TIMEOUT' | 'CASSIO_UNAVAILABLE'): void {
    const { core, view, members, required } = read
    if (core.isOutdated && code === 'CASSIO_UNAVAILABLE') {
      // The read starts again when the newer map arrives.
      this.shared.awaitMap()
      this.shared.watch(read, read.deadlineMs)
      return
    }
    if (core.isConfirming) {
      this.fail(read, unconfirmed(code, read))
      return
    }
    const isLate = code === 'CASSIO_TIMEOUT'
    if (core.isOverloaded && !isLate) {
      this.shared.counters.overloads += 1
      const message = 'the replicas of the key get more reads than they can serve'
      this.fail(read, new CassioError('CASSIO_OVERLOADED', message, { applied: 'none' }))
      return
    }
    const counted = read.quorum.joint.replicas
    const causes = members.flatMap((member, replica) => {
      const mayAnswer = view.isLive(member) && core.mayAnswer(replica, isLate)
      const hasFailed = !core.hasAnswered(replica) && !mayAnswer && isIn(counted, replica)
      return hasFailed ? [replicaCause(view, member, undefined)] : []
    })
    // The refusal is not among the causes, or clients would not wait for a replica that is down.
    const refusal = core.isRepairRefused ? core.repairRefusal : undefined
    const why = refusal === undefined ? '' : `; ${refusal.node} cannot store it: ${refusal.message}`
    const advice = refusal && causes.length === 0 && { advice: ERROR_CODES[refusal.code] }
    const what = core.isRepairing ? `hold the newest version${why}` : 'answered the read'
    const cause = core.isExpired ? 'CASSIO_TIMEOUT' : code
    this.fail(read, shortfall(cause, what, core.received, required, { causes, ...advice }))
  }

  private fail(read: ReadOperation, error: CassioError): void {
    this.release(read)
    this.shared.fail(read, error)
  }

  private end(read: ReadOperation): void {
    this.release(read)
    this.shared.end(read)
  }

  private release(read: ReadOperation): void {
    read.core.release()
    const { shared } = this
    if (shared.background > 0 && read.requester.isBackground === true) shared.background -= 1
  }
}

function hasLock(cell: Buffer | undefined, at: number): boolean {
  return cell !== undefined && isSerial(cell, at) && isLocked(cell, at)
}
