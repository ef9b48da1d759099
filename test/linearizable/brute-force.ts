import type { KeyOperation } from './key-operation'
import { SampleKey } from './sample-key'

/**
 * Tries every order that real time allows, with none of the search's ideas: for a handful of operations.
 */
export function hasOrder(operations: readonly KeyOperation[]): boolean {
  const known = operations.filter(({ outcome }) => outcome === 'ok' || outcome === 'refused')
  const possible = operations.filter(({ outcome }) => outcome !== 'failed')
  const tried = new Set<string>()

  const canGoOn = (value: string | null, done: ReadonlySet<KeyOperation>): boolean => {
    const waiting = known.filter((each) => !done.has(each))
    if (waiting.length === 0) return true
    const marks = possible.map((each) => done.has(each))
    const position = JSON.stringify([value, marks])
    if (tried.has(position)) return false
    tried.add(position)

    return possible.some((operation) => {
      if (done.has(operation)) return false
      if (waiting.some(({ end }) => end < operation.begin)) return false
      const key = new SampleKey(value)
      const { outcome, answer } = key.run(operation)
      if (outcome !== (operation.outcome === 'unknown' ? 'ok' : operation.outcome)) return false
      if (operation.answer !== undefined && operation.answer !== answer) return false
      return canGoOn(key.value, new Set([...done, operation]))
    })
  }
  return canGoOn(null, new Set())
}
