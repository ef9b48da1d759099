import {
  type ControlMethod,
  MessageType,
  type SerialCommand,
  type SerialParams,
} from '@cassiopeia/protocol'
import type { Body } from '../connection/request'

/** The table of call kinds. Order, admission, routing and retries all read it. Pure. */

// Each use of an import calls a getter, and every call tests its type.
const { CALL, PUT } = MessageType

/** The windows of `Admission`. */
export type WindowName = 'bytes' | 'atomic' | 'statements' | 'commits'

export interface CallKind {
  /** How `KeyOrder` treats the call. A commit is ordered by the claims of its transactions. */
  readonly order: 'read' | 'write' | 'commit' | 'none'
  /** Undefined if the call never waits for admission. */
  readonly window: WindowName | undefined
  /**
   * What makes a repeat safe.
   * - 'hedged': several requests may be in flight, since a second execution does no harm.
   * - 'stamped': a plain write. Its repeat gets a floor and a name.
   * - 'named': an atomic call. Nodes recognise its repeat by its token.
   * - 'timed': a touch. Its repeat says when the call began.
   *
   * All but 'hedged' have one live attempt at a time. `Body.isOnce` forbids any repeat.
   */
  readonly repeat: 'hedged' | 'stamped' | 'named' | 'timed'
  /** Whether a node that has received the request may have written something. */
  readonly mayChange: boolean
  /** Whether the request gets a token, and runs as a Paxos operation. */
  readonly isAtomic: boolean
  /** Whether nodes forward the request to the first live replica of its key. */
  readonly hasLeader: boolean
  /** Whether a node's refusal as overloaded tells its capacity: see `NodeCapacity`. */
  readonly isKeyRequest: boolean
}

function kind(
  order: CallKind['order'],
  window: CallKind['window'],
  repeat: CallKind['repeat'],
  ...flags: ('mayChange' | 'isAtomic' | 'hasLeader' | 'isKeyRequest')[]
): CallKind {
  return Object.freeze({
    order,
    window,
    repeat,
    mayChange: flags.includes('mayChange'),
    isAtomic: flags.includes('isAtomic'),
    hasLeader: flags.includes('hasLeader'),
    isKeyRequest: flags.includes('isKeyRequest'),
  })
}

const SERIAL = ['mayChange', 'isAtomic', 'isKeyRequest'] as const

export const CallKinds = Object.freeze({
  read: kind('read', 'bytes', 'hedged', 'isKeyRequest'),
  write: kind('write', 'bytes', 'stamped', 'mayChange', 'isKeyRequest'),
  atomicRead: kind('read', 'atomic', 'hedged', ...SERIAL),
  atomicWrite: kind('write', 'atomic', 'named', ...SERIAL, 'hasLeader'),
  // Locks and leases order their own requests, and their heartbeats must never wait.
  lockEdit: kind('none', 'atomic', 'named', ...SERIAL, 'hasLeader'),
  leaseWrite: kind('none', 'atomic', 'named', 'mayChange', 'isAtomic'),
  /** A check of a condition, or a question for an operation's outcome. */
  inquiry: kind('none', 'atomic', 'named', ...SERIAL, 'hasLeader'),
  touch: kind('write', undefined, 'timed', 'mayChange'),
  collectionRead: kind('read', undefined, 'hedged'),
  /** The last request of a collection that was sent in parts. */
  collectionWrite: kind('write', undefined, 'hedged', 'mayChange'),
  commit: kind('commit', 'commits', 'hedged'),
  cqlRead: kind('none', 'statements', 'hedged'),
  cqlWrite: kind('none', 'statements', 'hedged', 'mayChange'),
  control: kind('none', undefined, 'hedged'),
  controlWrite: kind('none', undefined, 'hedged', 'mayChange'),
})

const { read, write, control, atomicWrite, collectionWrite } = CallKinds

const BY_METHOD = new Map<ControlMethod, CallKind>([
  ['lease-take', CallKinds.leaseWrite],
  ['lease-write', CallKinds.leaseWrite],
  ['touch', CallKinds.touch],
  ['items', CallKinds.collectionRead],
  ['collection-read', CallKinds.collectionRead],
  ['transaction', CallKinds.commit],
  ['cql-read', CallKinds.cqlRead],
  ['cql-write', CallKinds.cqlWrite],
  ['stage', CallKinds.controlWrite],
  ['access', CallKinds.controlWrite],
  ['lease-release', CallKinds.controlWrite],
])

const BY_COMMAND = new Map<SerialCommand['do'], CallKind>([
  ['get', CallKinds.atomicRead],
  ['line', CallKinds.lockEdit],
  ['check', CallKinds.inquiry],
  ['outcome', CallKinds.inquiry],
])

export function kindOf(body: Body): CallKind {
  if (body.type !== CALL) return body.type === PUT ? write : read
  const { method, params } = body
  if (method === 'serial') return BY_COMMAND.get((params as SerialParams).command.do) ?? atomicWrite
  if (method === 'stage' && (params as { readonly do: string }).do === 'commit')
    return collectionWrite
  return BY_METHOD.get(method) ?? control
}
