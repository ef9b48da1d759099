import { CassioError, ConsistencyLevel, invariant } from '@cassiopeia/protocol'
import { type ClusterView, downCause, quorumOf } from '../../cluster/topology/cluster-view'
import type { Hints } from '../hints/hints'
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
}

/**
 * Returns the replicas that currently decide on operations in a partition.
 * @throws CassioError CASSIO_UNAVAILABLE if too few are live.
 */
export function electorateOf(
  view: ClusterView,
  partition: number,
  { own, calls, hints, known, spares }: ElectorateParts,
): Electorate {
  const row = view.rowOf(partition)
  const { present, joint } = quorumOf(row, ConsistencyLevel.QUORUM)
  const liveReplicas = view.liveAmong(row.targets)
  if (!present.isMet(liveReplicas)) {
    const away = row.readReplicas.filter((seat) => !view.isLive(seat))
    const live = row.readReplicas.length - away.length
    const { required } = present
    const causes = away.map((seat) => downCause(view, seat))
    const names = causes.map(({ node }) => node).join(', ')
    const message = `${live} of ${row.readReplicas.length} replicas are live, ${required} are required; not live: ${names}`
    throw new CassioError('CASSIO_UNAVAILABLE', message, { required, received: 0, causes })
  }
  invariant(2 * present.required > row.readReplicas.length, 'any two quorums share a replica')
  // A replica that still copies the partition needs no hints: its copy is compared before it
  // counts.
  const copier = row.move?.stage === 'copying' ? row.move.joiner : -1
  const peers = row.targets.map((seat) =>
    seat === view.ownIndex
      ? new KnowingPeer(own, known, false)
      : new KnowingPeer(SERIAL_PEERS.remote(calls, view.peers[seat]), known, true),
  )
  const isCalm = row.move === undefined && liveReplicas === 2 ** peers.length - 1
  // A replica of an earlier release that gets a lock without a prepare may, at a restart, forget
  // the ballot that it promised with it. Those releases are recognised by not accepting
  // differences.
  const isCurrent = (seat: number) => seat === view.ownIndex || view.peers[seat]!.takesDifferences
  const spareCount = isCalm && row.targets.every(isCurrent) ? peers.length - joint.required : 0
  const round = spares.begin(row.targets, peers, view.ownIndex, spareCount)
  return {
    epoch: view.map.epoch,
    version: row.version,
    partition,
    replicas: row.targets.map((seat, replica) => ({
      name: view.addressOf(seat),
      peer: (round?.acceptors ?? peers)[replica]!,
      onMissed: (cell) => {
        const id = view.map.seats[seat]!
        if (seat !== view.ownIndex && seat !== copier) hints.keep(id, partition, cell, 0)
      },
    })),
    quorum: joint,
    spares: round,
  }
}
