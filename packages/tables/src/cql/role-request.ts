/**
 * One statement on roles or permissions. A change becomes exactly one edit for `AccessCalls`, so it
 * is atomic, takes effect once, and is audited without its password. The Raft leader decides
 * whether a role or membership exists, since this node's map may be behind. Lists are read from
 * this node's map.
 * @see docs/operating/roles.md
 */
import {
  CqlError,
  CqlErrorCode,
  CqlLevel,
  type CqlType,
  type DataResource,
  invalid,
  isSystemKeyspace,
  keyspaceOf,
  NATIVE,
  type RoleOptions,
  type RoleStatement,
  type RowsResult,
  serialize,
  unsupported,
} from '@cassiopeia/cql'
import type { Login } from '@cassiopeia/kv'
import {
  type AccessAnswer,
  type AccessEdit,
  EVERY_KEYSPACE_NAME,
  grantRule,
  roleNamesIn,
  type UserRule,
} from '@cassiopeia/protocol'
import { NOT_BEGUN } from './client-errors'
import { errorFor, type LeaderExecution, type StatementContext } from './statement-context'
import {
  AUTH_KEYSPACE,
  describeResource,
  isSuperuser,
  KIND_OF_PERMISSION,
  pathOf,
  type Role,
  RoleListing,
} from './system/role-listing'

type Listing = Extract<RoleStatement, { readonly isRecursive: boolean }>
type Change = Exclude<RoleStatement, Listing>

/** With the wait for all members, a change ends before most drivers give up, which is at 10 s. */
const LEADER_WAIT_MS = 7_000
/** A change that may have been made fails as a write does, so that drivers do not repeat it. */
const AS_WRITE = Object.freeze({ ...NOT_BEGUN, level: CqlLevel.QUORUM, writeType: 'SIMPLE' })
/** A warning names at most this many roles. */
const NAMES_SHOWN = 10

const { text, boolean } = NATIVE
const TEXT_MAP: CqlType = { kind: 'map', key: text, value: text, isFrozen: false }
const COLUMNS = Object.freeze({
  roles: { role: text, super: boolean, login: boolean, options: TEXT_MAP, datacenters: text },
  users: { name: text, super: boolean, datacenters: text },
  permissions: { role: text, username: text, resource: text, permission: text },
})

export class RoleRequest {
  constructor(
    private readonly context: StatementContext,
    private readonly login: Login,
    /** The keyspace of the connection. */
    private readonly keyspace: string | undefined,
    private readonly execution: LeaderExecution,
  ) {}

  /** @returns undefined for a change. As in Cassandra, an empty list has no result either. */
  async run(statement: RoleStatement): Promise<RowsResult | undefined> {
    const { context, login, execution } = this
    const { node } = context
    if (!node.access.hasSecret) {
      const message = 'Roles need a cluster with a secret. Start all nodes with --secret-file.'
      throw new CqlError(CqlErrorCode.unauthorized, message)
    }
    const what = statement.kind.replace(/[A-Z]/, ' $&').toUpperCase()
    login.check(this.listsOwn(statement) ? 'login' : 'users', what)
    if (statement.kind === 'listPermissions') return this.listPermissions(statement)
    if ('isRecursive' in statement) return this.listRoles(statement)
    const onConflict = 'isOptional' in statement && statement.isOptional ? 'skip' : 'refuse'
    const edit = { ...this.editOf(statement), onConflict }
    const deadlineMs = Math.min(execution.deadlineMs, node.nowMs() + LEADER_WAIT_MS)
    execution.onSentToLeader()
    const { pending } = (await node.call('access', edit, deadlineMs, login).catch((error) => {
      throw errorFor(context, error, AS_WRITE)
    })) as AccessAnswer
    if (pending.length > 0) {
      execution.warn(`These nodes do not have the change yet: ${pending.join(', ')}`)
    }
    return undefined
  }

  private listing(): RoleListing {
    return new RoleListing(this.context.node.access.directory)
  }

  /** Whether this is the caller's name, or that of one of its roles. */
  private isOwn(role: string): boolean {
    const own = this.listing().withRoles(this.login.user)
    return own.some(({ name }) => name === role)
  }

  private listsOwn(statement: RoleStatement): boolean {
    if (!('isRecursive' in statement)) return false
    const { kind, role } = statement
    return role === undefined ? kind !== 'listPermissions' : this.isOwn(role)
  }

  private editOf(statement: Change): AccessEdit {
    const name = statement.role
    switch (statement.kind) {
      case 'createRole':
        return { do: 'add-user', name, rules: rulesOf(statement.options) }
      case 'alterRole':
        if (statement.options.isSuperuser !== undefined && this.isOwn(name)) {
          const message = 'You cannot alter the superuser status of yourself or of your roles'
          throw new CqlError(CqlErrorCode.unauthorized, message)
        }
        return { do: 'change-user', name, rules: rulesOf(statement.options) }
      case 'dropRole':
        if (name === this.login.user) throw invalid('Cannot DROP primary role for current login')
        return { do: 'remove-users', names: [name] }
      case 'grantRole':
      case 'revokeRole': {
        const action = statement.kind === 'grantRole' ? 'grant' : 'revoke'
        const rule = grantRule(action, { kind: 'role', prefix: Buffer.from(statement.granted) })
        return { do: 'change-user', name, rules: [rule] }
      }
      default:
        return { do: 'change-user', name, rules: this.permissionRules(statement) }
    }
  }

  private permissionRules(
    statement: Extract<Change, { readonly resource: DataResource }>,
  ): UserRule[] {
    const { kind, permissions, isAll, role } = statement
    const resource = this.resolve(statement.resource, kind === 'revoke')
    const { keyspace = EVERY_KEYSPACE_NAME, table = '' } = resource
    if (isSystemKeyspace(keyspace)) {
      const isReading = kind === 'grant' && permissions.every((each) => each === 'select')
      if (isReading && keyspace !== AUTH_KEYSPACE) return []
      throw unsupported(
        'changing the permissions for system tables',
        `${AUTH_KEYSPACE} needs SUPERUSER or the grant users, and every role reads the others.`,
      )
    }
    const view = this.context.tables.schema.current.keyspaces.get(keyspace)?.views.get(table)
    if (kind === 'grant' && view?.viewOf !== undefined) {
      const base = view.viewOf.table.name
      this.execution.warn(`This permits nothing: the view needs the permissions for ${base}.`)
    }
    if (kind === 'grant' && isAll) {
      this.execution.warn('AUTHORIZE is left out: granting needs SUPERUSER or the grant users.')
    }
    if (kind === 'revoke' && !isAll) {
      const held = this.heldOn(resource, role)
      const lacking = permissions.filter((each) => !held.includes(each)).join(', ')
      const what = `${lacking.toUpperCase()} on ${describeResource(resource)}`
      if (lacking !== '') this.execution.warn(`Role '${role}' was not granted ${what}`)
    }
    const scope = { prefix: Buffer.from(table), keyspace }
    return permissions.map((each) => grantRule(kind, { kind: KIND_OF_PERMISSION[each], ...scope }))
  }

  /** The permissions that one role, or any role, has been granted for exactly this resource. */
  private heldOn(resource: DataResource, name?: string): string[] {
    const [listing, wanted] = [this.listing(), pathOf(resource)]
    return listing.graph.all
      .flatMap((role) => (role.name === (name ?? role.name) ? listing.permissionsOf(role) : []))
      .flatMap(({ path, permissions }) => (path === wanted ? permissions : []))
  }

  /**
   * Adds the connection's keyspace, and checks that the resource exists.
   * @param mayBeDropped Whether to accept a dropped table for which a role still has a grant.
   */
  private resolve(given: DataResource, mayBeDropped: boolean): DataResource {
    const { tables } = this.context
    const { table } = given
    if (given.keyspace === undefined && table === undefined) return given
    const resource = { keyspace: keyspaceOf(given.keyspace, this.keyspace), table }
    const exists = () => {
      const found = tables.schema.current.keyspaces.get(resource.keyspace)
      if (found === undefined || table === undefined) return found !== undefined
      if (found.tables.has(table) || found.views.has(table)) return true
      return mayBeDropped && this.heldOn(resource).length > 0
    }
    if (!exists()) throw invalid(`Resource ${describeResource(resource)} doesn't exist`)
    return resource
  }

  private listRoles({ kind, role, isRecursive }: Listing): RowsResult | undefined {
    const { login } = this
    const listing = this.listing()
    const member = role ?? (login.permissions.has('users') ? undefined : login.user)
    let roles = listedRoles(listing, member)
    if (member !== undefined && !isRecursive) {
      const direct = [member, ...roleNamesIn(listing.graph.find(member)!.grants)]
      roles = roles.filter(({ name }) => direct.includes(name))
    }
    if (kind === 'listRoles') {
      const rowOf = (each: Role) => [each.name, isSuperuser(each), each.isEnabled, {}, 'ALL']
      return resultOf('roles', roles.map(rowOf))
    }
    const rowOf = ({ name }: Role) => [name, listing.withRoles(name).some(isSuperuser), 'ALL']
    return resultOf('users', roles.filter(({ isEnabled }) => isEnabled).map(rowOf))
  }

  /** As in Cassandra, `NORECURSIVE` leaves out the wider resources, but not the member's roles. */
  private listPermissions(
    statement: Extract<Listing, { readonly kind: 'listPermissions' }>,
  ): RowsResult | undefined {
    const asked = statement.resource && this.resolve(statement.resource, true)
    const wider = statement.isRecursive ? [{}, { keyspace: asked?.keyspace }] : []
    const paths = asked && [asked, ...wider].map(pathOf)
    const listing = this.listing()
    const roles = listedRoles(listing, statement.role)
    const rows: string[][] = []
    for (const role of roles) {
      for (const { resource, path, permissions } of listing.permissionsOf(role)) {
        if (paths !== undefined && !paths.includes(path)) continue
        for (const each of permissions.filter((each) => statement.permissions.includes(each))) {
          rows.push([role.name, role.name, describeResource(resource), each.toUpperCase()])
        }
      }
    }
    const others = roles.filter((role) => listing.hasOtherGrants(role)).map(({ name }) => name)
    if (others.length > 0) {
      const names = others.slice(0, NAMES_SHOWN).join(', ')
      const more = others.length > NAMES_SHOWN ? ` and ${others.length - NAMES_SHOWN} more` : ''
      this.execution.warn(`CQL cannot show all grants of ${names}${more}. Type: cassio users`)
    }
    return resultOf('permissions', rows)
  }
}

function rulesOf({ password, canLogIn, isSuperuser }: RoleOptions): UserRule[] {
  const rules: UserRule[] = []
  if (canLogIn !== undefined) rules.push({ do: canLogIn ? 'enable' : 'disable' })
  if (password) rules.push({ do: 'remove-passwords' }, { do: 'add-password', ...password })
  if (isSuperuser !== undefined) {
    rules.push({ do: isSuperuser ? 'grant' : 'revoke', kind: 'superuser', prefix: Buffer.alloc(0) })
  }
  return rules
}

/** A member and its roles, or else all roles; sorted by name. */
function listedRoles(listing: RoleListing, member: string | undefined): Role[] {
  const roles = member === undefined ? [...listing.graph.all] : listing.withRoles(member)
  if (roles.length === 0) throw invalid(`<role ${member}> doesn't exist`)
  return roles.sort((a, b) => (a.name < b.name ? -1 : 1))
}

function resultOf(table: keyof typeof COLUMNS, given: unknown[][]): RowsResult | undefined {
  if (given.length === 0) return undefined
  const types = Object.entries<CqlType>(COLUMNS[table])
  const columns = types.map(([name, type]) => ({ keyspace: AUTH_KEYSPACE, table, name, type }))
  const rows = given.map((row) => columns.map(({ type }, at) => serialize(type, row[at])))
  return { columns, rows, pagingState: undefined }
}
