import type { SpanAttributes } from '../../base/telemetry/tracing'
import type { NodeSpan } from './span'

const STATUS_ERROR = 2

/**
 * Returns the body of a request that exports spans. In OTLP's JSON, ids are hexadecimal, enums are
 * numbers, and 64-bit integers are strings.
 * @see https://opentelemetry.io/docs/specs/otlp/#json-protobuf-encoding
 */
export function encodeSpans(resource: SpanAttributes, spans: readonly NodeSpan[]): Buffer {
  const scopeSpans = [{ scope: { name: 'cassiopeia' }, spans: spans.map(jsonOf) }]
  const resourceSpans = [{ resource: { attributes: listOf(resource) }, scopeSpans }]
  return Buffer.from(JSON.stringify({ resourceSpans }))
}

function jsonOf(span: NodeSpan): object {
  const { traceId, spanId, name, kind, attributes, link } = span
  return {
    traceId,
    spanId,
    traceState: span.state,
    parentSpanId: span.parent.spanId,
    name,
    kind,
    startTimeUnixNano: nanoseconds(span.offsetMs + span.beganMs),
    endTimeUnixNano: nanoseconds(span.offsetMs + span.endedMs!),
    attributes: listOf(attributes),
    links: link && [{ traceId: link.traceId, spanId: link.spanId, traceState: link.state }],
    status: 'error.type' in attributes ? { code: STATUS_ERROR } : undefined,
  }
}

/** Rounds to microseconds, because a double cannot hold today's time in nanoseconds exactly. */
function nanoseconds(ms: number): string {
  return `${Math.max(1, Math.round(ms * 1_000))}000`
}

function listOf(attributes: SpanAttributes): object[] {
  return Object.entries(attributes).map(([key, value]) => ({
    key,
    value: typeof value === 'string' ? { stringValue: value } : { intValue: String(value) },
  }))
}
