/**
 * Judges whether what clients were answered is linearizable, key by key. `search` looks for an order of
 * operations that explains all answers, for any `model`; `timeline` says what real time allows, `memory`
 * what was tried before, and `explain` tells people how far it came. `key-model` is the model of one key
 * of the database with the operations of `key-operation`. The search is quick because of what the whole
 * history tells: `needs` which value an operation must have met, `prospects` when one that is still needed
 * cannot come back, `seen-texts` which values nobody can tell apart.
 */
import { explain } from './explain'
import { KeyModel, type KeyModelOptions, type Value } from './key-model'
import { type KeyOperation, validate } from './key-operation'
import { type Found, findOrder, STEPS_MAX } from './search'

export type { KeyOperation } from './key-operation'
export type { Model, Timed } from './model'
export { findOrder } from './search'

/** Enough to come about as far as the search itself. */
const EXPLANATION_STEPS_MAX = 20_000

export interface CheckOptions {
  /** For each key. Default: `STEPS_MAX`. */
  readonly stepsMax?: number
}

export interface KeyResult extends Found<Value, KeyOperation> {
  readonly key: string
  /** A few lines for people; empty when all is well. */
  readonly explanation: string
}

/** Of many histories. Only if `linearizable` equals `keys` have they passed. */
export interface Summary {
  readonly keys: number
  readonly linearizable: number
  readonly broken: number
  readonly undecided: number
  readonly operations: number
  readonly steps: number
  /** All that did not pass. */
  readonly failures: readonly KeyResult[]
}

/** @param operations All of one key. */
export function checkKey(
  operations: readonly KeyOperation[],
  { stepsMax = STEPS_MAX, ...options }: CheckOptions & Pick<KeyModelOptions, 'initial'> = {},
): KeyResult {
  operations.forEach(validate)
  const key = operations[0]?.key ?? ''
  const found = findOrder(operations, new KeyModel(operations, options), stepsMax)
  if (found.verdict === 'linearizable') return { ...found, key, explanation: '' }
  // What the search knows of later operations ends an order early, and for no reason that it shows.
  const model = new KeyModel(operations, { ...options, isLiteral: true })
  const literal = findOrder(operations, model, Math.min(stepsMax, EXPLANATION_STEPS_MAX))
  if (literal.verdict === 'linearizable') {
    if (found.verdict === 'broken') throw new Error(`Two verdicts on the history of key ${key}`)
    return { ...literal, key, explanation: '' }
  }
  const shown = { ...found, order: literal.order, stuck: literal.stuck }
  return { ...shown, key, explanation: `Key ${key}: ${explain(shown, model)}` }
}

export function checkHistory(
  operations: readonly KeyOperation[],
  options: CheckOptions = {},
): KeyResult[] {
  const byKey = new Map<string, KeyOperation[]>()
  for (const operation of operations) {
    const others = byKey.get(operation.key)
    if (others === undefined) byKey.set(operation.key, [operation])
    else others.push(operation)
  }
  return [...byKey.values()].map((each) => checkKey(each, options))
}

/** Each history begins with no key set. Only failures are kept, so there may be any number. */
export function checkHistories(
  histories: Iterable<readonly KeyOperation[]>,
  options: CheckOptions = {},
): Summary {
  const summary = { keys: 0, linearizable: 0, broken: 0, undecided: 0, operations: 0, steps: 0 }
  const failures: KeyResult[] = []
  for (const history of histories) {
    summary.operations += history.length
    for (const result of checkHistory(history, options)) {
      summary.keys += 1
      summary[result.verdict] += 1
      summary.steps += result.steps
      if (result.verdict !== 'linearizable') failures.push(result)
    }
  }
  return { ...summary, failures }
}

export function formatSummary({ failures, ...counts }: Summary): string {
  const line = Object.entries(counts).map(([name, count]) => `${count} ${name}`)
  return [line.join(', '), ...failures.map(({ explanation }) => explanation)].join('\n\n')
}
