import { type ClusterMap, machineOf } from '@cassiopeia/protocol'
import type { RowDifference } from './row-moves'

/**
 * Keeps the replicas of a partition on different machines, whose lanes fail together.
 *
 * **A lane joins a row only in exchange for the holder on its own machine, if there is one.**
 *
 * *No machine ever has two holders of a row.* A new row comes from a placement table, which names
 * each machine once. A row gains a holder only when a joiner becomes one. The holders do not change
 * during that move, and a member never changes its machine. So by the rule, the joiner's machine has
 * no other holder afterwards. The proof does not use the target, which may change at any time.
 *
 * *The loss of a machine costs no more than that of one replica,* even if it has both the joiner and
 * the leaver. A quorum counts the present and the next holders separately (`rowQuorum`), and each
 * of these groups has only one of the two. So the k answers that a group requires come from k
 * machines, and each group loses one replica with the machine. `Handover` counts the same groups.
 *
 * *The rule blocks no row.* The target names one lane of the joiner's machine, so the holder there
 * has to leave anyway. Their exchange changes no rack's count, and is always allowed. Neither of
 * the two takes part in another exchange, so the other moves are those of a cluster without lanes.
 *
 * A removed member is on no machine: its replica is lost already.
 */
export class MachineRule {
  /** By seat (member number). */
  private readonly machines: readonly (string | undefined)[]

  constructor({ members, seats }: Pick<ClusterMap, 'members' | 'seats'>) {
    const machines = new Map(members.map((member) => [member.id, machineOf(member)]))
    this.machines = seats.map((id) => machines.get(id))
  }

  /**
   * Whether a move is allowed; undefined if it concerns no machine that changes its lane.
   * @param joiner -1 if no node joins. @param leaver -1 if no node leaves.
   */
  allows({ row, missing }: RowDifference, joiner: number, leaver: number): boolean | undefined {
    const holder = this.siblingAmong(row.holders, joiner)
    if (holder !== undefined) return leaver === holder
    return this.siblingAmong(missing, leaver) === undefined ? undefined : false
  }

  areApart(seats: readonly number[]): boolean {
    return seats.every((seat) => this.siblingAmong(seats, seat) === undefined)
  }

  /** Finds another lane of the machine of `seat`. */
  siblingAmong(seats: readonly number[], seat: number): number | undefined {
    const machine = seat < 0 ? undefined : this.machines[seat]
    if (machine === undefined) return undefined
    return seats.find((other) => other !== seat && this.machines[other] === machine)
  }
}
