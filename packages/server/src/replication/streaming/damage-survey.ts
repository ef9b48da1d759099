import type { CassioError } from '@cassiopeia/protocol'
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
    } catch (error) {
      // Releases up to 0.5.0 lack the call.
      if ((error as CassioError).code === 'CASSIO_INVALID') survey.set(seat, { partitions: [] })
    }
  }
  await Promise.all([...seats].filter((seat) => view.isLive(seat)).map(ask))
  return survey
}

/**
 * Returns the holders that must not count in the comparison of a moving partition.
 *
 * A damaged replica is emptied in the end, because the other replicas have all its writes. That is
 * not true of a replica whose own loss an operator has accepted since: it may have lost more. So
 * such a replica does not count either, and the move waits until the other damage is accepted too.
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
  const damagedSinceMs = (seat: number): number => {
    const answer = survey.get(seat)
    // The node is down, or will withdraw its report.
    if (answer === undefined || (!isDamaged(seat) && answer.acceptedMs !== undefined)) return 0
    return answer.sinceMs ?? Number.POSITIVE_INFINITY
  }
  const sinceMs = Math.min(...damaged.map(damagedSinceMs))
  const acceptedMs = (seat: number): number =>
    survey.has(seat) ? (survey.get(seat)!.acceptedMs ?? 0) : Number.POSITIVE_INFINITY
  return holders.filter((seat) => damaged.includes(seat) || acceptedMs(seat) > sinceMs)
}
