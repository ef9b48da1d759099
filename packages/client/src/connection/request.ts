import {
  type ControlMethod,
  type CqlParams,
  type FrameWriter,
  MessageType,
} from '@cassiopeia/protocol'
import type { DeadlineLimit } from './fixed-deadline'

/** What to send: the bytes of a GET or PUT, or the method and parameters of a control call. */
export type Body =
  | { readonly type: typeof MessageType.GET | typeof MessageType.PUT; readonly bytes: Buffer }
  | {
      readonly type: typeof MessageType.CALL
      readonly method: ControlMethod
      readonly params: unknown
      readonly isOnce?: boolean
      /** Set if the caller repeats the call while replicas are away, in place of the dispatcher. */
      readonly failsEarly?: boolean
    }

/** Control calls that carry their consistency level in the parameter `level`. */
const WITH_LEVEL: ReadonlySet<ControlMethod> = new Set([
  'touch',
  'items',
  'collection-read',
  'scan',
  'scan-by-key',
  'cql-read',
  'cql-write',
])

/** The size of a request's CQL statements; 0 for any other request. */
export function statementBytesOf(body: Body): number {
  if (body.type !== MessageType.CALL) return 0
  if (body.method !== 'cql-read' && body.method !== 'cql-write') return 0
  return (body.params as CqlParams).statements.length
}

export function failsEarly(body: Body): boolean {
  return body.type === MessageType.CALL && body.failsEarly === true
}

export function hasLevelParam(body: Body): boolean {
  return body.type === MessageType.CALL && WITH_LEVEL.has(body.method)
}

/** A request as its connection sees it. The dispatcher's `Attempt` adds what retries need. */
export interface OutgoingRequest {
  /** False until the request is written to the connection, which sets `id` and `sentMs`. */
  isSent: boolean
  id: number
  sentMs: number
  /** The epoch of the cluster map by which the node was chosen. */
  epoch: number
  /** The deadline, by this process's clock. The node drops a request not begun by then. */
  deadlineMs: number
  /** Whether the request has ended or was given up. A later answer is ignored. */
  isOver: boolean
  /** Whether the node has sent an OVERDUE message: at the deadline, it still awaited replicas. */
  isOverdue: boolean
  readonly operation: {
    readonly body: Body
    readonly level: number
    readonly bytes: number
    readonly isWrite: boolean
    readonly isLongPoll: boolean
    readonly namesKeyspace: boolean
    readonly limit?: DeadlineLimit | undefined
    readonly traces:
      | readonly { onSend(request: OutgoingRequest, to: FrameWriter): void }[]
      | undefined
  }
  readonly connection: { readonly address: string }
}
