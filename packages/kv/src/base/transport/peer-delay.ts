import { LAG_MS_MAX, LAG_MS_MIN } from '@cassiopeia/protocol'

/** A shorter silence may be the time that a healthy disk needs for a write. */
const SILENCE_MS_MIN = 25
/** No healthy node in the same datacenter is silent for this long. */
const STALL_MS = 100
/** A slow node's delay exceeds twice the usual one by this much. Zones of a region differ by less. */
const SLOW_MS = 3
/** The weight of a read in the moving average. Pings are rare, so each counts half. */
const READ_SHARE = 1 / 8

/**
 * Estimates how long a request to a peer would take now. Unlike `LatencyEstimate`, it rises while
 * the peer is still silent, and it forgives no late answer. A peer with a high delay gets no reads,
 * so pings take over: each quick one halves the delay. A peer that stalls again and again is
 * therefore avoided between its stalls too. Pure.
 */
export class PeerDelay {
  /** The lag that the peer has reported: see `lag.ts`. */
  lagMs = 0
  /** `LagMeter` sets these two, by comparing the peer with the other nodes of its datacenter. */
  excessLagMs = 0
  usualMs = 0
  /** The shorter of the last two pings' round trips, so that the end of a stall does not count. */
  pingMs = 0
  private lastPingMs = 0
  private recentMs = 0
  private owedSinceMs = Number.POSITIVE_INFINITY

  /** The time to an answer, without the peer's lag. */
  answerMs(nowMs: number): number {
    const silentMs = nowMs - this.owedSinceMs
    return silentMs >= SILENCE_MS_MIN ? Math.max(silentMs, this.recentMs) : this.recentMs
  }

  /** Whether the peer owes an answer, and has sent nothing for far longer than is usual. */
  isSilent(nowMs: number): boolean {
    return nowMs - this.owedSinceMs > Math.max(STALL_MS, 2 * this.recentMs)
  }

  /** Call it for each request that a healthy peer answers immediately, or after a sync. */
  onRequest(nowMs: number): void {
    if (nowMs < this.owedSinceMs) this.owedSinceMs = nowMs
  }

  /**
   * Call it for each message of the peer.
   * @returns whether the peer has taken surprisingly long, so that a ping should check it soon.
   */
  onHeard(nowMs: number): boolean {
    if (this.owedSinceMs > nowMs) return false
    const silentMs = nowMs - this.owedSinceMs
    this.owedSinceMs = Number.POSITIVE_INFINITY
    if (!isSlow(silentMs, this.recentMs)) return false
    if (silentMs < SILENCE_MS_MIN) return true
    this.recentMs = Math.min(silentMs, LAG_MS_MAX)
    return false
  }

  onRead(tookMs: number): void {
    this.recentMs += (Math.min(tookMs, LAG_MS_MAX) - this.recentMs) * READ_SHARE
  }

  /** @returns whether an estimate is still well below this ping, so that another should follow. */
  onPong(tookMs: number): boolean {
    const ms = Math.min(tookMs, LAG_MS_MAX)
    this.pingMs = Math.min(ms, this.lastPingMs)
    this.lastPingMs = ms
    this.recentMs = (this.recentMs + ms) / 2
    return ms - this.recentMs > LAG_MS_MIN || isSlow(ms, this.pingMs)
  }

  /** A peer whose connections break is avoided for some seconds, like one that has stalled. */
  onLost(): void {
    this.recentMs = Math.max(this.recentMs, STALL_MS)
    this.owedSinceMs = Number.POSITIVE_INFINITY
    this.lagMs = 0
  }
}

/** Whether a delay is so far above the usual one that the node should lead no keys. */
export function isSlow(delayMs: number, usualMs: number): boolean {
  return delayMs > 2 * usualMs + SLOW_MS
}
