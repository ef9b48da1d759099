/**
 * The rules for memberships. The Raft leader checks them on the result of every edit. A client's
 * node could not: two edits that are each sound may form a cycle together. Pure.
 */
import {
  CassioError,
  type Grant,
  grantKey,
  isPrivilege,
  PREFIX_GRANTS,
  partsOfKind,
  RoleGraph,
  roleNamesIn,
  type User,
  type UserRule,
} from '@cassiopeia/protocol'

/** How many grants with a prefix a user may have. A scan asks the replicas once per prefix. */
export const GRANTS_MAX = 64
/**
 * How many grants all users together may inherit. After each change, a node builds the permissions
 * of all users that are logged in, within one turn of the event loop.
 */
export const INHERITED_MAX = 32_768

/**
 * @param hasGrown Whether the edit adds grants. No limit refuses any other edit.
 * @throws CassioError CASSIO_REFUSED.
 */
export function checkRoles(users: readonly User[], hasGrown: boolean): void {
  const graph = new RoleGraph(users)
  let inherited = 0
  for (const user of users) {
    for (const name of roleNamesIn(user.grants)) checkRole(name, graph.find(name), user)
    if (!hasGrown) continue
    const roles = graph.rolesOf(user.grants)
    if (roles.includes(user)) {
      const message = `${user.name} would be a member of itself`
      throw refused(message, 'Roles cannot form a cycle. `cassio users` shows the memberships.')
    }
    // 'schema' counts as its three parts, so that revoking one of them never raises the sum.
    for (const { kind } of roles.flatMap(({ grants }) => grants)) {
      inherited += partsOfKind(kind).length
    }
    if (inherited > INHERITED_MAX) {
      const advice = 'Grant whole keyspaces or shorter prefixes, or remove members.'
      throw refused(`all users together can inherit ${INHERITED_MAX} grants`, advice)
    }
    checkPrefixes(user, roles, graph)
  }
}

/** Removes the memberships in these roles, so that a later role of such a name has no members. */
export function withoutMemberships(user: User, roles: ReadonlySet<string>): User {
  const grants = user.grants.filter(
    ({ kind, prefix }) => kind !== 'role' || !roles.has(prefix.toString('latin1')),
  )
  return grants.length === user.grants.length ? user : { ...user, grants }
}

/**
 * Names the present users that only share their name with a role of a backup, and have grants that
 * it lacked. A restore that keeps these users must not give them the saved role's members.
 */
export function widerNamesakes(present: readonly User[], saved: readonly User[]): Set<string> {
  const [now, then] = [new RoleGraph(present), new RoleGraph(saved)]
  const isWider = (name: string) => {
    const [role, old] = [now.find(name), then.find(name)]
    if (role === undefined || old === undefined) return false
    if (role.sinceEpoch === old.sinceEpoch && role.saltClusterId === old.saltClusterId) return false
    const had = new Set(then.expand(old.grants).map(grantKey))
    return now.expand(role.grants).some((grant) => !had.has(grantKey(grant)))
  }
  return new Set([...new Set(saved.flatMap(({ grants }) => roleNamesIn(grants)))].filter(isWider))
}

/** Refuses a rule of Redis, such as `-@admin`, if the user would keep the privilege by a role. */
export function checkNotInherited(
  user: User,
  rules: readonly UserRule<unknown>[],
  users: readonly User[],
): void {
  const taken = rules.flatMap((rule) => ('kinds' in rule ? rule.kinds : [])).filter(isPrivilege)
  const given = roleNamesIn(rules.filter((rule) => 'kind' in rule))
  const graph = new RoleGraph(users)
  for (const grant of user.grants) {
    if (grant.kind !== 'role' || given.includes(grant.prefix.toString())) continue
    const kept = graph.expand([grant]).find(({ kind }) => isPrivilege(kind) && taken.includes(kind))
    if (kept === undefined) continue
    throw refused(
      `${user.name} would still have ${kept.kind} by the role ${grant.prefix}`,
      `End the membership first: cassio revoke ${user.name} role ${grant.prefix}`,
    )
  }
}

function checkRole(name: string, role: User | undefined, member: User): void {
  if (role === undefined) throw noSuchRole(name)
  // Redis' `~* +@read` is a grant to write, with writing withheld. A member would get the grant.
  if (role.withheld.length === 0) return
  throw refused(
    `${name} cannot be a role of ${member.name} while Redis rules withhold ` +
      `${role.withheld.join(', ')} from it`,
    'A role needs +@all. Limit it by its grants instead, such as %R~PREFIX*.',
  )
}

function checkPrefixes(user: User, roles: readonly User[], graph: RoleGraph): void {
  const count = (grants: readonly Grant[]) =>
    grants.filter(({ kind }) => (PREFIX_GRANTS as readonly string[]).includes(kind)).length
  // The sum may count a grant twice, but it is much cheaper than `expand`.
  const sum = [user, ...roles].reduce((total, { grants }) => total + count(grants), 0)
  if (sum <= GRANTS_MAX || count(graph.expand(user.grants)) <= GRANTS_MAX) return
  const including = roles.length > 0 ? ', including those of its roles' : ''
  throw refused(
    `${user.name} can have ${GRANTS_MAX} grants with a prefix${including}`,
    'Grant a shorter prefix that covers several of them.',
  )
}

export function noSuchRole(name: string): CassioError {
  return refused(`the role ${name} doesn't exist`, '`cassio users` and LIST ROLES show the roles.')
}

export function refused(message: string, advice: string): CassioError {
  return new CassioError('CASSIO_REFUSED', message, { advice })
}
