import { REDIS_NEEDS } from '@cassiopeia/kv'
import {
  type AuditEntry,
  EVERY_KEYSPACE,
  type GrantKind,
  isPrivilege,
  PRIVILEGES,
  ROOT_USER,
  roleNamesIn,
  type UserInfo,
} from '@cassiopeia/protocol'
import type { CommandSpec } from '../../command'
import { Double, type Reply } from '../../protocol/reply'
import { needOf } from '../../required-permissions'
import { PRIVILEGE_CATEGORY } from './acl-rules'

/** Describes users, categories and refusals in the shapes that Redis 7.0 gives them. Pure. */

/** Shown in place of a password. Redis shows the password's SHA-256, which nodes do not keep. */
const HIDDEN = 'hidden'
const MARKS: Partial<Record<GrantKind, string>> = {
  write: '~',
  read: '%R~',
  'write-only': '%W~',
  channels: '&',
}
const NO_PREFIX = Buffer.alloc(0)

export function rootUser(hasSecret: boolean): UserInfo {
  return {
    name: ROOT_USER,
    isEnabled: true,
    passwords: Number(hasSecret),
    byCertificate: false,
    grants: (['write', 'channels'] as const).map((kind) => ({ kind, prefix: NO_PREFIX })),
    withheld: [],
  }
}

/** The reply of ACL GETUSER. */
export function userFields(user: UserInfo): Reply {
  return new Map<string, Reply>([
    ['flags', new Set(flagsOf(user))],
    ['passwords', new Array<string>(user.passwords).fill(HIDDEN)],
    ['commands', commandsOf(user).join(' ')],
    ['keys', joined(patternsOf(user, false))],
    ['channels', joined(patternsOf(user, true))],
    ['selectors', []],
  ])
}

/** A line of ACL LIST. */
export function userLine(user: UserInfo): Buffer {
  const channels = patternsOf(user, true)
  return joined([
    `user ${user.name}`,
    ...flagsOf(user),
    ...new Array<string>(user.passwords).fill(`#${HIDDEN}`),
    ...patternsOf(user, false),
    ...(channels.includes('&*') ? ['&*'] : ['resetchannels', ...channels]),
    ...commandsOf(user),
  ])
}

/** @param words Each word's bytes as a latin1 string. */
function joined(words: readonly string[]): Buffer {
  return Buffer.from(words.join(' '), 'latin1')
}

/** Roles are flags, because client libraries drop or refuse a field that Redis lacks. */
function flagsOf({ name, isEnabled, passwords, byCertificate, grants }: UserInfo): string[] {
  return [
    isEnabled ? 'on' : 'off',
    ...(name === ROOT_USER && passwords === 0 ? ['nopass'] : []),
    ...(byCertificate ? ['certificate'] : []),
    ...roleNamesIn(grants).map((role) => `role:${role}`),
  ]
}

function patternsOf({ grants }: UserInfo, isOfChannels: boolean): string[] {
  // Omit grants in other keyspaces: Redis' rules would show them as grants in keyspace 0.
  // Redis has no rules for tables either.
  return grants
    .filter(({ keyspaceId }) => keyspaceId === undefined || keyspaceId === EVERY_KEYSPACE)
    .filter(({ kind }) => kind in MARKS && (kind === 'channels') === isOfChannels)
    .map(({ kind, prefix }) => {
      return `${MARKS[kind]}${prefix.toString('latin1').replace(/[*?[\\]/g, '\\$&')}*`
    })
}

function commandsOf({ grants, withheld }: UserInfo): string[] {
  const allowed = (['read', 'write', 'channels'] as const).filter((c) => !withheld.includes(c))
  const named = allowed.map((category) => `+@${category === 'channels' ? 'pubsub' : category}`)
  const isFlushWithheld = allowed.includes('write') && withheld.includes('flush')
  return [
    ...(allowed.length === 3 ? ['+@all'] : ['-@all', ...named]),
    ...(isFlushWithheld ? ['-flushall', '-flushdb'] : []),
    ...grants.flatMap(({ kind }) => (isPrivilege(kind) ? [`+@${PRIVILEGE_CATEGORY}${kind}`] : [])),
  ]
}

/** @param row A key of `REDIS_NEEDS`: a command's name, or `command|subcommand`. */
type IsInCategory = (row: string, spec: CommandSpec) => boolean

const needs = (row: string, ...any: readonly string[]) =>
  [needOf(row)].flat().some((need) => any.includes(need))
const isAdmin: IsInCategory = (row) => needs(row, ...PRIVILEGES)
const isWrite: IsInCategory = (row, { group }) =>
  group !== 'scripting' && needs(row, 'write', 'update', 'write-all')

/** The categories that ACL SETUSER takes. */
export const ACL_CATEGORIES: ReadonlyMap<string, IsInCategory> = new Map<string, IsInCategory>([
  ['read', (row, { group }) => group !== 'scripting' && needOf(row) === 'read'],
  ['write', isWrite],
  ['pubsub', (_row, { group }) => group === 'pubsub'],
  ['admin', isAdmin],
  ['dangerous', (row, spec) => isAdmin(row, spec) || row.startsWith('flush')],
  ['connection', (_row, { group }) => group === 'connection'],
  ['transaction', (_row, { group }) => group === 'transactions'],
  ['scripting', (_row, { group }) => group === 'scripting'],
  ...PRIVILEGES.map((privilege): [string, IsInCategory] => {
    return [`${PRIVILEGE_CATEGORY}${privilege}`, (row) => needs(row, privilege)]
  }),
])

export function commandsIn(
  isIn: IsInCategory,
  find: (name: string) => CommandSpec | undefined,
): string[] {
  return Object.keys(REDIS_NEEDS).filter((row) => isIn(row, find(row.split('|')[0]!)!))
}

/** Formats an entry of ACL LOG. The log also lists refused requests of the SDK and of HTTP. */
export function logEntry(entry: AuditEntry, wallMs: number): Reply {
  const { event, what, key, need, user, remote, node, protocol } = entry
  const command = event === 'login' ? 'auth' : what.toLowerCase().replaceAll(' ', '|')
  const isChannel = need === 'channel' || /^(publish|p?subscribe|pubsub)/.test(command)
  const ofName = isChannel ? 'channel' : 'key'
  const reason = key === undefined ? 'command' : ofName
  // Client libraries expect these fields. Most are dummies, as the connection may be gone.
  const client =
    `id=0 addr=${remote} laddr=${node} fd=0 name= age=0 idle=0 flags=N db=0 sub=0 psub=0 ` +
    'multi=-1 qbuf=0 qbuf-free=0 argv-mem=0 obl=0 oll=0 omem=0 tot-mem=0 ' +
    `cmd=${command} user=${user} protocol=${protocol}`
  return new Map<string, Reply>([
    ['count', entry.count],
    ['reason', event === 'login' ? 'auth' : reason],
    ['context', 'toplevel'],
    ['object', event === 'login' ? 'AUTH' : (key ?? command)],
    ['username', user],
    ['age-seconds', new Double(Math.max(0, Math.floor(wallMs) - entry.atMs) / 1000)],
    ['client-info', client],
  ])
}
