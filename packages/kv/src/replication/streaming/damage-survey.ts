import type { ClusterView } from '../../cluster/topology/cluster-view'
import type { MoverPorts, ReplicaDamage } from './mover-ports'

const TIMEOUT_MS = 2_000

/** By seat. A node that has not answered is absent. */
export type DamageSurvey = ReadonlyMap<number, ReplicaDamage>

/** Asks these nodes about their damage. Never rejects. */
export async function surveyDamage(
  view: ClusterView,
  seats: ReadonlySet<number>,
  { calls, ownDamage }: Pick<MoverPorts, 'calls' | 'ownDamage'>,
): Promise<DamageSurvey> {
  const survey = new Map<number, ReplicaDamage>()
  const ask = async (seat: number): Promise<void> => {
    try {
      const answer = (await (seat === view.ownIndex
        ? ownDamage()
        : calls.call(view.peers[seat], 'replica-damage', {}, TIMEOUT_MS))) as ReplicaDamage
      if (Array.isArray(answer.partitions)) survey.set(seat, answer)
    } catch {
      // The survey leaves out a holder that does not answer.
    }
  }
  await Promise.all([...seats].filter((seat) => view.isLive(seat)).map(ask))
  return survey
}

/**
 * Returns the holders that must not count in the comparison of a moving partition.
 *
 * A damaged replica is emptied in the end, because the other replicas have all its writes. That is
 * not true of an incomplete replica. So that one counts only if `Refill` can read the damaged ones.
 * Otherwise the move waits until the other damage is accepted too.
 *
 * @param reported The holder that leaves because it has reported damage, or -1.
 */
export function unfitHolders(
  survey: DamageSurvey,
  partition: number,
  holders: readonly number[],
  reported: number,
): number[] {
  const isDamaged = (seat: number) => survey.get(seat)?.partitions.includes(partition) === true
  const damaged = holders.filter((seat) => seat === reported || isDamaged(seat))
  const mayBeIncomplete = (seat: number) =>
    !survey.has(seat) || survey.get(seat)!.incomplete?.includes(partition) === true
  // In the second case the node is down, or will withdraw its report.
  const mustWait = damaged.some((seat) =>
    isDamaged(seat) ? survey.get(seat)!.isDistrusted : mayBeIncomplete(seat),
  )
  return holders.filter((seat) => damaged.includes(seat) || (mustWait && mayBeIncomplete(seat)))
}
