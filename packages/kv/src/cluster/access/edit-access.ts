import {
  type AccessEdit,
  CATEGORIES,
  CassioError,
  type Category,
  type ClusterAccess,
  EVERY_KEYSPACE,
  expiryOfTokenId,
  type Grant,
  type GrantKind,
  haveSameOwner,
  isPrivilege,
  type Keyspace,
  keyspaceById,
  ownerPrefix,
  pack,
  partsOfKind,
  ROOT_USER,
  RoleGraph,
  roleNamesIn,
  storedAccess,
  type User,
  type UserRule,
  withLimits,
} from '@cassiopeia/protocol'
import { keyText } from './key-text'
import {
  checkNotInherited,
  checkRoles,
  noSuchRole,
  refused,
  widerNamesakes,
  withoutMemberships,
} from './role-rules'

/**
 * Limits for users and grants. Every node holds them all in memory, and writes them with each
 * cluster map.
 */
export const USERS_MAX = 1_000
export const ACCESS_BYTES_MAX = 256 * 1024
export const PASSWORDS_MAX = 8
/**
 * The cluster map lists the ids of revoked tokens and ended sessions. A user can revoke its own
 * tokens, or log out, only while that list is below these limits: the first for the user's ids, the
 * second for all ids. That leaves most of `ACCESS_BYTES_MAX` to administrators.
 */
export const OWN_REVOKED_MAX = 256
export const ALL_REVOKED_MAX = 4_096
/** A revoked token is remembered this long after its expiry, for nodes whose clocks are behind. */
const REVOKED_SLACK_MS = 2 * 86_400_000

export type HashedPassword = { readonly hash: Buffer }

export interface EditContext {
  /** The epoch of the map that will contain the result. */
  readonly epoch: number
  /** A time that has certainly passed. */
  readonly passedMs: number
  /** The map's keyspaces. Grants for purged keyspaces are removed: their ids never return. */
  readonly keyspaces?: readonly Keyspace[] | undefined
}

export interface EditResult {
  readonly access: ClusterAccess
  /** How many users, tokens or settings changed. If 0, `access` is the same as before. */
  readonly changed: number
}

/**
 * Applies an edit. The Raft leader calls this, and proposes the result. Pure.
 * @throws CassioError CASSIO_REFUSED.
 */
export function editAccess(
  before: ClusterAccess,
  edit: AccessEdit<HashedPassword>,
  context: EditContext,
): EditResult {
  const users = before.users.map((user) => withoutPurged(user, context))
  if ('onConflict' in edit) {
    const conflict = conflictOf(edit, new RoleGraph(users))
    if (conflict !== undefined && edit.onConflict === 'refuse') throw conflict
    if (conflict !== undefined) return { access: before, changed: 0 }
  }
  const { access, changed } = apply({ ...before, users }, edit, context.epoch)
  if (changed === 0) return { access: before, changed }
  const hasGrown =
    'rules' in edit ? edit.rules.some((rule) => rule.do === 'grant') : 'users' in edit
  checkRoles(access.users, hasGrown)
  const isNeeded = (id: string) => expiryOfTokenId(id) + REVOKED_SLACK_MS > context.passedMs
  const pruned = { ...access, revoked: access.revoked.filter(isNeeded) }
  if (edit.do === 'revoke-token' && edit.isOwn === true) checkOwnRevoked(pruned.revoked, edit.id)
  if (addsEntries(edit) && encodeAccess(pruned).length > ACCESS_BYTES_MAX) {
    throw refused(
      `users, grants and revoked tokens would take more than ${ACCESS_BYTES_MAX / 1024} KiB`,
      'Remove users or grants. To revoke all tokens of a user takes no space.',
    )
  }
  return { access: pruned, changed }
}

/** See `OnConflict`. The messages have Cassandra's phrases, since programs look for those. */
function conflictOf(edit: AccessEdit<HashedPassword>, graph: RoleGraph): CassioError | undefined {
  if (!('rules' in edit)) {
    const missing = 'names' in edit && edit.names.find((name) => !graph.find(name))
    return missing ? noSuchRole(missing) : undefined
  }
  const { name } = edit
  const user = graph.find(name)
  if (edit.do === 'add-user') {
    return user && refused(`${name} already exists`, 'Use ALTER ROLE, or add IF NOT EXISTS.')
  }
  if (user === undefined) return noSuchRole(name)
  const advice = `LIST ROLES OF '${name}' NORECURSIVE shows the roles that it was granted.`
  for (const rule of edit.rules) {
    if (!('kind' in rule) || rule.kind !== 'role') continue
    const role = rule.prefix.toString()
    if (rule.do === 'grant' && graph.rolesOf(user.grants).some((each) => each.name === role)) {
      return refused(`${name} is a member of ${role}`, advice)
    }
    if (rule.do === 'revoke' && !roleNamesIn(user.grants).includes(role)) {
      return refused(`${name} is not a member of ${role}`, advice)
    }
  }
  return undefined
}

function withoutPurged(user: User, context: EditContext): User {
  const grants = user.grants.filter(
    ({ keyspaceId: id }) => id === undefined || id === EVERY_KEYSPACE || keyspaceById(context, id),
  )
  return grants.length === user.grants.length ? user : { ...user, grants }
}

function checkOwnRevoked(revoked: readonly string[], id: string): void {
  const advice = 'To revoke all tokens of a user frees its space: cassio token revoke --user NAME'
  if (revoked.length > ALL_REVOKED_MAX) {
    throw refused(`the cluster remembers ${ALL_REVOKED_MAX} revoked tokens and logouts`, advice)
  }
  if (revoked.filter((each) => haveSameOwner(each, id)).length > OWN_REVOKED_MAX) {
    throw refused(`this user has ${OWN_REVOKED_MAX} revoked tokens and logouts already`, advice)
  }
}

/** Only edits that add entries are refused for size, so access can always be taken away. */
function addsEntries(edit: AccessEdit<HashedPassword>): boolean {
  if (edit.do !== 'change-user') return edit.do !== 'remove-users' && edit.do !== 'tls'
  return edit.rules.some((rule) => rule.do === 'grant' || rule.do === 'add-password')
}

function apply(access: ClusterAccess, edit: AccessEdit<HashedPassword>, epoch: number): EditResult {
  switch (edit.do) {
    case 'tls':
      return { access: { ...access, tls: edit.mode }, changed: Number(access.tls !== edit.mode) }
    case 'revoke-token':
      return {
        access: { ...access, revoked: [...access.revoked, edit.id] },
        changed: Number(!access.revoked.includes(edit.id)),
      }
    case 'remove-users': {
      const names = new Set(edit.names)
      const users = access.users
        .filter(({ name }) => !names.has(name))
        .map((user) => withoutMemberships(user, names))
      return { access: { ...access, users }, changed: access.users.length - users.length }
    }
    case 'restore-users':
      return restoreUsers(access, edit, epoch)
    default:
      return editUser(access, edit, epoch)
  }
}

/**
 * Restores users from a backup, but not their saved `sinceEpoch` and `tokenEpoch`, against which
 * logins and tokens are checked. An existing user keeps its current epochs, so it stays logged in
 * and its revoked tokens do not return. The revoked ids and the TLS mode stay as they are.
 */
function restoreUsers(
  access: ClusterAccess,
  edit: Extract<AccessEdit<HashedPassword>, { readonly do: 'restore-users' }>,
  epoch: number,
): EditResult {
  const byName = new Map(access.users.map((user) => [user.name, user]))
  const namesakes = edit.onlyMissing ? widerNamesakes(access.users, edit.users) : new Set<string>()
  let changed = 0
  for (const saved of edit.users) {
    const known = byName.get(saved.name)
    const { sinceEpoch = epoch, tokenEpoch = epoch } = known ?? {}
    const user = { ...withoutMemberships(saved, namesakes), sinceEpoch, tokenEpoch }
    if (known !== undefined && (edit.onlyMissing || isSameUser(known, user))) continue
    checkPasswords(user)
    byName.set(user.name, user)
    changed += 1
  }
  if (byName.size > USERS_MAX)
    throw refused(`a cluster can have ${USERS_MAX} users`, 'Remove some.')
  const users = [...byName.values()].sort((a, b) => (a.name < b.name ? -1 : 1))
  return { access: { ...access, users }, changed }
}

function isSameUser(a: User, b: User): boolean {
  const encode = (user: User) => encodeAccess({ users: [user], revoked: [], tls: 'optional' })
  return encode(a).equals(encode(b))
}

function editUser(
  access: ClusterAccess,
  edit: Extract<AccessEdit<HashedPassword>, { readonly rules: unknown }>,
  epoch: number,
): EditResult {
  const { name, rules } = edit
  const known = access.users.find((user) => user.name === name)
  if (known === undefined && edit.do === 'change-user') throw noSuchUser(name)
  if (known === undefined && access.users.length >= USERS_MAX) {
    throw refused(`a cluster can have ${USERS_MAX} users`, 'Give programs tokens of one user.')
  }
  const isAdded = edit.do === 'add-user'
  const blank: User = {
    name,
    sinceEpoch: known?.sinceEpoch ?? epoch,
    tokenEpoch: known?.tokenEpoch ?? epoch,
    isEnabled: isAdded,
    passwords: [],
    byCertificate: false,
    grants: [],
    withheld: isAdded ? [] : CATEGORIES,
  }
  const start = isAdded ? blank : (known ?? blank)
  const ruled = rules.reduce((each, rule) => applyRule(each, rule, epoch), start)
  const granted = rules.flatMap((rule) => (rule.do === 'grant' ? [rule as Grant] : []))
  const user =
    edit.do === 'change-user' ? withNeededCategories(ruled, granted, access.users) : ruled
  if (edit.do === 'set-user') checkNotInherited(user, rules, access.users)
  // Adding an identical user again is no error: the first answer was probably lost.
  if (known !== undefined && isSameUser(known, user)) return { access, changed: 0 }
  if (known !== undefined && isAdded) {
    throw refused(`the user ${name} exists already`, '`cassio users` shows its grants.')
  }
  checkPasswords(user)
  const others = access.users.filter((each) => each !== known)
  const users = [...others, user].sort((a, b) => (a.name < b.name ? -1 : 1))
  // A new token epoch ends all of the user's tokens, so their ids are no longer needed.
  const ended = user.tokenEpoch === known?.tokenEpoch ? undefined : ownerPrefix(name)
  const revoked = access.revoked.filter((id) => ended === undefined || !id.startsWith(ended))
  return { access: { ...access, users, revoked }, changed: 1 }
}

/** The categories of Redis' ACL that each kind of grant needs. */
const CATEGORIES_OF: Readonly<Partial<Record<GrantKind, readonly Category[]>>> = Object.freeze({
  read: ['read'],
  write: ['read', 'write'],
  'write-only': ['write'],
  channels: ['channels'],
  'read-table': ['read'],
  'write-table': ['write'],
  schema: ['write'],
  create: ['write'],
  alter: ['write'],
  drop: ['write'],
})

/**
 * Returns the user with the Redis ACL categories allowed that the new grants need. A grant has no
 * effect while `ACL SETUSER` withholds such a category. A membership needs the categories of all
 * grants that it brings.
 * @throws CassioError CASSIO_REFUSED if allowing a category would also activate an earlier grant.
 */
function withNeededCategories(user: User, granted: readonly Grant[], users: readonly User[]): User {
  if (user.withheld.length === 0) return user
  const graph = new RoleGraph(users)
  const needs = (grant: Grant, category: Category) =>
    graph.expand([grant]).some(({ kind }) => CATEGORIES_OF[kind]?.includes(category))
  const lifted = user.withheld.filter((category) => granted.some((each) => needs(each, category)))
  const earlier = user.grants.filter((each) => !granted.some((grant) => isSameGrant(grant, each)))
  for (const category of lifted) {
    const dormant = earlier.find((each) => needs(each, category))
    if (dormant === undefined) continue
    const { name } = user
    const rule = category === 'channels' ? '@pubsub' : `@${category}`
    const { kind, prefix } = dormant
    const other = isPrivilege(kind) ? kind : `${kind} '${keyText(prefix)}'`
    throw refused(
      `the grant would have no effect: ${name} lacks Redis' ${rule}, ` +
        `which also holds back ${other}`,
      `Remove that grant first: cassio revoke ${name} ${other}. ` +
        `Or allow both: ACL SETUSER ${name} +${rule}`,
    )
  }
  return { ...user, withheld: user.withheld.filter((each) => !lifted.includes(each)) }
}

function applyRule(user: User, rule: UserRule<HashedPassword>, epoch: number): User {
  const { passwords, grants, withheld } = user
  switch (rule.do) {
    case 'enable':
    case 'disable':
      return { ...user, isEnabled: rule.do === 'enable' }
    case 'add-password': {
      const isKnown = passwords.some((hash) => hash.equals(rule.hash))
      return isKnown ? user : { ...user, passwords: [...passwords, rule.hash] }
    }
    case 'remove-password':
      return { ...user, passwords: passwords.filter((hash) => !hash.equals(rule.hash)) }
    case 'remove-passwords':
      return { ...user, passwords: [] }
    case 'certificate':
      return { ...user, byCertificate: rule.isAccepted }
    case 'grant': {
      const { kind, prefix, keyspaceId } = rule
      const grant = { kind, prefix, ...(keyspaceId !== undefined && { keyspaceId }) }
      const isKnown = grants.some((each) => isSameGrant(each, grant))
      return isKnown ? user : { ...user, grants: [...grants, grant] }
    }
    case 'revoke':
      return { ...user, grants: withoutGrant(grants, rule) }
    case 'grant-in':
    case 'revoke-in':
      throw new CassioError('CASSIO_INVALID', 'a rule for the user is malformed')
    case 'revoke-all':
      return { ...user, grants: grants.filter(({ kind }) => !rule.kinds.includes(kind)) }
    case 'allow':
      return { ...user, withheld: withheld.filter((each) => !rule.categories.includes(each)) }
    case 'withhold': {
      const all = [...withheld, ...rule.categories]
      return { ...user, withheld: CATEGORIES.filter((each) => all.includes(each)) }
    }
    case 'revoke-tokens':
      return { ...user, tokenEpoch: epoch }
    case 'limit':
      return withLimits(user, { ...user.limits, ...rule })
  }
}

/** Revoking 'schema' also takes its three parts. Revoking a part of it leaves the other two. */
function withoutGrant(grants: readonly Grant[], revoked: Grant): Grant[] {
  const taken = partsOfKind(revoked.kind)
  return grants.flatMap((grant) => {
    if (!isSameGrant(grant, { ...revoked, kind: grant.kind })) return [grant]
    const parts = partsOfKind(grant.kind)
    const left = parts.filter((kind) => !taken.includes(kind)).map((kind) => ({ ...grant, kind }))
    if (left.length === parts.length) return [grant]
    return left.filter((part) => !grants.some((each) => isSameGrant(each, part)))
  })
}

function checkPasswords({ name, passwords }: User): void {
  if (passwords.length > PASSWORDS_MAX) {
    throw refused(`${name} can have ${PASSWORDS_MAX} passwords`, 'Remove an old one first.')
  }
}

function isSameGrant(a: Grant, b: Grant): boolean {
  return a.kind === b.kind && a.keyspaceId === b.keyspaceId && a.prefix.equals(b.prefix)
}

function encodeAccess(access: ClusterAccess): Buffer {
  return Buffer.from(pack(storedAccess(access)))
}

export function noSuchUser(name: string): CassioError {
  const advice =
    name === ROOT_USER
      ? 'The root user has the secret and nothing else. Add a user: cassio users add NAME'
      : '`cassio users` lists the users, and `cassio users add NAME` adds one.'
  return new CassioError('CASSIO_REFUSED', `there is no user ${JSON.stringify(name)}`, { advice })
}
