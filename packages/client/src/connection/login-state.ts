import { CassioError } from '@cassiopeia/protocol'
import type { CredentialSource } from './credential-source'
import type { NodeConnection } from './node-connection'
import type { PoolNode } from './pool-node'
import { isNodeUntrusted } from './security'

/** The part of `ConnectionPool` that `LoginState` reads. */
export interface LoginPool {
  nodes(): Iterable<PoolNode>
  isConnected(): boolean
}

/** Tracks whether the nodes refuse the client's login, why, and whether that is temporary. */
export class LoginState {
  private hasLoggedIn = false
  private isEndReported = false

  /** @param source Supplies renewable credentials. Undefined if the credentials are fixed. */
  constructor(
    private readonly pool: LoginPool,
    private readonly source: CredentialSource | undefined,
    private readonly hasSecret: boolean,
  ) {}

  /**
   * The first node's error, if every node has refused the client and a retry cannot help, or if
   * another cluster has taken the place of ours.
   */
  get incurable(): CassioError | undefined {
    if (this.isRenewing) return undefined
    if (this.source?.firstFailure !== undefined) return this.source.firstFailure
    const { foreign } = this
    // With fewer such addresses, our cluster may only be restarting, so calls wait for it.
    if (foreign.length > [...this.pool.nodes()].length / 2) return foreign[0]
    let first: CassioError | undefined
    for (const { isRefusing, lastError } of this.pool.nodes()) {
      if (!isRefusing) return undefined
      first ??= lastError
    }
    return first && (this.source?.explain(first) ?? first)
  }

  /**
   * Why the client is logged out, if no node is connected and some node has refused the login.
   * Unlike `incurable`, this is also set while other nodes are down.
   */
  get error(): CassioError | undefined {
    if (this.pool.isConnected() || this.isRenewing) return undefined
    const isRefusal = ({ isRefusing, lastError }: PoolNode) =>
      isRefusing && lastError?.code === 'CASSIO_UNAUTHORIZED'
    const refusal = this.hasLoggedIn ? [...this.pool.nodes()].find(isRefusal) : undefined
    return refusal && (this.source?.explain(refusal.lastError!) ?? refusal.lastError)
  }

  /**
   * Like `error`, but also set while new credentials are awaited, or only another cluster answers.
   * For calls that time out.
   */
  get lateError(): CassioError | undefined {
    if (this.pool.isConnected()) return undefined
    return this.error ?? this.source?.lateError ?? this.foreign[0]
  }

  /** The errors of the addresses that lead to another cluster. Empty while ours is connected. */
  private get foreign(): CassioError[] {
    if (this.pool.isConnected()) return []
    return [...this.pool.nodes()].flatMap(({ lastError }) =>
      lastError?.code === 'CASSIO_IDENTITY' ? [lastError] : [],
    )
  }

  /** Whether the client was just logged out, and may be about to log in again. */
  get isRenewing(): boolean {
    return this.source?.isRenewing ?? false
  }

  /** Whether any credential comes from a function of the application, and so can be renewed. */
  get isRenewable(): boolean {
    return this.source !== undefined
  }

  /**
   * Whether a client that is refused now may be accepted later: the application may supply new
   * credentials, and nodes may be changing their secret or their certificates.
   */
  get isExpected(): boolean {
    if (!this.hasLoggedIn) return this.source?.hasCredentials === false
    if (this.isRenewable || this.hasSecret) return true
    const nodes = [...this.pool.nodes()]
    return nodes.some(
      ({ isRefusing, lastError }) => !isRefusing || isNodeUntrusted(lastError?.cause),
    )
  }

  /** Whether this connection's credentials have been replaced, or are about to be. */
  isRenewed(connection: NodeConnection | undefined): boolean {
    if (this.source === undefined || this.error !== undefined) return false
    return (
      this.isRenewing || (connection !== undefined && this.source.isOutdated(connection.security))
    )
  }

  /** The error for a long-running call, such as a watch, that finds no node. */
  noNodeError(): CassioError {
    const { incurable } = this
    if (incurable?.code === 'CASSIO_TLS_REQUIRED') return incurable
    return this.lateError ?? new CassioError('CASSIO_CONNECTION', 'no node can be reached')
  }

  onLoggedIn(): void {
    this.hasLoggedIn = true
    this.isEndReported = false
  }

  /** Returns `error` once each time the client is logged out, and undefined after that. */
  takeEnd(): CassioError | undefined {
    const error = this.isEndReported ? undefined : this.error
    if (error !== undefined) this.isEndReported = true
    return error
  }
}
