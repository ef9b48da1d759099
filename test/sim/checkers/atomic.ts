import { checkHistory, type KeyOperation } from '../../linearizable'
import type { History, OperationRecord } from '../history'
import type { Violation } from '.'

/** Atomic calls on one key must be explained by some order of them that real time allows. */
export function checkAtomic({ records }: History): Violation[] {
  const atomic = records.filter((record) => record.atomic !== undefined)
  const results = checkHistory(atomic.map(operationOf))
  const failed = results.filter(({ verdict }) => verdict !== 'linearizable')
  const stuck = atomic.filter(({ phase, outcome }) => phase === 'final' && outcome !== 'ok')
  return [
    ...failed.map(({ verdict, key, explanation, stuck: left }) => {
      const rule = verdict === 'broken' ? 'linearizable' : 'linearizable-undecided'
      const begins = new Set(left.map(({ begin }) => begin))
      const witnesses = atomic.filter(({ invokeOrder }) => begins.has(invokeOrder))
      return { rule, message: explanation, key, witnesses }
    }),
    ...stuck.map((record) => {
      const message = 'an atomic read fails though all is healed'
      return { rule: 'atomic-progress', message, key: record.key, witnesses: [record] }
    }),
  ]
}

function operationOf(record: OperationRecord): KeyOperation {
  const { key, client, invokeOrder: begin, completeOrder, outcome, atomic } = record
  const { request, isPlain, answer, isRefused = false } = atomic!
  return {
    ...request,
    key,
    client,
    begin,
    end: outcome === 'unknown' ? Number.POSITIVE_INFINITY : completeOrder,
    outcome: outcome === 'fail' ? 'failed' : isRefused ? 'refused' : outcome,
    answer: outcome === 'ok' ? answer : undefined,
    isPlain,
  }
}
