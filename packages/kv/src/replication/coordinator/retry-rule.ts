import {
  type ConsistencyCode,
  ConsistencyLevel,
  type Partition,
  type StampText,
} from '@cassiopeia/protocol'
import { includesMajority } from '../../cluster/topology/row-levels'
import type { Coordination } from './coordination'

/** How long a retry below QUORUM waits to learn whether a majority answers. */
const PROBE_MS = 100

interface Retry {
  /** Valid during the call only. */
  readonly key: Buffer
  readonly partition: Partition
  readonly level: ConsistencyCode
  readonly name: StampText
  readonly deadlineMs: number
}

/**
 * Whether a client's retry of a plain write runs as an atomic operation. An atomic operation may
 * have built on the earlier attempt, and a plain retry would undo it: see `retries.ts`.
 *
 * But a retry must not need more replicas than its consistency level does. So below QUORUM it is
 * atomic only if a majority answers. Outside the home datacenters, it is atomic only if the local
 * replicas show an atomic change. The promise never rejects.
 */
export function repeatsAtomically(
  { serial, view, ports: { time } }: Coordination,
  { key: borrowed, partition, level, name, deadlineMs }: Retry,
): boolean | Promise<boolean> {
  const { LOCAL_QUORUM, EACH_QUORUM } = ConsistencyLevel
  if (level === EACH_QUORUM || includesMajority(view!.rowOf(partition), level)) return true
  const key = Buffer.from(borrowed)
  const { home } = serial!
  const untilMs = time.nowMs + Math.min(PROBE_MS, (deadlineMs - time.nowMs) / 2)
  if (home !== undefined && (level === LOCAL_QUORUM || home.isAway(key))) {
    return home.hasAtomicChange(key, name, level === LOCAL_QUORUM ? deadlineMs : untilMs)
  }
  return serial!.lookUpCell(key, untilMs).then(
    () => time.refresh() < untilMs && serial!.isReachable(key),
    () => false,
  )
}
