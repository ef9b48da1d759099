import type { Clock, Timer, Timers } from '@cassiopeia/env'
import {
  decodeFault,
  invariant,
  isRefusal,
  MessageType,
  ReplicaAnswer,
  ReplicaOutcome,
  Reply,
  readUint32,
} from '@cassiopeia/protocol'
import type { NodeSpan } from './span'

/** The most spans that may wait for answers on a node. Further spans are dropped. */
const OPEN_SPANS_MAX = 4_000
/** A span stays open this long past its request's deadline, since a write may be answered late. */
const GRACE_MS = 2_000
/** Caps how long a span waits for its answer, because callers may send any deadline. */
const REQUEST_MS_MAX = 600_000
const SWEEP_INTERVAL_MS = 1_000

const OUTCOMES: ReadonlyMap<number, string> = new Map([
  ...Object.entries(ReplicaOutcome).map(([name, code]) => [code, name] as const),
  // Spans keep the name that earlier releases gave this outcome.
  [ReplicaOutcome.belowRepairCutoff, 'fenced'],
])
const ANSWERS: ReadonlySet<number> = new Set([
  ...[MessageType.FOUND, MessageType.NOT_FOUND, MessageType.WRITTEN],
  ...[MessageType.RESULT, MessageType.FAULT, MessageType.STEP_ACK],
])

interface OpenRequest {
  /** A request that serves several traced calls has a span for each. */
  readonly spans: readonly NodeSpan[]
  readonly untilMs: number
}

/** Returns an id for a WRITE or READ message. It cannot clash with the 32-bit ids of calls. */
export function replicaId(sequence: number): number {
  return 2 ** 32 + sequence
}

/**
 * The traced requests, to and from this node, that are not answered yet. Their spans end when the
 * answer is sent or received on the connection, whichever code has produced it. Without an answer,
 * the spans end with the connection, or soon after the deadline.
 */
export class OpenRequests {
  private readonly connections = new Map<object, Map<number, OpenRequest>>()
  private size = 0
  private timer: Timer | undefined

  constructor(
    private readonly clock: Clock,
    private readonly timers: Timers,
    private readonly onDropped: (count: number) => void,
  ) {}

  /** @returns false if the spans were dropped. */
  add(connection: object, id: number, spans: readonly NodeSpan[], deadlineMs: number): boolean {
    // Only a faulty caller uses an id twice.
    if (this.size + spans.length > OPEN_SPANS_MAX || this.get(connection, id) !== undefined) {
      this.onDropped(spans.length)
      return false
    }
    const limitMs = this.clock.monotonicMs() + REQUEST_MS_MAX
    const untilMs = (deadlineMs < limitMs ? deadlineMs : limitMs) + GRACE_MS
    const requests = this.connections.get(connection) ?? new Map<number, OpenRequest>()
    this.connections.set(connection, requests.set(id, { spans, untilMs }))
    this.size += spans.length
    this.timer ??= this.timers.after(SWEEP_INTERVAL_MS, this.sweep)
    return true
  }

  hasAny(connection: object): boolean {
    return this.connections.has(connection)
  }

  get(connection: object, id: number): readonly NodeSpan[] | undefined {
    return this.connections.get(connection)?.get(id)?.spans
  }

  /** Ends the spans of the request that a message answers, if there is one. */
  onMessage(connection: object, type: number, buffer: Buffer, from: number, to: number): void {
    if (!this.hasAny(connection)) return
    const isAck = type === MessageType.WRITE_ACK || type === MessageType.READ_ACK
    if (isAck && to - from >= ReplicaAnswer.rest) {
      const id = replicaId(readUint32(buffer, from + ReplicaAnswer.sequence))
      const code = buffer[from + ReplicaAnswer.outcome]!
      const outcome = OUTCOMES.get(code) ?? 'unknown'
      // The outcome 'promised' is no failure: the write then continues as an atomic operation.
      const isFailure = isRefusal(code) && code !== ReplicaOutcome.promised
      for (const span of this.take(connection, id)) {
        span.end({ 'cassiopeia.outcome': outcome, ...(isFailure && { 'error.type': outcome }) })
      }
    } else if (ANSWERS.has(type) && to - from >= Reply.rest) {
      for (const span of this.take(connection, readUint32(buffer, from + Reply.id))) {
        if (type === MessageType.FAULT) span.fail(decodeFault(buffer.subarray(from, to)).code)
        else span.end()
      }
    }
  }

  onClosed(connection: object, code = 'CASSIO_CONNECTION'): void {
    for (const id of this.connections.get(connection)?.keys() ?? []) {
      for (const span of this.take(connection, id)) span.fail(code)
    }
  }

  close(): void {
    this.timer?.cancel()
    for (const connection of this.connections.keys()) this.onClosed(connection, 'CASSIO_CLOSED')
  }

  private readonly sweep = (): void => {
    const nowMs = this.clock.monotonicMs()
    for (const [connection, requests] of this.connections) {
      for (const [id, { untilMs }] of requests) {
        if (untilMs > nowMs) continue
        for (const span of this.take(connection, id)) span.fail('CASSIO_TIMEOUT')
      }
    }
    this.timer = this.size > 0 ? this.timers.after(SWEEP_INTERVAL_MS, this.sweep) : undefined
  }

  private take(connection: object, id: number): readonly NodeSpan[] {
    const requests = this.connections.get(connection)
    const spans = requests?.get(id)?.spans ?? []
    requests?.delete(id)
    if (requests?.size === 0) this.connections.delete(connection)
    this.size -= spans.length
    invariant(this.size >= 0, 'a request is answered once')
    return spans
  }
}
