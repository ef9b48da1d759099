import {
  CassioError,
  copyBytes,
  MessageType,
  ReplicaAnswer,
  ReplicaOutcome,
  ReplicaRequest,
  readUint32,
  WriteMode,
  writeUint32,
} from '@cassiopeia/protocol'
import type { Link } from '../../base/transport/link'
import type { LoopTime } from '../../base/transport/loop-time'
import type { ClusterView } from '../../cluster/topology/cluster-view'
import { HINT_MS, REMOTE_WRITE_MS } from './relay-channel'
import { readTrailer, SEAT_BYTES, trailerBytes } from './relay-format'
import { sendBody } from './replica-channel'
import type { ReplicaService } from './replica-service'

/** The `ReplicaCall.slot` of all forwarded requests. Operations use lower slots, hints higher. */
const FORWARD_SLOT = 2 ** 30
/** The most forwarded requests without an answer. Further ones are answered as `lost`. */
const FORWARDS_MAX = 65_536
/** How often to drop the forwarded requests whose coordinators no longer wait. */
const SWEEP_INTERVAL_MS = 1_000

/** A forwarded request, and where its answer goes. */
interface Forward {
  readonly link: Link
  readonly slot: number
  readonly sequence: number
  readonly seat: number
  readonly untilMs: number
}

/**
 * Passes on writes from other datacenters, so that each write crosses the long link only once:
 *
 * 1. The coordinator sends a RELAY message to one replica here, the receiver. The message has the
 *    write, and the seats (member numbers) of the other replicas in this datacenter.
 * 2. The receiver forwards the write to each of them, and then serves it like any other write. The
 *    receiver's own answer is an ordinary WRITE_ACK.
 * 3. The receiver passes back each other replica's answer as a RELAY_ACK, with that replica's seat.
 *    If the receiver cannot reach a replica, or the connection breaks, the outcome is `lost`.
 *
 * The receiver decides nothing and keeps nothing durable: each replica checks the partition's
 * version itself, and the coordinator keeps the hints. So the receiver may die at any point.
 *
 * Rejected: one answer for the whole datacenter. It would wait for the slowest replica there.
 */
export class WriteRelay {
  private view: ClusterView | undefined
  /** By the sequence number of the forwarded request. */
  private readonly forwards = new Map<number, Forward>()
  private lastSequence = 0
  private sweptMs = 0

  constructor(
    private readonly replica: Pick<ReplicaService, 'onWriteRequest' | 'onMutateRequest'>,
    private readonly time: LoopTime,
  ) {}

  setView(view: ClusterView): void {
    this.view = view
  }

  /** Handles RELAY. The link does not reuse the buffer of this message. */
  onRequest(link: Link, buffer: Buffer, from: number, to: number): void {
    const trailer = readTrailer(buffer, from, to)
    if (trailer === undefined) {
      link.reject(new CassioError('CASSIO_PROTOCOL', 'a relayed write is malformed'))
      return
    }
    const { type, seats } = trailer
    const request = buffer.subarray(from, to - trailerBytes(seats.length))
    this.sweep()
    for (const seat of seats) this.forward(link, type, request, seat)
    if (type === MessageType.WRITE) this.replica.onWriteRequest(link, request, 0, request.length)
    else this.replica.onMutateRequest(link, request, 0, request.length)
  }

  /** Handles a WRITE_ACK from the peer at `seat` that belongs to none of this node's operations. */
  onWriteAck(seat: number, buffer: Buffer, from: number, to: number): void {
    if (to - from < ReplicaAnswer.rest) return
    if (readUint32(buffer, from + ReplicaAnswer.slot) !== FORWARD_SLOT) return
    const sequence = readUint32(buffer, from + ReplicaAnswer.sequence)
    const forward = this.forwards.get(sequence)
    if (forward?.seat !== seat) return
    this.forwards.delete(sequence)
    answer(forward, buffer, from + ReplicaAnswer.outcome, to)
  }

  onPeerLost(seat: number): void {
    for (const [sequence, forward] of this.forwards) {
      if (forward.seat !== seat) continue
      this.forwards.delete(sequence)
      answer(forward, LOST, 0, LOST.length)
    }
  }

  private forward(link: Link, type: number, request: Buffer, seat: number): void {
    const slot = readUint32(request, ReplicaRequest.slot)
    const isHint = request[ReplicaRequest.mode] === WriteMode.hint
    const untilMs = this.time.nowMs + (isHint ? HINT_MS : REMOTE_WRITE_MS)
    const sequence = readUint32(request, ReplicaRequest.sequence)
    const forward = { link, slot, sequence, seat, untilMs }
    this.lastSequence = (this.lastSequence + 1) >>> 0
    const call = {
      slot: FORWARD_SLOT,
      sequence: this.lastSequence,
      row: { version: readUint32(request, ReplicaRequest.version) },
      deadlineMs: Math.min(request.readDoubleBE(ReplicaRequest.deadline), untilMs),
    }
    const { rest, mode } = ReplicaRequest
    const write = (target: Buffer, at: number) =>
      copyBytes(request, rest, request.length, target, at)
    const peer = this.view?.peers[seat]
    const isSent =
      peer !== undefined &&
      this.forwards.size < FORWARDS_MAX &&
      sendBody(peer, type, call, request[mode]!, request.length - rest, write)
    if (isSent) this.forwards.set(call.sequence, forward)
    else answer(forward, LOST, 0, LOST.length)
  }

  private sweep(): void {
    const { nowMs } = this.time
    if (nowMs < this.sweptMs + SWEEP_INTERVAL_MS) return
    this.sweptMs = nowMs
    for (const [sequence, { untilMs }] of this.forwards) {
      if (untilMs <= nowMs) this.forwards.delete(sequence)
    }
  }
}

const LOST = Buffer.of(ReplicaOutcome.lost)

/** Sends RELAY_ACK. @param source Contains the outcome and what follows it. */
function answer(forward: Forward, source: Buffer, from: number, to: number): void {
  const { link, slot, sequence, seat } = forward
  if (link.closed) return
  const seatAt = link.begin(MessageType.RELAY_ACK, SEAT_BYTES + ReplicaAnswer.outcome + to - from)
  const { buffer } = link.writer
  const at = buffer.writeUInt16BE(seat, seatAt)
  writeUint32(buffer, at + ReplicaAnswer.slot, slot)
  writeUint32(buffer, at + ReplicaAnswer.sequence, sequence)
  copyBytes(source, from, to, buffer, at + ReplicaAnswer.outcome)
}
