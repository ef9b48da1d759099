import type { Category, Grant, GrantKind, TlsRequirement } from './cluster-access'
import type { PermissionList } from './permissions'

/**
 * The control calls about users and tokens.
 *
 * | method     | params         | result                                       |
 * | ---------- | -------------- | -------------------------------------------- |
 * | whoami     | null           | `Whoami`                                     |
 * | users      | null           | `UsersAnswer`                                |
 * | access     | `AccessEdit`   | `AccessAnswer`                               |
 * | token      | `TokenParams`  | `TokenAnswer`                                |
 * | refusals   | null           | `AuditEntry[]`: of all nodes, newest first   |
 * | has-map    | `{ epoch }`    | whether the node uses it; node to node       |
 */
export type AccessMethod = 'whoami' | 'users' | 'access' | 'token' | 'refusals' | 'has-map'

/** A password, or its SHA-256. */
export type GivenPassword = { readonly password: string | Buffer } | { readonly sha256: Buffer }

/** One change of a user. Nodes replace given passwords by their hashes before they forward it. */
export type UserRule<Password = GivenPassword> =
  | { readonly do: 'enable' | 'disable' }
  | ({ readonly do: 'add-password' | 'remove-password' } & Password)
  | { readonly do: 'remove-passwords' }
  | { readonly do: 'certificate'; readonly isAccepted: boolean }
  | ({ readonly do: 'grant' | 'revoke' } & Grant)
  | { readonly do: 'revoke-all'; readonly kinds: readonly GrantKind[] }
  | { readonly do: 'allow' | 'withhold'; readonly categories: readonly Category[] }
  /** Ends all tokens that were issued to the user so far. */
  | { readonly do: 'revoke-tokens' }

export const EDIT_ID_BYTES = 8

/** All attempts of one edit carry the same random id, so that only one of them takes effect. */
export interface EditId {
  readonly editId: Buffer
}

/** A change of `ClusterAccess`. */
export type AccessEdit<Password = GivenPassword> =
  | {
      /**
       * 'add-user' refuses an existing user, and 'change-user' a missing one. 'set-user' takes
       * both, as Redis does: a user that it adds begins disabled, with all categories withheld.
       */
      readonly do: 'add-user' | 'change-user' | 'set-user'
      readonly name: string
      /** Applied in order, and atomically. */
      readonly rules: readonly UserRule<Password>[]
    }
  | { readonly do: 'remove-users'; readonly names: readonly string[] }
  | { readonly do: 'revoke-token'; readonly id: string }
  | { readonly do: 'tls'; readonly mode: TlsRequirement }

export interface AccessAnswer {
  /** The epoch of the map that contains the change. */
  readonly epoch: number
  /** How many users, tokens or modes have changed; 0 if everything was as asked already. */
  readonly changed: number
  /** The members that have not confirmed the change. They decide as before until they get it. */
  readonly pending: readonly string[]
}

/** A user without the hashes of its passwords. */
export interface UserInfo {
  readonly name: string
  readonly isEnabled: boolean
  /** How many passwords the user has. */
  readonly passwords: number
  readonly byCertificate: boolean
  readonly grants: readonly Grant[]
  readonly withheld: readonly Category[]
}

export interface UsersAnswer {
  readonly epoch: number
  /** Without the root user. */
  readonly users: readonly UserInfo[]
  /** The ids of revoked tokens that have not expired. */
  readonly revoked: readonly string[]
  readonly tls: TlsRequirement
}

/** 'none': the cluster has no secret. 'http-token': a `cassio1.` token. */
export type LoginMethod = 'none' | 'secret' | 'password' | 'certificate' | 'token' | 'http-token'

export interface Whoami extends PermissionList {
  readonly user: string
  readonly method: LoginMethod
  readonly isRoot: boolean
  readonly tokenId?: string
  readonly expiresAtMs?: number
}

export interface TokenParams {
  /** Default: the caller. */
  readonly user?: string
  /** How long the token lives, counted by the node's clock. */
  readonly ttlMs: number
}

export interface TokenAnswer {
  readonly token: string
  readonly id: string
  readonly user: string
  readonly expiresAtMs: number
}

export type ClientProtocol = 'native' | 'redis' | 'http'

/** One line of the audit log. It never contains a password, a token or a value. */
export interface AuditEntry {
  /** When it happened last, by the node's wall clock. */
  readonly atMs: number
  /** When it happened first, if `count` is above 1. */
  readonly firstMs: number
  readonly count: number
  /** The address of the node. */
  readonly node: string
  readonly event: 'login' | 'refusal' | 'change' | 'read' | 'write' | 'dropped'
  /** Empty if a failed login names no user: what was sent as a name may be a password. */
  readonly user: string
  readonly tokenId?: string
  readonly protocol: ClientProtocol | 'node'
  /** HOST:PORT of the caller. */
  readonly remote: string
  /** The command, route or call; the method of a login; a description of a change. */
  readonly what: string
  /** The key or prefix, as `keyText` writes it. */
  readonly key?: string
  /** The permission that a refused request lacked, such as 'write' or 'metrics'. */
  readonly need?: string
  /** 'ok', or an error code. For a read or write, 'ok' means that it was permitted. */
  readonly outcome: string
}
