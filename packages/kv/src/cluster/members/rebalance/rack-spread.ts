import type { RowDifference } from './row-moves'

/** Each member's rack, by seat (member number); undefined for a node that was removed. */
export type Racks = readonly (string | undefined)[]

/**
 * How one partition's replicas are spread over the racks, and which moves keep them apart.
 *
 * A rack is *short* if it holds fewer of these replicas than the target placement gives it, and
 * *over* if it holds more. All removed nodes together count as one rack, which is over. A move
 * within one rack is always allowed. Every other move follows three rules:
 *
 * 1. The joining node is in the emptiest of the short racks.
 * 2. The leaving node is in a rack that is over.
 * 3. A member leaves without a replacement only if no rack is short.
 *
 * So each rack's count only moves towards its target. If the replicas are in different racks before
 * and after a change, then they are in different racks at every step between.
 *
 * The rules let any unwanted replica leave next, so a dead replica blocks nothing. If the target
 * adds a node in the same rack, that node replaces the replica. Otherwise the rack is over. Then a
 * node of a short rack replaces the replica, or the replica just leaves if no rack is short. A move
 * waits only while the nodes that may join do not answer.
 */
export class RackSpread {
  constructor(
    private readonly difference: RowDifference,
    private readonly racks: Racks,
  ) {}

  /** @param joiner -1 if no node joins. @param leaver -1 if no node leaves. */
  allows(joiner: number, leaver: number): boolean {
    const { racks } = this
    if (joiner >= 0 && leaver >= 0 && racks[joiner] === racks[leaver]) return true
    if (leaver >= 0 && this.lack(leaver) >= 0) return false
    const short = this.difference.missing.filter((seat) => this.lack(seat) > 0)
    if (joiner < 0) return short.length === 0 || racks[leaver] === undefined
    return short.includes(joiner) && short.every((seat) => this.held(seat) >= this.held(joiner))
  }

  /** The share of the partition's replicas that the fullest rack holds after a move. */
  crowding(joiner: number, leaver: number): number {
    const next = this.difference.row.holders.filter((seat) => seat !== leaver)
    if (joiner >= 0) next.push(joiner)
    return Math.max(...next.map((seat) => this.inRackOf(seat, next))) / next.length
  }

  /** How many of the partition's present replicas are in the rack of this seat. */
  private held(seat: number): number {
    return this.inRackOf(seat, this.difference.row.holders)
  }

  /** How many replicas the rack of this seat lacks; negative if it is over. */
  private lack(seat: number): number {
    const { missing, surplus } = this.difference
    return this.inRackOf(seat, missing) - this.inRackOf(seat, surplus)
  }

  private inRackOf(seat: number, seats: readonly number[]): number {
    let count = 0
    for (const each of seats) if (this.racks[each] === this.racks[seat]) count += 1
    return count
  }
}
