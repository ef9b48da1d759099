import { sleep } from '@cassiopeia/env'
import type { MapParts, NodeContext } from '@cassiopeia/kv'
import { shareRuns } from '@cassiopeia/protocol'

type PeerLink = NonNullable<NodeContext['view']['peers'][number]>

export interface CatchUpParts extends MapParts {
  readonly node: NodeContext
}

/** Nearly every live node has an acknowledged change, so a few peers are enough. */
const PEERS_ASKED = 3
/** A peer that hangs delays the error for a faulty statement by this much. */
const ANSWER_MS = 250
/** A node that was paused or cut off needs a moment to reach its peers again. */
const RECONNECT_MS = 1_500
const POLL_INTERVAL_MS = 50
/** Peers resend a missed map when they next hear from this node, which is within a second. */
const CATCH_UP_MS = 2_000
/** Spans several heartbeats. A node that was away for longer may have missed a change. */
const HEARD_MS = 1_000
/** A longer gap between two ticks means that this node has stalled. */
const STALL_MS = 1_500

/**
 * Keeps a node that has missed a change of the schema or the users from answering by its old copy.
 * A refusal always asks the peers. A read of the copy asks them only if there is a sign of a lag.
 * Any number of callers cost one request at a time.
 */
export class CatchUps {
  readonly beforeRefusal: () => Promise<void> = shareRuns(() => catchUp(this.parts))
  /** Each sign is waited for once, so that drivers can connect to a node that stays cut off. */
  private awaitedSign: string | undefined
  private tickMs: number
  /** The last tick at which the node was alone or had stalled. */
  private awayMs: number
  private resumedMs = Number.NEGATIVE_INFINITY

  constructor(private readonly parts: CatchUpParts) {
    this.tickMs = parts.node.nowMs()
    this.awayMs = this.tickMs
  }

  /** Call it once a second. */
  tick(nowMs: number): void {
    if (nowMs - this.tickMs > STALL_MS) this.resumedMs = nowMs
    if (this.resumedMs === nowMs || isAlone(otherPeers(this.parts.node), nowMs)) this.awayMs = nowMs
    this.tickMs = nowMs
  }

  /** Whether the node has just stalled, so that its peers may only seem to be down. */
  get hasJustResumed(): boolean {
    const nowMs = this.parts.node.nowMs()
    return nowMs - this.tickMs > STALL_MS || nowMs - this.resumedMs < RECONNECT_MS
  }

  /** @returns undefined if the read need not wait. */
  beforeRead(): Promise<void> | undefined {
    return this.newSign() === undefined ? undefined : this.awaitSign()
  }

  private readonly awaitSign = shareRuns(async () => {
    const sign = this.newSign()
    if (sign === undefined) return
    await catchUp(this.parts)
    this.awaitedSign = sign
  })

  private newSign(): string | undefined {
    const sign = this.sign()
    return sign === this.awaitedSign ? undefined : sign
  }

  private sign(): string | undefined {
    const { node, membership } = this.parts
    const { epoch, changes } = membership
    const nowMs = node.transport.time.refresh()
    const peers = otherPeers(node)
    if (peers.length === 0) return undefined
    if (peers.some((peer) => changes.reportedEpochOf(peer) > epoch)) return `behind at ${epoch}`
    if (isAlone(peers, nowMs)) return `alone since ${heardMs(peers)}`
    // The first heartbeats after a cut have waited in the network, and may precede a change.
    return nowMs - this.awayMs < RECONNECT_MS ? `back since ${this.awayMs}` : undefined
  }
}

function otherPeers(node: NodeContext): PeerLink[] {
  if (node.epoch === 0) return []
  return otherSeats(node).flatMap((seat) => node.view.peers[seat] ?? [])
}

function heardMs(peers: readonly PeerLink[]): number {
  return Math.max(...peers.map(({ confirmedMs }) => confirmedMs))
}

function isAlone(peers: readonly PeerLink[], nowMs: number): boolean {
  return nowMs - heardMs(peers) > HEARD_MS || !peers.some(({ isUsable }) => isUsable)
}

/**
 * Waits until this node's cluster map is as new as those of some peers. Never rejects.
 *
 * A change of the schema is acknowledged once the live nodes have it. A node that was starting,
 * paused or cut off at that moment would tell a driver that the new table does not exist, and
 * drivers do not repeat a statement after that error.
 */
export async function catchUp(parts: CatchUpParts): Promise<void> {
  const { node, membership } = parts
  const { time, timers } = node.transport
  if (node.view.everyone.length === 1) return
  const untilMs = time.refresh() + RECONNECT_MS
  let epoch = await epochOfPeers(parts)
  while (epoch === 0 && time.refresh() < untilMs && !node.isStopping) {
    await sleep(timers, POLL_INTERVAL_MS)
    epoch = await epochOfPeers(parts)
  }
  await membership.reach(epoch, CATCH_UP_MS)
}

/** Leaves out the lanes of this machine, which were away together with this one. */
function otherSeats({ view }: NodeContext): number[] {
  const isOwn = (seat: number) =>
    view.isOneMachine ? seat === view.ownIndex : view.isOnOwnMachine(seat)
  return view.everyone.filter((seat) => !isOwn(seat))
}

/** @returns 0 if no peer has answered. */
async function epochOfPeers({ node, calls }: CatchUpParts): Promise<number> {
  const { view } = node
  const others = otherSeats(node).filter((seat) => view.isLive(seat))
  const nearFirst = others.sort((a, b) => Number(view.isRemote(a)) - Number(view.isRemote(b)))
  const ask = async (seat: number) => {
    const epoch = await calls.call(view.peers[seat], 'epoch', null, ANSWER_MS).catch(() => 0)
    return Number.isSafeInteger(epoch) ? (epoch as number) : 0
  }
  return Math.max(0, ...(await Promise.all(nearFirst.slice(0, PEERS_ASKED).map(ask))))
}
