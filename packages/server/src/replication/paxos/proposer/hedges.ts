import type { Timers } from '@cassiopeia/env'
import { invariant } from '@cassiopeia/protocol'
import { Deadlines } from '../../../base/common/deadlines'

/**
 * A Paxos prepare or a look (a read without a promise) asks only a majority first, as a plain read
 * does. The other replicas are **spare**. They are asked too (a hedge) if a replica of that
 * majority refuses, fails or disagrees, or has not answered after `holdMs`. A replica that has
 * missed this time limit becomes a spare in later rounds.
 *
 * This cannot affect safety: a request that is sent late, or never, looks like one that the network
 * has delayed or lost. Accepts always go to all replicas.
 */

/** After this node's own replica has been slow, there are no spares for this long. */
const PAUSE_MS = 1_000

/** The spare replicas of a round or a look. */
export interface Spares {
  /** The spare replicas, as bits. */
  readonly replicas: number
  /** The seat (number in the cluster map) of each replica of the round. */
  readonly seats: readonly number[]
  readonly holdMs: number
  readonly hedges: Hedges
}

/** Chooses the spare replicas of this node's rounds, and has the timer for asking them. */
export class Hedges {
  readonly deadlines: Deadlines
  /** By seat: when a round last had to do without the replica. */
  private readonly slowMs: number[] = []

  constructor(
    timers: Timers,
    readonly time: { readonly nowMs: number; refresh(): number },
  ) {
    this.deadlines = new Deadlines(timers, time)
  }

  /**
   * @param count How many of the replicas the quorum can do without.
   * @param tripMsOf Returns the round trip to a seat. The farthest replicas are spare.
   * @returns undefined if all replicas are asked first.
   */
  choose(
    seats: readonly number[],
    ownSeat: number,
    count: number,
    holdMs: number,
    tripMsOf?: (seat: number) => number,
  ): Spares | undefined {
    invariant(2 * count < seats.length, 'the replicas that are asked first are a majority')
    const ownSlowMs = this.slowMs[ownSeat] ?? Number.NEGATIVE_INFINITY
    if (count === 0 || this.time.nowMs - ownSlowMs < PAUSE_MS) return undefined
    let replicas = 0
    for (let left = count; left > 0; left -= 1) {
      replicas |= 1 << this.slowest(seats, ownSeat, replicas, tripMsOf)
    }
    return { replicas, seats, holdMs, hedges: this }
  }

  /**
   * Called when a quorum has needed longer than `holdMs`. Notes which replicas were slow.
   * @param answered The replicas that have answered, as bits.
   */
  onLate({ replicas, seats }: Spares, answered: number): void {
    if ((answered & replicas) === 0) return
    seats.forEach((seat, replica) => {
      if (((answered | replicas) & (1 << replica)) === 0) this.slowMs[seat] = this.time.nowMs
    })
  }

  close(): void {
    this.deadlines.close()
  }

  /**
   * Returns the index of the replica, other than this node, that was slow most recently. If none
   * was slow, returns the replica whose seat comes last when counting from this node's seat and
   * wrapping around. So each node has different spares.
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
    for (let replica = 0; replica < seats.length; replica += 1) {
      const seat = seats[replica]!
      if (seat === ownSeat || (chosen & (1 << replica)) !== 0) continue
      // Across datacenters, choose by round-trip time, which also shows a slow replica.
      const ms = tripMsOf?.(seat) ?? this.slowMs[seat] ?? Number.NEGATIVE_INFINITY
      const distance = (seat - ownSeat) >>> 0
      if (ms < foundMs || (ms === foundMs && distance < foundDistance)) continue
      found = replica
      foundMs = ms
      foundDistance = distance
    }
    invariant(found >= 0, 'another node can be the spare replica')
    return found
  }
}
