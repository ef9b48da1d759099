import { CassioError, isColocatedKey, RESERVED_BYTE } from '@cassiopeia/protocol'
import type { Login } from '../../cluster/access/login'
import type { NodeContext } from './node-context'

/**
 * The guards that a client's request passes, whatever its protocol. The first guard that refuses
 * decides the error, and the request has had no effect.
 *
 * 1. Rate limit: `UserQuota.admitRequest`. It is first, so that excess requests fill no queue.
 * 2. Overload and deadline: a request for keys waits at the `RequestGate` while the gate is closed.
 * 3. Cluster map, keyspace, the user's grant, and read-only mode: `checkRequest`. These may change
 *    while a request waits, so they are checked after the wait.
 * 4. Quota, the node's clock, and the keyspace once more: the coordinators check these for all
 *    protocols, because the checks depend on the stored value or on the moment of the write.
 *
 * A stopping node refuses only SDK clients, which continue at another node. Other clients are
 * served until their connections can be closed without an error.
 */

/** What a request does with keys. Requests with 'none' need no cluster map and no keyspace. */
export type KeyUse = 'none' | 'read' | 'write'

/** Clients try another node after this error code. Redis clients get a different text. */
export const READ_ONLY_ERROR: CassioError = new CassioError(
  'CASSIO_UNAVAILABLE',
  'this node is read-only and takes no writes',
  { advice: 'Write through another node; or start this one without --read-only.' },
)

/**
 * Step 3. The keyspace is checked before the user's grant, because a grant names a keyspace. The
 * grant is checked before read-only mode, so that the refusal is audited and the client does not
 * try other nodes in vain.
 * @param checkGrant Looks the request up in its protocol's table in `access/needs`.
 * @throws CassioError CASSIO_UNAVAILABLE, CASSIO_NO_KEYSPACE; what `checkGrant` throws.
 */
export function checkRequest(
  node: NodeContext,
  use: KeyUse,
  keyspace: { check(): void },
  checkGrant: (() => void) | undefined,
): void {
  if (use !== 'none') {
    if (node.epoch === 0) throw node.notFormed()
    keyspace.check()
  }
  checkGrant?.()
  if (use === 'write') checkWritable(node)
}

/** Also called by SQL, leases and scripts, which learn only after step 3 whether they write. */
export function checkWritable(node: NodeContext): void {
  if (node.settings.readOnly) throw READ_ONLY_ERROR
}

/**
 * Whether `checkRequest` would neither refuse nor audit a plain read or write of the whole key in
 * `bytes[from..to)`. Fast paths ask this, and leave all other requests to `checkRequest`.
 * @param epoch The epoch of the map in which the client found its keyspace, if it named one.
 */
export function passesGuards(
  node: NodeContext,
  login: Login,
  use: 'read' | 'write',
  bytes: Buffer,
  from: number,
  to: number,
  epoch: number | undefined,
): boolean {
  const { view, keyspaces } = node.coordinator.shared
  if (view === undefined || (use === 'write' && node.settings.readOnly)) return false
  if (bytes[from] === RESERVED_BYTE) {
    if (isColocatedKey(bytes, from, to) || keyspaces.refusalOf(bytes, from, to, epoch)) return false
  }
  if (login.isUnchecked) return true
  const isAllowed = login.permissions.mayUse(use, bytes, from, to)
  return isAllowed && !node.access.audit.coversKey(bytes, from, to)
}
