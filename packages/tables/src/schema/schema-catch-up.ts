import { sleep } from '@cassiopeia/env'
import type { MapParts, NodeContext } from '@cassiopeia/kv'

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

/** @returns 0 if no peer has answered. */
async function epochOfPeers({ node: { view }, calls }: CatchUpParts): Promise<number> {
  // The lanes of this machine were away together with this one.
  const isOwn = (seat: number) =>
    view.isOneMachine ? seat === view.ownIndex : view.isOnOwnMachine(seat)
  const others = view.everyone.filter((seat) => !isOwn(seat) && view.isLive(seat))
  const nearFirst = others.sort((a, b) => Number(view.isRemote(a)) - Number(view.isRemote(b)))
  const ask = async (seat: number) => {
    const epoch = await calls.call(view.peers[seat], 'epoch', null, ANSWER_MS).catch(() => 0)
    return Number.isSafeInteger(epoch) ? (epoch as number) : 0
  }
  return Math.max(0, ...(await Promise.all(nearFirst.slice(0, PEERS_ASKED).map(ask))))
}
