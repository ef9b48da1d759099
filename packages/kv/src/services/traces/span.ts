import type { Clock, Random } from '@cassiopeia/env'
import { CassioError, mix32, type TraceContext } from '@cassiopeia/protocol'
import type { ReadSink, WriteSink } from '@cassiopeia/storage'
import type { Span, SpanAttributes } from '../../base/telemetry/tracing'

/** A node begins at most this many spans in a second, and exports at most as many. */
export const SPANS_PER_SECOND_MAX = 1_000
/** This many spans of the limit are reserved for children, so that traces stay complete. */
const RESERVED_SPANS = 100

/** The values that OTLP defines. */
export const SpanKind = Object.freeze({ internal: 1, server: 2, client: 3 })
export type SpanKind = (typeof SpanKind)[keyof typeof SpanKind]

export interface SpanSink {
  add(span: NodeSpan): void
  onDropped(count: number): void
}

/** Begins the spans of a node, up to `SPANS_PER_SECOND_MAX`. */
export class SpanSource {
  /** The span that is attached to an object: a key's buffer, or the parameters of a peer call. */
  readonly carried = new WeakMap<object, NodeSpan>()
  private tokens = SPANS_PER_SECOND_MAX
  private filledMs: number
  private readonly idSeeds: readonly [number, number]
  private ids = 0
  /** The wall clock minus the monotonic clock. */
  private offsetMs = Number.NEGATIVE_INFINITY

  constructor(
    readonly clock: Clock,
    random: Random,
    readonly sink: SpanSink,
  ) {
    this.filledMs = clock.monotonicMs()
    this.idSeeds = [random.u32(), random.u32()]
  }

  /** Begins the span of a request whose parent is in another process. */
  request(name: string, parent: TraceContext): NodeSpan | undefined {
    if (!this.takeToken(RESERVED_SPANS)) return undefined
    return new NodeSpan(this, name, SpanKind.server, parent, this.newId(), this.readOffsetMs())
  }

  child(name: string, kind: SpanKind, parent: NodeSpan): NodeSpan | undefined {
    if (!this.takeToken(0)) return undefined
    return new NodeSpan(this, name, kind, parent, this.newId(), parent.offsetMs)
  }

  private takeToken(reserved: number): boolean {
    const nowMs = this.clock.monotonicMs()
    const earned = ((nowMs - this.filledMs) * SPANS_PER_SECOND_MAX) / 1_000
    this.tokens = Math.min(SPANS_PER_SECOND_MAX, this.tokens + earned)
    this.filledMs = nowMs
    if (this.tokens < reserved + 1) {
      this.sink.onDropped(1)
      return false
    }
    this.tokens -= 1
    return true
  }

  /**
   * Estimates `offsetMs`. The wall clock counts only whole milliseconds, and most spans are shorter
   * than that. Each reading gives a lower and an upper bound for the offset, so the estimate
   * converges, and follows jumps of the clock.
   */
  private readOffsetMs(): number {
    const beforeMs = this.clock.monotonicMs()
    const wallMs = this.clock.wallMs()
    const leastMs = wallMs - this.clock.monotonicMs()
    this.offsetMs = Math.min(Math.max(this.offsetMs, leastMs), wallMs + 1 - beforeMs)
    return this.offsetMs
  }

  /** Uses a counter: a random draw would change the numbers that the rest of the node draws. */
  private newId(): string {
    this.ids += 1
    const words = this.idSeeds.map((seed) => mix32((seed + this.ids) >>> 0) >>> 0 || 1)
    return words.map((word) => word.toString(16).padStart(8, '0')).join('')
  }
}

export class NodeSpan implements Span {
  readonly traceId: string
  readonly state: string | undefined
  readonly attributes: Record<string, string | number> = {}
  /** By the monotonic clock. */
  beganMs: number
  endedMs: number | undefined
  /** Of the spans that share one piece of work, one gets the children. The rest link to it. */
  link: TraceContext | undefined

  constructor(
    private readonly source: SpanSource,
    public name: string,
    readonly kind: SpanKind,
    readonly parent: TraceContext,
    readonly spanId: string,
    /** Added to this span's monotonic times to get wall clock times. */
    readonly offsetMs: number,
  ) {
    this.traceId = parent.traceId
    this.state = parent.state
    this.beganMs = source.clock.monotonicMs()
  }

  /** This span, or its nearest ancestor on this node that has not ended. */
  get open(): NodeSpan | undefined {
    if (this.endedMs === undefined) return this
    return this.parent instanceof NodeSpan ? this.parent.open : undefined
  }

  child(
    name: string,
    attributes?: SpanAttributes,
    kind: SpanKind = SpanKind.internal,
  ): NodeSpan | undefined {
    const child = this.source.child(name, kind, this)
    if (child !== undefined) Object.assign(child.attributes, attributes)
    return child
  }

  carry(carrier: object): void {
    const { carried } = this.source
    if (carried.get(carrier)?.open === undefined) carried.set(carrier, this)
  }

  end(attributes?: SpanAttributes): void {
    if (this.endedMs !== undefined) return
    Object.assign(this.attributes, attributes)
    this.endedMs = this.source.clock.monotonicMs()
    this.source.sink.add(this)
  }

  fail(type: string): void {
    this.end({ 'error.type': type })
  }

  endWith<Work extends Promise<unknown>>(work: Work): Work {
    work.then(
      () => this.end(),
      (error) => this.fail(error instanceof CassioError ? error.code : 'CASSIO_INTERNAL'),
    )
    return work
  }

  committing(sink: WriteSink): WriteSink {
    const span = this.child('commit')
    if (span === undefined) return sink
    return {
      ignoresNewer: sink.ignoresNewer === true,
      onWritten: (...answer) => {
        span.end()
        sink.onWritten(...answer)
      },
      onWriteFailed: (token, error) => {
        span.fail(error.code)
        sink.onWriteFailed(token, error)
      },
    }
  }

  reading(sink: ReadSink): ReadSink {
    const span = this.child('store read')
    if (span === undefined) return sink
    return {
      onRead: (token, cell, at) => {
        span.end()
        sink.onRead(token, cell, at)
      },
      onReadFailed: (token, error) => {
        span.fail(error.code)
        sink.onReadFailed(token, error)
      },
    }
  }
}
