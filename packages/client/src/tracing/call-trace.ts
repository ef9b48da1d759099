import {
  CassioError,
  consistencyName,
  encodeTrace,
  type FrameWriter,
  isConsistencyCode,
  MessageType,
  parseAddress,
  parseTraceparent,
  type TraceContext,
  withTracestate,
} from '@cassiopeia/protocol'
import type { OutgoingRequest } from '../connection/request'
import type { ClientSpan, ClientTracer } from './tracer'

/** `SpanKind.CLIENT` and `SpanStatusCode.ERROR` of `@opentelemetry/api`. */
const KIND_CLIENT = 2
const STATUS_ERROR = 2

/**
 * The span of one call, with OpenTelemetry's attributes for databases. The span contains no key,
 * value or error message. If the tracer throws, the span is lost, but the call is unaffected.
 * @see https://opentelemetry.io/docs/specs/semconv/database/database-spans/
 */
export class CallTrace {
  /** How many keys a batch has. */
  batchSize = 0
  private span: ClientSpan | undefined
  /** The trace ids that are passed on to nodes. Set only while a sampled call is running. */
  private context: TraceContext | undefined
  private requests = 0
  private last: OutgoingRequest | undefined

  constructor(tracer: ClientTracer, name: string) {
    const attributes = { 'db.system.name': 'cassiopeia', 'db.operation.name': name }
    try {
      this.span = tracer.startSpan(name, { kind: KIND_CLIENT, attributes })
      const { traceId, spanId, traceFlags, traceState } = this.span.spanContext()
      // Without an OpenTelemetry SDK, the tracer returns ids that are all zeros.
      const parent = traceFlags & 1 && parseTraceparent(`00-${traceId}-${spanId}-01`.toLowerCase())
      if (parent) this.context = withTracestate(parent, traceState?.serialize())
    } catch {}
  }

  get isSampled(): boolean {
    return this.context !== undefined
  }

  /** Call it right before a request of this call is written. */
  onSend(attempt: OutgoingRequest, writer: FrameWriter): void {
    if (this.context === undefined) return
    this.requests += 1
    this.last = attempt
    writer.write(MessageType.TRACE, encodeTrace(attempt.id, this.context))
  }

  /**
   * Runs the call, and ends the span when the call settles.
   * @returns a new promise, so that a rejection that the caller ignores is still reported.
   */
  run<Result>(call: () => Promise<Result>): Promise<Result> {
    const onFailed = (error: unknown): never => {
      this.end(error instanceof CassioError ? error.code : nameOf(error))
      throw error
    }
    try {
      return call().then((result) => {
        this.end(undefined)
        return result
      }, onFailed)
    } catch (error) {
      return onFailed(error)
    }
  }

  private end(errorType: string | undefined): void {
    const { span, last } = this
    this.context = undefined
    this.last = undefined
    if (span === undefined) return
    try {
      if (last !== undefined) {
        const { host, port } = parseAddress(last.connection.address)
        const { body, level } = last.operation
        span.setAttribute('server.address', host)
        span.setAttribute('server.port', port)
        span.setAttribute('cassiopeia.requests', this.requests)
        if (body.type !== MessageType.CALL && isConsistencyCode(level)) {
          span.setAttribute('cassiopeia.consistency', consistencyName(level))
        }
      }
      if (this.batchSize > 1) span.setAttribute('db.operation.batch.size', this.batchSize)
      if (errorType !== undefined) {
        span.setAttribute('error.type', errorType)
        if (errorType.startsWith('CASSIO_')) span.setAttribute('db.response.status_code', errorType)
        span.setStatus({ code: STATUS_ERROR })
      }
      span.end()
    } catch {}
  }
}

/** The name of an error's class. `_OTHER` is OpenTelemetry's name for an unknown class. */
function nameOf(error: unknown): string {
  return (error instanceof Error && error.constructor.name) || '_OTHER'
}
