/** The counter of a seat of which nothing is known. A node's own counter skips it. */
const UNKNOWN = 0
const COUNTER_MAX = 0xffff
const COUNTER_BYTES = 2

/** Whether a counter is less than half of the circle ahead of another one (RFC 1982). */
function isAhead(counter: number, other: number): boolean {
  if (counter === UNKNOWN || counter === other) return false
  return other === UNKNOWN || ((counter - other) & COUNTER_MAX) <= COUNTER_MAX >> 1
}

/**
 * A heartbeat counter of 16 bits for each seat. A node raises its own with each heartbeat, and sends
 * all of them to a few peers, which keep the later one of each pair. A counter that rises shows that
 * its node runs, by whatever path it came.
 *
 * - **Maps of different epochs.** Seats are only appended and never reused, so the counters that two
 *   nodes have in common belong to the same members. Further ones are ignored.
 * - **Restarts and wraps.** Counters are not stored, and wrap after 3.6 hours. So others may hold a
 *   value that seems to be ahead of the true one: after the node's restart, or when a partition has
 *   lasted for half of the circle. Such a value spreads like any other, until it reaches its node,
 *   which continues from there. That takes far less time than a suspicion.
 *
 * Rejected: a generation beside each counter, which doubles the message. Also rejected: ages instead
 * of counters, because each hop would make them seem younger by its delay.
 *
 * @see van Renesse et al., "A Gossip-Style Failure Detection Service", Middleware 1998.
 * Pure.
 */
export class SeatCounters {
  /** By seat, big-endian, as they are sent. */
  private counters = Buffer.alloc(0)
  private seats: readonly string[] = []
  private ownSeat = -1

  /** @param seats The ids of the cluster map, by seat. */
  setSeats(seats: readonly string[], ownSeat: number): void {
    const counters = Buffer.alloc(seats.length * COUNTER_BYTES)
    // A map from `--recover` may give a seat to another node than a lost map did.
    seats.forEach((id, seat) => {
      if (this.seats[seat] === id) counters.writeUInt16BE(this.at(seat), seat * COUNTER_BYTES)
    })
    this.counters = counters
    this.seats = seats
    this.ownSeat = ownSeat
  }

  /** Raises this node's own counter. */
  beat(): void {
    this.set(this.ownSeat, (this.at(this.ownSeat) % COUNTER_MAX) + 1)
  }

  /** All counters for a message. The buffer changes with the next call of a method. */
  get encoded(): Buffer {
    return this.counters
  }

  /**
   * Takes the counters of a peer.
   * @param onRise Called with the id of each other node whose counter has risen, and by how much.
   */
  merge(theirs: Uint8Array, onRise: (nodeId: string, beats: number) => void): void {
    const count = Math.min(this.seats.length, seatsIn(theirs))
    for (let seat = 0; seat < count; seat += 1) {
      const counter = counterIn(theirs, seat)
      const known = this.at(seat)
      if (!isAhead(counter, known)) continue
      if (seat === this.ownSeat) {
        this.continueFrom(counter)
      } else {
        this.set(seat, counter)
        onRise(this.seats[seat]!, (counter - known) & COUNTER_MAX)
      }
    }
  }

  private continueFrom(counter: number): void {
    this.set(this.ownSeat, counter)
  }

  private at(seat: number): number {
    return counterIn(this.counters, seat)
  }

  private set(seat: number, counter: number): void {
    this.counters.writeUInt16BE(counter, seat * COUNTER_BYTES)
  }
}

/** How many seats the map of a message's sender has. */
export function seatsIn(counters: Uint8Array): number {
  return Math.floor(counters.length / COUNTER_BYTES)
}

function counterIn(counters: Uint8Array, seat: number): number {
  return (counters[seat * COUNTER_BYTES]! << 8) | counters[seat * COUNTER_BYTES + 1]!
}
