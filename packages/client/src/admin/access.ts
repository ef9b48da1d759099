import {
  type AccessAnswer,
  type AccessEdit,
  type AuditEntry,
  type ControlMethod,
  endOfToken,
  GRANT_KINDS,
  type Grant,
  type GrantKind,
  grantRule,
  isKeyspaceGrant,
  isPrivilege,
  isTokenId,
  isUserLimit,
  LIMIT_NAMES,
  readToken,
  type TlsRequirement,
  type TokenAnswer,
  type TokenLimits,
  USER_LIMIT_MAX,
  type UserLimits,
  type UserRule,
  type UsersAnswer,
  type Whoami,
} from '@cassiopeia/protocol'
import { type CallOptions, checkNames, OptionNames } from '../call-options'
import type { Caller } from '../dispatch/caller'
import { ANY_NODE } from '../dispatch/routing-policy'
import { encodeBound, type Key } from '../keys/keys'
import { EditSender } from './edit-sender'

/** One permission: `{ kind: 'write', prefix: 'orders/' }`, or `{ kind: 'metrics' }`. */
export interface GrantRequest {
  /** The kind of access that the grant permits. */
  readonly kind: GrantKind
  /**
   * The prefix of keys or channels, or the whole name of a CQL table; '' for all. For the kind
   * 'role', the role's name. Grants on keys, channels, tables and roles require it.
   */
  readonly prefix?: Key | undefined
  /** The keyspace of a grant on keys or tables, or '*' for all keyspaces. Default: 'default'. */
  readonly keyspace?: string | undefined
}

/** The options that `addUser` and `setPassword` share. */
export interface PasswordOptions extends CallOptions {
  /**
   * The new password, or `null` for none. By default one is generated (32 random bytes as
   * base64url) and returned in the answer.
   */
  readonly password?: string | null | undefined
}

/** Options of `setPassword`. */
export interface SetPasswordOptions extends PasswordOptions {
  /** Whether the same change also revokes all tokens of the user. Default false. */
  readonly revokeTokens?: boolean | undefined
}

/** Options of `addUser`. */
export interface AddUserOptions extends PasswordOptions {
  /** False adds a role that cannot log in, and generates no password. Default true. */
  readonly isEnabled?: boolean | undefined
  /** Whether a client certificate with the user's name logs the user in. Default false. */
  readonly byCertificate?: boolean | undefined
  /** The user's permissions. Default: none. */
  readonly grants?: readonly GrantRequest[] | undefined
  /** The user's limits, as for `setLimits`. Default: none. */
  readonly limits?: UserLimits | undefined
}

/** The result of `addUser` and `setPassword`. */
export interface PasswordAnswer extends AccessAnswer {
  /** The generated password. The cluster keeps only a hash, so it cannot be shown again. */
  readonly password?: string
}

/** Options of `issueToken`. */
export interface TokenOptions extends CallOptions {
  /** The user for whom the token is issued. Default: the user of this client. */
  readonly user?: string | undefined
  /** How many milliseconds the token is valid, by the node's clock; at most ten years. */
  readonly ttlMs: number
}

/** The claims and limits that a token contains. */
export interface TokenInfo {
  /** The token's id. A token made by `narrowToken` has the same id as the original. */
  readonly id: string
  /** The user for whom the token was issued. */
  readonly user: string
  /** When it was issued, in milliseconds since the Unix epoch. */
  readonly issuedMs: number
  /** When the token expires: at its own expiry, or earlier if one of its `limits` says so. */
  readonly expiresAtMs: number
  /** The restrictions that `narrowToken` has added. All of them apply. */
  readonly limits: readonly TokenLimits[]
}

const PASSWORD_BYTES = 32
const SHARED_NAMES = [...OptionNames.call, 'password']
const PASSWORD_NAMES: ReadonlySet<string> = new Set([...SHARED_NAMES, 'revokeTokens'])
const USER_NAMES: ReadonlySet<string> = new Set([
  ...SHARED_NAMES,
  'isEnabled',
  'byCertificate',
  'grants',
  'limits',
])
const TOKEN_NAMES: ReadonlySet<string> = new Set([...OptionNames.call, 'user', 'ttlMs'])
const GRANT_NAMES: ReadonlySet<string> = new Set(['kind', 'prefix', 'keyspace'])

/**
 * Users, their permissions and their tokens: `client.access`.
 *
 * A change needs a majority of the Raft voters, and then waits for all members. In the answer,
 * `pending` names the members that have not confirmed the change. If the answer is lost, the change
 * is resent. It takes effect only once, but the new answer may say `changed: 0`. After very many
 * other changes the cluster may be unable to tell: CASSIO_STALE_MAP with `applied: 'unknown'`.
 *
 * Calls need the permission 'users', unless a method names another. They fail with CASSIO_FORBIDDEN
 * without it, and with CASSIO_REFUSED for an unknown user.
 *
 * The cluster must have a secret.
 */
export class ClientAccess {
  /** @internal */
  constructor(private readonly caller: Caller) {}

  /**
   * Who this client is logged in as, and what it may do. Any user may ask.
   * @example
   * const { user, abilities } = await client.access.whoami()
   */
  whoami(options?: CallOptions): Promise<Whoami> {
    return this.call('whoami', null, options)
  }

  /** All users, the ids of revoked tokens, and the TLS mode, as one node knows them. */
  users(options?: CallOptions): Promise<UsersAnswer> {
    return this.call('users', null, options)
  }

  /**
   * Adds a user. It generates a password unless the options have one.
   * @throws CassioError CASSIO_REFUSED when the user exists already.
   * @example
   * const { password } = await client.access.addUser('shop', {
   *   grants: [{ kind: 'write', prefix: 'orders/' }],
   * })
   */
  async addUser(name: string, options: AddUserOptions = {}): Promise<PasswordAnswer> {
    checkNames(options, USER_NAMES)
    const { isEnabled = true, byCertificate = false, grants = [], limits, ...rest } = options
    const rules: UserRule[] = [
      { do: 'certificate', isAccepted: checkSwitch(byCertificate) },
      ...grants.map((grant) => grantRule('grant', parseGrant(grant))),
      ...(limits === undefined ? [] : [limitRule(limits)]),
    ]
    if (!checkSwitch(isEnabled, 'isEnabled')) {
      rules.push({ do: 'disable' })
      rest.password ??= null
    }
    return this.withPassword('add-user', name, rules, rest)
  }

  /**
   * Removes a user, and ends its connections and tokens. If it is a role, its members lose it. For
   * an unknown user, `changed` is 0.
   */
  removeUser(name: string, options?: CallOptions): Promise<AccessAnswer> {
    return this.edit({ do: 'remove-users', names: [name] }, options)
  }

  /** Lets a disabled user log in again. */
  enableUser(name: string, options?: CallOptions): Promise<AccessAnswer> {
    return this.change(name, { do: 'enable' }, options)
  }

  /** Refuses the user's logins and tokens until `enableUser`. The user keeps its grants. */
  disableUser(name: string, options?: CallOptions): Promise<AccessAnswer> {
    return this.change(name, { do: 'disable' }, options)
  }

  /**
   * Replaces all passwords of a user. Its tokens stay valid unless `revokeTokens` is set, and so do
   * connections that have logged in with an earlier password.
   * @example
   * const { password } = await client.access.setPassword('shop', { revokeTokens: true })
   */
  async setPassword(name: string, options: SetPasswordOptions = {}): Promise<PasswordAnswer> {
    checkNames(options, PASSWORD_NAMES)
    const { revokeTokens = false, ...rest } = options
    const rules: UserRule[] = [{ do: 'remove-passwords' }]
    if (checkSwitch(revokeTokens, 'revokeTokens')) rules.push({ do: 'revoke-tokens' })
    return this.withPassword('change-user', name, rules, rest)
  }

  /**
   * Sets the limits that are given, and keeps the others; 0 removes one. Each node counts by
   * itself, and refuses the excess with CASSIO_OVERLOADED. Open connections stay.
   * @example
   * await client.access.setLimits('shop', { connections: 20, requestsPerSecond: 5_000 })
   */
  async setLimits(name: string, limits: UserLimits, options?: CallOptions): Promise<AccessAnswer> {
    return this.change(name, limitRule(limits), options)
  }

  /** Sets whether a client certificate with the user's name logs the user in. */
  async setCertificateLogin(
    name: string,
    isAccepted: boolean,
    options?: CallOptions,
  ): Promise<AccessAnswer> {
    return this.change(name, { do: 'certificate', isAccepted: checkSwitch(isAccepted) }, options)
  }

  /**
   * Adds a permission to a user. The kind 'role' makes it a member of another user.
   * @throws CassioError CASSIO_REFUSED if a rule of `ACL SETUSER` withholds this kind of access,
   * and lifting that rule would activate other grants too.
   * @throws TypeError when a grant of keys or channels has no `prefix`.
   * @example
   * await client.access.grant('shop', { kind: 'read', prefix: 'prices/' })
   */
  async grant(name: string, grant: GrantRequest, options?: CallOptions): Promise<AccessAnswer> {
    return this.change(name, grantRule('grant', parseGrant(grant)), options)
  }

  /** Removes only the grant with this kind, prefix and keyspace. Overlapping grants remain. */
  async revoke(name: string, grant: GrantRequest, options?: CallOptions): Promise<AccessAnswer> {
    return this.change(name, grantRule('revoke', parseGrant(grant)), options)
  }

  /**
   * Issues a token. Users may get their own, unless they have logged in with a token.
   * @example
   * import { inspectToken, narrowToken } from '@cassiopeia/client'
   *
   * const { token } = await client.access.issueToken({ user: 'shop', ttlMs: 86_400_000 })
   * const narrow = narrowToken(token, { readOnly: true, prefix: 'orders/7/' })
   * await client.access.revokeToken(inspectToken(narrow).id) // ends both tokens
   */
  async issueToken(options: TokenOptions): Promise<TokenAnswer> {
    checkNames(options, TOKEN_NAMES)
    const { user, ttlMs, ...rest } = options
    if (!Number.isSafeInteger(ttlMs) || ttlMs < 1) {
      throw new RangeError('ttlMs must be a whole number of at least 1: every token expires')
    }
    return this.call('token', user === undefined ? { ttlMs } : { user, ttlMs }, rest)
  }

  /**
   * Revokes a token, given as text or id, and all tokens with that id. Users may revoke their own.
   * A client that logged in with a token may revoke only that token, and only if it is not
   * narrowed.
   */
  async revokeToken(tokenOrId: string, options?: CallOptions): Promise<AccessAnswer> {
    const id = isTokenId(tokenOrId) ? tokenOrId : inspectToken(tokenOrId).id
    return this.edit({ do: 'revoke-token', id }, options)
  }

  /** Revokes all tokens that a user has got so far. Users may revoke their own. */
  revokeTokens(name: string, options?: CallOptions): Promise<AccessAnswer> {
    return this.change(name, { do: 'revoke-tokens' }, options)
  }

  /** The latest refused requests and failed logins of all nodes, newest first. */
  refusals(options?: CallOptions): Promise<AuditEntry[]> {
    return this.call('refusals', null, options)
  }

  /**
   * Sets whether nodes accept plain-text connections. The mode 'required' also closes the open
   * ones. This call needs the permission 'members'.
   */
  setTlsMode(mode: TlsRequirement, options?: CallOptions): Promise<AccessAnswer> {
    return this.edit({ do: 'tls', mode }, options)
  }

  /** Generates the password once, before sending, so that a retry adds the same password. */
  private async withPassword(
    action: 'add-user' | 'change-user',
    name: string,
    otherRules: readonly UserRule[],
    { password: given, ...options }: PasswordOptions,
  ): Promise<PasswordAnswer> {
    const { random } = this.caller.session.ports
    const made = given === undefined ? newPassword(() => random.bytes(PASSWORD_BYTES)) : undefined
    const password = given ?? made
    const rules = [...otherRules]
    if (password !== undefined) rules.push({ do: 'add-password', password })
    const answer = await this.edit({ do: action, name, rules }, options)
    return made === undefined ? answer : { ...answer, password: made }
  }

  private change(name: string, rule: UserRule, options?: CallOptions): Promise<AccessAnswer> {
    return this.edit({ do: 'change-user', name, rules: [rule] }, options)
  }

  private edit(edit: AccessEdit, options?: CallOptions): Promise<AccessAnswer> {
    return new EditSender<AccessAnswer>(this.caller, 'access', edit).send(options)
  }

  private async call<T>(method: ControlMethod, params: unknown, options?: CallOptions): Promise<T> {
    return await this.caller.call<T>(method, params, ANY_NODE, options)
  }
}

/**
 * Decodes a token locally, without checking whether it is genuine or has been revoked.
 * @throws CassioError CASSIO_INVALID when the text is not a user's token.
 */
export function inspectToken(text: string): TokenInfo {
  if (typeof text !== 'string') throw new TypeError('a token must be a string')
  const token = readToken(text)
  const limits = token.caveats.map((caveat): TokenLimits => {
    if (caveat.type === 'read') return { readOnly: true }
    if (caveat.type === 'prefix') return { prefix: caveat.prefix }
    if (caveat.type === 'keyspace') return { keyspace: caveat.name }
    if ('atMs' in caveat) return { expiresAtMs: caveat.atMs }
    return caveat.type === 'from' ? { from: caveat.cidr } : { certificate: caveat.fingerprint }
  })
  const { id, user, issuedMs } = token
  return { id, user, issuedMs, expiresAtMs: endOfToken(token), limits }
}

/** Makes a password without a leading hyphen, which a command line would parse as an option. */
function newPassword(draw: () => Buffer): string {
  for (;;) {
    const password = draw().toString('base64url')
    if (!password.startsWith('-')) return password
  }
}

function parseGrant(grant: GrantRequest): Grant {
  checkNames(grant, GRANT_NAMES)
  const { kind, prefix, keyspace } = grant
  if (!GRANT_KINDS.includes(kind)) {
    throw new RangeError(`a grant's kind must be one of ${GRANT_KINDS.join(', ')}`)
  }
  if (kind === 'role' && !prefix)
    throw new TypeError("the grant role needs the role's name as prefix")
  // A forgotten prefix must not grant all keys.
  if (!isPrivilege(kind) && prefix === undefined) {
    throw new TypeError(`the grant ${kind} needs a prefix; '' covers everything`)
  }
  if (keyspace !== undefined && (typeof keyspace !== 'string' || !isKeyspaceGrant(kind))) {
    throw new TypeError('only the grants of keys and of tables take the name of a keyspace')
  }
  return { kind, prefix: encodeBound(prefix ?? ''), ...(keyspace !== undefined && { keyspace }) }
}

function limitRule(limits: UserLimits): UserRule {
  checkNames(limits, new Set(LIMIT_NAMES))
  const given = Object.entries(limits).filter(([, value]) => value !== undefined)
  const wrong = given.find(([, value]) => !isUserLimit(value))
  if (wrong === undefined) return { do: 'limit', ...Object.fromEntries(given) }
  throw new RangeError(
    `${wrong[0]} must be a whole number from 1 to ${USER_LIMIT_MAX}, or 0 for none`,
  )
}

function checkSwitch(value: boolean, name = 'the login by certificate'): boolean {
  if (typeof value === 'boolean') return value
  throw new TypeError(`${name} must be true or false`)
}
