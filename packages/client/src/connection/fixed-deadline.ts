import type { Clock } from '@cassiopeia/env'

/** A connection, as far as it knows its node's monotonic clock. */
export interface NodeClock {
  /** The lowest reading that the node's clock can have at this process's `localMs`. */
  nodeTimeAt(localMs: number): number
}

/**
 * A deadline for many requests, such as the end of a lease. It is converted to each node's clock
 * once, from the readings that the client has when the deadline is made.
 *
 * A request's own deadline is converted when it is sent. That is not enough here. The clocks of a
 * suspended virtual machine may stand still, and the next reading would then postpone the deadline
 * by the length of the suspension. An earlier reading can only make it too early. A connection
 * that was opened later has no such reading, so the deadline does not cover it.
 */
export class FixedDeadline {
  private readonly monotonicMs: number
  private readonly wallMs: number
  private readonly nodeMs = new WeakMap<NodeClock, number>()

  constructor(
    private readonly clock: Clock,
    connections: readonly NodeClock[],
    inMs: number,
  ) {
    this.monotonicMs = clock.monotonicMs() + inMs
    this.wallMs = clock.wallMs() + inMs
    for (const each of connections) this.nodeMs.set(each, each.nodeTimeAt(this.monotonicMs))
  }

  /** By this process's monotonic clock. The wall clock counts too: it advances while Linux sleeps. */
  localMs(): number {
    const { clock } = this
    return Math.min(this.monotonicMs, clock.monotonicMs() + this.wallMs - clock.wallMs())
  }

  covers(connection: NodeClock): boolean {
    return this.nodeMs.has(connection)
  }

  /** By the monotonic clock of the connection's node. It has passed there unless it `covers` it. */
  on(connection: NodeClock): number {
    const fixedMs = this.nodeMs.get(connection) ?? Number.NEGATIVE_INFINITY
    return Math.min(fixedMs, connection.nodeTimeAt(this.localMs()))
  }
}

/** Returns the deadline that now limits a client's requests, if there is one. */
export type DeadlineLimit = () => FixedDeadline | undefined
