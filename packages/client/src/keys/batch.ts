import { forEachLimited } from '@cassiopeia/env'
import { CassioError, type ErrorDetails, errorToWire, type NodeCause } from '@cassiopeia/protocol'
import type { CallBatch, DeferredCalls } from '../dispatch/order/deferred-calls'

type Settled<T> = { readonly value: T } | { readonly error: unknown }

export interface BatchLimits {
  /** How many calls may be in flight. */
  readonly window: number
  /** Whether the calls change nothing, so that a failed batch is never partly applied. */
  readonly isRead?: boolean
  /**
   * Whether further calls might queue or be refused, because too much is in flight. The batch does
   * not begin them then, so that their timeouts do not start yet.
   */
  isFull(): boolean
}

/**
 * Runs `call` for each item, as many at a time as the limits allow, and always at least one. After
 * a failure it begins no more items and waits for those in flight, so that the error covers all of
 * them.
 * @param order For calls that later calls on their keys must not overtake.
 * @returns the results in the order of the items.
 * @throws an error like the first failure, whose message says which item that was, how many failed
 *   and how many were not begun. If there was only one item, the failure itself.
 */
export async function runAll<I, T>(
  items: readonly I[],
  limits: BatchLimits,
  call: (item: I) => Promise<T>,
  order?: { readonly deferred: DeferredCalls; keyIdOf(item: I): number },
): Promise<T[]> {
  const settled: Settled<T>[] = new Array(items.length)
  const begun = new Uint8Array(items.length)
  let next = 0
  let inFlight = 0
  let hasFailed = false
  await new Promise<void>((resolve) => {
    const batch: CallBatch = {
      size: items.length,
      isRead: limits.isRead === true,
      *rest() {
        for (let index = next; index < items.length; index++) {
          try {
            yield [order!.keyIdOf(items[index]!), index]
          } catch {
            // The item's own call reports its wrong key.
          }
        }
      },
      begin(index) {
        if (begun[index] === 0 && !hasFailed) void run(index)
      },
    }
    const startMore = (): void => {
      while (next < items.length && !hasFailed && inFlight < limits.window) {
        if (inFlight > 0 && limits.isFull()) return
        batch.begin(next++)
      }
      if (next === items.length || hasFailed) order?.deferred.delete(place!)
      if (inFlight === 0) resolve()
    }
    const run = async (index: number): Promise<void> => {
      inFlight += 1
      begun[index] = 1
      const item = items[index]!
      try {
        const called = order?.deferred.callAs(place!.first + index, call, item) ?? call(item)
        settled[index] = { value: await called }
      } catch (error) {
        settled[index] = { error }
        hasFailed = true
      }
      inFlight -= 1
      startMore()
    }
    const place = order?.deferred.add(batch)
    startMore()
  })
  if (hasFailed) throw batchError(settled, limits.isRead === true)
  return settled.map((each) => (each as { value: T }).value)
}

function batchError(settled: readonly Settled<unknown>[], isRead: boolean): unknown {
  const count = settled.length
  const failures: unknown[] = []
  let begun = 0
  for (const each of settled) {
    if (each === undefined) continue
    begun += 1
    if ('error' in each) failures.push(each.error)
  }
  const first = failures[0]
  if (count === 1) return first
  const causes: NodeCause[] = []
  let isUnknown = begun > failures.length
  for (const failure of failures) {
    if (!(failure instanceof CassioError)) continue
    isUnknown ||= failure.applied === 'unknown'
    causes.push(...failure.causes)
  }
  const index = settled.findIndex((each) => each !== undefined && 'error' in each)
  const summary =
    `${failures.length} of ${count} calls failed, ${begun - failures.length} succeeded, ` +
    `${count - begun} were not begun; the first failure, at index ${index}: `
  const applied = isUnknown && !isRead ? 'unknown' : 'none'
  if (first instanceof TypeError) {
    return Object.assign(new TypeError(summary + first.message, { cause: first }), { applied })
  }
  if (!(first instanceof CassioError)) return first
  return summarized(first, summary, { applied, causes: causes.slice(0, 16) })
}

/** The stamp and the operation belong to one item, so only the result's `cause` has them. */
function summarized(first: CassioError, summary: string, details: ErrorDetails): CassioError {
  const { code, message, stamp, operation, ...shared } = errorToWire(first)
  return new CassioError(code, summary + message, { ...shared, ...details }, { cause: first })
}

/** The result of `deletePrefix` and `deleteAll`. */
export interface DeletionReport {
  /** How many keys were deleted. */
  readonly deleted: number
}

/** How many keys are deleted between two calls of `onProgress`. */
const REPORT_KEYS = 1_000

/**
 * Deletes keys as they come, at most `window` at a time. After a failure it begins no more deletes,
 * and waits for those in flight.
 * @throws CassioError with the first failure's code; its message says how many keys were deleted.
 */
export async function deleteKeys(
  keys: AsyncIterator<Buffer, void>,
  window: number,
  del: (key: Buffer) => Promise<unknown>,
  onProgress: ((report: DeletionReport) => void) | undefined,
): Promise<DeletionReport> {
  let deleted = 0
  const [failure] = await forEachLimited(keys, window, async (key) => {
    await del(key)
    deleted += 1
    if (deleted % REPORT_KEYS === 0) onProgress?.({ deleted })
  })
  await keys.return?.()
  if (failure === undefined) {
    onProgress?.({ deleted })
    return { deleted }
  }
  if (!(failure instanceof CassioError)) throw failure
  const applied = deleted > 0 ? 'unknown' : failure.applied
  throw summarized(failure, `${deleted} keys were deleted, then: `, { applied })
}
