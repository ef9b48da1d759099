import type { TraceContext } from '@cassiopeia/protocol'
import type { ReadSink, WriteSink } from '@cassiopeia/storage'

/**
 * The hooks by which a node's parts report to its traces. This file has only types. The code is in
 * `services/traces`. A node without a trace collector does not load that code, and has no
 * `Tracing`.
 *
 * Hooks only observe. They add no wait and choose no path, so a traced request is served exactly
 * like any other. A hook finds the span of its request in one of two ways:
 *
 * - A plain read or write is identified by its requester and a token: see `Requester.spanOf`.
 * - Every other request has a key, whose buffer belongs to that request alone and is passed down
 *   through all layers and waits. The buffer *carries* the span: see `Span.carry` and
 *   `Tracing.spanOf`. A copy of the key carries nothing, so the worst outcome is a missing span.
 *
 * Rejected: `AsyncLocalStorage`. It slows every promise of the process. And when one batch of
 * messages serves many requests, it would attribute the batch only to the request that began it.
 */

/** Must never contain a key, a value, or the message of an error, which may quote them. */
export type SpanAttributes = Readonly<Record<string, string | number>>

/** A timed step of a traced request. It is exported when it ends. */
export interface Span extends TraceContext {
  /** @returns undefined if the node has begun too many spans. */
  child(name: string, attributes?: SpanAttributes): Span | undefined
  /** Attaches this span to an object for `Tracing.spanOf`, unless the object already has a span. */
  carry(carrier: object): void
  /** Ends the span. Only the first call counts. */
  end(attributes?: SpanAttributes): void
  /** Ends the span as failed. @param type A code, such as CASSIO_TIMEOUT. */
  fail(type: string): void
  /** Ends the span when `work` settles. @returns `work`. */
  endWith<Work extends Promise<unknown>>(work: Work): Work
  /** Returns a sink that also records the store's commit of one cell, as a child of this span. */
  committing(sink: WriteSink): WriteSink
  /** Like `committing`, for one read. */
  reading(sink: ReadSink): ReadSink
}

/** One span for each traced request that takes part in a step. */
export interface TracedStep {
  /** The first of the spans. */
  readonly span: Span
  end(attributes?: SpanAttributes): void
}

export interface TracedPeer {
  readonly name: string
  readonly link: { send(type: number, body: Uint8Array): void } | undefined
}

/** The traced requests that have arrived on one connection, and are not answered yet. */
export interface LinkTraces {
  /** The span of a GET, PUT or CALL. */
  spanOf(id: number): Span | undefined
  /** The span of a WRITE or READ. */
  spanOfReplica(sequence: number): Span | undefined
  /** Names the span of a decoded CALL, and attaches the span to the call's keys. */
  onCall(id: number, method: string, params: unknown): void
  /** Ends the spans of the requests that these frames answer. */
  onOutput(frames: readonly Buffer[]): void
  onClosed(): void
}

export interface Tracing {
  /** Begins the span of an HTTP request. @returns undefined unless `traceparent` is sampled. */
  request(
    name: string,
    traceparent: string,
    tracestate: string | undefined,
    attributes: SpanAttributes,
  ): Span | undefined
  /** Reads the monotonic clock, but does not update the time that `LoopTime` caches. */
  nowMs(): number
  /** The span that an object carries, or its nearest open ancestor if that span has ended. */
  spanOf(carrier: object): Span | undefined
  /**
   * Begins a step. Each span that one of the keys carries gets a child span, and the keys carry
   * these children until the step ends.
   * @returns undefined if none of the keys belongs to a traced request.
   */
  step(name: string, keys: Iterable<Buffer>): TracedStep | undefined
  /**
   * Records a step that a request has shared with other requests, and that has just ended.
   * @param lead The span under which the step's details are recorded, if any. The new span links to
   * it.
   */
  shared(
    parent: Span,
    name: string,
    beganMs: number,
    lead: Span | undefined,
    attributes: SpanAttributes,
  ): void
  /** Call it right before a WRITE or READ is written to the peer's open link. */
  onReplicaRequest(
    peer: TracedPeer,
    type: number,
    slot: number,
    sequence: number,
    deadlineMs: number,
  ): void
  /** Like `onReplicaRequest`, for a CALL or a STEP. */
  onPeerCall(
    peer: TracedPeer,
    id: number,
    method: string,
    params: unknown,
    deadlineMs: number,
  ): void
}
