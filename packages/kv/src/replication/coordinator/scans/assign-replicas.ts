import {
  CassioError,
  type ConsistencyCode,
  isMomentary,
  type ReplicaQuorum,
  replicaBits,
} from '@cassiopeia/protocol'
import {
  type ClusterView,
  downCause,
  quorumOf,
  type Row,
} from '../../../cluster/topology/cluster-view'
import { describeLack, seatsAmong } from '../../../cluster/topology/row-levels'
import { type AnsweredPartition, needsNext } from '../confirm-next'
import { chooseNearest } from '../read-replicas'

/**
 * Chooses which members to ask for which partitions. Each partition gets as many live replicas as
 * the level requires. `moving` has the partitions for which their answers are not enough.
 * @param failed Members that have failed to answer, and why.
 * @throws if too few others are left.
 */
export function assignReplicas(
  view: ClusterView,
  level: ConsistencyCode,
  first: number,
  end: number,
  failed: ReadonlyMap<number, unknown>,
): { assignments: Map<number, number[]>; moving: AnsweredPartition[] } {
  const assignments = new Map<number, number[]>()
  const moving: AnsweredPartition[] = []
  // Partitions with the same row of the cluster map have the same replicas: choose only once.
  const chosen = new Map<Row, readonly number[][]>()
  for (let partition = first; partition < end; partition += 1) {
    const row = view.rowOf(partition)
    let lists = chosen.get(row)
    if (lists === undefined) {
      const { present } = quorumOf(row, level)
      const isUsable = (member: number) => view.isLive(member) && !failed.has(member)
      const live = replicaBits(row.readReplicas, isUsable)
      if (!present.isMet(live)) throw refusal(view, partition, present, live, failed)
      const members = chooseNearest(view, row, present, live)
      lists = members.map((member) => {
        const partitions = assignments.get(member) ?? []
        assignments.set(member, partitions)
        return partitions
      })
      const answered = replicaBits(row.readReplicas, (member) => members.includes(member))
      const isInDoubt = needsNext(row, level, answered)
      if (isInDoubt) moving.push({ partition, row, seats: members })
      else chosen.set(row, lists)
    }
    for (const partitions of lists) partitions.push(partition)
  }
  return { assignments, moving }
}

function isLoss(error: unknown): boolean {
  return error === undefined || (error as CassioError).code === 'CASSIO_CONNECTION'
}

/** Whether a replica that has failed with this error may succeed soon. */
function isTransient(error: unknown): boolean {
  return isLoss(error) || isMomentary((error as CassioError).code)
}

/**
 * Returns the error of a scan that has too few replicas. If a replica has a lasting failure, such
 * as a damaged block, its error would keep the client from retrying. So that error is returned only
 * if the other replicas could never meet the level.
 */
function refusal(
  view: ClusterView,
  partition: number,
  needed: ReplicaQuorum,
  live: number,
  failed: ReadonlyMap<number, unknown>,
): unknown {
  const row = view.rowOf(partition)
  const { required } = needed
  const all = seatsAmong(row, needed.replicas)
  const replicas = all.filter((member) => isTransient(failed.get(member)))
  const broken = all.find((member) => !replicas.includes(member))
  const usable = replicaBits(row.targets, (member) => replicas.includes(member))
  if (broken !== undefined && !needed.isMet(usable)) return failed.get(broken)
  // Lost connections are reported as CASSIO_UNAVAILABLE below. The client may then find another
  // coordinator that reaches the replicas.
  const refused = replicas.map((member) => failed.get(member)).find((error) => !isLoss(error))
  if (refused !== undefined) return refused
  const causes = replicas
    .filter((member) => failed.has(member) || !view.isLive(member))
    .map((member) => downCause(view, member))
  const message =
    row.scheme === undefined
      ? `${needed.count(live)} of ${all.length} replicas of partition ${partition} are live, ${required} are required`
      : `partition ${partition}: ${describeLack(view, row, needed, live)}`
  return new CassioError('CASSIO_UNAVAILABLE', message, { required, received: 0, causes })
}
