import type { NodeLoad } from '@cassiopeia/protocol'
import { MEMBERS_MAX } from '../../base/common/members-max'
import {
  type Digest,
  digestOf,
  type EndpointState,
  isNewer,
  parseDigests,
  parseStates,
} from './endpoint-state'
import { PhiAccrual } from './phi-accrual'

/**
 * A gossip message of a cluster whose feature level is below `seatGossip`. Each node has a state,
 * whose version rises with each heartbeat. Nodes exchange these states in three messages. Node A
 * sends `syn`, which lists the versions that A knows. Node B answers with `ack`, which has the
 * states that A lacks, and asks for those that B lacks. A delivers these in `ack2`.
 *
 * In a small cluster, each node instead sends its own state to all others. With every fifth
 * heartbeat it sends all states that it knows. Such a message is an `ack2` without a preceding
 * `syn`, and needs no answer.
 *
 * @see van Renesse et al., "Efficient Reconciliation and Flow Control for Anti-Entropy Protocols",
 * LADIS 2008 (the digest exchange, as in Cassandra's gossip).
 */
export type GossipMessage =
  | { readonly type: 'syn'; readonly digests: readonly Digest[] }
  | {
      readonly type: 'ack'
      readonly states: readonly EndpointState[]
      readonly wanted: readonly string[]
    }
  | { readonly type: 'ack2'; readonly states: readonly EndpointState[] }

export interface GossipOptions {
  /** A node is suspected once phi, the measure of how unusual its silence is, reaches this. */
  readonly phiThreshold: number
  /** How many gaps between heartbeats the failure detector remembers. */
  readonly phiWindow: number
  /** Longer gaps between heartbeats are outages, and do not count for the failure detector. */
  readonly gapMaxMs: number
  /** The interval between heartbeats. The failure detector assumes no shorter mean gap. */
  readonly gapMinMs?: number
  /** Whether this node accepts no writes from clients. */
  readonly readOnly?: boolean
}

/**
 * In a small cluster, every fifth heartbeat also contains the states of other nodes. So two nodes
 * that cannot reach each other still get each other's states.
 */
const BEATS_TO_FULL = 5

interface Endpoint {
  state: EndpointState
  detector: PhiAccrual
  arrivedMs: number
}

/**
 * Tracks the heartbeats of all other nodes, and suspects those that are silent. Suspicion only
 * helps to decide which nodes to ask first; it never decides which node owns data. A silent node is
 * suspected, but forgotten only when it is removed from the cluster. Pure: messages and times go
 * in, messages come out.
 */
export class GossipCore {
  private readonly endpoints = new Map<string, Endpoint>()
  /**
   * Nodes that were removed from the cluster. Other nodes may not know that yet, and still send
   * their states.
   */
  private readonly removed = new Set<string>()
  /** Members whose state has not arrived yet. */
  private readonly awaited = new Map<string, PhiAccrual>()
  private own: EndpointState

  constructor(
    nodeId: string,
    generation: number,
    private readonly options: GossipOptions,
  ) {
    const sizes = { keys: 0, cellBytes: 0, memoryBytes: 0, logBytes: 0 }
    const load = { ...sizes, requests: 0, hintBytes: 0, unverifiedMs: -1 }
    const readOnly = options.readOnly === true ? { readOnly: true } : {}
    this.own = { id: nodeId, generation, version: 1, load, ...readOnly }
  }

  /** Gives this node's state a new version, and returns it. */
  renew(load: NodeLoad): EndpointState {
    this.own = { ...this.own, version: this.own.version + 1, load }
    return this.own
  }

  /**
   * Makes one heartbeat. @returns the message for a few random peers; with `toAll`, for every peer.
   */
  beat(load: NodeLoad, toAll = false): GossipMessage {
    this.renew(load)
    if (!toAll) return { type: 'syn', digests: this.states().map(digestOf) }
    const isFull = this.own.version % BEATS_TO_FULL === 0
    return { type: 'ack2', states: isFull ? this.states() : [this.own] }
  }

  /** @returns the answer, if there is one. Malformed parts of a message are ignored. */
  onMessage(message: unknown, nowMs: number): GossipMessage | undefined {
    const gossip = message as Partial<Record<string, unknown>> | null
    if (gossip?.type === 'syn') return this.onSyn(parseDigests(gossip.digests))
    for (const state of parseStates(gossip?.states)) {
      if (this.learn(state, nowMs) === 'newer') this.detectorOf(state.id)!.heartbeat(nowMs)
    }
    if (gossip?.type !== 'ack' || !Array.isArray(gossip.wanted)) return undefined
    return { type: 'ack2', states: this.statesOf(gossip.wanted) }
  }

  /** Stores a state if it is newer. It counts as a heartbeat only for a new or restarted node. */
  learn(state: EndpointState, nowMs: number): 'started' | 'newer' | 'ignored' {
    const { id } = state
    if (id === this.own.id || this.removed.has(id)) return 'ignored'
    const known = this.endpoints.get(id)
    if (known === undefined ? this.endpoints.size >= MEMBERS_MAX : !isNewer(state, known.state)) {
      return 'ignored'
    }
    const hasStarted = known === undefined || state.generation > known.state.generation
    const detector = hasStarted ? this.newDetector(nowMs) : known.detector
    this.endpoints.set(id, { state, detector, arrivedMs: nowMs })
    this.awaited.delete(id)
    return hasStarted ? 'started' : 'newer'
  }

  /** The failure detector for another node; undefined if the node is unknown and not expected. */
  detectorOf(nodeId: string): PhiAccrual | undefined {
    return this.endpoints.get(nodeId)?.detector ?? this.awaited.get(nodeId)
  }

  /** Expects heartbeats of a member from now on, so that its silence becomes suspicious. */
  expect(nodeId: string, nowMs: number): void {
    if (nodeId === this.own.id || this.endpoints.has(nodeId) || this.awaited.has(nodeId)) return
    this.awaited.set(nodeId, this.newDetector(nowMs))
  }

  /** Forgets a node that was removed from the cluster. It never comes back. */
  forget(nodeId: string): void {
    this.removed.add(nodeId)
    this.endpoints.delete(nodeId)
    this.awaited.delete(nodeId)
  }

  /** The node's suspicion level; 0 for this node, and for one neither known nor expected. */
  phi(nodeId: string, nowMs: number): number {
    return this.detectorOf(nodeId)?.phi(nowMs) ?? 0
  }

  /**
   * The failure detector's verdict: whether a node counts as dead because of its silence.
   * @param share Below 1, the verdict comes after this share of the usual silence.
   */
  suspects(nodeId: string, nowMs: number, share = 1): boolean {
    return this.phi(nodeId, nowMs) >= this.options.phiThreshold * share
  }

  /** The latest state of a node; undefined if none has arrived. */
  stateOf(nodeId: string): EndpointState | undefined {
    return nodeId === this.own.id ? this.own : this.endpoints.get(nodeId)?.state
  }

  /** When the latest state of another node arrived; -Infinity if none has. */
  arrivedMs(nodeId: string): number {
    return this.endpoints.get(nodeId)?.arrivedMs ?? Number.NEGATIVE_INFINITY
  }

  private onSyn(digests: readonly Digest[]): GossipMessage {
    const wanted: string[] = []
    const newerHere: EndpointState[] = []
    const named = new Set<string>()
    for (const [id, generation, version] of digests) {
      named.add(id)
      const known = this.stateOf(id)
      const theirs = { generation, version }
      if (this.removed.has(id)) continue
      if (known === undefined || isNewer(theirs, known)) wanted.push(id)
      else if (isNewer(known, theirs)) newerHere.push(known)
    }
    for (const { state } of this.endpoints.values()) if (!named.has(state.id)) newerHere.push(state)
    if (!named.has(this.own.id)) newerHere.push(this.own)
    return { type: 'ack', states: newerHere, wanted: wanted.filter((id) => id !== this.own.id) }
  }

  private statesOf(ids: readonly unknown[]): EndpointState[] {
    const wanted = new Set(ids)
    return this.states().filter((state) => wanted.has(state.id))
  }

  private states(): EndpointState[] {
    return [this.own, ...Array.from(this.endpoints.values(), (endpoint) => endpoint.state)]
  }

  private newDetector(nowMs: number): PhiAccrual {
    const { phiWindow, gapMaxMs, gapMinMs } = this.options
    const detector = new PhiAccrual(phiWindow, gapMaxMs, gapMinMs)
    detector.heartbeat(nowMs)
    return detector
  }
}
