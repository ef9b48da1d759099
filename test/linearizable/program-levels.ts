/**
 * Judges a key that has calls at ONE or ALL. Those are not linearizable, so each answer is judged
 * by itself, as for a regular register. The value that a call met must come from a write that
 *
 * 1. does not follow the call, by real time or by the order of one client's calls; and
 * 2. was not replaced by a write that precedes the call, and that the call cannot miss.
 */
import { formatProgramCall, type ProgramCall } from './program-model'
import { isAnswered, keepsOrder } from './program-order'

const CONTEXT_CALLS_MAX = 12

/**
 * Returns the first answer that no write explains.
 * @param calls All calls on one key, in the order in which they were made.
 * @param isCalm There is no fault and no skew. Otherwise a write at ONE may win or lose against any
 * other, and a read at ONE may miss any.
 */
export function judgeLevels(
  calls: readonly ProgramCall[],
  isCalm: boolean,
): { rule: string; message: string } | undefined {
  const indexes = new Map(calls.map((call, index) => [call, index]))
  const byTime = (a: ProgramCall, b: ProgramCall) => isAnswered(a) && a.end < b.begin
  const byCalls = (a: ProgramCall, b: ProgramCall) =>
    byTime(a, b) || (indexes.get(a)! < indexes.get(b)! && keepsOrder(a, b))
  const writes = calls.filter(
    ({ verb, outcome }) => verb !== 'read' && (outcome === 'ok' || outcome === 'unknown'),
  )
  const atomics = calls.filter(({ verb }) => verb === 'increment' || verb === 'compareAndSet')
  const isAllPlain = calls.every(({ verb, isPlain, isSerial }) =>
    verb === 'read' ? !isSerial : isPlain,
  )
  const cannotMiss = (call: ProgramCall, write: ProgramCall) => {
    if (write.level === 'ONE') return isCalm && isAllPlain && call.level === 'ALL'
    return call.level !== 'ONE' || (isCalm && write.level === 'ALL')
  }

  const isExplained = (call: ProgramCall, met: string | null, precedes: typeof byTime) => {
    const seen = writes.filter(
      (write) => write.outcome === 'ok' && precedes(write, call) && cannotMiss(call, write),
    )
    const isReplaced = (write: ProgramCall) =>
      (isCalm || write.level !== 'ONE') && seen.some((newer) => precedes(write, newer))
    if (met === null && seen.length === 0) return true
    const isPossible = (write: ProgramCall) =>
      write !== call && !precedes(call, write) && !isReplaced(write)
    // A single replica may show the proposal of a round that is never decided.
    if (call.level === 'ONE' && met !== null && atomics.some(isPossible)) return true
    return writes.some((write) => mayLeave(write, met) && isPossible(write))
  }

  for (const call of calls.filter(isAnswered)) {
    const met = valueMet(call)
    if (met === undefined || isExplained(call, met, byCalls)) continue
    const before = calls.filter(({ begin }) => begin <= call.end)
    const last = before.filter(({ verb }) => verb !== 'read').slice(-CONTEXT_CALLS_MAX)
    const around = before.filter(
      (each) => each === call || last.includes(each) || ('value' in each && each.value === met),
    )
    const message = [
      `No write explains ${formatProgramCall(call)}`,
      'That call and the writes around it, in the order of the calls:',
      ...around.map((each) => `  ${formatProgramCall(each)}`),
    ].join('\n')
    return { rule: isExplained(call, met, byTime) ? 'call-order' : 'wrong-read', message }
  }
  return undefined
}

/** The value that an answered call found; undefined if its answer does not show that. */
function valueMet(call: ProgramCall): string | null | undefined {
  if (call.verb === 'read' || call.outcome === 'refused') return call.answer as string | null
  if (call.verb === 'increment') return call.answer === 1 ? null : String(Number(call.answer) - 1)
  if (call.verb !== 'compareAndSet' || call.condition === 'present') return undefined
  return call.condition === 'absent' ? null : call.condition.equals
}

function mayLeave(write: ProgramCall, value: string | null): boolean {
  if (write.verb === 'delete') return value === null
  if ('value' in write) return value === write.value
  return value !== null && (write.outcome === 'unknown' || value === String(write.answer))
}
