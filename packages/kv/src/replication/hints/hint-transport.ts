import type { Ports } from '@cassiopeia/env'
import {
  cellSize,
  ReplicaAnswer,
  ReplicaOutcome,
  totalLength,
  WriteMode,
} from '@cassiopeia/protocol'
import type { CellStore } from '@cassiopeia/storage'
import type { LoopTime } from '../../base/transport/loop-time'
import type { RemoteRate } from '../../base/transport/remote-rate'
import type { ClusterView } from '../../cluster/topology/cluster-view'
import { backlogOf, HINT_MS } from '../replica/relay-channel'
import { type ReplicaCall, sendCell, sendMutation } from '../replica/replica-channel'
import { DatacenterHints } from './datacenter-hints'
import type { HintOwner, Hints } from './hints'
import { DATACENTER_ID_PREFIX, hintIdsOf } from './missed-writes'

/**
 * Each WRITE request to a replica carries a number, its slot, which the answer repeats. Hints use
 * the slots from this value upwards. Lower slots belong to the coordinator's operations.
 */
const FIRST_SLOT = 2 ** 31
/**
 * No hint goes to another datacenter while this many bytes are queued on the link. The writes of
 * clients have a higher limit, so they have priority on a slow link.
 */
const BACKLOG_BYTES_MAX = 256 * 1024
/**
 * `RemoteRate` limits the traffic between datacenters. When hints have to wait for it, they request
 * as many bytes as the rate allows in this time.
 */
const TURN_MS = 10

/** Sends hints to the members of the cluster map, and receives their answers. */
export class HintTransport implements HintOwner {
  /** undefined until the cluster map is known. */
  view: ClusterView | undefined
  hints: Hints | undefined
  onHintDropped: (partition: number) => void = () => {}
  onHintsLost: () => void = () => {}
  /** See `HintedWrites.replay`. */
  replayOwn: (cell: Buffer, at: number) => Promise<ReplicaOutcome> | undefined = () => undefined
  /** Replays hints that a whole datacenter shares. Created on first use. */
  private shared: DatacenterHints | undefined
  /** Bytes that `RemoteRate` has granted, and that are not sent yet. */
  private creditBytes = 0
  private isAwaitingRate = false

  constructor(
    private readonly time: LoopTime,
    private readonly buggify: Ports['buggify'],
    private readonly store: Pick<CellStore, 'diskFull'>,
    private readonly rate: RemoteRate,
  ) {}

  get isDiskFull(): boolean {
    return this.store.diskFull
  }

  /** Also true for former members and former datacenters, so that `sendHint` drops their hints. */
  isLive(memberId: string): boolean {
    const { view } = this
    if (view === undefined) return false
    if (!memberId.startsWith(DATACENTER_ID_PREFIX)) {
      const member = view.seatOf(memberId)
      return member >= 0 ? view.isLive(member) : view.map.seats.includes(memberId)
    }
    const name = this.datacenterOf(memberId)
    if (name === undefined) return true
    return view.everyone.some((seat) => view.datacenterOf(seat) === name && view.isLive(seat))
  }

  isRemote(memberId: string): boolean {
    if (this.view?.hasDatacenters !== true) return false
    const member = this.view.seatOf(memberId)
    return member < 0 || this.view.isRemote(member)
  }

  isOther(memberId: string): boolean {
    return this.view !== undefined && memberId !== this.view.map.seats[this.view.ownIndex]
  }

  addressOf(memberId: string): string | undefined {
    const name = this.datacenterOf(memberId)
    if (name !== undefined) return `datacenter ${name}`
    return this.view?.map.members.find(({ id }) => id === memberId)?.address
  }

  sendHint(
    memberId: string,
    token: number,
    cell: Buffer,
    at: number,
    partition: number,
    rest: readonly Buffer[],
  ): boolean {
    const view = this.view!
    const datacenter = this.datacenterOf(memberId)
    if (datacenter !== undefined) {
      this.shared ??= this.openShared()
      return this.shared.send(view, datacenter, token, cell, at, partition, rest)
    }
    const member = view.seatOf(memberId)
    if (member >= 0 && member === view.ownIndex) {
      const replay = this.replayOwn(cell, at)
      void replay?.then((outcome) => this.hints!.onAnswer(token, outcome))
      return replay !== undefined
    }
    if (!view.rowOf(partition).targets.includes(member)) {
      // The member no longer holds the partition, so the hint is dropped. The present replicas have
      // been compared with the member.
      this.hints!.onAnswer(token, ReplicaOutcome.invalid)
      return true
    }
    const size = cellSize(cell, at)
    if (!this.admits(member, size + totalLength(rest))) return false
    const call = this.callOf(token, partition)
    if (rest.length > 0) {
      const cells = [cell.subarray(at, at + size), ...rest]
      return sendMutation(view.peers[member]!, call, WriteMode.hint, partition, cells)
    }
    const { slot, row, deadlineMs } = call
    return sendCell(view.peers[member]!, WriteMode.hint, slot, 0, row.version, deadlineMs, cell, at)
  }

  /** Handles a WRITE_ACK from the replica `seat`. @returns false if it does not answer a hint. */
  onWriteAck(seat: number, buffer: Buffer, from: number, to: number): boolean {
    if (to - from < ReplicaAnswer.rest) return false
    const slot = buffer.readUInt32BE(from + ReplicaAnswer.slot)
    if (slot < FIRST_SLOT) return false
    if (this.buggify?.('hints.lose-answer')) return true
    const outcome = buffer[from + ReplicaAnswer.outcome] as ReplicaOutcome
    const token = slot - FIRST_SLOT
    if (this.shared?.onAnswer(this.view!, seat, token, outcome) !== true) {
      this.hints?.onAnswer(token, outcome)
    }
    return true
  }

  onPeerLost(seat: number): void {
    this.shared?.onPeerLost(seat)
  }

  private openShared(): DatacenterHints {
    return new DatacenterHints({
      hints: this.hints!,
      time: this.time,
      admits: (seat, bytes) => this.admits(seat, bytes),
      callOf: (token, partition) => this.callOf(token, partition),
    })
  }

  private callOf(token: number, partition: number): ReplicaCall {
    const row = this.view!.rowOf(partition)
    return { slot: FIRST_SLOT + token, sequence: 0, row, deadlineMs: this.time.nowMs + HINT_MS }
  }

  /** Whether a hint may be sent to this member now. If so, charges it to `RemoteRate`. */
  private admits(seat: number, bytes: number): boolean {
    const peer = this.view!.peers[seat]
    if (peer === undefined || this.buggify?.('hints.cannot-send')) return false
    if (!this.view!.isRemote(seat)) return true
    if (backlogOf(peer) > BACKLOG_BYTES_MAX) return false
    if (this.creditBytes >= bytes) this.creditBytes -= bytes
    else if (this.rate.waitMs === 0) this.rate.spend(bytes)
    else {
      if (!this.isAwaitingRate) void this.awaitRate(bytes)
      return false
    }
    return true
  }

  /**
   * Waits in the queue of `RemoteRate`. If hints only used what is free, the queue's other users
   * could take the whole rate, and hints would starve.
   */
  private async awaitRate(bytes: number): Promise<void> {
    const turnBytes = Math.max(bytes, (this.rate.bytesPerSecondMax * TURN_MS) / 1_000)
    this.isAwaitingRate = true
    await this.rate.take(turnBytes)
    this.isAwaitingRate = false
    this.creditBytes += turnBytes
    this.hints!.wake()
  }

  /** The datacenter whose hints are kept under `id`. Undefined if no current one has that id. */
  private datacenterOf(id: string): string | undefined {
    if (this.view === undefined || !id.startsWith(DATACENTER_ID_PREFIX)) return undefined
    return [...hintIdsOf(this.view)].find(([, each]) => each === id)?.[0]
  }
}
