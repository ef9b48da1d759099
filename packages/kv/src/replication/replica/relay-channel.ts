import { MessageType } from '@cassiopeia/protocol'
import type { PeerLink } from '../../base/transport/peer-link'
import type { ClusterView } from '../../cluster/topology/cluster-view'
import { trailerBytes, writeTrailer } from './relay-format'
import { type ReplicaCall, sendBody, type WriteBody } from './replica-channel'

/**
 * The timeout of a write to another datacenter. The 250 ms of a client's attempt would be over on
 * arrival: the one-way delay counts twice, in transit and as a margin for the receiver's clock. A
 * write that arrives late is as harmless as a hint.
 */
export const REMOTE_WRITE_MS = 5_000
/** The time that a hint has to reach its replica. A whole window of hints may be ahead of it. */
export const HINT_MS = 60_000

/**
 * Chooses the replica through which a write reaches a datacenter. The choice depends on the
 * partition, so that the load is even, and writes of one key do not overtake each other.
 *
 * @param seats Live replicas in that datacenter; at least one.
 */
export function chooseReceiver(seats: readonly number[], partition: number): number {
  // Mix the partition's number first, because the placement of replicas rotates with it too.
  return seats[(Math.imul(partition, 0x9e3779b1) >>> 16) % seats.length]!
}

/**
 * Sends a write once for several replicas of one datacenter: see `WriteRelay`.
 * @param seats The replicas, including the receiver.
 * @returns false if the request cannot be sent.
 */
export function sendThrough(
  view: ClusterView,
  receiver: number,
  seats: readonly number[],
  call: ReplicaCall,
  { type, mode, bytes, write }: WriteBody,
): boolean {
  const peer = view.peers[receiver]!
  if (seats.length === 1) return sendBody(peer, type, call, mode, bytes, write)
  const others = seats.filter((seat) => seat !== receiver)
  const allBytes = bytes + trailerBytes(others.length)
  return sendBody(peer, MessageType.RELAY, call, mode, allBytes, (target, at) => {
    write(target, at)
    writeTrailer(target, at + bytes, { type, seats: others })
  })
}

/** The bytes that wait in this process for the link to a peer. */
export function backlogOf(peer: PeerLink): number {
  return peer.open ? peer.link!.outputBytes : 0
}
