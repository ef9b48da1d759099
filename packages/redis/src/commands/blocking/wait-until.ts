/** How a blocking command waits: it reads its keys at intervals, and when this node changes one. */

import type { FoundValue } from '@cassiopeia/kv'
import { type ConsistencyCode, ConsistencyLevel, isLocalLevel } from '@cassiopeia/protocol'
import { NO_ARRAY, type Reply } from '../../protocol/reply'
import type { RespSession } from '../../resp-session'
import type { Demand, KeyWaiter } from '../../watching/key-waiters'

/** How often a waiting command reads again, to find changes made through other nodes. */
const POLL_EVERY_MS = 50
/** Every Nth poll uses the client's consistency level. The other polls ask one replica. */
const QUORUM_POLL_EVERY = 8
/** The memory overhead of each awaited key, besides its name, which is stored twice. */
const KEY_BYTES = 512
/**
 * A command that has yielded outlasts its timeout by at most this much. The older commands may
 * take from other keys, and it must not then report that its key is empty.
 */
const OVERTIME_MS_MAX = 500

/**
 * Whether a key seems to have something for a waiting command. A yes from the nearest replica is
 * enough, because the command then reads the key again itself. A no is checked again at `level`.
 */
export async function seemsToHold(
  session: RespSession,
  key: Buffer,
  level: ConsistencyCode,
  isThere: (borrowed: FoundValue | undefined) => boolean,
): Promise<boolean> {
  const { keyService } = session.gateway
  const nearest = nearestLevel(session)
  if (await keyService.readInPlace(key, nearest, isThere)) return true
  return level !== nearest && keyService.readInPlace(key, level, isThere)
}

/** The consistency level that asks one replica. It is local if the client's level is local. */
function nearestLevel({ level }: RespSession): ConsistencyCode {
  return isLocalLevel(level) ? ConsistencyLevel.LOCAL_ONE : ConsistencyLevel.ONE
}

/**
 * Polls with `find` until it finds something or the timeout passes. A poll is made at regular
 * intervals, and immediately when one of the keys is changed through this node. Polling stops when
 * the client has closed its sending side. Polling fails when the client loses a permission that the
 * command needs, or when TLS becomes required and the connection is unencrypted.
 *
 * @param find Gets the consistency level to read at. Most polls ask only the nearest replica. The
 * first poll uses the client's level. So does a poll after a change, because the nearest replica
 * may not have the change yet, and so does the last poll before the timeout.
 * @param demand Absent if the command takes nothing away from others.
 */
export async function waitUntil(
  session: RespSession,
  keys: readonly Buffer[],
  timeoutMs: number,
  find: (attempt: number, level: ConsistencyCode, waiter: KeyWaiter) => Promise<Reply>,
  demand?: Demand,
): Promise<Reply> {
  const { node, waiters } = session.gateway
  const untilMs = node.nowMs() + timeoutMs
  // A blocking command is its connection's only request, so `order.bytes` is its size.
  const bytes = session.executing ? 0 : 2 * session.writer.order.bytes + keys.length * KEY_BYTES
  session.account.take(bytes, 'wait for fewer keys')
  const waiter = waiters.add(keys, demand)
  let checked = session.login.permissions
  try {
    const first = await find(0, session.level, waiter)
    if (first !== undefined || session.executing) return first ?? NO_ARRAY
    session.isBlocked = true
    waiters.clients += 1
    // Let the connection recount its input budget, since `account` now pays for this command. It
    // must also keep reading, if more requests follow.
    session.goOn()
    let asksQuorum = true
    for (let attempt = 1; ; attempt += 1) {
      // No attempt is in progress here, so the client can rely on nothing having been taken.
      const { tlsRefusal } = session
      if (tlsRefusal !== undefined) throw tlsRefusal
      waiter.isServed = false
      const overtimeMs = waiter.hasYielded ? OVERTIME_MS_MAX : 0
      const leftMs = untilMs + overtimeMs - session.gateway.time.refresh()
      if (session.isInputEnded || (leftMs <= 0 && asksQuorum)) break
      // A stopping node disconnects, as Redis does. The client then waits on another node.
      if (node.isStopping) session.drop()
      const waitMs = Math.max(0, Math.min(leftMs, POLL_EVERY_MS))
      const hasChanged = !node.isStopping && (await waiter.wait(waitMs))
      session.keyspace.check()
      if (session.login.permissions !== checked) session.auth.checkBlocked?.()
      checked = session.login.permissions
      asksQuorum = hasChanged || leftMs <= POLL_EVERY_MS || attempt % QUORUM_POLL_EVERY === 0
      const level = asksQuorum ? session.level : nearestLevel(session)
      waiter.beginAttempt()
      const reply = session.isInputEnded ? undefined : await find(attempt, level, waiter)
      if (reply !== undefined) return reply
    }
    return NO_ARRAY
  } finally {
    if (session.isBlocked) waiters.clients -= 1
    session.isBlocked = false
    session.account.give(bytes)
    waiters.remove(waiter)
  }
}
