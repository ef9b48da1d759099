/** The statements on roles and permissions. */
import { invalid } from '../common/errors'
import { type Cursor, ifExists, ifNotExists, isName, keyspaceName, tableName } from './cursor'
import { type LeftOut, leftOut } from './left-out'
import { acceptKeyspace, acceptTable } from './schema-statements'
import type { CqlPermission, DataResource, RoleOptions, RoleStatement, Statement } from './tree'

/** In the order in which Cassandra lists them. */
export const CQL_PERMISSIONS: readonly CqlPermission[] = Object.freeze([
  'create',
  'alter',
  'drop',
  'select',
  'modify',
])
const LEFT_OUT_PERMISSIONS: ReadonlyMap<string, LeftOut> = new Map([
  ['authorize', 'authorize'],
  ['unmask', 'mask'],
  ['select_masked', 'mask'],
])
/** `DESCRIBE` and `EXECUTE` apply to no keyspace or table. */
const PERMISSION_WORDS = [...CQL_PERMISSIONS, ...LEFT_OUT_PERMISSIONS.keys(), 'describe', 'execute']

export function isRoleStatement(statement: Statement): statement is RoleStatement {
  return 'role' in statement
}

/** Reads a whole statement. Returns undefined, and takes nothing, if it is of another kind. */
export function roleStatement(cursor: Cursor): RoleStatement | undefined {
  if (cursor.accept('grant')) return grantOrRevoke(cursor, 'grant', 'to')
  if (cursor.accept('revoke')) return grantOrRevoke(cursor, 'revoke', 'from')
  if (cursor.accept('list')) return list(cursor)
  const isUser = cursor.peek(1).key === 'user'
  const [subject, name, options] = isUser
    ? (['user', userName, userOptions] as const)
    : (['role', roleName, roleOptions] as const)
  if (cursor.acceptPair('create', subject)) {
    const head = { isOptional: ifNotExists(cursor), role: name(cursor) }
    return { kind: 'createRole', ...head, options: { canLogIn: isUser, ...options(cursor) } }
  }
  if (cursor.acceptPair('alter', subject)) {
    const head = { isOptional: ifExists(cursor), role: name(cursor) }
    if (cursor.is(';') || cursor.token.kind === 'end') {
      throw invalid("ALTER [ROLE|USER] can't be empty")
    }
    return { kind: 'alterRole', ...head, options: options(cursor) }
  }
  if (!cursor.acceptPair('drop', subject)) return undefined
  return { kind: 'dropRole', isOptional: ifExists(cursor), role: name(cursor) }
}

function roleName(cursor: Cursor): string {
  if (cursor.peek(1).key === '-') throw cursor.error('a name with a hyphen needs single quotes')
  return cursor.token.kind === 'string' ? cursor.take().text : cursor.name('the name of a role')
}

/** Unlike all other names, a user's name keeps its case without quotes. */
function userName(cursor: Cursor): string {
  const { token } = cursor
  if (token.kind === 'string') return cursor.take().text
  if (token.kind !== 'word' || !isName(token)) {
    throw cursor.unexpected('the name of a user, plain or in single quotes')
  }
  return cursor.textsSince(cursor.take())[0]!
}

function userOptions(cursor: Cursor): RoleOptions {
  let options: RoleOptions = {}
  if (cursor.accept('with')) {
    if (cursor.is('hashed')) throw leftOut('hashedPassword')
    cursor.expect('password')
    options = password(cursor)
  }
  if (!cursor.is('superuser') && !cursor.is('nosuperuser')) return options
  return { ...options, isSuperuser: cursor.take().key === 'superuser' }
}

function roleOptions(cursor: Cursor): RoleOptions {
  const options: RoleOptions = {}
  if (!cursor.accept('with')) return options
  do {
    const { token } = cursor
    const option = roleOption(cursor)
    if (Object.keys(option).some((name) => name in options)) {
      throw cursor.error(`Multiple definition for property '${token.key.toUpperCase()}'`, token)
    }
    Object.assign(options, option)
  } while (cursor.accept('and'))
  return options
}

/** The options that restrict nothing are accepted, and yield an empty object. */
function roleOption(cursor: Cursor): RoleOptions {
  if (cursor.acceptPair('password', '=')) return password(cursor)
  if (cursor.acceptPair('login', '=')) return { canLogIn: flag(cursor) }
  if (cursor.acceptPair('superuser', '=')) return { isSuperuser: flag(cursor) }
  if (cursor.is('hashed')) throw leftOut('hashedPassword')
  if (cursor.acceptPair('options', '=')) {
    if (!cursor.acceptPair('{', '}')) throw leftOut('roleOptions')
  } else if (cursor.acceptPair('access', 'to')) {
    if (!cursor.acceptPair('all', 'datacenters')) throw leftOut('roleAccess')
  } else if (cursor.acceptPair('access', 'from')) {
    if (!cursor.acceptPair('all', 'cidrs')) throw leftOut('roleAccess')
  } else throw cursor.unexpected('PASSWORD =, LOGIN = or SUPERUSER =')
  return {}
}

function password(cursor: Cursor): RoleOptions {
  if (cursor.token.kind !== 'string') throw cursor.unexpected('a password in single quotes')
  return { password: { password: cursor.take().text } }
}

function flag(cursor: Cursor): boolean {
  if (cursor.token.kind !== 'boolean') throw cursor.unexpected('true or false')
  return cursor.take().text === 'true'
}

function grantOrRevoke(cursor: Cursor, kind: 'grant' | 'revoke', link: string): RoleStatement {
  const { token } = cursor
  // A role may be named `all`.
  const isPermission = cursor.is('all') || PERMISSION_WORDS.includes(token.key)
  if (!isPermission || (isName(token) && cursor.peek(1).key === link)) {
    const granted = roleName(cursor)
    cursor.expect(link)
    return { kind: `${kind}Role`, granted, role: roleName(cursor) }
  }
  const isAll = cursor.is('all')
  const named = permissionList(cursor)
  cursor.expect('on')
  const resource = dataResource(cursor)
  cursor.expect(link)
  // `cassio grant` can give CREATE for one table, and REVOKE ALL must take that too.
  const hasCreate = resource.table === undefined || (isAll && kind === 'revoke')
  const permissions = named.filter((each) => hasCreate || each !== 'create')
  if (permissions.length === 0) {
    const message = 'Resource type DataResource does not support any of the requested permissions'
    throw cursor.error(message, token)
  }
  return { kind, permissions, isAll, resource, role: roleName(cursor) }
}

function permissionList(cursor: Cursor): readonly CqlPermission[] {
  if (cursor.accept('all')) {
    cursor.accept('permissions')
    return CQL_PERMISSIONS
  }
  const words = cursor.list(() => {
    const { key } = cursor.token
    if (!PERMISSION_WORDS.includes(key)) throw cursor.unexpected('a permission such as SELECT')
    if (LEFT_OUT_PERMISSIONS.has(key)) throw leftOut(LEFT_OUT_PERMISSIONS.get(key)!)
    cursor.take()
    cursor.accept('permission')
    return key
  })
  return CQL_PERMISSIONS.filter((each) => words.includes(each))
}

function dataResource(cursor: Cursor): DataResource {
  if (cursor.acceptPair('all', 'keyspaces')) return {}
  if (cursor.acceptPair('all', 'tables')) {
    cursor.expect('in')
    if (!acceptKeyspace(cursor)) throw cursor.unexpected('KEYSPACE')
    return { keyspace: keyspaceName(cursor) }
  }
  if (acceptKeyspace(cursor)) return { keyspace: keyspaceName(cursor) }
  // Each of these words may also be the name of a table, but then no other name follows it.
  const next = cursor.peek(1)
  const isOther = cursor.is('all')
    ? /^(roles|functions|mbeans)$/.test(next.key)
    : /^(role|function|mbeans?)$/.test(cursor.token.key) && (isName(next) || next.kind === 'string')
  if (isOther) throw leftOut('resource')
  acceptTable(cursor)
  const { keyspace, name } = tableName(cursor)
  return { keyspace, table: name }
}

function list(cursor: Cursor): RoleStatement {
  if (cursor.accept('users')) return { kind: 'listUsers', role: undefined, isRecursive: true }
  const scope = () => ({
    role: cursor.accept('of') ? roleName(cursor) : undefined,
    isRecursive: !cursor.accept('norecursive'),
  })
  if (cursor.accept('roles')) return { kind: 'listRoles', ...scope() }
  const permissions = permissionList(cursor)
  const resource = cursor.accept('on') ? dataResource(cursor) : undefined
  return { kind: 'listPermissions', permissions, resource, ...scope() }
}
