import { DEFAULT_KEYSPACE } from '../cluster/keyspace'
import type { Category, Grant, GrantKind, TlsRequirement, User, UserLimits } from './cluster-access'
import type { PermissionList } from './permissions'

/**
 * The control calls about users and tokens.
 *
 * | method     | params         | result                                                  |
 * | ---------- | -------------- | ------------------------------------------------------- |
 * | whoami     | null           | `Whoami`                                                |
 * | users      | null           | `UsersAnswer`                                           |
 * | users      | `AccessEdit`   | `RestorePreview`, for the edit 'restore-users'          |
 * | access     | `AccessEdit`   | `AccessAnswer`                                          |
 * | token      | `TokenParams`  | `TokenAnswer`                                           |
 * | refusals   | null           | `AuditEntry[]`: of all nodes, newest first              |
 * | has-map    | `{ epoch }`    | whether the node uses that cluster map; node to node    |
 */

/** A password, or its SHA-256. */
export type GivenPassword = { readonly password: string | Buffer } | { readonly sha256: Buffer }

/** One change of a user. A node hashes the passwords in a rule before it forwards the rule. */
export type UserRule<Password = GivenPassword> =
  | { readonly do: 'enable' | 'disable' }
  | ({ readonly do: 'add-password' | 'remove-password' } & Password)
  | { readonly do: 'remove-passwords' }
  | { readonly do: 'certificate'; readonly isAccepted: boolean }
  | ({ readonly do: 'grant' | 'revoke' } & Grant)
  /** The same in one keyspace. */
  | ({ readonly do: 'grant-in' | 'revoke-in'; readonly keyspace: string } & Grant)
  | { readonly do: 'revoke-all'; readonly kinds: readonly GrantKind[] }
  | { readonly do: 'allow' | 'withhold'; readonly categories: readonly Category[] }
  /** Ends all tokens that were issued to the user so far. */
  | { readonly do: 'revoke-tokens' }
  /** Sets the given limits. A limit of 0 is removed. */
  | ({ readonly do: 'limit' } & UserLimits)

/** Returns the rule that adds or removes a grant. The grant's `keyspaceId` is ignored. */
export function grantRule(action: 'grant' | 'revoke', { kind, prefix, keyspace }: Grant): UserRule {
  if (keyspace === undefined || keyspace === DEFAULT_KEYSPACE) return { do: action, kind, prefix }
  return { do: `${action}-in`, kind, prefix, keyspace }
}

export const EDIT_ID_BYTES = 8

/** An `AccessEdit` carries the same random id in every attempt, so that it takes effect once. */
export interface EditId {
  readonly editId: Buffer
  /**
   * An epoch that the cluster had reached before the first attempt. It tells the leader how far
   * back to look for the id. Default: the epoch of the node that the caller has asked.
   */
  readonly sinceEpoch?: number
}

/**
 * What happens to an edit that adds a user or membership that exists, or that changes or removes
 * one that is missing. The statements of CQL need this choice.
 */
export type OnConflict = 'refuse' | 'skip'

/** A change of the cluster's users, revoked tokens or TLS mode. */
export type AccessEdit<Password = GivenPassword> =
  | {
      /**
       * 'add-user' refuses an existing user, and 'change-user' a missing user. 'set-user' accepts
       * both, as Redis does: a user that it adds begins disabled, with all categories withheld.
       */
      readonly do: 'add-user' | 'change-user' | 'set-user'
      readonly name: string
      /** Applied in order, and atomically. */
      readonly rules: readonly UserRule<Password>[]
      readonly onConflict?: OnConflict
    }
  | {
      readonly do: 'remove-users'
      readonly names: readonly string[]
      readonly onConflict?: OnConflict
    }
  | {
      readonly do: 'revoke-token'
      readonly id: string
      /** Set by the node if a user revokes its own token. Such revocations are capped. */
      readonly isOwn?: boolean
    }
  | { readonly do: 'tls'; readonly mode: TlsRequirement }
  | {
      /** Restores the users of a backup, with their password hashes. Other users stay. */
      readonly do: 'restore-users'
      /** Sent in the format of `storedAccess`. Each user has its `saltClusterId`. */
      readonly users: readonly User[]
      /** Whether existing users stay as they are. */
      readonly onlyMissing: boolean
    }

/** The result of a change of users, tokens or the TLS mode. */
export interface AccessAnswer {
  /** The epoch of the map that contains the change. */
  readonly epoch: number
  /** How many users, tokens or modes have changed; 0 if there was nothing to change. */
  readonly changed: number
  /** The members that have not confirmed the change. They apply the old rules meanwhile. */
  readonly pending: readonly string[]
}

/** A user without the hashes of its passwords. */
export interface UserInfo {
  /** The name that the user logs in with. */
  readonly name: string
  /** False while the user's logins and tokens are refused. */
  readonly isEnabled: boolean
  /** How many passwords the user has. */
  readonly passwords: number
  /** Whether a client certificate with the user's name logs the user in. */
  readonly byCertificate: boolean
  /** The user's permissions. */
  readonly grants: readonly Grant[]
  /** Kinds of access that the user lacks in spite of its grants, as after Redis' `-@write`. */
  readonly withheld: readonly Category[]
  /** The user's limits on each node. Absent if it has none. */
  readonly limits?: UserLimits
}

/** The users of a cluster, its revoked tokens and its TLS mode. */
export interface UsersAnswer {
  /** The epoch of the cluster map that the answer was read from. */
  readonly epoch: number
  /** All users but the root user. */
  readonly users: readonly UserInfo[]
  /** The ids of revoked tokens that have not expired. */
  readonly revoked: readonly string[]
  /** Whether nodes refuse plain-text connections. */
  readonly tls: TlsRequirement
}

/** What a restore of users would do. */
export interface RestorePreview {
  /** The epoch of the cluster map that was tried. */
  readonly epoch: number
  /** Why the restore would be refused. */
  readonly refusal?: { readonly message: string; readonly advice: string }
  /** The saved memberships that the added users would not get. */
  readonly memberships?: readonly { readonly member: string; readonly role: string }[]
}

/**
 * How a connection has logged in. 'none' means that the cluster has no secret, and 'http-token'
 * means a token that begins with `cassio1.`
 */
export type LoginMethod = 'none' | 'secret' | 'password' | 'certificate' | 'token' | 'http-token'

/** The user of a connection, and what it may do. */
export interface Whoami extends PermissionList {
  /** The user's name. */
  readonly user: string
  /** How the connection has logged in. */
  readonly method: LoginMethod
  /** Whether this is the root user, who logs in with the cluster's secret. */
  readonly isRoot: boolean
  /** The id of the token, after a login with one. */
  readonly tokenId?: string
  /** When that token expires, in milliseconds since the Unix epoch. */
  readonly expiresAtMs?: number
}

export interface TokenParams {
  /** Default: the caller. */
  readonly user?: string
  /** How long the token lives, counted by the node's clock. */
  readonly ttlMs: number
}

/** A token that has just been issued. */
export interface TokenAnswer {
  /** The text to log in with. */
  readonly token: string
  /** The id by which it can be revoked. */
  readonly id: string
  /** The user that the token belongs to. */
  readonly user: string
  /** When it expires, in milliseconds since the Unix epoch. */
  readonly expiresAtMs: number
}

/** The protocols that clients use. 'native' is that of the SDK. */
export type ClientProtocol = 'native' | 'redis' | 'http' | 'cql'

/** One line of the audit log. It never contains a password, a token or a value. */
export interface AuditEntry {
  /** When the event last happened, by the node's wall clock. */
  readonly atMs: number
  /** When the event first happened, if `count` is above 1. */
  readonly firstMs: number
  /** How many equal events this line stands for. */
  readonly count: number
  /** The address of the node. */
  readonly node: string
  /** The kind of event. */
  readonly event: 'login' | 'refusal' | 'change' | 'read' | 'write' | 'dropped'
  /** The user's name. Empty if a login gave an unknown name, as that name may be a password. */
  readonly user: string
  /** The id of the token that the user has logged in with. */
  readonly tokenId?: string
  /** The protocol of the request, or 'node' if no client has sent it. */
  readonly protocol: ClientProtocol | 'node'
  /** HOST:PORT of the caller. */
  readonly remote: string
  /** The command, route or call; the method of a login; a description of a change. */
  readonly what: string
  /** The key or prefix, as `keyText` writes it. */
  readonly key?: string
  /** The key's keyspace, unless it is the default one. */
  readonly keyspace?: string
  /** The permission that a refused request lacked, such as 'write' or 'metrics'. */
  readonly need?: string
  /** 'ok', or an error code. For a read or write, 'ok' means that it was permitted. */
  readonly outcome: string
  /** Why a client certificate was refused, or why its login has ended. */
  readonly reason?: string
}
