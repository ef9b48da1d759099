import { partitionOfKeyAt } from '@cassiopeia/placement'
import {
  type CallToken,
  type CassioError,
  CELL_HEADER_BYTES,
  CELL_STAMP_AT,
  cellFault,
  cellKeyLength,
  cellSize,
  copyBytes,
  invariant,
  isRefusal,
  KEY_BYTES_MAX,
  type KeyHash,
  keyHash,
  MessageType,
  type Offset,
  type Partition,
  ReadMode,
  ReplicaAnswer,
  ReplicaOutcome,
  ReplicaRequest,
  readUint32,
  reconcile,
  STAMP_BYTES,
  sha256Of,
  VOTE_BYTES,
  WriteMode,
  writeUint32,
  writeVote,
} from '@cassiopeia/protocol'
import type { CellStore, ReadSink, WriteSink } from '@cassiopeia/storage'
import type { Stamper } from '../../base/clock/stamper'
import type { Counters } from '../../base/common/counters'
import type { Link } from '../../base/transport/link'
import type { LoopTime } from '../../base/transport/loop-time'
import type { ClusterView } from '../../cluster/topology/cluster-view'
import type { LocalReplica } from './local-replica'
import { readRefusal, UNDISPUTED, writeRefusal, writtenOutcome } from './outcomes'
import { readOrShed } from './read-or-shed'
import { PARTITION_BYTES } from './replica-channel'
import { decodeCells, decodeSlice } from './slice-format'
import { readSlice, type SliceLimits, type SliceSink, sliceLimitsOf } from './slice-reader'
import { placeCells, storeMutation } from './store-mutation'

/**
 * Serves WRITE and READ requests of other nodes from this node's store. This is the hot path of
 * every replica. Until the disk has answered, a request's state is kept in arrays, at an index
 * called its *token*, so that a request needs no object, closure or promise. MUTATE and SLICE
 * requests, which write and read several cells, pass the same checks.
 */
export class ReplicaService implements WriteSink, ReadSink {
  private view: ClusterView | undefined
  /** Requests that wait until this node has their coordinator's newer cluster map. */
  private readonly early = new EarlyRequests()
  /** Set while the requests in `early` are refused, because their map has not arrived in time. */
  private hasGivenUp = false
  private isCatchingUp = false
  private readonly links: (Link | undefined)[] = []
  private readonly slots: number[] = []
  private readonly sequences: number[] = []
  private readonly modes: number[] = []
  private readonly free: number[] = []

  constructor(
    private readonly store: CellStore,
    private readonly local: LocalReplica,
    private readonly stamper: Stamper,
    private readonly counters: Counters,
    private readonly time: LoopTime,
    /** Resolves when this node's cluster map has at least this epoch, or after a timeout. */
    private readonly catchUp: (epoch: number) => Promise<void>,
    private readonly sliceLimits: SliceLimits = sliceLimitsOf({}),
  ) {}

  setView(view: ClusterView): void {
    this.view = view
    this.early.release()
  }

  /** WRITE: passes the cell to the store. The answer tells whether the store has a newer one. */
  onWriteRequest(link: Link, buffer: Buffer, from: number, to: number): void {
    const cellAt = from + ReplicaRequest.rest
    if (to - cellAt < 0 || cellFault(buffer, cellAt, to) !== undefined) {
      this.refuse(link, MessageType.WRITE_ACK, buffer, from, to, ReplicaOutcome.invalid)
      return
    }
    const keyAt = cellAt + CELL_HEADER_BYTES
    const keyTo = keyAt + cellKeyLength(buffer, cellAt)
    const hash = keyHash(buffer, keyAt, keyTo)
    const partition = this.partitionOf(buffer, keyAt, keyTo, hash)
    const refusal = this.refusalOf(buffer, from, partition, true)
    if (refusal !== undefined) {
      if (this.holdsEarly(link, buffer, from, to, this.onWriteRequest)) return
      this.refuse(link, MessageType.WRITE_ACK, buffer, from, to, refusal)
    } else if (this.stamper.isTooFarAhead(buffer, cellAt + CELL_STAMP_AT, this.time.wallMs)) {
      this.refuse(link, MessageType.WRITE_ACK, buffer, from, to, ReplicaOutcome.stampAhead)
    } else {
      this.stamper.observe(buffer, cellAt + CELL_STAMP_AT)
      const token = this.remember(link, buffer, from, 0)
      const mode = buffer[from + ReplicaRequest.mode] as WriteMode
      const sink = link.traces?.spanOfReplica(this.sequences[token]!)?.committing(this) ?? this
      const outcome = this.local.write(mode, buffer, cellAt, partition, hash, sink, token)
      if (outcome === ReplicaOutcome.promised && mode === WriteMode.hint) {
        this.answerKeptOutHint(token, buffer, cellAt, partition, hash)
      } else if (outcome !== undefined) this.answerUnwritten(token, partition, outcome)
    }
  }

  onReadRequest(link: Link, buffer: Buffer, from: number, to: number): void {
    const keyAt = from + ReplicaRequest.rest
    if (to <= keyAt || to - keyAt > KEY_BYTES_MAX) {
      this.refuse(link, MessageType.READ_ACK, buffer, from, to, ReplicaOutcome.invalid)
      return
    }
    const hash = keyHash(buffer, keyAt, to)
    const partition = this.partitionOf(buffer, keyAt, to, hash)
    const refusal = this.refusalOf(buffer, from, partition, false)
    if (refusal !== undefined) {
      if (this.holdsEarly(link, buffer, from, to, this.onReadRequest)) return
      this.refuse(link, MessageType.READ_ACK, buffer, from, to, refusal)
      return
    }
    const token = this.remember(link, buffer, from, buffer[from + ReplicaRequest.mode]!)
    const sink = link.traces?.spanOfReplica(this.sequences[token]!)?.reading(this) ?? this
    readOrShed(this.store, buffer, keyAt, to, partition, hash, sink, token)
  }

  /** Serves MUTATE. The link does not reuse the buffer of this message, so cells are not copied. */
  onMutateRequest(link: Link, buffer: Buffer, from: number, to: number): void {
    const partitionAt = from + ReplicaRequest.rest
    const cells = decodeCells(buffer, partitionAt + PARTITION_BYTES, to)
    if (
      cells === undefined ||
      cells.length === 0 ||
      !this.exists(readUint32(buffer, partitionAt))
    ) {
      this.refuse(link, MessageType.WRITE_ACK, buffer, from, to, ReplicaOutcome.invalid)
      return
    }
    const partition = readUint32(buffer, partitionAt)
    const mode = buffer[from + ReplicaRequest.mode] as WriteMode
    const isRetired = mode === WriteMode.write && this.local.retiredTables.areWrittenBy(cells)
    const refusal = isRetired
      ? ReplicaOutcome.staleMap
      : this.refusalOf(buffer, from, partition, true)
    if (refusal !== undefined && this.holdsEarly(link, buffer, from, to, this.onMutateRequest))
      return
    const placed = refusal ?? placeCells(cells, partition, this.view!.table.partitionBits)
    if (typeof placed !== 'object') {
      this.refuse(link, MessageType.WRITE_ACK, buffer, from, to, placed ?? ReplicaOutcome.invalid)
      return
    }
    const token = this.remember(link, buffer, from, 0)
    const answer = (outcome: ReplicaOutcome) => {
      if (isRefusal(outcome)) this.counters.refusals += 1
      this.answer(token, MessageType.WRITE_ACK, outcome, 0)
    }
    const { store, local, stamper } = this
    const outcome = storeMutation({ store, local, stamper }, mode, placed, answer)
    if (outcome !== undefined) answer(outcome)
  }

  /** Serves SLICE. The link does not reuse the buffer of this message, so keys are not copied. */
  onSliceRequest(link: Link, buffer: Buffer, from: number, to: number): void {
    const slice = decodeSlice(buffer, from + ReplicaRequest.rest, to)
    if (slice === undefined || !this.exists(slice.partition)) {
      this.refuse(link, MessageType.READ_ACK, buffer, from, to, ReplicaOutcome.invalid)
      return
    }
    const refusal = this.refusalOf(buffer, from, slice.partition, false)
    if (refusal !== undefined) {
      if (this.holdsEarly(link, buffer, from, to, this.onSliceRequest)) return
      this.refuse(link, MessageType.READ_ACK, buffer, from, to, refusal)
      return
    }
    const token = this.remember(link, buffer, from, buffer[from + ReplicaRequest.mode]!)
    const sink: SliceSink = {
      onSlice: (cells) => {
        // If the partition has moved during the reads, its cells may have been dropped.
        const late = this.local.retiredTables.areReadBy(slice)
          ? ReplicaOutcome.staleMap
          : this.refusalOf(buffer, from, slice.partition, false)
        if (late === undefined) this.answerSlice(token, cells)
        else this.answer(token, MessageType.READ_ACK, late, 0)
      },
      onSliceFailed: (error) => this.onReadFailed(token, error),
    }
    const fits = slice.bytesMax === undefined || slice.bytesMax <= link.messageBytesMax
    const sized = fits ? slice : { ...slice, bytesMax: link.messageBytesMax }
    readSlice(this.store, sized, this.sliceLimits.bytesMax, sink, this.local.readFiltered)
  }

  private answerSlice(token: CallToken, cells: Buffer): void {
    const link = this.links[token]!
    const isHash =
      this.modes[token] === ReadMode.stamp && cells.length > this.sliceLimits.unhashedBytesMax
    const body = isHash ? sha256Of(cells) : cells
    if (!isHash && !link.hasBudgetFor(body.length)) {
      this.counters.refusals += 1
      this.answer(token, MessageType.READ_ACK, ReplicaOutcome.overloaded, 0)
      return
    }
    const outcome = isHash ? ReplicaOutcome.vote : ReplicaOutcome.cell
    const to = this.answer(token, MessageType.READ_ACK, outcome, body.length)
    if (to >= 0) link.writer.buffer.set(body, to)
  }

  onWritten(
    token: CallToken,
    newest: Buffer | undefined,
    newestAt: Offset,
    isDisputed = true,
  ): void {
    const bytes = newest === undefined ? 0 : STAMP_BYTES + Number(!isDisputed)
    const link = this.links[token]!
    const at = this.answer(token, MessageType.WRITE_ACK, writtenOutcome(newest, newestAt), bytes)
    if (at < 0 || newest === undefined) return
    const stampAt = newestAt + CELL_STAMP_AT
    newest.copy(link.writer.buffer, at, stampAt, stampAt + STAMP_BYTES)
    if (!isDisputed) link.writer.buffer[at + STAMP_BYTES] = UNDISPUTED
  }

  onWriteFailed(token: CallToken, error: CassioError): void {
    this.counters.refusals += 1
    this.answer(token, MessageType.WRITE_ACK, writeRefusal(error), 0)
  }

  onRead(token: CallToken, cell: Buffer | undefined, at: Offset): void {
    const link = this.links[token]!
    if (cell === undefined) {
      this.answer(token, MessageType.READ_ACK, ReplicaOutcome.none, 0)
    } else if (this.modes[token] === ReadMode.stamp) {
      const to = this.answer(token, MessageType.READ_ACK, ReplicaOutcome.vote, VOTE_BYTES)
      if (to >= 0) writeVote(link.writer.buffer, to, cell, at)
    } else {
      const size = cellSize(cell, at)
      if (!link.hasBudgetFor(size)) {
        this.counters.refusals += 1
        this.answer(token, MessageType.READ_ACK, ReplicaOutcome.overloaded, 0)
        return
      }
      const to = this.answer(token, MessageType.READ_ACK, ReplicaOutcome.cell, size)
      if (to >= 0) copyBytes(cell, at, at + size, link.writer.buffer, to)
    }
  }

  onReadFailed(token: CallToken, error: CassioError): void {
    this.counters.refusals += 1
    this.answer(token, MessageType.READ_ACK, readRefusal(error), 0)
  }

  /**
   * Answers a write that was not passed to the store. If the repair cutoff or a Paxos promise has
   * refused the cell, the answer contains the stamp that a retry must exceed.
   */
  private answerUnwritten(token: CallToken, partition: Partition, outcome: ReplicaOutcome): void {
    const carriesStamp =
      outcome === ReplicaOutcome.belowRepairCutoff || outcome === ReplicaOutcome.promised
    const link = this.links[token]!
    const at = this.answer(token, MessageType.WRITE_ACK, outcome, carriesStamp ? STAMP_BYTES : 0)
    if (carriesStamp && at >= 0) this.local.writeLimit(outcome, partition, link.writer.buffer, at)
  }

  /**
   * Answers a hint that a Paxos promise has refused. If the store has a newer version of the key,
   * the hint would change nothing, and the answer is `dominated`. Otherwise the sender must repeat
   * the hint. Without this rule, the hints of a key with continuous atomic operations would be
   * refused for ever, and would block the hints of all other keys.
   */
  private answerKeptOutHint(
    token: CallToken,
    buffer: Buffer,
    cellAt: Offset,
    partition: Partition,
    hash: KeyHash,
  ): void {
    const outcome = ReplicaOutcome.promised
    const limit = Buffer.alloc(STAMP_BYTES)
    this.local.writeLimit(outcome, partition, limit, 0)
    // The link reuses the buffer.
    const hint = Buffer.from(buffer.subarray(cellAt, cellAt + cellSize(buffer, cellAt)))
    const sink: ReadSink = {
      onRead: (_, newest, at) => {
        const isNewer = newest !== undefined && reconcile(newest, at, hint, 0) >= 0
        if (isNewer && !this.local.weakGuard?.rescuesHint(hint, partition, newest, at)) {
          this.onWritten(token, newest, at)
          return
        }
        const link = this.links[token]!
        const to = this.answer(token, MessageType.WRITE_ACK, outcome, STAMP_BYTES)
        if (to >= 0) limit.copy(link.writer.buffer, to)
      },
      onReadFailed: (_, error) => this.onWriteFailed(token, error),
    }
    const keyAt = cellAt + CELL_HEADER_BYTES
    const keyTo = keyAt + cellKeyLength(buffer, cellAt)
    this.store.read(buffer, keyAt, keyTo, partition, hash, sink, 0)
  }

  /**
   * Queues a request in `early` if its coordinator has a newer cluster map than this node.
   * @returns whether the request was queued.
   */
  private holdsEarly(
    link: Link,
    buffer: Buffer,
    from: number,
    to: number,
    serve: (link: Link, buffer: Buffer, from: number, to: number) => void,
  ): boolean {
    const version = readUint32(buffer, from + ReplicaRequest.version)
    if (this.hasGivenUp || version <= (this.view?.map.epoch ?? 0)) return false
    if (!this.early.hold(link, buffer, from, to, serve.bind(this))) return false
    if (!this.isCatchingUp) void this.getMap(version)
    return true
  }

  private async getMap(version: number): Promise<void> {
    invariant(!this.hasGivenUp, 'no request is held while the held ones are refused')
    this.isCatchingUp = true
    await this.catchUp(version)
    this.isCatchingUp = false
    this.hasGivenUp = true
    this.early.release()
    this.hasGivenUp = false
  }

  /** Returns -1 while there is no cluster map. */
  private partitionOf(bytes: Buffer, from: number, to: number, hash: KeyHash): Partition {
    const { view } = this
    return view === undefined
      ? -1
      : partitionOfKeyAt(bytes, from, to, hash, view.table.partitionBits)
  }

  /** Whether a partition that a request names can exist, perhaps only in a later cluster map. */
  private exists(partition: Partition): boolean {
    return this.view === undefined || partition < this.local.cutoffs.partitionsMax
  }

  private refusalOf(
    buffer: Buffer,
    from: number,
    partition: Partition,
    isWrite: boolean,
  ): ReplicaOutcome | undefined {
    const { view } = this
    if (view === undefined) return ReplicaOutcome.staleMap
    const { version, readReplicas, move } = view.rowOf(partition)
    if (readUint32(buffer, from + ReplicaRequest.version) !== version)
      return ReplicaOutcome.staleMap
    const { ownIndex } = view
    const isHeldHere = readReplicas[0] === ownIndex || (isWrite && move?.joiner === ownIndex)
    if (!isHeldHere) return ReplicaOutcome.invalid
    if (!(this.time.nowMs <= buffer.readDoubleBE(from + ReplicaRequest.deadline))) {
      this.counters.expired += 1
      return ReplicaOutcome.expired
    }
    return undefined
  }

  private remember(link: Link, buffer: Buffer, from: number, mode: number): number {
    const token = this.free.pop() ?? this.links.length
    invariant(this.links[token] === undefined, 'a token stands for one request')
    this.links[token] = link
    this.slots[token] = readUint32(buffer, from + ReplicaRequest.slot)
    this.sequences[token] = readUint32(buffer, from + ReplicaRequest.sequence)
    this.modes[token] = mode
    return token
  }

  /** Begins an answer. @returns the offset for its `bytes` of payload; -1 if the link is closed. */
  private answer(token: CallToken, type: number, outcome: ReplicaOutcome, bytes: number): number {
    const link = this.links[token]
    invariant(link !== undefined, 'a request is answered once')
    this.links[token] = undefined
    this.free.push(token)
    if (link.closed) return -1
    return writeAnswer(link, type, this.slots[token]!, this.sequences[token]!, outcome, bytes)
  }

  private refuse(
    link: Link,
    type: number,
    request: Buffer,
    from: number,
    to: number,
    outcome: ReplicaOutcome,
  ): void {
    this.counters.refusals += 1
    if (to - from < ReplicaRequest.version) return
    const slot = readUint32(request, from + ReplicaRequest.slot)
    const sequence = readUint32(request, from + ReplicaRequest.sequence)
    writeAnswer(link, type, slot, sequence, outcome, 0)
  }
}

function writeAnswer(
  link: Link,
  type: number,
  slot: number,
  sequence: number,
  outcome: ReplicaOutcome,
  bytes: number,
): number {
  const at = link.begin(type, ReplicaAnswer.rest + bytes)
  const { buffer } = link.writer
  writeUint32(buffer, at + ReplicaAnswer.slot, slot)
  writeUint32(buffer, at + ReplicaAnswer.sequence, sequence)
  buffer[at + ReplicaAnswer.outcome] = outcome
  return at + ReplicaAnswer.rest
}

/** `EarlyRequests` holds at most this many requests and bytes. Further ones are refused. */
const REQUESTS_MAX = 4_096
const BYTES_MAX = 4 * 1024 * 1024

type Serve = (link: Link, buffer: Buffer, from: number, to: number) => void

/**
 * Holds requests of coordinators that have a newer cluster map than this node. Nodes receive a new
 * map within some milliseconds of each other. So that requests do not fail in that gap, a held
 * request is served once this node has the map too, unless the request's deadline has passed.
 */
class EarlyRequests {
  private held: { readonly link: Link; readonly request: Buffer; readonly serve: Serve }[] = []
  private bytes = 0

  /** @returns false if the limits are reached. */
  hold(link: Link, buffer: Buffer, from: number, to: number, serve: Serve): boolean {
    if (this.held.length >= REQUESTS_MAX || this.bytes + to - from > BYTES_MAX) return false
    // The link reuses the buffer.
    this.held.push({ link, request: Buffer.from(buffer.subarray(from, to)), serve })
    this.bytes += to - from
    return true
  }

  /** Serves the requests in the order of their arrival. Those of closed links are dropped. */
  release(): void {
    const { held } = this
    invariant(held.length <= REQUESTS_MAX && this.bytes <= BYTES_MAX, 'held requests are bounded')
    this.held = []
    this.bytes = 0
    for (const { link, request, serve } of held) {
      if (!link.closed) serve(link, request, 0, request.length)
    }
  }
}
