import type { Timers } from '@cassiopeia/env'
import { invariant } from '@cassiopeia/protocol'
import { Deadlines } from '../../../base/common/deadlines'

/**
 * A Paxos prepare or a look (a read without a promise) asks only a majority first, as a plain read
 * does. The other replicas are **spare**. They are asked too (a hedge) if a replica of that
 * majority refuses, fails or disagrees, or has not answered after `holdMs`. Slow replicas are the
 * spare ones.
 *
 * This cannot affect safety: a request that is sent late, or never, looks like one that the network
 * has delayed or lost. Accepts always go to all replicas.
 */

/** The spare replicas of a round or a look. */
export interface Spares {
  /** The spare replicas, as bits. */
  readonly replicas: number
  readonly holdMs: number
  readonly hedges: Hedges
}

/** Chooses the spare replicas of this node's rounds, and has the timer for asking them. */
export class Hedges {
  readonly deadlines: Deadlines

  constructor(
    timers: Timers,
    readonly time: { readonly nowMs: number; refresh(): number },
  ) {
    this.deadlines = new Deadlines(timers, time)
  }

  /**
   * @param count How many of the replicas the quorum can do without.
   * @param delayMsOf Returns the delay of a seat that is slow or far, and 0 for other seats.
   * @returns undefined if all replicas are asked first.
   */
  choose(
    seats: readonly number[],
    ownSeat: number,
    count: number,
    holdMs: number,
    delayMsOf: (seat: number) => number,
  ): Spares | undefined {
    invariant(2 * count < seats.length, 'the replicas that are asked first are a majority')
    if (count === 0) return undefined
    let replicas = 0
    for (let left = count; left > 0; left -= 1) {
      replicas |= 1 << this.slowest(seats, ownSeat, replicas, delayMsOf)
    }
    return { replicas, holdMs, hedges: this }
  }

  close(): void {
    this.deadlines.close()
  }

  /**
   * Returns the index of the replica, other than this node, with the longest delay. If none
   * has one, returns the replica whose seat comes last when counting from this node's seat and
   * wrapping around. So each node has different spares.
   * @param chosen Indexes to leave out, as bits.
   */
  private slowest(
    seats: readonly number[],
    ownSeat: number,
    chosen: number,
    delayMsOf: (seat: number) => number,
  ): number {
    let found = -1
    let foundMs = Number.NEGATIVE_INFINITY
    let foundDistance = -1
    for (let replica = 0; replica < seats.length; replica += 1) {
      const seat = seats[replica]!
      if (seat === ownSeat || (chosen & (1 << replica)) !== 0) continue
      const ms = delayMsOf(seat)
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
