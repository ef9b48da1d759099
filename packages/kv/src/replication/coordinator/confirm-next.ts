/**
 * Keeps a read from missing writes that were made after a move has ended.
 *
 * In a move's joint stage, only the present replicas answer a read. They and the coordinator may
 * have missed the end of the move, and the next replicas then acknowledge writes without them.
 * A read that returns cells notices this, because enough next replicas must hold the cells, and
 * these refuse the old version of the partition. A scan, and a read that finds nothing, have no
 * cells to write. So they ask the next replicas whether the version is still the newest.
 *
 * Proof: if enough next replicas for the read's level confirm the version, one of them is in each
 * set that meets an overlapping level. That replica has refused all writes of later versions so
 * far. So none was acknowledged before the read began.
 */
import {
  CassioError,
  type ConsistencyCode,
  type PageParams,
  replicaBits,
} from '@cassiopeia/protocol'
import type { PeerCalls } from '../../base/transport/peer-calls'
import { type ClusterView, quorumOf, type Row } from '../../cluster/topology/cluster-view'
import { seatsAmong } from '../../cluster/topology/row-levels'

/** A moving partition, and the replicas that have answered a read of it. */
export interface AnsweredPartition {
  readonly partition: number
  readonly row: Row
  readonly seats: readonly number[]
}

const NO_KEY = Buffer.alloc(1)
/** All releases compare the versions of partitions before they read a page. This one is empty. */
const EMPTY_PAGE = { from: NO_KEY, to: NO_KEY, limit: 1, keysOnly: true, packed: true } as const

/**
 * Whether a read needs `confirmNext`.
 * @param answered The replicas that have answered, as bits in the order of `Row.targets`.
 */
export function needsNext(row: Row, level: ConsistencyCode, answered: number): boolean {
  return row.move?.stage === 'joining' && !quorumOf(row, level).joint.isMet(answered)
}

/**
 * Asks all next replicas that have not answered, with one call to each. Resolves when each
 * partition has the confirmations that the level needs.
 * @param reads In the order of their partitions.
 * @throws CassioError CASSIO_STALE_MAP if a replica knows another map, else CASSIO_UNAVAILABLE.
 */
export function confirmNext(
  view: ClusterView,
  level: ConsistencyCode,
  reads: readonly AnsweredPartition[],
  calls: Pick<PeerCalls, 'call'>,
  timeoutMs: number,
): Promise<void> {
  const confirmed = new Set([view.ownIndex])
  const failed = new Set<number>()
  const isMetBy = ({ row, seats }: AnsweredPartition, counts: (seat: number) => boolean) => {
    const agreed = replicaBits(row.targets, (seat) => seats.includes(seat) || counts(seat))
    return quorumOf(row, level).next.isMet(agreed)
  }
  const isConfirmed = (read: AnsweredPartition) => isMetBy(read, (seat) => confirmed.has(seat))
  const isPossible = (read: AnsweredPartition) => isMetBy(read, (seat) => !failed.has(seat))
  const open = reads.filter((read) => !isConfirmed(read))
  const asked = new Map<number, number[]>()
  for (const { partition, row, seats } of open) {
    for (const seat of seatsAmong(row, quorumOf(row, level).next.replicas)) {
      if (confirmed.has(seat) || seats.includes(seat)) continue
      if (!asked.has(seat)) asked.set(seat, [])
      asked.get(seat)!.push(partition)
    }
  }
  return new Promise((resolve, reject) => {
    let stale: CassioError | undefined
    const settle = () => {
      const lost = open.find((read) => !isPossible(read))
      if (lost !== undefined) reject(stale ?? unconfirmed('CASSIO_UNAVAILABLE', lost))
      else if (open.every(isConfirmed)) resolve()
    }
    for (const [seat, partitions] of asked) {
      const request: PageParams = { epoch: view.map.epoch, partitions, ...EMPTY_PAGE }
      const onFailed = (error: CassioError) => {
        failed.add(seat)
        if (error.code === 'CASSIO_STALE_MAP') stale = error
      }
      void calls
        .call(view.peers[seat], 'page', request, Math.max(1, timeoutMs))
        .then(() => confirmed.add(seat), onFailed)
        .then(settle)
    }
    settle()
  })
}

/** The error of a read that too few of the next replicas have confirmed. */
export function unconfirmed(
  code: 'CASSIO_TIMEOUT' | 'CASSIO_UNAVAILABLE',
  { partition }: Pick<AnsweredPartition, 'partition'>,
): CassioError {
  const message = `partition ${partition} is moving, and too few of its next replicas have answered`
  return new CassioError(code, message)
}
