import { CassioError, CONTROL_METHODS, type ControlMethod, invariant } from '@cassiopeia/protocol'
import type { Login } from '../../cluster/access/login'
import type { Need } from '../../cluster/access/needs/need'
import type { ClusterView } from '../../cluster/topology/cluster-view'

/** A client's call that has passed the checks of permission and keyspace. */
export interface ClientCall {
  readonly method: ControlMethod
  /** Not validated yet. */
  readonly params: unknown
  readonly deadlineMs: number
  readonly login: Login
}

/** A call of another node. */
export interface PeerCall {
  readonly method: ControlMethod
  /** Not validated yet. */
  readonly params: unknown
  readonly deadlineMs: number
  /** The id of the calling node. */
  readonly from: string
}

/**
 * One row of the `CallTable`: control calls that are served alike. A handler returns the result or
 * a promise of it, and throws a `CassioError` to refuse.
 */
export interface CallRow {
  readonly methods: readonly ControlMethod[]
  /**
   * The permission that a client needs. Calls marked 'peer' are for other nodes, which must prove
   * that they know the cluster's secret.
   */
  readonly need: Need | 'peer'
  client?(call: ClientCall): unknown
  peer?(call: PeerCall): unknown
  /**
   * Serves a peer's call about partitions. The view's map is at least as new as the caller's, and
   * the call's partitions have the same replicas in both maps.
   */
  replica?(call: PeerCall, view: ClusterView): unknown
  /** The call is about the node itself, which answers it before the cluster has formed. */
  readonly isAboutNode?: boolean
  /** The call reads or changes single keys or rows. Like GET and PUT, it waits for admission. */
  readonly isGated?: boolean
  /** The call keeps or frees what a client holds, so it is served above the user's rate limit. */
  readonly isRateExempt?: boolean
  /** The answer may be as large as a page of a scan, so that much memory is reserved for it. */
  readonly answersPage?: boolean
  /** The call may have changed data by the time its result turns out too large to send. */
  readonly changesData?: boolean
  /** A peer that forwards the call cannot repeat it if the answer is lost, so a stop awaits it. */
  readonly isForwardedOnce?: boolean
}

/** All control calls of a node. The core and each layer add their rows before the node listens. */
export class CallTable {
  private readonly rows = new Map<string, CallRow>()

  /** @throws if a method has a row already, or if a row lacks its handler. */
  add(rows: readonly CallRow[]): void {
    for (const row of rows) {
      const handler = row.need === 'peer' ? (row.peer ?? row.replica) : row.client
      for (const method of row.methods) {
        invariant(!this.rows.has(method), `the call ${method} has only one row`)
        invariant(handler !== undefined, `the call ${method} has a handler`)
        this.rows.set(method, row)
      }
    }
  }

  /** @throws if a method of the protocol has no row. */
  checkComplete(): void {
    const missing = CONTROL_METHODS.filter((method) => !this.rows.has(method))
    invariant(missing.length === 0, `every call has a row, also ${missing.join(', ')}`)
  }

  /** @param method Any text that a caller has sent. */
  rowOf(method: string): CallRow | undefined {
    return this.rows.get(method)
  }

  /** The permission for a call, or for the plain requests 'get' and 'put'. */
  needOf(method: string): Need | 'peer' {
    if (method === 'get') return 'read'
    if (method === 'put') return 'write'
    return this.rows.get(method)?.need ?? 'peer'
  }
}

export function unknownMethod(method: string): never {
  throw new CassioError(
    'CASSIO_INVALID',
    `there is no method ${JSON.stringify(method.slice(0, 64))}`,
  )
}
