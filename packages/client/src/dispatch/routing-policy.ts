/**
 * Chooses the node for a request. Pure: nodes say how busy they are, and the request says which
 * nodes it should avoid.
 */

/** Replaces the key's hash in a call that concerns no key, so that any node may serve it. */
export const ANY_NODE = -1

/** The `rank` of a silent node that has just failed the request. */
const RANK_MAX = 3

export interface Routable {
  readonly isReady: boolean
  /** How many requests the node was given and has not answered yet. */
  readonly inFlight: number
  /** How long a call would probably take, in milliseconds; 0 if unknown. */
  readonly delay: { readonly ms: number }
  /** False if the node owes an answer and has sent nothing lately. */
  isResponsive(nowMs: number): boolean
  /** Whether a message of this size still fits in the node's send buffer. */
  canBuffer(bytes: number): boolean
}

/** How strongly a request avoids a node. */
export const Avoidance = Object.freeze({ none: 0, some: 1, never: 2 })
export type Avoidance = (typeof Avoidance)[keyof typeof Avoidance]

export interface RoutableRequest<T> {
  readonly bytes: number
  /**
   * How strongly the request avoids `node`: `some` if the node was the last to fail the request;
   * `never` (never ask it) if the node is working on the request or has refused it.
   */
  reluctance(node: T): Avoidance
}

/**
 * Chooses the best replica, or the best of all nodes if every replica is unavailable, silent or has
 * failed this request. The criteria, in order: the node is responsive; it has not failed this
 * request; it has the fewest requests in flight, plus its `handicap`. Every node can coordinate,
 * but a replica saves a hop.
 * @param turn A number that rises with each request, so that equally good nodes take turns.
 * @returns undefined when no node is ready, has space in its send buffer and may be asked.
 */
export function chooseNode<T extends Routable>(
  replicas: readonly T[],
  allNodes: readonly T[],
  request: RoutableRequest<T>,
  turn: number,
  nowMs: number,
): T | undefined {
  const firstRate = bestOf(replicas, request, turn, nowMs, 0)
  if (firstRate !== undefined) return firstRate
  const replica = bestOf(replicas, request, turn, nowMs)
  const other = bestOf(allNodes, request, turn, nowMs)
  if (replica === undefined || other === undefined) return replica ?? other
  return rank(other, request, nowMs) < rank(replica, request, nowMs) ? other : replica
}

function bestOf<T extends Routable>(
  nodes: readonly T[],
  request: RoutableRequest<T>,
  turn: number,
  nowMs: number,
  rankMax = RANK_MAX,
): T | undefined {
  const count = nodes.length
  let best: T | undefined
  let bestRank = rankMax
  let bestLoad = Number.POSITIVE_INFINITY
  const quickestMs = count > 1 ? quickestOf(nodes) : Number.POSITIVE_INFINITY
  const first = count > 1 ? turn % count : 0
  for (let i = first; i < first + count; i += 1) {
    const node = nodes[i < count ? i : i - count]!
    if (!node.isReady || !node.canBuffer(request.bytes)) continue
    const nodeRank = rank(node, request, nowMs)
    if (nodeRank > bestRank) continue
    const load = node.inFlight + handicap(node, quickestMs)
    if (nodeRank === bestRank && load >= bestLoad) continue
    best = node
    bestRank = nodeRank
    bestLoad = load
  }
  return best
}

/** Nodes take turns while their delays differ by less than this factor. */
const EQUAL_FACTOR = 2
/** Each further multiple of the shortest delay counts as this many requests in flight. */
const HANDICAP_REQUESTS = 32

/**
 * Returns how many requests in flight a node's slowness counts as. Without it, a slow node would get
 * a call whenever it has none. It is finite, so a slow node still helps when the others are swamped.
 */
function handicap({ delay }: Routable, quickestMs: number): number {
  const excessMs = delay.ms - EQUAL_FACTOR * quickestMs
  return excessMs > 0 ? (excessMs / quickestMs) * HANDICAP_REQUESTS : 0
}

function quickestOf(nodes: readonly Routable[]): number {
  let quickestMs = Number.POSITIVE_INFINITY
  for (const node of nodes) {
    const { ms } = node.delay
    if (ms < quickestMs && ms > 0 && node.isReady) quickestMs = ms
  }
  return quickestMs
}

/** Whether a node is so much slower than others that even its own keys are better served there. */
export function isSlow(node: Routable, others: readonly Routable[]): boolean {
  return node.delay.ms > 2 * EQUAL_FACTOR * quickestOf(others)
}

/** 0 is best; a node above `RANK_MAX` must not be asked. */
function rank<T extends Routable>(node: T, request: RoutableRequest<T>, nowMs: number): number {
  const reluctance = request.reluctance(node)
  if (reluctance === Avoidance.never) return RANK_MAX + 1
  return reluctance + (node.isResponsive(nowMs) ? 0 : 2)
}

/** A connection takes 256 calls. Half are kept for requests that cannot go to another node. */
const PREFERRED_IN_FLIGHT_MAX = 128

/** Whether the node is ready, responsive, not too busy, and not avoided by this request. */
export function isFirstRate<T extends Routable>(
  node: T,
  request: RoutableRequest<T>,
  nowMs: number,
  inFlightMax = PREFERRED_IN_FLIGHT_MAX,
): boolean {
  if (!node.isReady || node.inFlight >= inFlightMax) return false
  return node.canBuffer(request.bytes) && rank(node, request, nowMs) === 0
}
