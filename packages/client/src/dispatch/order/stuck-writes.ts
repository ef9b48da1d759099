import {
  type CassioError,
  type ConsistencyCode,
  ConsistencyLevel,
  MessageType,
  requiredReplicas,
} from '@cassiopeia/protocol'
import type { ClusterView } from '../../connection/cluster-view'
import type { Body } from '../../connection/request'
import type { Operation } from '../operation'
import { Hold } from './lane'

/**
 * A write that lacks replicas is retried until its deadline, and later calls on its key wait. If
 * one of them needs fewer replicas, the write fails early instead, which keeps the order. Pure.
 *
 * A write that was refused fails at the waiting call's first check. One that may have been applied
 * is often only slow, so it gets half of the waiting call's time.
 */

const CHECK_MS = 50
/** A pause between checks grows by this share of the wait, so a long queue costs few checks. */
const CHECK_SHARE = 1 / 8

/** When a call that waits for its key checks the earlier writes next. */
export function nextCheckMs({ deadlineMs, timeoutMs }: Operation, nowMs: number): number {
  const waitedMs = nowMs - (deadlineMs - timeoutMs)
  return nowMs + Math.min(CHECK_MS, timeoutMs * CHECK_SHARE) + waitedMs * CHECK_SHARE
}

/** Whether an `update` waits for this call. It has no request yet, so it makes no checks. */
export function holdsUpUpdate({ lanes }: Operation): boolean {
  return lanes?.[0]?.queue.some((call) => call instanceof Hold && call.isOpen) === true
}

/**
 * The error with which `write` makes way for `waiter`; undefined if the write goes on.
 * @param waiter Undefined for an `update`, which is assumed to have the write's deadline.
 */
export function makeWayError(
  write: Operation,
  waiter: Operation | undefined,
  view: ClusterView,
  nowMs: number,
): CassioError | undefined {
  const refusal = write.isShortOfReplicas ? write.refusal : undefined
  const isRefused = refusal !== undefined && write.outcome === 'none'
  const error = isRefused ? refusal : (write.timeout ?? refusal)
  if (error === undefined || !write.hasOneAttempt) return undefined
  const { deadlineMs, timeoutMs } = waiter ?? write
  if (!isRefused && deadlineMs - nowMs > timeoutMs / 2) return undefined
  const { keyspace } = write
  const { replicationFactor } = keyspace ?? view.map
  const need = (call: Operation | undefined) => {
    const rank = (code: number) => needOf(code, replicationFactor, view.hasDatacenters)
    if (call !== undefined && call.body.type !== MessageType.CALL) {
      return rank(call.level || ConsistencyLevel[keyspace?.level ?? 'QUORUM'])
    }
    return Math.max(rank(ConsistencyLevel.QUORUM), rank(commitLevelOf(call?.body)))
  }
  if (need(waiter) >= need(write)) return undefined
  const message = `${error.message}; given up for a later call on the key that needs fewer replicas`
  return write.failureFrom(error, message)
}

/** The consistency level that an atomic call needs besides a majority. */
function commitLevelOf(body: Body | undefined): number {
  const { QUORUM, ALL } = ConsistencyLevel
  if (body?.type !== MessageType.CALL) return QUORUM
  const { level, commitLevel } = body.params as Record<string, ConsistencyLevel | undefined>
  const code = ConsistencyLevel[(body.method === 'touch' ? level : commitLevel) ?? 'QUORUM']
  return code <= ALL ? code : QUORUM
}

/** Ranks consistency levels. With datacenters, `replicas` counts only those of the home. */
function needOf(level: number, replicas: number, hasDatacenters: boolean): number {
  const required = requiredReplicas(level as ConsistencyCode, replicas)
  if (!hasDatacenters) return required
  if (level === ConsistencyLevel.ALL) return replicas + 2
  if (level === ConsistencyLevel.EACH_QUORUM) return replicas + 1
  return level === ConsistencyLevel.LOCAL_QUORUM ? required - 1 / 2 : required
}
