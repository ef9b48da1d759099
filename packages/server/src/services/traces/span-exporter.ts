import {
  backoffMs,
  type HttpClient,
  type Ports,
  RepeatedLines,
  type Timer,
  within,
} from '@cassiopeia/env'
import { invariant } from '@cassiopeia/protocol'
import type { Counters } from '../../base/common/counters'
import type { TraceOptions } from '../../base/common/trace-options'
import type { SpanAttributes } from '../../base/telemetry/tracing'
import { encodeSpans, rejectedIn } from './otlp-json'
import { type NodeSpan, SPANS_PER_SECOND_MAX, type SpanSink } from './span'

/** The time between the beginnings of two exports. */
const INTERVAL_MS = 1_000
/** The most spans that wait, including those being sent. Later ones are dropped. */
export const QUEUED_SPANS_MAX = 4_000
/** OpenTelemetry's default for one export. */
const EXPORT_TIMEOUT_MS = 10_000
/** A batch is dropped after this many failed exports. The pauses between them double. */
const ATTEMPTS_MAX = 5
const PAUSE_MS_MAX = 30_000
/** A node that stops waits this long for its collector. */
const FLUSH_MS_MAX = 1_000
const ANSWER_BYTES_MAX = 64 * 1024
/** The statuses after which OTLP allows another attempt. */
const RETRYABLE: ReadonlySet<number> = new Set([429, 502, 503, 504])

/**
 * Sends ended spans to a collector: one request at a time, and at most one a second. No request of
 * a client ever waits for it. The log names only the collector's origin and a status or code,
 * because headers, path and query may hold secrets, and answers may repeat them.
 */
export class SpanExporter implements SpanSink {
  private readonly queue: NodeSpan[] = []
  private readonly url: URL
  private readonly headers: Readonly<Record<string, string>>
  private readonly lines: RepeatedLines
  private readonly aborter = new AbortController()
  private timer: Timer | undefined
  private sending: Promise<void> | undefined
  /** How often the oldest spans have failed. */
  private attempts = 0
  /** Exports that have failed since the last success. */
  private failures = 0
  private closing: Promise<void> | undefined

  constructor(
    { endpoint, headers = {} }: TraceOptions,
    private readonly resource: SpanAttributes,
    private readonly http: HttpClient,
    private readonly ports: Pick<Ports, 'clock' | 'timers' | 'logger'>,
    private readonly counters: Pick<Counters, 'spansExported' | 'spansDropped'>,
  ) {
    this.url = new URL(endpoint)
    const given = Object.entries(headers).map(([name, value]) => [name.toLowerCase(), value])
    this.headers = { ...Object.fromEntries(given), 'content-type': 'application/json' }
    this.lines = new RepeatedLines(ports.logger, ports.timers)
    ports.logger.info('traces are exported', { collector: this.url.origin })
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
      this.failures = 0
      while (this.queue.length > 0 && this.failures === 0 && !this.aborter.signal.aborted) {
        await this.sendBatch()
      }
    }
    await within(this.ports.timers, FLUSH_MS_MAX, sendAll())
    this.aborter.abort()
    this.onDropped(this.queue.splice(0).length)
    this.lines.close()
  }

  private sendAfter(delayMs: number): void {
    this.timer ??= this.ports.timers.after(delayMs, () => {
      this.timer = undefined
      this.sending = this.sendInTurn()
    })
  }

  private async sendInTurn(): Promise<void> {
    const { clock } = this.ports
    const beganMs = clock.monotonicMs()
    const pauseMs = await this.sendBatch()
    this.sending = undefined
    if (this.queue.length === 0 || this.closing !== undefined) return
    this.sendAfter(Math.max(pauseMs, beganMs + INTERVAL_MS - clock.monotonicMs()))
  }

  /** Exports the oldest spans. Never rejects. @returns how long the next export must wait. */
  private async sendBatch(): Promise<number> {
    invariant(this.queue.length <= QUEUED_SPANS_MAX, 'the spans that wait are bounded')
    const batch = this.queue.slice(0, SPANS_PER_SECOND_MAX)
    const { signal } = this.aborter
    try {
      const { status, headers, body } = await this.http.request({
        method: 'POST',
        url: this.url.href,
        headers: this.headers,
        body: encodeSpans(this.resource, batch),
        timeoutMs: EXPORT_TIMEOUT_MS,
        bytesMax: ANSWER_BYTES_MAX,
        signal,
      })
      if (signal.aborted) return 0
      if (status < 200 || status > 299) {
        const askedMs = Math.min(PAUSE_MS_MAX, Number(headers['retry-after']) * 1_000 || 0)
        return Math.max(askedMs, this.onFailed(batch, `status ${status}`, RETRYABLE.has(status)))
      }
      this.failures = 0
      this.remove(batch, Math.min(batch.length, rejectedIn(body)))
      return 0
    } catch (error) {
      if (signal.aborted) return 0
      const { code = 'no answer' } = error as { code?: unknown }
      return this.onFailed(batch, String(code), code !== 'EMSGSIZE')
    }
  }

  /** @returns the pause before the next export. */
  private onFailed(batch: readonly NodeSpan[], reason: string, isRetryable: boolean): number {
    this.lines.warn('traces cannot be exported', { collector: this.url.origin, reason })
    const pauseMs = backoffMs(this.attempts, INTERVAL_MS, PAUSE_MS_MAX)
    this.failures += 1
    this.attempts += 1
    if (!isRetryable || this.attempts === ATTEMPTS_MAX) this.remove(batch, batch.length)
    return pauseMs
  }

  private remove({ length }: readonly NodeSpan[], dropped: number): void {
    this.queue.splice(0, length)
    this.attempts = 0
    this.counters.spansExported += length - dropped
    this.onDropped(dropped)
  }
}
