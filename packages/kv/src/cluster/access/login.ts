import {
  type AuditEntry,
  CassioError,
  checkNotColocated,
  DEFAULT_KEYSPACE,
  endOfToken,
  isIdOf,
  isKeyspaceKey,
  KEYSPACE_PREFIX_BYTES,
  keyspaceIdOfKey,
  type LoginMethod,
  neededForKey,
  type PermissionList,
  Permissions,
  type PrefixSet,
  type TableGrant,
  type Whoami,
  withoutKeyspace,
} from '@cassiopeia/protocol'
import type { AuditLog } from './audit-log'
import type { Origin, Principal } from './authorization'
import { keyText } from './key-text'
import { grantFor, isMet, type KeyNeed, type Need } from './needs/need'
import type { UserQuota } from './user-quotas'

export interface LoginOwner {
  readonly audit: Pick<AuditLog, 'note' | 'prefixes' | 'coversKey'>
  keyspaceName?(id: number): string | undefined
  /** Keeps the login's permissions current. @returns a function that stops the updates. */
  follow(login: Login, onChange: () => void): () => void
}

/** Describes the caller of a request that one node forwards to another. */
export interface ForwardedLogin {
  readonly user: string
  readonly method: LoginMethod
  readonly tokenId?: string | undefined
  readonly protocol: Origin['protocol']
  readonly remote: string
  /**
   * Absent for the root user. The forwarding node has computed the permissions from its own cluster
   * map.
   */
  readonly permissions?: PermissionList | undefined
}

/**
 * A caller that has logged in. Every protocol checks its requests here. A check looks at the
 * request alone, never at the data, so a refusal does not show whether a key exists.
 */
export class Login {
  /** Whether all keys are allowed and none is audited, so that hot paths may skip `checkKey`. */
  readonly isUnchecked: boolean
  /** Why the login is over: its user was removed, or its token has expired or was revoked. */
  ended: CassioError | undefined
  /** Set while the user has limits. Each protocol checks the quota before each request. */
  quota: UserQuota | undefined

  constructor(
    readonly principal: Principal,
    readonly origin: Origin,
    /** The permissions at the time of the login, unless `follow` keeps them current. */
    public permissions: Permissions,
    private readonly owner: LoginOwner,
  ) {
    const isAudited = !owner.audit.prefixes.isEmpty && origin.protocol !== 'node'
    this.isUnchecked = permissions.isRoot && !isAudited
  }

  get user(): string {
    return this.principal.user
  }

  get tokenId(): string | undefined {
    const { principal } = this
    if ('token' in principal) return principal.token.id
    return 'fixed' in principal ? principal.tokenId : undefined
  }

  /** The session of a browser, if the caller has logged in by its cookie. */
  get sessionId(): string | undefined {
    const { principal, user } = this
    if (!('token' in principal)) return 'fixed' in principal ? principal.sessionId : undefined
    const ids = principal.token.caveats.flatMap((each) => ('id' in each ? [each.id] : []))
    // The session id is in a caveat (restriction) of the token. But a token's holder can add any
    // caveat, even one with the id of another user's token. So only this user's session ids count.
    return ids.find((id) => isIdOf(id, 'session', user))
  }

  /** Infinity unless the caller has logged in by a user's token. */
  get expiresAtMs(): number {
    return 'token' in this.principal ? endOfToken(this.principal.token) : Number.POSITIVE_INFINITY
  }

  /**
   * Keeps the login of a connection or stream current. From now on `permissions` and `ended` follow
   * the cluster map and the clock, and `onChange` is called when they may have changed.
   * @returns a function that stops the updates. Call it when the connection closes.
   */
  follow(onChange: () => void): () => void {
    return this.owner.follow(this, onChange)
  }

  /** Applies a result of `UserDirectory.judge`: permissions, or a reason that ends the login. */
  update(verdict: Permissions | string): void {
    if (typeof verdict === 'string') this.ended ??= unauthorized(verdict)
    this.permissions = this.ended === undefined ? (verdict as Permissions) : Permissions.NONE
  }

  /**
   * Checks a permission that does not depend on a key.
   * @param what The command, route or call, for the error and the audit log.
   * @throws CassioError CASSIO_FORBIDDEN; CASSIO_UNAUTHORIZED once the login has ended.
   */
  check(need: Need, what: string): void {
    if (this.ended !== undefined || !isMet(need, this.permissions)) throw this.refuse(need, what)
  }

  /**
   * Checks the key in these bytes, and records the access if the key is audited.
   * @throws as `check`.
   */
  checkKey(need: KeyNeed, what: string, bytes: Uint8Array, from = 0, to = bytes.length): void {
    checkNotColocated(bytes, from, to)
    if (this.isUnchecked) return
    const { permissions, owner } = this
    const isAllowed = permissions.mayUse(need, bytes, from, to)
    if (!isAllowed) throw this.refuse(need, what, bytes.subarray(from, to))
    if (!owner.audit.coversKey(bytes, from, to)) return
    this.note(need === 'read' ? 'read' : 'write', what, this.describe(bytes.subarray(from, to)))
  }

  /**
   * Returns the prefixes within `prefix` that the caller may read, for a scan or a watch.
   * @throws as `check`, if there are none.
   */
  readableWithin(prefix: Buffer, what: string): PrefixSet {
    const readable = this.permissions.readableWithin(prefix)
    if (readable.isEmpty) throw this.refuse('read', what, prefix)
    const audited = this.owner.audit.prefixes
    const isAudited = (each: Buffer) => !audited.within(withoutKeyspace(each)).isEmpty
    if (!this.isUnchecked && readable.prefixes.some(isAudited)) {
      this.note('read', what, this.describe(prefix))
    }
    return readable
  }

  /** Records a refusal, and returns the error to throw. `name` is the key, prefix or channel. */
  refuse(given: Need, what: string, name?: Uint8Array): CassioError {
    if (this.ended !== undefined) return this.ended
    const isOfKey = name !== undefined && ['read', 'write', 'update'].includes(given)
    const needed = isOfKey ? neededForKey(given !== 'read', name) : 'prefix'
    const need = needed === 'prefix' ? given : needed
    // A permission such as 'read-files' covers all keys of its kind, so no key is named.
    const isNamed = name !== undefined && (needed === 'prefix' || needed === 'root')
    const named = isNamed ? this.describe(name) : {}
    const { key, keyspace } = named
    this.note('refusal', what, { ...named, need }, 'CASSIO_FORBIDDEN')
    const target = key === undefined ? '' : ` for "${key}"`
    const place = keyspace === undefined ? '' : ` in the keyspace ${keyspace}`
    const message = `${this.who} lacks the permission "${need}"${target}${place}, which ${what} needs`
    return new CassioError('CASSIO_FORBIDDEN', message, {
      advice: this.adviceFor(grantFor(need), keyspace),
    })
  }

  /**
   * As `refuse`, for a CQL table. `table` is empty if the grant must cover the whole keyspace, and
   * `keyspace` is undefined if it must cover all keyspaces.
   */
  refuseTable(
    need: TableGrant,
    what: string,
    keyspace: string | undefined,
    table: string,
  ): CassioError {
    if (this.ended !== undefined) return this.ended
    const [key, place] = [keyText(Buffer.from(table)), keyText(Buffer.from(keyspace ?? '*'))]
    this.note('refusal', what, { key, keyspace: place, need }, 'CASSIO_FORBIDDEN')
    const tables = table === '' ? 'all tables' : `the table ${key}`
    const target = keyspace === undefined ? 'all keyspaces' : `${tables} in the keyspace ${place}`
    const message = `${this.who} lacks the permission "${need}" for ${target}, which ${what} needs`
    const advice = this.adviceFor(`${need} ${key || "''"}`, keyspace === undefined ? "'*'" : place)
    return new CassioError('CASSIO_FORBIDDEN', message, { advice })
  }

  private get who(): string {
    const isToken = this.principal.method === 'token' || this.principal.method === 'http-token'
    return isToken ? `this token of the user ${this.user}` : `the user ${this.user}`
  }

  private describe(key: Uint8Array): Pick<AuditEntry, 'key' | 'keyspace'> {
    if (!isKeyspaceKey(key)) return { key: keyText(key) }
    const id = keyspaceIdOfKey(key)
    const keyspace = this.owner.keyspaceName?.(id) ?? `#${id}`
    return { key: keyText(key.subarray(KEYSPACE_PREFIX_BYTES)), keyspace }
  }

  /** Writes to the audit log in the caller's name. */
  note(
    event: AuditEntry['event'],
    what: string,
    details: Pick<AuditEntry, 'key' | 'keyspace' | 'need'> = {},
    outcome = 'ok',
  ): void {
    const { user, tokenId } = this
    const { protocol, remote } = this.origin
    const token = tokenId === undefined ? {} : { tokenId }
    this.owner.audit.note({ event, user, ...token, protocol, remote, what, ...details, outcome })
  }

  whoami(): Whoami {
    const { user, tokenId, expiresAtMs, permissions } = this
    const { keyspaces: all = [], tables: granted = [], ...list } = permissions.list
    const keyspaces = all.flatMap((each) => {
      const name = this.owner.keyspaceName?.(each.id)
      return name === undefined ? [] : [{ ...each, name }]
    })
    const tables = granted.flatMap((each) => {
      const id = each.keyspaceId
      const keyspace = id === 0 ? DEFAULT_KEYSPACE : this.owner.keyspaceName?.(id)
      return keyspace === undefined ? [] : [{ ...each, keyspace }]
    })
    return {
      user,
      method: this.principal.method,
      isRoot: permissions.isRoot,
      ...(tokenId !== undefined && { tokenId, expiresAtMs }),
      ...list,
      ...(keyspaces.length > 0 && { keyspaces }),
      ...(tables.length > 0 && { tables }),
    }
  }

  /** Describes this login for another node, which passes it to `AccessControl.forwardedLogin`. */
  forwarded(): ForwardedLogin {
    const { user, tokenId, permissions } = this
    const { protocol, remote } = this.origin
    const list = permissions.isRoot ? {} : { permissions: permissions.list }
    return { user, method: this.principal.method, tokenId, protocol, remote, ...list }
  }

  private adviceFor(grant: string | undefined, keyspace: string | undefined): string {
    const { method } = this.principal
    if (grant === undefined || method === 'http-token') return "Use the cluster's secret."
    const command = `cassio grant ${this.user} ${grant}${keyspace ? ` --keyspace ${keyspace}` : ''}`
    return method === 'token'
      ? `Use a token that is less restricted, or let an administrator type: ${command}`
      : `An administrator can allow it: ${command}`
  }
}

export function unauthorized(message: string): CassioError {
  const advice = 'Check the user, and its password or token. `cassio users` lists the users.'
  return new CassioError('CASSIO_UNAUTHORIZED', message, { advice })
}
