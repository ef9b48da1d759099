/**
 * Roles. Any user can be a role: its members have the grant `role` with its name. A member gets the
 * grants of all roles that it reaches, but never their passwords, certificates or limits. Pure.
 *
 * Rejected: copying a role's grants to its members. A revocation could not tell a copy from the
 * member's own grant.
 */
import {
  EVERY_KEYSPACE,
  GRANT_KINDS,
  type Grant,
  type GrantKind,
  isKeyspaceGrant,
  SCHEMA_PARTS,
  type User,
} from './cluster-access'

type Holder = Pick<User, 'name' | 'grants'>

/** A backup with a longer name needs version 3 of its format. */
const EARLIER_NAME_LENGTH_MAX = 64

const SUPERUSER_KINDS: readonly GrantKind[] = [
  ...(['write', 'channels', 'read-table', 'write-table', 'schema'] as const),
  ...(['files', 'members', 'users', 'backup'] as const),
]
const SUPERUSER_GRANTS: readonly Grant[] = SUPERUSER_KINDS.map((kind) => ({
  kind,
  prefix: Buffer.alloc(0),
  ...(isKeyspaceGrant(kind) && { keyspaceId: EVERY_KEYSPACE }),
}))

/** Users by name, and the memberships between them. */
export class RoleGraph<Role extends Holder = User> {
  private readonly byName: ReadonlyMap<string, Role>

  constructor(readonly all: readonly Role[]) {
    this.byName = new Map(all.map((role) => [role.name, role]))
  }

  find(name: string): Role | undefined {
    return this.byName.get(name)
  }

  /** The roles that these grants name, then the roles of those, and so on. Each appears once. */
  rolesOf(grants: readonly Grant[]): Role[] {
    const names = new Set(roleNamesIn(grants))
    const roles: Role[] = []
    for (const name of names) {
      const role = this.find(name)
      if (role === undefined) continue
      roles.push(role)
      for (const next of roleNamesIn(role.grants)) names.add(next)
    }
    return roles
  }

  /**
   * Returns these grants and all that they bring, by `role` and by `superuser`. Duplicates are
   * removed, so that inherited grants cost a request no more than direct ones.
   */
  expand(grants: readonly Grant[]): readonly Grant[] {
    const all = [...grants, ...this.rolesOf(grants).flatMap((role) => role.grants)]
    if (all.some(({ kind }) => kind === 'superuser')) all.push(...SUPERUSER_GRANTS)
    if (all.length === grants.length) return grants
    return [...new Map(all.map((grant) => [grantKey(grant), grant])).values()]
  }
}

/** A text that is equal for equal grants. */
export function grantKey({ kind, keyspaceId, prefix }: Grant): string {
  return `${kind} ${keyspaceId} ${prefix.toString('latin1')}`
}

/** The names of the roles that these grants give directly. */
export function roleNamesIn(grants: readonly Grant[]): string[] {
  return grants.filter(({ kind }) => kind === 'role').map(({ prefix }) => prefix.toString('latin1'))
}

/** The kinds that `kind` stands for: three for 'schema', and otherwise only itself. */
export function partsOfKind(kind: GrantKind): readonly GrantKind[] {
  return kind === 'schema' ? SCHEMA_PARTS : [kind]
}

/** Whether a user has a name or a grant that came with roles. */
export function needsRoles({ name, grants }: Holder): boolean {
  const isNew = ({ kind, keyspaceId }: Grant) =>
    keyspaceId === EVERY_KEYSPACE || GRANT_KINDS.indexOf(kind) > GRANT_KINDS.indexOf('schema')
  return name.length > EARLIER_NAME_LENGTH_MAX || grants.some(isNew)
}
