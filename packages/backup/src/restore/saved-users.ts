import {
  type AccessAnswer,
  CassioError,
  type ClusterAccess,
  EVERY_KEYSPACE,
  type Grant,
  grantRule,
  NO_USERS,
  parseStoredAccess,
  type RestorePreview,
  storedAccess,
  type User,
  type UsersAnswer,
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
  throw new CassioError('CASSIO_CORRUPT', 'the users of the restore point cannot be read')
}

/**
 * Counts the users that a restore would add or reset. Nodes do not reveal password hashes, so every
 * user that the cluster already has counts as changed.
 */
export async function countUsers(
  target: Target,
  point: Moment,
  onlyMissing: boolean,
): Promise<Counts> {
  const saved = accessOf(point).users
  const known = (await knownUsers(target, point)).length
  const [changed, unchanged] = onlyMissing ? [0, known] : [known, 0]
  return { added: saved.length - known, changed, deleted: 0, unchanged }
}

/**
 * Tries `restoreUsers` without changing anything.
 * @returns the saved memberships that it would leave out.
 * @throws CassioError CASSIO_REFUSED if the result would break a rule for users or roles.
 */
export async function previewUsers(
  ...call: Parameters<typeof restoreUsers>
): Promise<NonNullable<RestorePreview['memberships']>> {
  const [target] = call
  const edit = editOf(...call)
  const answer = await target.retried(() => target.readMap<RestorePreview>('users', edit))
  const { refusal, memberships = [] } = answer
  if (refusal === undefined) return memberships
  throw new CassioError('CASSIO_REFUSED', `the users cannot be restored: ${refusal.message}`, {
    advice: `${refusal.advice} To restore only the data: --skip-users`,
  })
}

/**
 * Restores all users of the backup in one change of the cluster map. It removes no user.
 * @param idOf Returns the id that a saved keyspace has now. If it returns undefined, grants in that
 * keyspace are left out, since the saved id may mean another keyspace in this cluster.
 */
export async function restoreUsers(
  target: Target,
  point: Moment,
  onlyMissing: boolean,
  idOf: (savedId: number) => number | undefined,
): Promise<Counts> {
  const { added } = await countUsers(target, point, onlyMissing)
  const answer = await editAccess(target, editOf(target, point, onlyMissing, idOf))
  const changed = Math.max(0, answer.changed - added)
  return { added, changed, deleted: 0, unchanged: accessOf(point).users.length - added - changed }
}

function editOf(...[target, point, onlyMissing, idOf]: Parameters<typeof restoreUsers>): object {
  const { clusterId } = target.client.clusterMap()
  const moved = (grant: Grant): Grant[] => {
    if (grant.keyspaceId === undefined || grant.keyspaceId === EVERY_KEYSPACE) return [grant]
    const keyspaceId = idOf(grant.keyspaceId)
    return keyspaceId === undefined ? [] : [{ ...grant, keyspaceId }]
  }
  const saved = accessOf(point).users.map(({ saltClusterId = point.clusterId, ...user }) => ({
    ...user,
    grants: user.grants.flatMap(moved),
    ...(saltClusterId !== clusterId && { saltClusterId }),
  }))
  const { users } = storedAccess({ ...NO_USERS, users: saved }) as { readonly users: unknown }
  return { do: 'restore-users', users, onlyMissing }
}

/** The users of the backup that the cluster has, too. */
export async function knownUsers(target: Target, point: Moment): Promise<User[]> {
  const { users } = await target.retried(() => target.readMap<UsersAnswer>('users', null))
  return accessOf(point).users.filter((saved) => users.some(({ name }) => name === saved.name))
}

/**
 * Gives the `kept` users (those that the restore does not reset) their saved grants in the
 * keyspaces that the restore has created. These grants cannot have been revoked on purpose: they
 * ended when the keyspace was dropped.
 * @param created The names of these keyspaces, by their ids in the backup.
 */
export async function grantCreated(
  target: Target,
  kept: readonly User[],
  created: ReadonlyMap<number, string>,
): Promise<void> {
  for (const { name, grants } of kept) {
    for (const { kind, prefix, keyspaceId = -1 } of grants) {
      const keyspace = created.get(keyspaceId)
      if (keyspace === undefined) continue
      const rules = [grantRule('grant', { kind, prefix, keyspace })]
      await editAccess(target, { do: 'change-user', name, rules })
    }
  }
}

function editAccess(target: Target, edit: object): Promise<AccessAnswer> {
  const { control, request, runField } = target
  const options = { ...REPORT, signal: request.signal }
  const sender = control.edit<AccessAnswer>('access', { ...edit, ...runField })
  return target.retried(() => sender.send(options))
}
