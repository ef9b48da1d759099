import { excessLagMs, LAG_MS_MAX, lowerMedian } from '@cassiopeia/protocol'

/** The weight of a call in the moving averages. A ping can halve a node's average. */
const CALL_SHARE = 1 / 8
/** If a node has had a call within this time, its calls say more than a ping. */
const IN_USE_MS = 10
/**
 * A call or ping that is this much slower than usual counts in full at once. A write through such a
 * node may outlast its attempt, and then ends as unknown if others write its key.
 */
const JUMP_MS = 200

/** What a client knows about the speed of one node, in milliseconds. 0 means unknown. */
export class NodeDelay {
  /** The moving average of the time that calls take. */
  callMs = 0
  /** When a call was last counted. */
  calledMs = Number.NEGATIVE_INFINITY
  pingMs = 0
  /** The lag that the node has reported (see `lag.ts`), and the part that others do not share. */
  lagMs = 0
  excessLagMs = 0
  /** By how much the last ping was slower than that of the quickest node, if above `JUMP_MS`. */
  excessPingMs = 0

  /** How long a call would probably take. */
  get ms(): number {
    return this.callMs + this.excessLagMs + this.excessPingMs
  }
}

type Nodes = readonly { readonly delay: NodeDelay }[]

/**
 * Estimates how long a call through each node would take, so that routing can avoid slow nodes.
 * Pure.
 *
 * A node that is avoided gets no calls, so each ping stands in for one: it counts as a usual call,
 * plus the time by which the ping was slower than those of other nodes. So a node that has
 * recovered gets its share back within seconds, and no call is spent on finding that out.
 */
export class NodeDelays {
  private usualMs = 0

  /**
   * Call it also for a call that is late, since its answer may never be seen. Answers that arrive
   * together count once. Otherwise one hiccup of a busy node would fill its whole average.
   */
  onCall(delay: NodeDelay, sentMs: number, nowMs: number): void {
    if (nowMs === delay.calledMs) return
    delay.calledMs = nowMs
    const ms = Math.min(nowMs - sentMs, LAG_MS_MAX)
    delay.callMs +=
      (ms - delay.callMs) * (delay.callMs === 0 || ms > delay.callMs + JUMP_MS ? 1 : CALL_SHARE)
    this.usualMs += (ms - this.usualMs) * (this.usualMs === 0 ? 1 : CALL_SHARE)
  }

  /** @param nodes The nodes that the client chooses from. */
  onPong(delay: NodeDelay, tookMs: number, nowMs: number, nodes: Nodes): void {
    delay.pingMs = Math.min(tookMs, LAG_MS_MAX)
    const bestMs = nodes.reduce((ms, each) => Math.min(ms, each.delay.pingMs || ms), delay.pingMs)
    delay.excessPingMs = delay.pingMs - bestMs > JUMP_MS ? delay.pingMs - bestMs : 0
    if (Math.abs(nowMs - delay.calledMs) < IN_USE_MS) return
    const ms = (this.usualMs || bestMs) + delay.pingMs - bestMs
    delay.callMs = Math.max(ms, (delay.callMs + ms) / 2)
  }

  onLag(delay: NodeDelay, lagMs: number, nodes: Nodes): void {
    delay.lagMs = lagMs
    const usualMs = lowerMedian(nodes.map((each) => each.delay.lagMs))
    for (const each of nodes) each.delay.excessLagMs = excessLagMs(each.delay.lagMs, usualMs)
  }
}
