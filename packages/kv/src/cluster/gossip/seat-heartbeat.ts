import { type EndpointState, parseStates } from './endpoint-state'
import type { GossipCore } from './gossip-core'
import { type SeatCounters, seatsIn } from './seat-counters'
import { withKnownShares } from './unchanged-shares'

/** The content of a GOSSIP message. A node without a cluster map has no counters to send. */
export interface SeatHeartbeat {
  /** A heartbeat counter for each seat (a member's number in the cluster map). */
  readonly counters: Uint8Array
  /** The seats of the members that the sender does not count as live. Absent if there are none. */
  readonly unused?: readonly number[]
  /** The sender's state, and perhaps the states of members that are down. Usually absent. */
  readonly states?: readonly EndpointState[]
}

/** Missing and malformed parts count as empty. */
export function parseSeatHeartbeat(message: unknown): Required<SeatHeartbeat> {
  const { counters, unused, states } = (message ?? {}) as Readonly<Record<string, unknown>>
  const seats = Array.isArray(unused) ? unused.filter(Number.isInteger) : []
  const bytes = counters instanceof Uint8Array ? counters : Buffer.alloc(0)
  return { counters: bytes, unused: seats, states: parseStates(states) }
}

/** Returns a test of whether the heartbeat's sender sends requests to the member in a seat. */
export function usesSeat({ counters, unused }: Required<SeatHeartbeat>): (seat: number) => boolean {
  const seats = seatsIn(counters)
  return (seat) => seat < seats && !unused.includes(seat)
}

/** Passes a heartbeat on to the counters and the failure detectors. */
export function takeSeatHeartbeat(
  { core, counters }: { readonly core: GossipCore; readonly counters: SeatCounters },
  senderId: string,
  heartbeat: Required<SeatHeartbeat>,
  nowMs: number,
): void {
  for (const state of heartbeat.states) {
    core.learn(withKnownShares(state, core.stateOf(state.id)), nowMs)
  }
  let senderBeats = 0
  counters.merge(heartbeat.counters, (id, beats) => {
    if (id === senderId) senderBeats = beats
    else core.detectorOf(id)?.relayed(nowMs, beats)
  })
  core.detectorOf(senderId)?.heartbeat(nowMs, senderBeats)
}
