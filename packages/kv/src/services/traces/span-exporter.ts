import { jitteredBackoffMs, type Ports, RepeatedLines, type Timer, within } from '@cassiopeia/env'
import { invariant } from '@cassiopeia/protocol'
import type { Counters } from '../../base/common/counters'
import type { SpanAttributes } from '../../base/telemetry/tracing'
import type { Collector, ExportFailure } from './collector'
import type { PartialSuccess } from './otlp-answer'
import { encodeSpans } from './otlp-json'
import { type NodeSpan, SPANS_PER_SECOND_MAX, type SpanSink } from './span'

/** The time between the beginnings of two exports. */
const INTERVAL_MS = 1_000
/** Limits the queued spans, including those being sent. Further spans are dropped. */
export const QUEUED_SPANS_MAX = 4_000
/** A batch is dropped after this many failed exports. The pauses between them double. */
const ATTEMPTS_MAX = 5
const PAUSE_MS_MAX = 30_000
/** A node that stops waits this long for its collector. */
const FLUSH_MS_MAX = 1_000

/**
 * Sends ended spans to a collector, one request at a time and at most one a second. Clients'
 * requests never wait for an export.
 */
export class SpanExporter implements SpanSink {
  private readonly queue: NodeSpan[] = []
  private readonly lines: RepeatedLines
  private readonly aborter = new AbortController()
  private timer: Timer | undefined
  private sending: Promise<void> | undefined
  /** How often the export of the oldest spans has failed. */
  private attempts = 0
  /** When the pause after the last failure ends, by the monotonic clock. */
  private pauseEndMs = 0
  /** When the pause that the collector asked for ends. Even a stopping node respects it. */
  private askedEndMs = 0
  private closing: Promise<void> | undefined

  constructor(
    private readonly collector: Collector,
    private readonly resource: SpanAttributes,
    private readonly ports: Pick<Ports, 'clock' | 'timers' | 'random' | 'logger'>,
    private readonly counters: Pick<Counters, 'spansExported' | 'spansDropped'>,
  ) {
    this.lines = new RepeatedLines(ports.logger, ports.timers)
    ports.logger.info('traces are exported', { collector: collector.origin })
  }

  add(span: NodeSpan): void {
    if (this.queue.length >= QUEUED_SPANS_MAX || this.closing !== undefined) {
      this.onDropped(1)
      return
    }
    this.queue.push(span)
    if (this.sending === undefined) this.sendAfter(INTERVAL_MS)
  }

  onDropped(count: number): void {
    this.counters.spansDropped += count
  }

  /** Sends what is left, for at most `FLUSH_MS_MAX`. Never rejects, and may be called twice. */
  close(): Promise<void> {
    this.closing ??= this.flush()
    return this.closing
  }

  private async flush(): Promise<void> {
    this.timer?.cancel()
    const sendAll = async () => {
      await this.sending
      let maySend = this.ports.clock.monotonicMs() >= this.askedEndMs
      while (maySend && this.queue.length > 0 && !this.aborter.signal.aborted) {
        maySend = await this.sendBatch()
      }
    }
    await within(this.ports.timers, FLUSH_MS_MAX, sendAll())
    this.aborter.abort()
    this.onDropped(this.queue.splice(0).length)
    this.lines.close()
  }

  /** Schedules the next export after `delayMs`, or at `pauseEndMs` if that is later. */
  private sendAfter(delayMs: number): void {
    if (this.timer !== undefined) return
    const { clock, timers } = this.ports
    this.timer = timers.after(Math.max(delayMs, this.pauseEndMs - clock.monotonicMs()), () => {
      this.timer = undefined
      this.sending = this.sendInTurn()
    })
  }

  private async sendInTurn(): Promise<void> {
    const { clock } = this.ports
    const beganMs = clock.monotonicMs()
    await this.sendBatch()
    this.sending = undefined
    if (this.queue.length === 0 || this.closing !== undefined) return
    this.sendAfter(Math.max(0, beganMs + INTERVAL_MS - clock.monotonicMs()))
  }

  /** Exports the oldest spans. Never rejects. @returns false if the export has failed. */
  private async sendBatch(): Promise<boolean> {
    invariant(this.queue.length <= QUEUED_SPANS_MAX, 'the spans that wait are bounded')
    const batch = this.queue.slice(0, SPANS_PER_SECOND_MAX)
    const { signal } = this.aborter
    const outcome = await this.collector.export(encodeSpans(this.resource, batch), signal)
    if (signal.aborted) return false
    if ('reason' in outcome) this.onFailed(batch, outcome)
    else this.onAccepted(batch, outcome)
    return !('reason' in outcome)
  }

  /** Removes the batch, even if spans were rejected: OTLP forbids sending those again. */
  private onAccepted(batch: readonly NodeSpan[], { rejected, message }: PartialSuccess): void {
    const spans = Math.min(batch.length, rejected)
    const fields = { collector: this.collector.origin, ...(message && { reason: message }) }
    if (spans > 0) this.lines.warn('the collector has rejected spans', { ...fields, spans })
    else if (message !== '') this.lines.warn('the collector warns about spans', fields)
    this.remove(batch, spans)
  }

  private onFailed(batch: readonly NodeSpan[], failure: ExportFailure): void {
    const { reason, isRetryable, askedMs } = failure
    const { clock, random } = this.ports
    this.lines.warn('traces cannot be exported', { collector: this.collector.origin, reason })
    this.attempts += 1
    // Add jitter, even to Retry-After, so that nodes that failed together do not retry together.
    const unit = random.unit()
    const ownMs = jitteredBackoffMs(this.attempts, INTERVAL_MS, PAUSE_MS_MAX, unit)
    this.askedEndMs = clock.monotonicMs() + askedMs
    this.pauseEndMs = clock.monotonicMs() + Math.max(ownMs, askedMs + unit * INTERVAL_MS)
    if (!isRetryable || this.attempts === ATTEMPTS_MAX) this.remove(batch, batch.length)
  }

  private remove({ length }: readonly NodeSpan[], dropped: number): void {
    this.queue.splice(0, length)
    this.attempts = 0
    this.counters.spansExported += length - dropped
    this.onDropped(dropped)
  }
}
