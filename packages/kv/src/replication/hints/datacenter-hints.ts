import { cellSize, ReplicaOutcome, totalLength, WriteMode } from '@cassiopeia/protocol'
import type { LoopTime } from '../../base/transport/loop-time'
import type { ClusterView } from '../../cluster/topology/cluster-view'
import { remoteReplicasOf, seatsAmong } from '../../cluster/topology/row-levels'
import { chooseReceiver, HINT_MS, REMOTE_WRITE_MS, sendThrough } from '../replica/relay-channel'
import { cellBody, mutationBody, type ReplicaCall } from '../replica/replica-channel'
import { isSettling } from './hint-replay'
import type { Hints } from './hints'

interface SentHint {
  readonly cells: readonly Buffer[]
  readonly partition: number
  /** The replica that relays the hint within its datacenter. */
  readonly receiver: number
  readonly sentMs: number
  /** The seats (members' numbers in the cluster map) of the replicas that have not answered. */
  readonly pending: Set<number>
  /** The seats of the replicas that were not live, or whose answer calls for a retry. */
  readonly missed: number[]
  /** A final outcome (the hint need not be sent again), once some replica has reported one. */
  settled: ReplicaOutcome | undefined
}

export interface DatacenterHintsParts {
  readonly hints: Pick<Hints, 'keep' | 'onAnswer'>
  readonly time: LoopTime
  /** Whether a hint of this size may be sent to this member now. */
  admits(seat: number, bytes: number): boolean
  /** Returns the header of the request that carries the hint with this token. */
  callOf(token: number, partition: number): ReplicaCall
}

/**
 * Replays the hints that are stored once for a whole remote datacenter. One copy of a hint is sent,
 * and is relayed to the current replicas of its partition there. When all have answered, there are
 * two cases. If no replica has taken the hint, it is retried. Otherwise each replica that missed it
 * gets its own hint, so that one replica that is down does not hold up its datacenter.
 */
export class DatacenterHints {
  /** By token, the oldest first. `HintReplay` limits how many hints are in flight. */
  private readonly sent = new Map<number, SentHint>()
  private sweptMs = 0

  constructor(private readonly parts: DatacenterHintsParts) {}

  /** See `HintOwner.sendHint`. */
  send(
    view: ClusterView,
    datacenter: string,
    token: number,
    source: Buffer,
    at: number,
    partition: number,
    rest: readonly Buffer[],
  ): boolean {
    const { hints, time, admits, callOf } = this.parts
    const row = view.rowOf(partition)
    const replicas = remoteReplicasOf(view, row).byDatacenter.get(datacenter) ?? 0
    const live = view.liveAmong(row.targets)
    const seats = seatsAmong(row, replicas & live)
    const missed = seatsAmong(row, replicas & ~live)
    const views = [source.subarray(at, at + cellSize(source, at)), ...rest]
    if (seats.length === 0) {
      keepFor(view, hints, missed, partition, views)
      hints.onAnswer(token, ReplicaOutcome.invalid)
      return true
    }
    const receiver = chooseReceiver(seats, partition)
    if (!admits(receiver, totalLength(views))) return false
    const cells = views.map((each) => Buffer.from(each))
    const body =
      rest.length === 0
        ? cellBody(WriteMode.hint, cells[0]!)
        : mutationBody(WriteMode.hint, partition, cells)
    if (!sendThrough(view, receiver, seats, callOf(token, partition), body)) return false
    this.sweep()
    const pending = new Set(seats)
    const sentMs = time.nowMs
    this.sent.set(token, {
      cells,
      partition,
      receiver,
      sentMs,
      pending,
      missed,
      settled: undefined,
    })
    return true
  }

  /** Handles a replica's answer. @returns false if no hint of this class has the token. */
  onAnswer(view: ClusterView, seat: number, token: number, outcome: ReplicaOutcome): boolean {
    const hint = this.sent.get(token)
    if (hint === undefined) return false
    if (!hint.pending.delete(seat)) return true
    if (isSettling(outcome))
      hint.settled = Math.min(outcome, hint.settled ?? outcome) as ReplicaOutcome
    else hint.missed.push(seat)
    if (hint.pending.size > 0) return true
    const { hints } = this.parts
    this.sent.delete(token)
    if (hint.settled !== undefined) keepFor(view, hints, hint.missed, hint.partition, hint.cells)
    hints.onAnswer(token, hint.settled ?? outcome)
    return true
  }

  /** Reports the hints that were relayed through this member as lost, so they are retried. */
  onPeerLost(seat: number): void {
    for (const [token, { receiver }] of [...this.sent]) {
      if (receiver !== seat) continue
      this.sent.delete(token)
      this.parts.hints.onAnswer(token, ReplicaOutcome.lost)
    }
  }

  /** Forgets unanswered hints that can no longer reach their replicas. */
  private sweep(): void {
    const { nowMs } = this.parts.time
    if (nowMs < this.sweptMs + REMOTE_WRITE_MS) return
    this.sweptMs = nowMs
    for (const [token, { sentMs }] of this.sent) {
      if (sentMs > nowMs - HINT_MS) return
      this.sent.delete(token)
    }
  }
}

function keepFor(
  view: ClusterView,
  hints: Pick<Hints, 'keep'>,
  seats: readonly number[],
  partition: number,
  [cell, ...rest]: readonly Buffer[],
): void {
  for (const seat of seats) {
    if (view.memberAt(seat) !== undefined)
      hints.keep(view.map.seats[seat]!, partition, cell!, 0, rest)
  }
}
