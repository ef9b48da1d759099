import { type CassioError, MessageType } from '@cassiopeia/protocol'
import type { ClusterView } from '../../connection/cluster-view'
import { needOf } from '../call-terms'
import type { Operation } from '../operation'
import { useOf } from './key-use'
import { Hold } from './lane'

/**
 * A write that lacks replicas is retried until its deadline, and later calls on its key wait. If
 * one of them needs fewer replicas, the write fails early instead, which keeps the order. The
 * exception is a read that may miss the write anyway (`mayPass`). Pure.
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
  if (needOf(waiter, write, view) >= needOf(write, write, view)) return undefined
  const message = `${error.message}; given up for a later call on the key that needs fewer replicas`
  return write.failureFrom(error, message)
}

/**
 * Whether `read` may miss `stuck` and the other writes before it even after they have succeeded, as
 * a read at ONE may miss a write at QUORUM. Such a read can go first, and the writes go on.
 */
export function mayPass(read: Operation, stuck: Operation, view: ClusterView): boolean {
  if (read.body.type !== MessageType.GET) return false
  const spare = (stuck.keyspace ?? view.map).replicationFactor - needOf(read, stuck, view)
  const mayMiss = (call: Operation | Hold) =>
    call instanceof Hold
      ? needOf(undefined, stuck, view) <= spare
      : call.number > read.number ||
        useOf(call.body) === 'read' ||
        needOf(call, stuck, view) <= spare
  const { running, queue } = read.lanes![0]!
  return [...running].every(mayMiss) && queue.every(mayMiss)
}
