import {
  type AccessAnswer,
  CassioError,
  type ClusterAccess,
  EDIT_ID_BYTES,
  type Grant,
  NO_USERS,
  parseStoredAccess,
  storedAccess,
  unpack,
} from '@cassiopeia/protocol'
import type { Moment } from '../cells/cell-source'
import { REPORT } from '../state/backup-state'
import type { Counts } from './changes'
import type { Target } from './target'

/** @throws CassioError CASSIO_CORRUPT. */
export function accessOf({ access }: Moment): ClusterAccess {
  const parsed = access === undefined ? NO_USERS : parseStoredAccess(unpack(access))
  if (parsed !== undefined) return parsed
  throw new CassioError('CASSIO_CORRUPT', 'the users of the point cannot be read')
}

/**
 * Counts the users that a restore would add and set back. Nodes do not show the hashes of
 * passwords, so every user that the cluster has counts as changed.
 */
export async function countUsers(
  target: Target,
  point: Moment,
  onlyMissing: boolean,
): Promise<Counts> {
  const { users } = await target.retried(() => target.client.access.users())
  const names = new Set(users.map(({ name }) => name))
  const saved = accessOf(point).users
  const known = saved.filter(({ name }) => names.has(name)).length
  const [changed, unchanged] = onlyMissing ? [0, known] : [known, 0]
  return { added: saved.length - known, changed, deleted: 0, unchanged }
}

/**
 * Sets all users of the point in one change of the cluster map. It removes none.
 * @param idOf Returns the id that a saved keyspace has now. Grants in other keyspaces are left out,
 *   since their ids may mean other keyspaces in this cluster.
 */
export async function restoreUsers(
  target: Target,
  point: Moment,
  onlyMissing: boolean,
  idOf: (savedId: number) => number | undefined,
): Promise<Counts> {
  const { added } = await countUsers(target, point, onlyMissing)
  const { clusterId } = target.client.clusterMap()
  const moved = (grant: Grant): Grant[] => {
    if (grant.keyspaceId === undefined) return [grant]
    const keyspaceId = idOf(grant.keyspaceId)
    return keyspaceId === undefined ? [] : [{ ...grant, keyspaceId }]
  }
  const saved = accessOf(point).users.map(({ saltClusterId = point.clusterId, ...user }) => ({
    ...user,
    grants: user.grants.flatMap(moved),
    ...(saltClusterId !== clusterId && { saltClusterId }),
  }))
  const { users } = storedAccess({ ...NO_USERS, users: saved }) as { readonly users: unknown }
  const editId = target.ports.random.bytes(EDIT_ID_BYTES)
  const edit = { do: 'restore-users', users, onlyMissing, editId }
  const options = { ...REPORT, signal: target.request.signal }
  const answer = await target.retried(() =>
    target.control.call<AccessAnswer>('access', edit, options),
  )
  const changed = Math.max(0, answer.changed - added)
  return { added, changed, deleted: 0, unchanged: saved.length - added - changed }
}
