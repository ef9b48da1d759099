import {
  type AccessEdit,
  type Category,
  type Grant,
  type GrantKind,
  NO_USERS,
  type User,
  type UserRule,
} from '@cassiopeia/protocol'
import { UserDirectory } from '../../../src/cluster/access/authorization'
import { editAccess } from '../../../src/cluster/access/edit-access'
import { GRANTS_MAX, INHERITED_MAX } from '../../../src/cluster/access/role-rules'

/** @param text A kind and a prefix, such as 'read a/'. */
function grantOf(text: string): Grant {
  const [kind, prefix = ''] = text.split(' ')
  return { kind: kind as GrantKind, prefix: Buffer.from(prefix) }
}

function user(name: string, grants: string[] = [], withheld: Category[] = []): User {
  const login = { isEnabled: true, passwords: [], byCertificate: false }
  return { name, sinceEpoch: 1, tokenEpoch: 1, ...login, grants: grants.map(grantOf), withheld }
}

function edited(users: readonly User[], edit: AccessEdit<never>): readonly User[] {
  return editAccess({ ...NO_USERS, users }, edit, { epoch: 2, passedMs: 0 }).access.users
}

function changed(users: readonly User[], action: 'grant' | 'revoke', name: string, text: string) {
  return edited(users, { do: 'change-user', name, rules: [{ do: action, ...grantOf(text) }] })
}

function permissionsOfFirst(users: readonly User[]) {
  return new UserDirectory({ ...NO_USERS, users }).permissionsOf(users[0]!)
}

const many = (count: number, text: string) => Array.from({ length: count }, (_, i) => text + i)

test('roles: inherited grants: a request checks the same data as for direct ones', () => {
  const grants = [...many(20, 'write p'), ...many(20, 'read-table t'), 'schema', 'metrics']
  const roles = [user('b', ['role d', ...grants]), user('c', ['role d']), user('d', grants)]
  expect(permissionsOfFirst([user('a', ['role b', 'role c']), ...roles])).toStrictEqual(
    permissionsOfFirst([user('a', grants)]),
  )
})

test('roles: superuser: has every permission, but is not root', () => {
  const permissions = permissionsOfFirst([user('a', ['role b']), user('b', ['superuser'])])
  expect([permissions.isRoot, permissions.abilities.size]).toEqual([false, 6])
  for (const id of [0, 65]) {
    expect(permissions.inKeyspace(id).write.isAll).toBe(true)
    expect(permissions.mayUseTable('schema', id, 't')).toBe(true)
    expect(permissions.readOnly().mayUseTable('drop', id, 't')).toBe(false)
  }
})

test('roles: withheld categories: a role has none, and those of a member cover its roles', () => {
  const users = [user('a', ['role b'], ['write']), user('b', ['write'])]
  expect(permissionsOfFirst(users).list).toMatchObject({ read: [{}], write: [] })
  expect(() => changed(users, 'grant', 'a', 'write x')).toThrow("holds back role 'b'")
  expect(() => changed([...users, user('c')], 'grant', 'c', 'role a')).toThrow('withhold write')
  const rules: UserRule<never>[] = [{ do: 'withhold', categories: ['flush'] }]
  expect(() => edited(users, { do: 'set-user', name: 'b', rules })).toThrow('withhold flush')
})

test('roles: a restore: cannot bring a cycle, or a membership without its role', () => {
  const users = [user('a', ['role b']), user('b')]
  const restore = (saved: User) => () =>
    edited(users, { do: 'restore-users', users: [saved], onlyMissing: false })
  expect(restore(user('b', ['role a']))).toThrow('member of itself')
  expect(restore(user('b', ['role c']))).toThrow("doesn't exist")
})

test('roles: a restore of missing users: gives no members to a wider role of the same name', () => {
  const users = [user('a', ['role b']), user('b', ['read x'])]
  const grantsBeside = (grant: string, sinceEpoch: number) => {
    const present = [{ ...user('b', [grant]), sinceEpoch }]
    return edited(present, { do: 'restore-users', users, onlyMissing: true })[0]!.grants
  }
  expect(grantsBeside('superuser', 7)).toEqual([])
  expect(grantsBeside('superuser', 1)).toEqual(users[0]!.grants)
  expect(grantsBeside('read x', 7)).toEqual(users[0]!.grants)
})

test('roles: limits: count inherited grants, and refuse no revocation', () => {
  const full = [user('a', ['role b', 'read own']), user('b', many(GRANTS_MAX - 1, 'read p'))]
  expect(() => changed(full, 'grant', 'b', 'read more')).toThrow('a can have 64')
  changed(full, 'grant', 'b', 'read own')

  const members = many(128, 'm').map((name) => user(name, ['role b']))
  const users = [user('b', ['schema t0', ...many(INHERITED_MAX / 128 - 3, 'drop u')]), ...members]
  expect(() => changed(users, 'grant', 'b', 'metrics')).toThrow('can inherit')
  expect(changed(users, 'revoke', 'b', 'drop t0')[0]!.grants).toHaveLength(255)
})

test('grants: schema: revoking a part leaves the others, and revoking it takes all parts', () => {
  const users = changed([user('a', ['schema t', 'alter t', 'drop u'])], 'revoke', 'a', 'drop t')
  expect(users).toEqual([user('a', ['create t', 'alter t', 'drop u'])])
  expect(changed(users, 'revoke', 'a', 'schema t')).toEqual([user('a', ['drop u'])])
})
