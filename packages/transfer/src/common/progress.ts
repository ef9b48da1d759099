export interface Progress {
  readonly keys: number
  readonly bytes: number
  /** The fraction that is done, from 0 to 1; undefined if the total is unknown. */
  readonly share?: number | undefined
}

const SHOW_EVERY_MS = 200
/**
 * The remaining time is estimated only once this fraction is done or `ESTIMATE_AFTER_MS` has
 * passed, because the start of a transfer predicts little.
 */
const ESTIMATE_SHARE_MIN = 0.05
const ESTIMATE_AFTER_MS = 120_000

/** Reports a transfer's progress a few times a second, with its rate and the remaining time. */
export class ProgressMeter {
  private readonly startedMs: number
  private shownMs = 0
  private first: Progress | undefined

  constructor(
    private readonly nowMs: () => number,
    private readonly show: (progress: Progress, rate: number, leftMs: number | undefined) => void,
  ) {
    this.startedMs = nowMs()
  }

  get elapsedMs(): number {
    return this.nowMs() - this.startedMs
  }

  update(progress: () => Progress): void {
    const nowMs = this.nowMs()
    if (nowMs - this.shownMs < SHOW_EVERY_MS) return
    this.shownMs = nowMs
    const current = progress()
    // Measure from the first report, so that work done before a resume does not inflate the rate.
    this.first ??= current
    const elapsedMs = Math.max(1, nowMs - this.startedMs)
    const done = (current.share ?? 0) - (this.first.share ?? 0)
    const isKnown = done >= ESTIMATE_SHARE_MIN || (done > 0 && elapsedMs >= ESTIMATE_AFTER_MS)
    const leftMs = isKnown ? ((1 - current.share!) / done) * elapsedMs : undefined
    this.show(current, ((current.keys - this.first.keys) / elapsedMs) * 1_000, leftMs)
  }
}
