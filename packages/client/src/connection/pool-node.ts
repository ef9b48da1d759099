import type { Timer } from '@cassiopeia/env'
import { type CassioError, type HostPort, parseAddress } from '@cassiopeia/protocol'
import { NodeDelay } from '../dispatch/node-delays'
import type { Routable } from '../dispatch/routing-policy'
import type { NodeClock } from './fixed-deadline'
import type { NodeConnection } from './node-connection'
import type { HybridReading } from './stamp-floor'

/** A known address, and the current connection to it, if any. */
export class PoolNode implements Routable {
  readonly target: HostPort
  /** The id of the member that has this address in the cluster map. */
  memberId: string | undefined
  /** If this is the address of a machine with lanes: the lanes, in their order. */
  lanes: PoolNode[] | undefined
  /** The datacenter of the member at this address, if known. */
  datacenter: string | undefined
  connection: NodeConnection | undefined
  /** A connection with newer credentials. It replaces `connection` when it is ready. */
  successor: NodeConnection | undefined
  /** Failed connections in a row since the node last answered a ping. */
  failures = 0
  lastError: CassioError | undefined
  /** The last reading of the node's hybrid logical clock. It stays useful after a disconnect. */
  hybrid: HybridReading | undefined
  /** The node's monotonic clock, as the last connection has read it. That may have closed since. */
  clock: NodeClock | undefined
  /** Whether the last handshake failed in a way that repeating it does not change. */
  isRefusing = false
  /** Whether the node has used TLS. If so, a claim to have no TLS counts as a downgrade attack. */
  hasHadTls = false
  redial: Timer | undefined
  readonly delay = new NodeDelay()

  constructor(
    /** HOST:PORT. */
    readonly address: string,
    readonly isContactPoint: boolean,
    /** How many dials have ended before their handshake was done. */
    public failedDials = 0,
  ) {
    this.target = parseAddress(address)
  }

  get isReady(): boolean {
    return this.connection?.state === 'ready'
  }

  /** Why the node cannot be asked; undefined if it can, or if the reason is not known yet. */
  get lossError(): CassioError | undefined {
    return this.isReady ? undefined : (this.connection?.leaveReason ?? this.lastError)
  }

  get isReadOnly(): boolean {
    return this.connection?.isReadOnly ?? false
  }

  get inFlight(): number {
    return this.connection?.load ?? 0
  }

  isResponsive(nowMs: number): boolean {
    return this.connection?.isResponsive(nowMs) ?? false
  }

  /** Whether the node is overloaded, and already has as many calls as it accepts. */
  isAtCapacity(nowMs: number): boolean {
    return this.connection?.capacity.isReached(this.inFlight, nowMs) ?? false
  }

  /** Whether the node can take over calls from an overloaded node. */
  hasSpareCapacity(nowMs: number): boolean {
    if (this.isReadOnly || !this.isResponsive(nowMs)) return false
    return this.connection!.capacity.hasSpare(this.inFlight, nowMs)
  }

  canBuffer(bytes: number): boolean {
    return this.connection?.canBuffer(bytes) ?? false
  }
}
