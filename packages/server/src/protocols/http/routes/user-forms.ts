import {
  encodeText,
  GRANT_KINDS,
  type Grant,
  type GrantKind,
  grantRule,
  invalid,
  isKeyspaceGrant,
  isObject,
  isPrivilege,
  keyNotation,
  LIMIT_NAMES,
  readKeyNotation,
  type UserInfo,
  type UserRule,
} from '@cassiopeia/protocol'
import type { Fields } from '../exchange/json-body'

/** The JSON forms of users and of changes to users, with their JSON schemas. Pure. */

const TEXT = { type: 'string' } as const
const FLAG = { type: 'boolean' } as const
const GRANTS = {
  type: 'array',
  items: {
    type: 'object',
    required: ['kind'],
    properties: {
      kind: { enum: GRANT_KINDS },
      prefix: {
        description:
          'For read, write, write-only and channels: text, or {"$bytes": BASE64}. For ' +
          'grants of tables: the name of one table. "" covers all. For role: its name.',
      },
      keyspace: {
        ...TEXT,
        description: 'For grants of keys and of tables; * for all. Default: default.',
      },
    },
  },
} as const
const BY_CERTIFICATE = {
  ...FLAG,
  description: "Whether a client certificate with the user's name logs the user in.",
} as const

const LIMIT = { type: 'integer', minimum: 0 } as const
const LIMITS = {
  type: 'object',
  description: 'What the user may use on each node. In a change, 0 removes a limit.',
  properties: { connections: LIMIT, requestsPerSecond: LIMIT },
} as const

export const USER = Object.freeze({
  type: 'object',
  required: ['name', 'isEnabled', 'passwords', 'byCertificate', 'grants', 'withheld'],
  properties: {
    name: TEXT,
    isEnabled: FLAG,
    passwords: { type: 'integer', description: 'How many passwords the user has.' },
    byCertificate: BY_CERTIFICATE,
    grants: GRANTS,
    withheld: {
      type: 'array',
      items: TEXT,
      description: "What the user lacks in spite of its grants, as after Redis' -@write.",
    },
    limits: LIMITS,
  },
})

export const NEW_USER = Object.freeze({
  type: 'object',
  required: ['name'],
  properties: {
    name: TEXT,
    isEnabled: { ...FLAG, description: 'False for a role that does not log in. Default: true.' },
    password: {
      ...TEXT,
      description: 'Default: a random one, unless byCertificate is true or isEnabled is false.',
    },
    byCertificate: BY_CERTIFICATE,
    grants: GRANTS,
    limits: LIMITS,
  },
})

export const USER_CHANGE = Object.freeze({
  type: 'object',
  properties: {
    isEnabled: FLAG,
    password: { ...TEXT, description: "Replaces the user's passwords. Its tokens stay valid." },
    revokeTokens: { ...FLAG, description: 'Ends all tokens that the user has got so far.' },
    byCertificate: BY_CERTIFICATE,
    revoke: { ...GRANTS, description: 'The grants to remove.' },
    grant: { ...GRANTS, description: 'The grants to add.' },
    limits: LIMITS,
  },
})

export function userDocument(user: UserInfo): object {
  const grants = user.grants.map(({ kind, prefix, keyspace }) =>
    isPrivilege(kind)
      ? { kind }
      : { kind, prefix: keyNotation(prefix), ...(keyspace && { keyspace }) },
  )
  return { ...user, grants }
}

/**
 * Converts the body of a request to a list of rules. Each rule is one change to a user.
 * @param schema `NEW_USER` or `USER_CHANGE`. Fields that the schema lacks are refused.
 * @throws CassioError CASSIO_INVALID.
 */
export function rulesOf(fields: Fields, schema: { readonly properties: object }): UserRule[] {
  checkNames(fields, Object.keys(schema.properties))
  const { isEnabled, password, byCertificate, revoke = [], grant = [], grants = [] } = fields
  const rules: UserRule[] = []
  if (isEnabled !== undefined) {
    rules.push({ do: flagOf(isEnabled, 'isEnabled') ? 'enable' : 'disable' })
  }
  if (password !== undefined) {
    if (typeof password !== 'string') throw invalid('password must be text')
    rules.push({ do: 'remove-passwords' }, { do: 'add-password', password })
  }
  if (flagOf(fields.revokeTokens ?? false, 'revokeTokens')) rules.push({ do: 'revoke-tokens' })
  if (fields.limits !== undefined) rules.push(limitRuleOf(fields.limits))
  if (byCertificate !== undefined) {
    rules.push({ do: 'certificate', isAccepted: flagOf(byCertificate, 'byCertificate') })
  }
  for (const each of grantsOf(revoke)) rules.push(grantRule('revoke', each))
  for (const each of [grant, grants].flatMap(grantsOf)) rules.push(grantRule('grant', each))
  return rules
}

/** The numbers are validated later, by `parseEdit`. */
function limitRuleOf(limits: unknown): UserRule {
  if (!isObject(limits)) throw invalid('limits must be like {"connections": 10}')
  checkNames(limits, LIMIT_NAMES)
  return { do: 'limit', ...limits }
}

function grantsOf(list: unknown): Grant[] {
  if (Array.isArray(list) && list.every(isObject)) return list.map(grantOf)
  throw invalid('grants must be a list such as [{"kind": "write", "prefix": "orders/"}]')
}

function grantOf(fields: Fields): Grant {
  const kind = fields.kind as GrantKind
  if (!GRANT_KINDS.includes(kind)) {
    throw invalid(`the kind of a grant must be one of ${GRANT_KINDS.join(', ')}`)
  }
  const names = ['kind', 'prefix', ...(isKeyspaceGrant(kind) ? ['keyspace'] : [])]
  checkNames(fields, isPrivilege(kind) ? ['kind'] : names)
  const { keyspace } = fields
  if (keyspace !== undefined && typeof keyspace !== 'string') throw invalid('keyspace must be text')
  if (isPrivilege(kind)) return { kind, prefix: Buffer.alloc(0) }
  // A forgotten prefix must not grant all keys.
  if (fields.prefix === undefined) throw invalid(`the grant ${kind} needs a prefix; "" covers all`)
  try {
    const prefix = readKeyNotation(fields.prefix)
    const bytes = typeof prefix === 'string' ? encodeText(prefix, 'key') : prefix
    return { kind, prefix: bytes, ...(keyspace !== undefined && { keyspace }) }
  } catch (error) {
    throw invalid(`the prefix of a grant is wrong: ${(error as Error).message}`)
  }
}

function flagOf(given: unknown, name: string): boolean {
  if (typeof given === 'boolean') return given
  throw invalid(`${name} must be true or false`)
}

function checkNames(fields: Fields, known: readonly string[]): void {
  const other = Object.keys(fields).find((name) => !known.includes(name))
  if (other === undefined) return
  throw invalid(`unknown field ${JSON.stringify(other)}; the fields are ${known.join(', ')}`)
}
