import { cellKey, invariant } from '@cassiopeia/protocol'
import { type HeldCall, HeldCalls, type HeldCallsParts } from './held-calls'
import type { KnowingPeer } from './known-cells'
import type { Spares } from './round'
import type { PaxosAcceptor, SerialAccept, SerialAccepted } from './serial-peer'

/**
 * A round needs only a majority of the replicas. The others are its spare replicas, and the calls
 * to them are held back for up to `holdMs`:
 *
 * - A prepare or look is dropped once the majority has answered.
 * - A cell is held back only if this node will soon write the key again. The next cell of the key
 *   then replaces it, so a spare replica stores only some versions of a busy key, and always the
 *   last one.
 * - If another replica refuses or fails, the calls of that round are sent immediately.
 * - If another replica has not answered after `holdMs`, a spare one answers instead. The slow one
 *   is the spare replica from then on.
 *
 * This cannot affect safety: rounds count the same answers as before, and a call that is held back
 * or dropped looks like one that the network has delayed or lost.
 *
 * Rejected: to leave spare replicas to repair. They would be behind for minutes, and a key would
 * have one copy less during that time.
 */

/** If this node's own replica was slow, no calls are held back for this long. */
const PAUSE_MS = 1_000

/** Chooses the spare replicas of this node's rounds. Nodes are given by their seats. */
export class SpareReplicas {
  private readonly held: HeldCalls
  /** By seat: when a round last had to do without the replica. */
  private readonly slowMs: number[] = []

  constructor(private readonly parts: HeldCallsParts) {
    this.held = new HeldCalls(parts)
  }

  /** The number of calls that are held back. */
  get size(): number {
    return this.held.size
  }

  /**
   * Begins a round or a look.
   * @param peers In the order of `seats`.
   * @param count How many of the replicas the quorum can do without.
   * @param tripMsOf Returns the round trip to a seat. The farthest replicas are spare.
   * @returns undefined if the round can call `peers` directly.
   */
  begin(
    seats: readonly number[],
    peers: readonly KnowingPeer[],
    ownSeat: number,
    count: number,
    tripMsOf?: (seat: number) => number,
  ): SpareRound | undefined {
    const { slowMs, held, parts } = this
    const isPaused = parts.time.nowMs - (slowMs[ownSeat] ?? Number.NEGATIVE_INFINITY) < PAUSE_MS
    invariant(2 * count < seats.length, 'the replicas that are asked first are a majority')
    const isOff = isPaused || !parts.tuning.hasSpareReplicas
    let spares = 0
    for (let left = isOff ? 0 : count; left > 0; left -= 1) {
      spares |= 1 << this.slowest(seats, ownSeat, spares, tripMsOf)
    }
    if (spares === 0 && held.size === 0) return undefined
    return new SpareRound(seats, peers, spares, held, parts, (seat) => {
      slowMs[seat] = parts.time.nowMs
    })
  }

  /** Sends all calls that are held back, and holds no more. */
  close(): void {
    this.held.close()
  }

  /**
   * Returns the index of the other node that was slow most recently. If none was, it is the one
   * that comes last after this node's seat, so that each node prefers other replicas.
   * @param chosen Indexes to leave out, as bits.
   */
  private slowest(
    seats: readonly number[],
    ownSeat: number,
    chosen: number,
    tripMsOf?: (seat: number) => number,
  ): number {
    let found = -1
    let foundMs = Number.NEGATIVE_INFINITY
    let foundDistance = -1
    seats.forEach((seat, replica) => {
      if (seat === ownSeat || (chosen & (1 << replica)) !== 0) return
      // Among far replicas, a slow one shows in its round trips.
      const ms = tripMsOf?.(seat) ?? this.slowMs[seat] ?? Number.NEGATIVE_INFINITY
      const distance = (seat - ownSeat) >>> 0
      if (ms < foundMs || (ms === foundMs && distance < foundDistance)) return
      found = replica
      foundMs = ms
      foundDistance = distance
    })
    invariant(found >= 0, 'another node can be the spare replica')
    return found
  }
}

/** The calls of one round, or of one look. */
export class SpareRound implements Spares {
  /** The replicas as the round calls them. */
  readonly acceptors: readonly PaxosAcceptor[]
  /** The calls of the current phase that were held back. */
  private calls: HeldCall[] = []
  private heldMs = 0

  /** @param spares Indexes into `seats` and `peers`, as bits. */
  constructor(
    private readonly seats: readonly number[],
    peers: readonly KnowingPeer[],
    private spares: number,
    private readonly held: HeldCalls,
    private readonly parts: Pick<HeldCallsParts, 'time' | 'tuning'>,
    private readonly onSlow: (seat: number) => void,
  ) {
    this.acceptors = peers.map((peer, replica) => ({
      prepare: (call) => this.ask(replica, () => peer.prepare(call)),
      look: (call) => this.ask(replica, () => peer.look(call)),
      accept: (call) => this.accept(replica, peer, call),
    }))
  }

  hurry(): void {
    this.spares = 0
    for (const call of this.takeCalls()) this.held.release(call)
  }

  onAgreed(agreed: number): void {
    const calls = this.takeCalls()
    for (const call of calls) if (call.cell === undefined) this.held.drop(call)
    if (calls.length === 0 || (agreed & this.spares) === 0) return
    // Calls are also sent early, together with older ones. That says nothing about the others.
    if (this.parts.time.refresh() - this.heldMs < this.parts.tuning.holdMs) return
    const slow = ~(agreed | this.spares)
    this.seats.forEach((seat, replica) => {
      if ((slow & (1 << replica)) !== 0) this.onSlow(seat)
    })
    this.spares = 0
  }

  private ask<Answer>(replica: number, send: () => Promise<Answer>): Promise<Answer> {
    if (!this.isSpare(replica)) return send()
    return new Promise((resolve) => this.note(this.held.holdQuestion(() => resolve(send()))))
  }

  private accept(replica: number, peer: KnowingPeer, call: SerialAccept): Promise<SerialAccepted> {
    const isHeld = this.isSpare(replica) && call.next !== undefined
    if (!isHeld && this.held.size === 0) return peer.accept(call)
    const name = `${this.seats[replica]} ${cellKey(call.cell, 0).toString('latin1')}`
    return new Promise((resolve) => {
      const held = this.held.holdCell(name, call.cell, (change) => resolve(peer.send(call, change)))
      if (isHeld) this.note(held)
      else this.held.release(held)
    })
  }

  private isSpare(replica: number): boolean {
    return (this.spares & (1 << replica)) !== 0
  }

  private note(call: HeldCall): void {
    this.heldMs = this.parts.time.nowMs
    this.calls.push(call)
  }

  private takeCalls(): readonly HeldCall[] {
    const { calls } = this
    this.calls = []
    return calls
  }
}
