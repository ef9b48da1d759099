import { excessLagMs, LAG_MS_MAX, LAG_MS_MIN, lowerMedian } from '@cassiopeia/protocol'
import type { ClusterView } from '../topology/cluster-view'

/** The lag is reported anew when it has changed by this factor, so a steady node sends nothing. */
const CHANGE_FACTOR = 1.5
/** A busy but healthy process or disk stands still for less than this. */
const PAUSE_MS_MIN = 100
/** A pause counts half after a second, so a node that pauses again and again stays avoided. */
const PAUSE_FADE = 0.87

/**
 * Measures this node's lag (see `lag.ts`), and compares each member with the others in its
 * datacenter. All nodes compare the same reports, so they agree on which nodes lag, and a lagging
 * node knows it too.
 */
export class LagMeter {
  /** The lag that callers are told. */
  lagMs = 0
  private lastMs = 0
  private pauseMs = 0

  /**
   * Call it five times a second.
   * @param diskMs How long this node's disk takes to write.
   * @param lateMs How late the call is, because the process has stood still.
   */
  tick(view: ClusterView, diskMs: number, lateMs: number): void {
    const stoodMs = Math.max(lateMs, diskMs)
    const pauseMs = stoodMs < PAUSE_MS_MIN ? 0 : Math.min(stoodMs, LAG_MS_MAX)
    this.pauseMs = Math.max(pauseMs, this.pauseMs * PAUSE_FADE)
    const byDatacenter = new Map<string | undefined, number[]>()
    for (const seat of view.everyone) {
      if (seat === view.ownIndex) continue
      const name = view.isRemote(seat) ? view.datacenterOf(seat) : undefined
      if (byDatacenter.get(name)?.push(seat) === undefined) byDatacenter.set(name, [seat])
    }
    const answerMs = (seat: number) => (view.isLive(seat) ? view.peers[seat]!.answerMs : LAG_MS_MAX)
    this.measure(Math.max(diskMs, lowerMedian(byDatacenter.get(undefined)?.map(answerMs) ?? [])))
    Object.assign(view.own, { excessLagMs: 0, peersLagMs: 0 })
    for (const [name, seats] of byDatacenter) {
      const delays = seats.flatMap((seat) => (view.isLive(seat) ? view.peers[seat]!.delay : []))
      const lags = delays.map(({ lagMs }) => lagMs)
      const usualLagMs = lowerMedian(name === undefined ? [this.lagMs, ...lags] : lags)
      const usualMs = lowerMedian(seats.map(answerMs))
      for (const delay of delays) {
        delay.excessLagMs = excessLagMs(delay.lagMs, usualLagMs)
        delay.usualMs = usualMs
      }
      if (name !== undefined) continue
      view.own.excessLagMs = excessLagMs(this.lagMs, usualLagMs)
      view.own.peersLagMs = lowerMedian(lags)
    }
  }

  /** A delay counts only if two ticks in a row see it, so that one hiccup moves no leaders. */
  private measure(sampleMs: number): void {
    const ms = Math.max(Math.min(sampleMs, this.lastMs, LAG_MS_MAX), this.pauseMs)
    this.lastMs = sampleMs
    const [lowMs, highMs] = [Math.min(ms, this.lagMs), Math.max(ms, this.lagMs)]
    if (highMs > lowMs * CHANGE_FACTOR + LAG_MS_MIN / 2) this.lagMs = ms
  }
}
