import {
  type AccessEdit,
  CATEGORIES,
  EVERY_KEYSPACE,
  EVERY_KEYSPACE_NAME,
  GRANT_KINDS,
  type GrantKind,
  invalid,
  isKeyspaceGrant,
  isPrivilege,
  isTableGrant,
  isTokenId,
  isUserLimit,
  isUserName,
  type Keyspace,
  keyspaceByName,
  LIMIT_NAMES,
  PASSWORD_HASH_BYTES,
  parseStoredAccess,
  passwordDigest,
  ROOT_USER,
  TOKEN_PREFIX,
  USER_LIMIT_MAX,
  type User,
  type UserLimits,
  type UserRule,
} from '@cassiopeia/protocol'
import { PASSWORDS_MAX, USERS_MAX } from './edit-access'
import { keyText } from './key-text'

const RULES_MAX = 256
const PREFIX_BYTES_MAX = 1_024
const PASSWORD_BYTES_MAX = 1_024
const TABLE_NAME = /^\w{0,222}$/

export type DigestedPassword = { readonly sha256: Buffer }

type Fields = Readonly<Record<string, unknown>>
type Keyspaces = { readonly keyspaces?: readonly Keyspace[] | undefined }

/**
 * Validates a requested edit of users, tokens or the TLS mode, and drops unknown fields. Pure.
 * @throws CassioError CASSIO_INVALID, CASSIO_NO_KEYSPACE.
 */
export function parseEdit(given: unknown, map: Keyspaces = {}): AccessEdit<DigestedPassword> {
  const {
    do: action,
    name,
    names,
    rules,
    id,
    mode,
    users,
    onlyMissing,
    onConflict,
  } = (given ?? {}) as Fields
  const condition = onConflict !== undefined && {
    onConflict: oneOf(onConflict, ['refuse', 'skip'] as const),
  }
  switch (action) {
    case 'add-user':
    case 'change-user':
    case 'set-user': {
      const read = listOf(rules, RULES_MAX, 'rules').map((rule) => parseRule(rule, map))
      // Each password costs a hash, so their number is limited.
      listOf(
        read.filter((rule) => 'sha256' in rule),
        2 * PASSWORDS_MAX,
        'passwords',
      )
      return { do: action, name: parseName(name), rules: read, ...condition }
    }
    case 'remove-users':
      return { do: action, names: listOf(names, USERS_MAX, 'names').map(parseName), ...condition }
    case 'restore-users':
      return { do: action, users: parseUsers(users), onlyMissing: onlyMissing === true }
    case 'revoke-token':
      if (isTokenId(id)) return { do: action, id }
      throw invalid("a token's id has 32 hexadecimal digits")
    case 'tls':
      if (mode === 'optional' || mode === 'required') return { do: action, mode }
      throw invalid("the cluster's TLS mode is 'optional' or 'required'")
    default:
      throw invalid('the change of users is malformed')
  }
}

/** Describes an edit for the audit log, without passwords or their hashes. */
export function describeEdit(edit: AccessEdit<unknown>): string {
  if (edit.do === 'tls') return `tls ${edit.mode}`
  if (edit.do === 'revoke-token') return `revoke-token ${edit.id}`
  if (edit.do === 'remove-users') return `remove-users ${edit.names.join(' ')}`
  if (edit.do === 'restore-users') return [edit.do, ...edit.users.map(({ name }) => name)].join(' ')
  const condition = edit.do === 'add-user' ? ' if not exists' : ' if exists'
  const head = `${edit.do} ${edit.name}${edit.onConflict === 'skip' ? condition : ''}`
  return [head, ...edit.rules.map(describeRule)].join(', ')
}

function describeRule(rule: UserRule<unknown>): string {
  if ('kind' in rule) {
    const prefix = isPrivilege(rule.kind) ? '' : ` "${keyText(rule.prefix)}"`
    return `${rule.do} ${rule.kind}${prefix}${rule.keyspace ? ` in ${rule.keyspace}` : ''}`
  }
  if (rule.do === 'limit') {
    const named = LIMIT_NAMES.filter((name) => name in rule)
    return ['limit', ...named.map((name) => `${name} ${rule[name] || 'none'}`)].join(' ')
  }
  if ('kinds' in rule) return `${rule.do} ${rule.kinds.join(' ')}`
  if ('categories' in rule) return `${rule.do} ${rule.categories.join(' ')}`
  return 'isAccepted' in rule ? `certificate ${rule.isAccepted ? 'on' : 'off'}` : rule.do
}

function parseUsers(given: unknown): readonly User[] {
  const stored = { users: listOf(given, USERS_MAX, 'users'), revoked: [], tls: 'optional' }
  const users = parseStoredAccess(stored)?.users
  const hasHashes = ({ passwords }: User) =>
    passwords.every(({ length }) => length === PASSWORD_HASH_BYTES)
  if (users === undefined || !users.every(hasHashes)) throw invalid('the users are malformed')
  for (const { name, grants } of users) {
    parseName(name)
    for (const { kind, prefix } of grants) parsePrefix(kind, prefix)
  }
  return users
}

function parseRule(given: unknown, map: Keyspaces): UserRule<DigestedPassword> {
  const rule = (given ?? {}) as Fields
  const action = rule.do
  switch (action) {
    case 'enable':
    case 'disable':
    case 'remove-passwords':
    case 'revoke-tokens':
      return { do: action }
    case 'add-password':
    case 'remove-password':
      return { do: action, sha256: parsePassword(rule) }
    case 'certificate':
      return { do: action, isAccepted: rule.isAccepted === true }
    case 'grant':
    case 'revoke': {
      const kind = oneOf(rule.kind, GRANT_KINDS)
      return { do: action, kind, prefix: parsePrefix(kind, rule.prefix) }
    }
    case 'grant-in':
    case 'revoke-in':
      return parseRuleInKeyspace(action === 'grant-in' ? 'grant' : 'revoke', rule, map)
    case 'revoke-all':
      return { do: action, kinds: someOf(rule.kinds, GRANT_KINDS) }
    case 'allow':
    case 'withhold':
      return { do: action, categories: someOf(rule.categories, CATEGORIES) }
    case 'limit':
      return { do: action, ...parseLimits(rule) }
    default:
      throw invalid('a rule for the user is malformed')
  }
}

/** A grant names its keyspace by id, so a later keyspace of the same name does not inherit it. */
function parseRuleInKeyspace(
  action: 'grant' | 'revoke',
  rule: Fields,
  map: Keyspaces,
): UserRule<DigestedPassword> {
  const kind = oneOf(rule.kind, GRANT_KINDS)
  if (!isKeyspaceGrant(kind)) throw invalid(`the grant ${kind} belongs to no keyspace`)
  const grant = { do: action, kind, prefix: parsePrefix(kind, rule.prefix) }
  if (rule.keyspace === EVERY_KEYSPACE_NAME) {
    return { ...grant, keyspaceId: EVERY_KEYSPACE, keyspace: EVERY_KEYSPACE_NAME }
  }
  const keyspace = keyspaceByName(map, String(rule.keyspace))
  if (keyspace === undefined) return grant
  return { ...grant, keyspaceId: keyspace.id, keyspace: keyspace.name }
}

function parseLimits(rule: Fields): UserLimits {
  const named = LIMIT_NAMES.filter((name) => rule[name] !== undefined)
  const wrong = named.find((name) => !isUserLimit(rule[name]))
  if (wrong === undefined) return Object.fromEntries(named.map((name) => [name, rule[name]]))
  throw invalid(
    `the limit ${wrong} must be a whole number from 1 to ${USER_LIMIT_MAX}, or 0 for none`,
  )
}

function parseName(name: unknown): string {
  if (name === ROOT_USER) {
    throw invalid(`the user ${ROOT_USER} cannot be changed: its password is the cluster's secret`)
  }
  if (isUserName(name)) return name
  throw invalid("a user's name has 1 to 128 ASCII letters, digits and _ . @ + -, not . @ + - first")
}

/** Checks a new password, and returns its SHA-256. */
export function parsePassword({ password, sha256 }: Fields): Buffer {
  if (sha256 instanceof Uint8Array && sha256.length === 32) return Buffer.from(sha256)
  const isGiven = typeof password === 'string' || password instanceof Uint8Array
  const bytes = Buffer.from(isGiven ? password : '')
  if (bytes.length === 0 || bytes.length > PASSWORD_BYTES_MAX) {
    throw invalid(`a password has 1 to ${PASSWORD_BYTES_MAX} bytes`)
  }
  if (bytes.toString('latin1').startsWith(TOKEN_PREFIX)) {
    throw invalid(`a password cannot begin with ${TOKEN_PREFIX}, as tokens do`)
  }
  return passwordDigest(bytes)
}

function parsePrefix(kind: GrantKind, prefix: unknown): Buffer {
  if (kind === 'role') {
    const name = prefix instanceof Uint8Array ? Buffer.from(prefix).toString('latin1') : ''
    if (name === ROOT_USER) throw invalid('the root user cannot be a role; grant superuser instead')
    return Buffer.from(parseName(name))
  }
  if (isTableGrant(kind)) {
    const name = prefix instanceof Uint8Array ? Buffer.from(prefix) : undefined
    if (name !== undefined && TABLE_NAME.test(name.toString('latin1'))) return name
    throw invalid(
      `the grant ${kind} takes a table's name without its keyspace, or '' for all tables`,
    )
  }
  const bytesMax = isPrivilege(kind) ? 0 : PREFIX_BYTES_MAX
  if (prefix instanceof Uint8Array && prefix.length <= bytesMax) return Buffer.from(prefix)
  throw invalid(`the grant ${kind} takes ${bytesMax ? `up to ${bytesMax} bytes as` : 'no'} prefix`)
}

function oneOf<Choice>(given: unknown, choices: readonly Choice[]): Choice {
  if (choices.includes(given as Choice)) return given as Choice
  throw invalid(`a rule must name one of: ${choices.join(', ')}`)
}

function someOf<Choice>(given: unknown, choices: readonly Choice[]): Choice[] {
  return listOf(given, choices.length, 'kinds').map((each) => oneOf(each, choices))
}

function listOf(given: unknown, lengthMax: number, what: string): readonly unknown[] {
  if (Array.isArray(given) && given.length <= lengthMax) return given
  throw invalid(`a change of users takes a list of up to ${lengthMax} ${what}`)
}
