import {
  CassioError,
  type ConsistencyCode,
  ConsistencyLevel,
  invariant,
} from '@cassiopeia/protocol'
import { type ClusterView, downCause, quorumOf } from '../../cluster/topology/cluster-view'
import type { Hints } from '../hints/hints'
import type { Home } from './home'
import { KnowingPeer, type KnownCells } from './known-cells'
import type { PeerBatches } from './peer-batches'
import type { Electorate } from './round'
import { SERIAL_PEERS } from './serial-calls'
import type { SerialPeer } from './serial-peer'
import type { SpareReplicas } from './spare-replicas'

export interface ElectorateParts {
  /** This node's own replica. */
  readonly own: SerialPeer
  readonly calls: Pick<PeerBatches, 'call'>
  readonly hints: Pick<Hints, 'keep'>
  readonly known: KnownCells
  readonly spares: SpareReplicas
  /** Set once the cluster has datacenters. */
  readonly home?: Pick<Home, 'electorsOf'> | undefined
}

/**
 * Returns the replicas that currently decide on operations in a partition.
 * @param level For callers that only look, and wait for more replicas than rounds do.
 * @throws CassioError CASSIO_UNAVAILABLE if too few are live.
 */
export function electorateOf(
  view: ClusterView,
  partition: number,
  { own, calls, hints, known, spares, home }: ElectorateParts,
  level: ConsistencyCode = ConsistencyLevel.QUORUM,
): Electorate {
  const row = view.rowOf(partition)
  const { present, joint } = quorumOf(row, ConsistencyLevel.QUORUM)
  const liveReplicas = view.liveAmong(row.targets)
  const counting = present.count(present.replicas)
  if (!present.isMet(liveReplicas)) {
    const away = row.targets.filter((_, i) => (present.replicas & ~liveReplicas & (1 << i)) !== 0)
    const live = counting - away.length
    const { required } = present
    const causes = away.map((seat) => downCause(view, seat))
    const names = causes.map(({ node }) => node).join(', ')
    const message = `${live} of ${counting} replicas${row.scheme ? ' in the home' : ''} are live, ${required} are required; not live: ${names}`
    const advice = 'Atomic operations need the home: start these nodes, or restore the link.'
    const details = { required, received: 0, causes, ...(row.scheme && { advice }) }
    throw new CassioError('CASSIO_UNAVAILABLE', message, details)
  }
  invariant(2 * present.required > counting, 'any two quorums share a replica')
  // A replica that still copies the partition needs no hints: its copy is compared before it
  // counts.
  const copier = row.move?.stage === 'copying' ? row.move.joiner : -1
  const inHome = (row.scheme ?? row.move?.scheme) && home!.electorsOf(view, partition, level)
  const seats = inHome?.seats ?? row.targets
  const peers = seats.map((seat) =>
    seat === view.ownIndex
      ? new KnowingPeer(own, known, false)
      : new KnowingPeer(SERIAL_PEERS.remote(calls, view.peers[seat]), known, true),
  )
  const isCalm =
    row.move === undefined &&
    (inHome ? view.liveAmong(seats) : liveReplicas) === 2 ** peers.length - 1
  // A replica of an earlier release that gets a lock without a prepare may, at a restart, forget
  // the ballot that it promised with it. Those releases are recognised by not accepting
  // differences.
  const isCurrent = (seat: number) => seat === view.ownIndex || view.peers[seat]!.takesDifferences
  const hasSpares = isCalm && level === ConsistencyLevel.QUORUM
  const spareCount = hasSpares && seats.every(isCurrent) ? peers.length - joint.required : 0
  const far = inHome?.far
  const round = (far?.spares ?? spares).begin(
    seats,
    peers,
    view.ownIndex,
    spareCount,
    far?.tripMsOf,
  )
  const electorate: Electorate = {
    epoch: view.map.epoch,
    version: row.version,
    partition,
    replicas: seats.map((seat, replica) => ({
      name: view.addressOf(seat),
      peer: (round?.acceptors ?? peers)[replica]!,
      onMissed: (cell) => {
        const id = view.map.seats[seat]!
        if (seat !== view.ownIndex && seat !== copier) hints.keep(id, partition, cell, 0)
      },
    })),
    quorum: inHome?.quorum ?? quorumOf(row, level).joint,
    spares: round,
  }
  if (inHome === undefined) return electorate
  return { ...electorate, tripMs: far?.tripMs ?? 0, onDecided: inHome.onDecided }
}
