import { Chosen, copyBytes, type KeyHash, MessageType, STAMP_BYTES } from '@cassiopeia/protocol'
import type { ClusterView } from '../../cluster/topology/cluster-view'
import type { LocalReplica } from './local-replica'
import { SEAT_BYTES } from './relay-format'

const NO_SEATS: readonly number[] = []

/**
 * Tells the replica at `seat` that a majority has accepted a weak write: see `ReplacedWrites`. The
 * report waits for the link's next message, and may be lost. That costs only time.
 *
 * @param others The seats to which the replica passes the report on, in its own datacenter.
 */
export function reportChosen(
  view: ClusterView,
  seat: number,
  hash: KeyHash,
  stamps: Buffer,
  stampAt: number,
  others = NO_SEATS,
): void {
  const peer = view.peers[seat]
  const bytes = Chosen.seats + others.length * SEAT_BYTES
  if (peer?.open !== true || !peer.link!.hasBudgetFor(bytes)) return
  const at = peer.link!.beginLazily(MessageType.CHOSEN, bytes)
  const { buffer } = peer.link!.writer
  buffer.writeDoubleBE(hash, at + Chosen.hash)
  copyBytes(stamps, stampAt, stampAt + STAMP_BYTES, buffer, at + Chosen.stamp)
  for (let i = 0; i < others.length; i += 1) {
    buffer.writeUInt16BE(others[i]!, at + Chosen.seats + i * SEAT_BYTES)
  }
}

/** Handles the message of `reportChosen`. */
export function onChosenReport(
  view: ClusterView,
  local: LocalReplica,
  buffer: Buffer,
  from: number,
  to: number,
): void {
  if (to - from < Chosen.seats) return
  const hash = buffer.readDoubleBE(from + Chosen.hash)
  local.replaced?.onChosen(hash, buffer, from + Chosen.stamp)
  for (let at = from + Chosen.seats; at + SEAT_BYTES <= to; at += SEAT_BYTES) {
    reportChosen(view, buffer.readUInt16BE(at), hash, buffer, from + Chosen.stamp)
  }
}
