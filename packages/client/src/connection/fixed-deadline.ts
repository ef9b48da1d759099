import type { Clock } from '@cassiopeia/env'

/** Older readings of a node's clock are not used, because clocks drift apart. */
const READING_AGE_MS_MAX = 60_000

/** A connection, as far as it knows its node's monotonic clock. */
export interface NodeClock {
  /** Names the node's process. Each start of a node begins another clock. */
  readonly clockId: string
  /** When the node was last heard, by this process's monotonic clock. */
  readonly receivedMs: number
  /** The lowest reading that the node's clock can have at this process's `localMs`. */
  nodeTimeAt(localMs: number): number
}

/**
 * A deadline for many requests, such as the end of a lease. It is converted to each node's clock
 * once, from the readings that the client has when the deadline is made.
 *
 * A request's own deadline is converted when it is sent. That is not enough here. The clocks of a
 * suspended virtual machine may stand still, and the next reading would then postpone the deadline
 * by the length of the suspension. An earlier reading can only make it too early. There is no such
 * reading of a node that is new or has restarted since, so the deadline does not cover
 * that node.
 */
export class FixedDeadline {
  private readonly monotonicMs: number
  private readonly wallMs: number
  private readonly nodeMs = new Map<string, number>()

  constructor(
    private readonly clock: Clock,
    nodeClocks: readonly NodeClock[],
    inMs: number,
  ) {
    const nowMs = clock.monotonicMs()
    this.monotonicMs = nowMs + inMs
    this.wallMs = clock.wallMs() + inMs
    for (const each of nodeClocks) {
      if (nowMs - each.receivedMs > READING_AGE_MS_MAX) continue
      // Two addresses may lead to one node. Of two lower bounds, the higher one is better.
      this.nodeMs.set(each.clockId, Math.max(this.fixedOn(each), each.nodeTimeAt(this.monotonicMs)))
    }
  }

  /** By this process's monotonic clock. The wall clock counts too: it runs while Linux sleeps. */
  localMs(): number {
    const { clock } = this
    return Math.min(this.monotonicMs, clock.monotonicMs() + this.wallMs - clock.wallMs())
  }

  covers(connection: NodeClock): boolean {
    return this.nodeMs.has(connection.clockId)
  }

  /** By the monotonic clock of the connection's node; -Infinity if that node is not covered. */
  on(connection: NodeClock): number {
    return Math.min(this.fixedOn(connection), connection.nodeTimeAt(this.localMs()))
  }

  private fixedOn({ clockId }: NodeClock): number {
    return this.nodeMs.get(clockId) ?? Number.NEGATIVE_INFINITY
  }
}

/** Returns the deadline that now limits a client's requests, if there is one. */
export type DeadlineLimit = () => FixedDeadline | undefined
