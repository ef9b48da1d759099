import { type AccessEdit, EVERY_KEYSPACE, type User } from '@cassiopeia/protocol'
import { AccessCalls } from '../../../packages/kv/src/cluster/access/access-calls'
import { UserDirectory } from '../../../packages/kv/src/cluster/access/authorization'
import * as edits from '../../../packages/kv/src/cluster/access/edit-access'
import * as rules from '../../../packages/kv/src/cluster/access/role-rules'
import { all, replace, replaceStatic } from './planted-bug'

/** Lets the leader accept the edits that `checkRoles` refuses with this phrase. */
function overlook(phrase: string): () => void {
  return replaceStatic(rules, 'checkRoles', (check) => (...given) => {
    try {
      check(...given)
    } catch (error) {
      if (!(error as Error).message.includes(phrase)) throw error
    }
  })
}

/** Lets the client's node change an edit by what its own map has. */
function atClientsNode(change: (edit: AccessEdit, users: UserDirectory) => AccessEdit): () => void {
  return replace(
    AccessCalls,
    'edit',
    (edit) =>
      function (this: { parts: { access: { directory: UserDirectory } } }, given, ...rest) {
        return edit.call(this, change(given, this.parts.access.directory), ...rest)
      },
  )
}

function withoutWideGrants(users: readonly User[]): User[] {
  return users.map((user) => ({
    ...user,
    grants: user.grants.filter(({ keyspaceId }) => keyspaceId !== EVERY_KEYSPACE),
  }))
}

export function restoreWithoutWideGrants(): () => void {
  return atClientsNode((edit) =>
    'users' in edit ? { ...edit, users: withoutWideGrants(edit.users) } : edit,
  )
}

/** Bugs in roles, each with the rule of `test/sim/access` that it breaks. */
export const ROLE_BUGS = [
  {
    name: 'members keep a grant that their role has lost',
    rule: 'no-permission',
    plant: () =>
      replace(UserDirectory, 'permissionsOf', (permissionsOf) => {
        const kept = new Map<string, User['grants']>()
        return function (this: UserDirectory, user: User) {
          const own = JSON.stringify(user)
          // biome-ignore lint/complexity/useLiteralKeys: the field is private
          const grants = this['users'].expand(kept.get(own) ?? user.grants)
          kept.set(own, grants)
          return permissionsOf.call(this, { ...user, grants })
        }
      }),
  },
  {
    name: 'a role that is created again has its former members',
    rule: 'undone',
    plant: () =>
      all(
        overlook("doesn't exist"),
        replaceStatic(rules, 'withoutMemberships', () => (user) => user),
      ),
  },
  {
    name: 'a member inherits a withheld write',
    rule: 'no-permission',
    plant: () => overlook('Redis rules withhold'),
  },
  {
    name: "the client's node checks for cycles of roles",
    rule: 'cycle',
    plant: () => {
      const { checkRoles } = rules
      const checkHere = atClientsNode((edit, { access }) => {
        if (!('rules' in edit) || edit.rules[0]?.do !== 'grant') return edit
        const context = { epoch: 0, passedMs: 0 }
        checkRoles(edits.editAccess(access, edit as AccessEdit<never>, context).access.users, true)
        return edit
      })
      return all(checkHere, overlook('member of itself'))
    },
  },
  {
    name: "the client's node decides IF NOT EXISTS",
    rule: 'password-reset',
    plant: () =>
      atClientsNode((edit, users) =>
        edit.do === 'add-user' && edit.onConflict === 'skip' && !users.find(edit.name)
          ? { do: 'set-user', name: edit.name, rules: edit.rules }
          : edit,
      ),
  },
  {
    name: 'an unrelated edit drops a grant for all keyspaces',
    rule: 'undone',
    plant: () =>
      replaceStatic(
        edits,
        'editAccess',
        (edit) =>
          (before, ...rest) =>
            edit({ ...before, users: withoutWideGrants(before.users) }, ...rest),
      ),
  },
]
