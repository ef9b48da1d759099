import {
  type ConsistencyCode,
  ConsistencyLevel,
  type ControlMethod,
  isBeatOrLeave,
  type Keyspace,
  type LeaseWriteParams,
  MessageType,
  requiredReplicas,
  type SerialParams,
  type TransactionParams,
} from '@cassiopeia/protocol'
import type { ClusterView } from '../connection/cluster-view'
import { type Body, statementBytesOf } from '../connection/request'
import { valueBytesOf } from '../keys/values'

/**
 * Works out a call's terms, for plain and atomic calls alike: its bytes, the window that admits it,
 * and its need of replicas. Admission, the order of calls and retries all read these. Pure.
 */

// Each use of an import calls a getter, and every call tests its type many times.
const { CALL } = MessageType

/**
 * Each call of these methods has a unique id, by which nodes recognise a repeat. Two attempts must
 * not be in flight together, because they would compete.
 */
export const ATOMIC_METHODS: ReadonlySet<ControlMethod> = new Set([
  'serial',
  'lease-take',
  'lease-write',
])
/** The assumed size of a control call, without its values. */
const CALL_BYTES = 1024
/** The assumed size of a transaction's read or write, without its key and value. */
const ENTRY_BYTES = 96
/** A larger atomic operation is bounded by its bytes, like a plain write. */
const ATOMIC_BYTES_MAX = 64 * 1024

/** The windows of `Admission`. */
export type WindowName = 'bytes' | 'atomic' | 'statements' | 'commits'

/** See `Operation`. */
interface Call {
  readonly body: Body
  readonly level: number
  readonly keyspace: Keyspace | undefined
}

/** Roughly how many bytes a request puts on its link. */
export function bytesOf(body: Body): number {
  if (body.type !== CALL) return body.bytes.length
  if (body.method === 'transaction') {
    const { reads, writes } = body.params as TransactionParams
    const keyBytes = [...reads, ...writes].reduce(
      (sum, { key }) => sum + key.length + ENTRY_BYTES,
      0,
    )
    return CALL_BYTES + keyBytes + valueBytesOf(body)
  }
  if (body.method !== 'lease-write') return CALL_BYTES + valueBytesOf(body)
  const { writes } = body.params as LeaseWriteParams
  return writes.reduce((sum, { value }) => sum + (value?.bytes.length ?? 0), CALL_BYTES)
}

/** Whether a call keeps or frees a lock or lease. Other calls must not crowd it out. */
export function isUpkeep(body: Body): boolean {
  if (body.type !== CALL) return false
  if (body.method !== 'serial')
    return body.method === 'lease-beat' || body.method === 'lease-release'
  const { command } = body.params as SerialParams
  return command.do === 'line' && isBeatOrLeave(command.edit)
}

/** Undefined for a call that never waits for admission. */
export function windowOf(body: Body, bytes: number): WindowName | undefined {
  if (body.type !== CALL || (body.method === 'serial' && bytes > ATOMIC_BYTES_MAX)) return 'bytes'
  if (ATOMIC_METHODS.has(body.method)) return 'atomic'
  if (body.method === 'transaction') return 'commits'
  return statementBytesOf(body) > 0 ? 'statements' : undefined
}

/**
 * Ranks a call, or an `update`, by the replicas that it needs. A waiting call is not bound to its
 * keyspace yet, so the keyspace is taken from a call on the same key that was `sent`.
 */
export function needOf(call: Call | undefined, sent: Call, view: ClusterView): number {
  const { QUORUM, ALL } = ConsistencyLevel
  const { replicationFactor } = sent.keyspace ?? view.map
  const rank = (code: number) => rankOf(code, replicationFactor, view.hasDatacenters)
  const usual = sent.keyspace?.level ?? 'QUORUM'
  if (call === undefined) return rank(QUORUM)
  const { body, level } = call
  if (body.type !== CALL) return rank(level || ConsistencyLevel[usual])
  const params = body.params as Record<string, ConsistencyLevel | undefined>
  const name = body.method === 'touch' ? 'level' : 'commitLevel'
  const code = name in params ? ConsistencyLevel[params[name] ?? usual] : QUORUM
  return Math.max(rank(QUORUM), rank(code <= ALL ? code : QUORUM))
}

/** Ranks consistency levels. With datacenters, `replicas` counts only those of the home. */
function rankOf(level: number, replicas: number, hasDatacenters: boolean): number {
  const required = requiredReplicas(level as ConsistencyCode, replicas)
  if (!hasDatacenters) return required
  if (level === ConsistencyLevel.ALL) return replicas + 2
  if (level === ConsistencyLevel.EACH_QUORUM) return replicas + 1
  return level === ConsistencyLevel.LOCAL_QUORUM ? required - 1 / 2 : required
}
