/** Shows users and grants in Cassandra's terms, for `LIST` and the tables of `system_auth`. Pure. */
import {
  CQL_PERMISSIONS,
  type CqlPermission,
  type DataResource,
  serialize,
  type Table,
  type Value,
} from '@cassiopeia/cql'
import type { UserDirectory } from '@cassiopeia/kv'
import {
  DEFAULT_KEYSPACE,
  EVERY_KEYSPACE,
  EVERY_KEYSPACE_NAME,
  type Grant,
  isTableGrant,
  isWithheld,
  keyspaceById,
  partsOfKind,
  ROOT_USER,
  RoleGraph,
  roleNamesIn,
  type TableGrant,
  type User,
} from '@cassiopeia/protocol'

export const AUTH_KEYSPACE = 'system_auth'

export const KIND_OF_PERMISSION: Readonly<Record<CqlPermission, TableGrant>> = Object.freeze({
  create: 'create',
  alter: 'alter',
  drop: 'drop',
  select: 'read-table',
  modify: 'write-table',
})

export type Role = Pick<User, 'name' | 'isEnabled' | 'grants' | 'withheld'>

/** What a role may do with one resource by its own grants. */
export interface ResourcePermissions {
  readonly resource: DataResource
  readonly path: string
  readonly permissions: readonly CqlPermission[]
}

const ROOT: Role = {
  name: ROOT_USER,
  isEnabled: true,
  grants: [{ kind: 'superuser', prefix: Buffer.alloc(0) }],
  withheld: [],
}

/** The users of one cluster map, and the root user. */
export class RoleListing {
  readonly graph: RoleGraph<Role>

  constructor(private readonly directory: UserDirectory) {
    this.graph = new RoleGraph([ROOT, ...directory.access.users])
  }

  /** The role with this name and all that it reaches. Empty if there is no such role. */
  withRoles(name: string): Role[] {
    const role = this.graph.find(name)
    return role === undefined ? [] : [role, ...this.graph.rolesOf(role.grants)]
  }

  /** Sorted by path. */
  permissionsOf(role: Role): ResourcePermissions[] {
    const byPath = new Map<string, ResourcePermissions>()
    for (const grant of role.grants) {
      const resource = this.resourceOf(grant, role)
      if (resource === undefined) continue
      const path = pathOf(resource)
      const [known, kinds] = [byPath.get(path)?.permissions, partsOfKind(grant.kind)]
      const permissions = CQL_PERMISSIONS.filter(
        (each) => known?.includes(each) || kinds.includes(KIND_OF_PERMISSION[each]),
      )
      byPath.set(path, { resource, path, permissions })
    }
    return [...byPath.values()].sort((a, b) => (a.path < b.path ? -1 : 1))
  }

  /** Whether the role has grants that no statement lists, such as those for keys. */
  hasOtherGrants(role: Role): boolean {
    return role.grants.some((grant) => {
      if (grant.kind === 'role' || grant.kind === 'superuser') return false
      return this.keyspaceOf(grant) !== undefined && this.resourceOf(grant, role) === undefined
    })
  }

  /** The rows of a table of `system_auth`. */
  rowsOf({ name, columns }: Table): Value[][] {
    return this.graph.all
      .flatMap((role) => this.fieldsOf(name, role))
      .map((fields) => columns.map((column) => serialize(column.type, fields[column.name])))
  }

  private fieldsOf(table: string, role: Role): Readonly<Record<string, unknown>>[] {
    const parents = roleNamesIn(role.grants)
    if (table === 'role_members') return parents.map((name) => ({ role: name, member: role.name }))
    if (table === 'role_permissions') {
      return this.permissionsOf(role).map(({ path, permissions }) => ({
        role: role.name,
        resource: path,
        permissions: permissions.map((each) => each.toUpperCase()),
      }))
    }
    const flags = { can_login: role.isEnabled, is_superuser: isSuperuser(role) }
    return [{ role: role.name, ...flags, member_of: parents.length > 0 ? parents : null }]
  }

  private resourceOf(grant: Grant, { withheld }: Role): DataResource | undefined {
    const { kind, prefix } = grant
    const keyspace = this.keyspaceOf(grant)
    if (keyspace === undefined || !isTableGrant(kind) || isWithheld(kind, withheld))
      return undefined
    const table = prefix.length > 0 ? prefix.toString() : undefined
    if (keyspace !== EVERY_KEYSPACE_NAME) return { keyspace, table }
    return table === undefined ? {} : undefined
  }

  /** Undefined for a dropped keyspace, since another one may have its name. */
  private keyspaceOf({ keyspaceId }: Grant): string | undefined {
    if (keyspaceId === undefined) return DEFAULT_KEYSPACE
    if (keyspaceId === EVERY_KEYSPACE) return EVERY_KEYSPACE_NAME
    const keyspace = keyspaceById(this.directory, keyspaceId)
    return keyspace?.isDropped ? undefined : keyspace?.name
  }
}

/** Whether the role itself has the grant `superuser`. */
export function isSuperuser({ grants }: Role): boolean {
  return grants.some(({ kind }) => kind === 'superuser')
}

/** A resource as `system_auth` names it, such as `data/shop/carts`. */
export function pathOf({ keyspace, table }: DataResource): string {
  return ['data', keyspace, table].filter((part) => part !== undefined).join('/')
}

/** A resource as `LIST` and errors name it. */
export function describeResource({ keyspace, table }: DataResource): string {
  if (keyspace === undefined) return '<all keyspaces>'
  return table === undefined ? `<keyspace ${keyspace}>` : `<table ${keyspace}.${table}>`
}
