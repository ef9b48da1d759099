import {
  type CassioError,
  type ConsistencyCode,
  ConsistencyLevel,
  MessageType,
  requiredReplicas,
} from '@cassiopeia/protocol'
import type { ClusterView } from '../../connection/cluster-view'
import type { Operation } from '../operation'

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

/** The error with which `write` makes way for `waiter`; undefined if the write goes on. */
export function makeWayError(
  write: Operation,
  waiter: Operation,
  view: ClusterView,
  nowMs: number,
): CassioError | undefined {
  const refusal = write.isShortOfReplicas ? write.refusal : undefined
  const isRefused = refusal !== undefined && write.outcome === 'none'
  const error = isRefused ? refusal : (write.timeout ?? refusal)
  if (error === undefined || !write.isWrite) return undefined
  if (!isRefused && waiter.deadlineMs - nowMs > waiter.timeoutMs / 2) return undefined
  const { keyspace } = write
  const { replicationFactor } = keyspace ?? view.map
  const level =
    waiter.body.type === MessageType.CALL
      ? ConsistencyLevel.QUORUM
      : waiter.level || ConsistencyLevel[keyspace?.level ?? 'QUORUM']
  const need = (code: number) => needOf(code, replicationFactor, view.hasDatacenters)
  if (need(level) >= need(write.level)) return undefined
  const message = `${error.message}; given up for a later call on the key that needs fewer replicas`
  return write.failureFrom(error, message)
}

/** Ranks consistency levels. With datacenters, `replicas` counts only those of the home. */
function needOf(level: number, replicas: number, hasDatacenters: boolean): number {
  const required = requiredReplicas(level as ConsistencyCode, replicas)
  if (!hasDatacenters) return required
  if (level === ConsistencyLevel.ALL) return replicas + 2
  if (level === ConsistencyLevel.EACH_QUORUM) return replicas + 1
  return level === ConsistencyLevel.LOCAL_QUORUM ? required - 1 / 2 : required
}
