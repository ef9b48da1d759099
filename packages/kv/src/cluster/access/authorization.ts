import type { Channel, Connection } from '@cassiopeia/env'
import {
  type AuditEntry,
  type ClusterAccess,
  DEFAULT_KEYSPACE,
  endOfToken,
  isInCidr,
  type Keyspace,
  type LoginMethod,
  Permissions,
  parseCidr,
  RoleGraph,
  type Token,
  type User,
} from '@cassiopeia/protocol'

/**
 * Authorization: the rule that gives an authenticated caller its permissions. A node applies it at
 * the login, after `AccessControl` has checked the credentials, and again whenever users change or
 * a token may have expired. Pure.
 */

export interface Origin {
  readonly protocol: AuditEntry['protocol']
  /** HOST:PORT. */
  readonly remote: string
  readonly channel?: Channel | undefined
}

export function originOf(
  protocol: Origin['protocol'],
  { remote, channel }: Pick<Connection, 'remote' | 'channel'>,
): Origin {
  return { protocol, remote, channel }
}

export function hostOf({ remote }: Pick<Origin, 'remote'>): string {
  return remote.replace(/:\d+$/, '').replace(/^\[(.*)\]$/, '$1')
}

/**
 * Whether the caller is on this machine. Sockets report addresses in canonical form, so a pattern
 * is enough. `isLoopbackHost` parses the address, which is too slow for every HTTP request.
 */
export function isOnLoopback({ remote }: Pick<Origin, 'remote'>): boolean {
  return /^(?:127\.|\[::1\]|\[::ffff:127\.)/.test(remote)
}

/** An authenticated caller. */
export type Principal =
  /** A caller with fixed permissions, which are not looked up in the cluster map. */
  | {
      readonly method: LoginMethod
      readonly user: string
      readonly fixed: Permissions
      readonly tokenId?: string | undefined
      /** The id of a browser's session. A logout revokes this id. */
      readonly sessionId?: string | undefined
    }
  | {
      readonly method: 'password' | 'certificate'
      readonly user: string
      readonly sinceEpoch: number
      /** The hash of the password, and the user's `tokenEpoch` at the login. */
      readonly proof?: { readonly hash: Buffer; readonly tokenEpoch: number }
    }
  | { readonly method: 'token'; readonly user: string; readonly token: Token }

const LOGGED_OUT = 'the browser has logged out'

/** The users of one cluster map, prepared for lookups. */
export class UserDirectory {
  private readonly users: RoleGraph
  private readonly revoked: ReadonlySet<string>
  private readonly permissions = new Map<User, Permissions>()

  constructor(
    readonly access: ClusterAccess,
    readonly keyspaces?: readonly Keyspace[],
  ) {
    this.users = new RoleGraph(access.users)
    this.revoked = new Set(access.revoked)
  }

  find(name: string): User | undefined {
    return this.users.find(name)
  }

  /** @returns the caller's permissions, or the reason why it is not logged in. */
  judge(principal: Principal, origin: Origin, nowMs: number): Permissions | string {
    if ('fixed' in principal) {
      return this.revoked.has(principal.sessionId ?? '') ? LOGGED_OUT : principal.fixed
    }
    const user = this.find(principal.user)
    const removed = `the user ${principal.user} was removed`
    if (user === undefined) return removed
    if (!user.isEnabled) return `the user ${user.name} is disabled`
    if (principal.method === 'token') return this.judgeToken(principal.token, user, origin, nowMs)
    if (user.sinceEpoch !== principal.sinceEpoch) return removed
    if (principal.method === 'certificate' && !user.byCertificate) {
      return `the user ${user.name} may not log in by a certificate`
    }
    return this.permissionsOf(user)
  }

  /**
   * Whether the caller's password was removed and its tokens were revoked, as after a leak. Its
   * connection stays open, but a new token would outlast it.
   */
  hasLeakedPassword(principal: Principal): boolean {
    const proof = 'proof' in principal ? principal.proof : undefined
    const user = this.find(principal.user)
    if (proof === undefined || user === undefined) return false
    const isRemoved = !user.passwords.some((each) => proof.hash.equals(each))
    return isRemoved && user.tokenEpoch !== proof.tokenEpoch
  }

  private judgeToken(token: Token, user: User, origin: Origin, nowMs: number) {
    if (token.tokenEpoch !== user.tokenEpoch || this.revoked.has(token.id)) {
      return 'the token was revoked'
    }
    if (endOfToken(token) <= nowMs) return "the token has expired, by the node's clock"
    let permissions = this.permissionsOf(user)
    for (const caveat of token.caveats) {
      if (caveat.type === 'read') permissions = permissions.readOnly()
      else if (caveat.type === 'prefix') permissions = permissions.within(caveat.prefix)
      else if (caveat.type === 'keyspace')
        permissions = permissions.onlyKeyspace(this.idOf(caveat.name))
      else if (caveat.type === 'session' && this.revoked.has(caveat.id)) return LOGGED_OUT
      else if (caveat.type === 'from' && !isInCidr(hostOf(origin), parseCidr(caveat.cidr)!)) {
        return `the token is valid from ${caveat.cidr}, not from ${hostOf(origin)}`
      } else if (
        caveat.type === 'key' &&
        origin.channel?.certificate?.fingerprint !== caveat.fingerprint
      ) {
        return 'the token is valid only with a certain client certificate'
      }
    }
    return permissions
  }

  private idOf(keyspace: string): number | undefined {
    if (keyspace === DEFAULT_KEYSPACE) return 0
    return this.keyspaces?.find(({ name, isDropped }) => name === keyspace && !isDropped)?.id
  }

  /** Includes the grants of the user's roles. */
  permissionsOf(user: User): Permissions {
    const permissions =
      this.permissions.get(user) ??
      Permissions.ofUser({ ...user, grants: this.users.expand(user.grants) })
    this.permissions.set(user, permissions)
    return permissions
  }
}
