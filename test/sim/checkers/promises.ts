import { majorityOf } from '../datacenters/layout'
import type { History, OperationRecord } from '../history'
import { type Level, replicationFactorOf } from '../plan'
import { DatacenterPromises } from './datacenter-promises'

/** Which calls must see each other. */
export interface Promises {
  /** Calls with the same scope have the same promises. */
  scopeOf(call: OperationRecord): string
  /** Whether a call must see one that had ended when it began. */
  meet(earlier: OperationRecord, later: OperationRecord): boolean
  /** Whether all replicas must have an acknowledged write in the end, or a newer one. */
  isKept(write: OperationRecord): boolean
}

export function promisesOf(history: History): Promises {
  const { plan } = history
  if (plan.sites !== undefined) return new DatacenterPromises(history, plan.sites)
  const factor = replicationFactorOf(plan)
  const requiredAt = (level: Level) =>
    level === 'ONE' ? 1 : level === 'ALL' ? factor : majorityOf(factor)
  // Two levels meet if they share a replica. Where members change, one replica is not enough: it
  // may be lost for good, or be no member any more without knowing it yet.
  const meet = (a: Level, b: Level) =>
    plan.mood === 'members' ? a !== 'ONE' && b !== 'ONE' : requiredAt(a) + requiredAt(b) > factor
  return {
    scopeOf: (call) => call.level,
    meet: (earlier, later) => meet(earlier.level, later.level),
    isKept: ({ level }) => meet(level, 'QUORUM'),
  }
}

/** `a` was answered before `b` was asked. */
export function isBefore(a: OperationRecord, b: OperationRecord): boolean {
  return a.completeOrder < b.invokeOrder
}

export function isWrite(record: OperationRecord): boolean {
  return record.verb !== 'get'
}

/** A call that was answered 'unknown' may have its effect at any time from then on. */
export function isAcknowledged(record: OperationRecord): boolean {
  return isWrite(record) && record.outcome === 'ok'
}

export function isRead(record: OperationRecord): boolean {
  return record.verb === 'get' && record.outcome === 'ok'
}

/**
 * Whether a call has succeeded as far as a healthy cluster can promise. A plain write replaces the
 * record of a key's atomic operations. If it meets a round that must be repeated, the outcome of
 * that round's operations is lost.
 */
export function isServed({ outcome, isRefused, isAtomic, error }: OperationRecord): boolean {
  if (outcome === 'ok' || isRefused) return true
  return isAtomic === true && error?.includes('which is no longer known') === true
}

export function byKey(history: History): Map<string, OperationRecord[]> {
  const keys = new Map<string, OperationRecord[]>()
  for (const record of history.records) {
    const of = keys.get(record.key)
    if (of === undefined) keys.set(record.key, [record])
    else of.push(record)
  }
  return keys
}

/**
 * Goes through calls in the order in which they were asked, and knows for each the greatest of those
 * that had been answered by then at a level that it meets: in n log n steps.
 */
export class Sweep {
  private readonly ended: readonly OperationRecord[]
  private readonly best = new Map<string, OperationRecord>()
  private next = 0

  /**
   * @param records Whose answers count. @param exceeds Whether one is greater than another.
   */
  constructor(
    records: readonly OperationRecord[],
    private readonly promises: Promises,
    private readonly exceeds: (a: OperationRecord, b: OperationRecord) => boolean,
  ) {
    this.ended = [...records].sort((a, b) => a.completeOrder - b.completeOrder)
  }

  /** The greatest that ended before `call` began, of each scope that it meets. */
  before(call: OperationRecord): OperationRecord[] {
    for (; this.next < this.ended.length; this.next += 1) {
      const record = this.ended[this.next]!
      if (record.completeOrder >= call.invokeOrder) break
      const scope = this.promises.scopeOf(record)
      const best = this.best.get(scope)
      if (best === undefined || this.exceeds(record, best)) this.best.set(scope, record)
    }
    return [...this.best.values()].filter((best) => this.promises.meet(best, call))
  }

  /** The greatest of them all. */
  greatestBefore(record: OperationRecord): OperationRecord | undefined {
    return this.greatest(this.before(record))
  }

  greatest(records: readonly OperationRecord[]): OperationRecord | undefined {
    let greatest: OperationRecord | undefined
    for (const record of records) {
      if (greatest === undefined || this.exceeds(record, greatest)) greatest = record
    }
    return greatest
  }
}

export function hasNewerStamp(a: OperationRecord, b: OperationRecord): boolean {
  return a.stamp! > b.stamp!
}

/** Calls in the order in which they were asked, as `Sweep` wants them. */
export function inOrder(records: readonly OperationRecord[]): OperationRecord[] {
  return [...records].sort((a, b) => a.invokeOrder - b.invokeOrder)
}
