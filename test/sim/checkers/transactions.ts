import { findAnomaly, type Transacted } from '../../serializable'
import type { History, OperationRecord } from '../history'
import type { Violation } from '.'

/** Calls on several keys must be explained by some order of them that real time allows. */
export function checkTransactions({ records }: History): Violation[] {
  const ours = records.filter(({ transaction }) => transaction !== undefined)
  const anomaly = findAnomaly(ours.map(transactedOf))
  const stuck = ours.filter(({ phase, outcome }) => phase === 'final' && outcome !== 'ok')
  const witnesses = anomaly?.transactions.map(({ name }) => records[Number(name.slice(1))]!)
  return [
    ...(anomaly === undefined
      ? []
      : [{ rule: 'serializable', message: anomaly.why, witnesses: witnesses! }]),
    ...stuck.map((record) => {
      const message = 'a transaction fails though all is healed'
      return { rule: 'transaction-progress', message, witnesses: [record] }
    }),
  ]
}

function transactedOf(record: OperationRecord): Transacted {
  const { index, invokeOrder: begin, completeOrder, outcome, transaction } = record
  const { reads, writes } = transaction!
  return {
    name: `#${index}`,
    begin,
    end: outcome === 'unknown' ? Number.POSITIVE_INFINITY : completeOrder,
    outcome: outcome === 'fail' ? 'failed' : outcome,
    reads: new Map(Object.entries(reads)),
    writes: new Map(Object.entries(writes)),
  }
}
