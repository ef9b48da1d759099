import {
  Call,
  CONTROL_METHODS,
  consistencyName,
  decodeTrace,
  FRAME_HEADER_BYTES,
  isConsistencyCode,
  MESSAGE_HEADER_BYTES,
  MessageType,
  REQUEST_TRACES_MAX,
  ReplicaRequest,
  Request,
  readUint32,
  type TraceContext,
} from '@cassiopeia/protocol'
import type { LinkTraces } from '../../base/telemetry/tracing'
import type { LinkOwner } from '../../base/transport/link'
import { STEP_METHODS } from '../../replication/paxos/steps/step'
import { type OpenRequests, replicaId } from './open-requests'
import type { NodeSpan, SpanSource } from './span'

/** A request's span name, and the byte offsets of the fields in its message. */
interface RequestLayout {
  readonly name: string
  readonly id: number
  readonly deadline: number
  readonly level?: number
  /** The size of the message's header. */
  readonly rest: number
  /** Set if the request has a sequence number in place of an id: see `replicaId`. */
  readonly isToReplica?: boolean
}

const METHODS: ReadonlySet<string> = new Set([...CONTROL_METHODS, ...Object.values(STEP_METHODS)])
const TO_REPLICA = { ...ReplicaRequest, id: ReplicaRequest.sequence, isToReplica: true }

/** The request types that can be traced. A TRACE message before one carries its trace context. */
export const TRACED_REQUESTS: ReadonlyMap<number, RequestLayout> = new Map<number, RequestLayout>([
  [MessageType.GET, { ...Request, name: 'get' }],
  [MessageType.PUT, { ...Request, name: 'put' }],
  [MessageType.CALL, { ...Call, name: 'call' }],
  [MessageType.STEP, { ...Call, name: 'step' }],
  [MessageType.READ, { ...TO_REPLICA, name: 'replica read' }],
  [MessageType.WRITE, { ...TO_REPLICA, name: 'replica write' }],
  [MessageType.SLICE, { ...TO_REPLICA, name: 'replica read' }],
  [MessageType.MUTATE, { ...TO_REPLICA, name: 'replica write' }],
  [MessageType.RELAY, { ...TO_REPLICA, name: 'replica write' }],
])

/**
 * Sits between an accepted connection and its session, and passes on every message but TRACE.
 *
 * A TRACE message applies only to the next message of another type, and only if their ids match. So
 * nothing is kept for requests that never come, and no request can get the wrong trace.
 */
export class TracedLink implements LinkOwner, LinkTraces {
  private parents: TraceContext[] = []
  private announcedId = 0

  constructor(
    private readonly session: LinkOwner,
    private readonly source: SpanSource,
    private readonly open: OpenRequests,
  ) {}

  onMessage(type: number, buffer: Buffer, from: number, to: number): void {
    if (type === MessageType.TRACE) {
      this.onTrace(buffer, from, to)
      return
    }
    if (this.parents.length > 0) this.begin(type, buffer, from, to)
    this.session.onMessage(type, buffer, from, to)
  }

  onLinkClosed(error?: Error): void {
    this.session.onLinkClosed(error)
  }

  onBudgetFreed(): void {
    this.session.onBudgetFreed?.()
  }

  spanOf(id: number): NodeSpan | undefined {
    return this.open.get(this, id)?.[0]
  }

  spanOfReplica(sequence: number): NodeSpan | undefined {
    return this.spanOf(replicaId(sequence))
  }

  onCall(id: number, method: string, params: unknown): void {
    const spans = this.open.get(this, id)
    if (spans === undefined) return
    // An unknown method's name is arbitrary text from the caller, so it must not name a span.
    if (METHODS.has(method)) for (const span of spans) span.name = method
    for (const key of keysIn(params)) spans[0]!.carry(key)
  }

  onOutput(frames: readonly Buffer[]): void {
    for (const frame of frames) {
      for (let at = FRAME_HEADER_BYTES; at < frame.length && this.open.hasAny(this); ) {
        const from = at + MESSAGE_HEADER_BYTES
        const to = from + readUint32(frame, at)
        this.open.onMessage(this, frame[from - 1]!, frame, from, to)
        at = to
      }
    }
  }

  onClosed(): void {
    this.open.onClosed(this)
  }

  private onTrace(buffer: Buffer, from: number, to: number): void {
    const trace = decodeTrace(buffer, from, to)
    if (trace === undefined) return
    if (trace.id !== this.announcedId) this.parents = []
    this.announcedId = trace.id
    if (this.parents.length < REQUEST_TRACES_MAX) this.parents.push(trace.parent)
  }

  private begin(type: number, buffer: Buffer, from: number, to: number): void {
    const { parents, announcedId } = this
    this.parents = []
    const layout = TRACED_REQUESTS.get(type)
    if (layout === undefined || to - from < layout.rest) return
    if (readUint32(buffer, from + layout.id) !== announcedId) return
    const spans = parents.flatMap((parent) => this.source.request(layout.name, parent) ?? [])
    if (spans.length === 0) return
    const level = layout.level === undefined ? -1 : buffer[from + layout.level]!
    for (const span of spans) {
      if (isConsistencyCode(level))
        span.attributes['cassiopeia.consistency'] = consistencyName(level)
      if (span !== spans[0]) span.link = spans[0]
    }
    const id = layout.isToReplica ? replicaId(announcedId) : announcedId
    this.open.add(this, id, spans, buffer.readDoubleBE(from + layout.deadline))
  }
}

/** Returns the keys in a call's parameters. The parameters have not been validated yet. */
export function keysIn(params: unknown): Buffer[] {
  const { reads, writes } = (params ?? {}) as Readonly<Record<string, unknown>>
  const holders = [params, ...[reads, writes].filter(Array.isArray).flat()]
  return holders.map((holder) => holder?.key).filter(Buffer.isBuffer)
}
