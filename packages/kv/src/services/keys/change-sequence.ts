import { valueBytesOf } from '@cassiopeia/collections'
import { NEVER, type StoredValue } from '@cassiopeia/protocol'
import type { Task } from '../../replication/paxos/operations/advance'

/**
 * A sequence of changes (see `inSequence`) ends once its results have this size, so that the client
 * reads them before more are produced. The limit is small, because `ValueBudget` has reserved
 * memory for only one value.
 */
export const RESULT_BYTES_MAX: number = 32 * 1024
/** A sequence also ends once the values it wrote and the elements it read reach this size. */
const WORK_BYTES_MAX = 4 * 1024 * 1024
/** A sequence also ends after this time, because the node serves nothing else meanwhile. */
const WORK_MS = 10

export interface SequenceLimits<Result> {
  readonly bytesOf: (result: Result) => number
  readonly resultBytesMax: number
  readonly time: { refresh(): number }
  readonly wallMs: () => number
}

/**
 * Combines changes of one key into one atomic operation. Each change sees the result of the
 * previous ones. A change that throws has no effect, and its error is its result.
 *
 * The operation may stop early, so it returns the results of only the first few changes, at least
 * one. The changes may only use `next` and `result` of their `Effect`.
 */
export function inSequence<Result>(
  changes: readonly Task['run'][],
  { bytesOf, resultBytesMax, time, wallMs }: SequenceLimits<Result>,
): Task['run'] {
  return (found, stamp, elements) => {
    const results: (Result | Error)[] = []
    const endMs = time.refresh() + WORK_MS
    let keyState = found
    let next: StoredValue | null | undefined
    let resultBytes = 0
    let valueBytes = 0
    for (const change of changes) {
      try {
        elements?.beginOperation()
        const effect = change(keyState, stamp, elements)
        results.push(effect.result as Result)
        resultBytes += bytesOf(effect.result as Result)
        if (effect.next !== undefined) {
          next = effect.next
          const { fence, owner, precedence, lock } = found
          keyState = { value: next ?? undefined, changed: stamp, fence, owner, precedence, lock }
          valueBytes += valueBytesOf(next)
        }
      } catch (error) {
        results.push(error as Error)
      }
      // A key with a fencing token must store its deletion before it is created again.
      if (next === null && found.fence !== NEVER) break
      // The next change must not find a value that has expired already.
      if (next && next.expiryMs > 0 && next.expiryMs <= wallMs()) break
      const workBytes = valueBytes + (elements?.readBytes ?? 0)
      if (resultBytes >= resultBytesMax || workBytes >= WORK_BYTES_MAX) break
      if (elements?.hasLongScan === true || time.refresh() >= endMs) break
    }
    return next === undefined ? { result: results } : { next, result: results }
  }
}
