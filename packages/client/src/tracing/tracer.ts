/**
 * The part of OpenTelemetry's `Tracer` that a client uses. Pass `trace.getTracer('cassiopeia')` of
 * `@opentelemetry/api`.
 */
export interface ClientTracer {
  /** Begins a span as a child of the active span. */
  startSpan(
    name: string,
    options: { kind: number; attributes: Record<string, string | number> },
  ): ClientSpan
}

/** The part of OpenTelemetry's `Span` that a client uses. */
export interface ClientSpan {
  /** Returns the ids that the client passes on to nodes if `traceFlags` says "sampled". */
  spanContext(): {
    traceId: string
    spanId: string
    traceFlags: number
    traceState?: { serialize(): string } | undefined
  }
  /** Sets an attribute. */
  setAttribute(name: string, value: string | number): unknown
  /** Marks the call as failed. */
  setStatus(status: { code: number }): unknown
  /** Called when the call has settled. */
  end(): void
}
