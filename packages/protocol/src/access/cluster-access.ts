/**
 * The part of the cluster map that says who may do what: users, revoked tokens and the TLS mode.
 * @see docs/internals/formats/cluster-map.md
 */

import { isKeyspaceId } from '../cells/keyspace-keys'

/** Grants whose scope is a prefix of keys, or of Redis channels. 'write' includes reading. */
export const PREFIX_GRANTS = ['read', 'write', 'write-only', 'channels'] as const
/** Grants without a prefix or keyspace. */
export const PRIVILEGES = ['files', 'metrics', 'members', 'users', 'backup', 'superuser'] as const
/** The grant 'schema' stands for these three. */
export const SCHEMA_PARTS = ['create', 'alter', 'drop'] as const
/**
 * Grants for the CQL tables of one keyspace. Their `prefix` is the whole name of one table, or
 * empty for all tables.
 */
export const TABLE_GRANTS = ['read-table', 'write-table', 'schema', ...SCHEMA_PARTS] as const
/** Cluster maps store a kind as its index in this list, so new kinds go to the end. */
export const GRANT_KINDS = [
  ...PREFIX_GRANTS,
  'files',
  'metrics',
  'members',
  'users',
  'backup',
  ...TABLE_GRANTS,
  'superuser',
  'role',
] as const

/**
 * The `keyspaceId` of a grant for all keyspaces, including later ones. In `Permissions` it leaves
 * out the default keyspace, which has entries of its own there.
 */
export const EVERY_KEYSPACE = -1
export const EVERY_KEYSPACE_NAME = '*'

/** 'write-table' does not include reading. 'schema' includes 'create', 'alter' and 'drop'. */
export type TableGrant = (typeof TABLE_GRANTS)[number]
export type Privilege = (typeof PRIVILEGES)[number]
/**
 * The kinds of permissions. 'read', 'write' (which includes reading) and 'write-only' cover keys by
 * prefix, and 'channels' covers Redis channels by prefix. 'files', 'metrics', 'members', 'users'
 * and 'backup' have no prefix. 'backup' includes 'metrics', and reading all keys, tables and files.
 * 'read-table', 'write-table', 'create', 'alter', 'drop' and 'schema' cover one CQL table, or all
 * tables of a keyspace. 'role' gives all grants of the user that its prefix names. 'superuser' has
 * no prefix, and includes all other permissions.
 */
export type GrantKind = (typeof GRANT_KINDS)[number]

/** One permission of a user. */
export interface Grant {
  /** The kind of access. */
  readonly kind: GrantKind
  /**
   * The prefix of the keys or channels, or the whole name of a table or role. Empty for all keys,
   * channels or tables, and for a kind without a prefix.
   */
  readonly prefix: Buffer
  /** The id of the keyspace that it covers, or -1 for all. Absent for the default keyspace. */
  readonly keyspaceId?: number
  /** That keyspace's name, or '*'. Nodes add it when they list users; the map has only the id. */
  readonly keyspace?: string
}

/** Whether a kind of grant covers keys, and so belongs to one keyspace. */
export function isKeyGrant(kind: GrantKind): boolean {
  return kind === 'read' || kind === 'write' || kind === 'write-only'
}

export function isTableGrant(kind: string): kind is TableGrant {
  return (TABLE_GRANTS as readonly string[]).includes(kind)
}

/** Whether a kind of grant belongs to one keyspace, as those for keys and tables do. */
export function isKeyspaceGrant(kind: GrantKind): boolean {
  return isKeyGrant(kind) || isTableGrant(kind)
}

/**
 * The first three are Redis' command categories `@read`, `@write` and `@pubsub`. 'flush' is
 * FLUSHALL and FLUSHDB, which Redis' rule `-@dangerous` withholds. Cluster maps store indexes into
 * this list, so keep its order.
 */
export const CATEGORIES = ['read', 'write', 'channels', 'flush'] as const
/** A kind of access that can be withheld from a user, like a category of Redis' ACL. */
export type Category = (typeof CATEGORIES)[number]

/** Whether a grant for tables has no effect while these categories are withheld. */
export function isWithheld(kind: TableGrant, withheld: readonly Category[]): boolean {
  return withheld.includes(kind === 'read-table' ? 'read' : 'write')
}

/** The limits of a user, which each node enforces separately. An absent limit does not apply. */
export interface UserLimits {
  /** How many connections the user may have to each node. */
  readonly connections?: number
  /** How many requests each node takes from the user in a second, over all its connections. */
  readonly requestsPerSecond?: number
}

/** Cluster maps store a user's limits in this order. */
export const LIMIT_NAMES = ['connections', 'requestsPerSecond'] as const
export const USER_LIMIT_MAX = 1_000_000_000

/** Whether a value is a limit, or 0 for none. */
export function isUserLimit(value: unknown): value is number {
  return Number.isInteger(value) && (value as number) >= 0 && (value as number) <= USER_LIMIT_MAX
}

/** Returns the user with these limits. Limits of 0 are left out. */
export function withLimits({ limits: _, ...user }: User, limits: UserLimits): User {
  const set = LIMIT_NAMES.filter((name) => limits[name]).map((name) => [name, limits[name]])
  return set.length === 0 ? user : { ...user, limits: Object.fromEntries(set) }
}

/** A user as the cluster map stores it. */
export interface User {
  /** The name that the user logs in with. */
  readonly name: string
  /** The epoch in which the user was added. It tells apart users that had the same name. */
  readonly sinceEpoch: number
  /** The user's tokens carry this number. It changes when all of them are revoked. */
  readonly tokenEpoch: number
  /** False while the user's logins and tokens are refused. */
  readonly isEnabled: boolean
  /** The hashes of the user's passwords; see `password.ts`. */
  readonly passwords: readonly Buffer[]
  /** Whether a client certificate with the user's name logs the user in. */
  readonly byCertificate: boolean
  /** The user's permissions. */
  readonly grants: readonly Grant[]
  /** Kinds of access that the user lacks in spite of its grants, as after Redis' `-@write`. */
  readonly withheld: readonly Category[]
  /** Absent if the user has none. */
  readonly limits?: UserLimits
  /** The id of the cluster that has salted the passwords, if the user was restored from another. */
  readonly saltClusterId?: string
}

/** The cluster's TLS mode. With 'required', nodes refuse plain-text connections. */
export type TlsRequirement = 'optional' | 'required'

/** The part of the cluster map that says who may do what. */
export interface ClusterAccess {
  /** All users but the root user, sorted by name. */
  readonly users: readonly User[]
  /** The ids of revoked tokens. Each is kept until its token would have expired. */
  readonly revoked: readonly string[]
  /** Whether nodes refuse plain-text connections. */
  readonly tls: TlsRequirement
  /** The ids of the latest changes to this record, oldest first, so that none is applied twice. */
  readonly edits?: readonly Buffer[]
}

/** The default for a map without `access`. */
export const NO_USERS: ClusterAccess = Object.freeze({ users: [], revoked: [], tls: 'optional' })

/** The user whose credential is the secret. Named `default`, as in Redis. */
export const ROOT_USER = 'default'

/**
 * User names have no characters that are special in HTTP Basic, Redis' ACL rules, paths or shells.
 */
const USER_NAME = /^[A-Za-z0-9_][A-Za-z0-9_.@+-]{0,127}$/

export function isUserName(name: unknown): name is string {
  return typeof name === 'string' && USER_NAME.test(name)
}

export function isPrivilege(kind: string): kind is Privilege {
  return (PRIVILEGES as readonly string[]).includes(kind)
}

/** Encodes `ClusterAccess` for the map. Users are compact arrays, so that a thousand fit. */
export function storedAccess({ users, revoked, tls, edits }: ClusterAccess): unknown {
  return {
    users: users.map((user) => [
      user.name,
      user.sinceEpoch,
      user.tokenEpoch,
      user.isEnabled,
      user.passwords,
      user.byCertificate,
      user.grants.map(({ kind, prefix, keyspaceId }) => [
        GRANT_KINDS.indexOf(kind),
        prefix,
        ...(keyspaceId === undefined ? [] : [keyspaceId]),
      ]),
      user.withheld.map((category) => CATEGORIES.indexOf(category)),
      ...((user.limits ?? user.saltClusterId)
        ? [LIMIT_NAMES.map((name) => user.limits?.[name] ?? 0)]
        : []),
      ...(user.saltClusterId ? [user.saltClusterId] : []),
    ]),
    revoked: revoked.map((id) => Buffer.from(id, 'hex')),
    tls,
    ...(edits && { edits }),
  }
}

/** Reads what `storedAccess` has returned. @returns undefined if it is malformed. */
export function parseStoredAccess(stored: unknown): ClusterAccess | undefined {
  const { users, revoked, tls, edits } = (stored ?? {}) as Readonly<Record<string, unknown>>
  if (!Array.isArray(users) || !areBytes(revoked)) return undefined
  if (tls !== 'optional' && tls !== 'required') return undefined
  if (edits !== undefined && !areBytes(edits)) return undefined
  const read = users.map(parseUser)
  if (!read.every((user) => user !== undefined)) return undefined
  return {
    users: read,
    revoked: revoked.map((id) => Buffer.from(id).toString('hex')),
    tls,
    ...(edits && { edits: edits.map((id) => Buffer.from(id)) }),
  }
}

function parseUser(stored: unknown): User | undefined {
  if (!Array.isArray(stored)) return undefined
  const [name, sinceEpoch, tokenEpoch, isEnabled, passwords, byCertificate, grants, withheld] =
    stored
  const limits: unknown = stored[8] ?? []
  const saltClusterId: unknown = stored[9] ?? ''
  const isValid =
    isUserName(name) &&
    typeof saltClusterId === 'string' &&
    [sinceEpoch, tokenEpoch].every(Number.isSafeInteger) &&
    [isEnabled, byCertificate].every((flag) => typeof flag === 'boolean') &&
    areBytes(passwords) &&
    Array.isArray(grants) &&
    grants.every((grant) => isIndex(grant?.[0], GRANT_KINDS) && grant[1] instanceof Uint8Array) &&
    grants.every(({ 2: id }) => id === undefined || id === EVERY_KEYSPACE || isKeyspaceId(id)) &&
    Array.isArray(withheld) &&
    withheld.every((category) => isIndex(category, CATEGORIES))
  if (!isValid || !Array.isArray(limits) || !limits.every(isUserLimit)) return undefined
  const user: User = {
    name,
    sinceEpoch,
    tokenEpoch,
    isEnabled,
    passwords: passwords.map((hash) => Buffer.from(hash)),
    byCertificate,
    grants: grants.map(([kind, prefix, keyspaceId]) => ({
      kind: GRANT_KINDS[kind]!,
      prefix: Buffer.from(prefix),
      ...(keyspaceId !== undefined && { keyspaceId }),
    })),
    withheld: withheld.map((category) => CATEGORIES[category]!),
    ...(saltClusterId !== '' && { saltClusterId }),
  }
  return withLimits(user, { connections: limits[0] ?? 0, requestsPerSecond: limits[1] ?? 0 })
}

function areBytes(list: unknown): list is Uint8Array[] {
  return Array.isArray(list) && list.every((each) => each instanceof Uint8Array)
}

function isIndex(index: unknown, list: readonly unknown[]): boolean {
  return Number.isInteger(index) && list[index as number] !== undefined
}
