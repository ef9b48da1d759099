import {
  addToCounter,
  CassioError,
  type CounterTerms,
  HEADER_KIND,
  HeaderField,
  isLeased,
  type SerialAnswer,
  type SerialCommand,
  type SerialCondition,
  type StampText,
} from '@cassiopeia/protocol'
import type { Effect, KeyState } from './advance'

export type KeyCommand = Exclude<SerialCommand, { readonly do: 'outcome' | 'line' | 'collection' }>

/**
 * Applies an atomic command to the state of its key. A command that changes the key has only a
 * short result, because that result is stored in the key's cell to answer retries.
 * @throws CassioError CASSIO_INVALID.
 */
export function perform(command: KeyCommand, keyState: KeyState, stamp: StampText): Effect {
  const { value } = keyState
  const done: SerialAnswer = { applied: true, stamp }
  const listing = 'when' in command ? command.when?.unlessLeased : undefined
  if (listing !== undefined && isLeased(keyState, listing)) {
    return { result: { applied: false, isLeased: true } satisfies SerialAnswer }
  }
  switch (command.do) {
    case 'check':
      return {
        result: { applied: value !== undefined, stamp: keyState.changed } satisfies SerialAnswer,
      }
    case 'get':
      return { result: found(keyState, value !== undefined) }
    case 'set': {
      if (!holds(command.when, keyState)) return { result: found(keyState, false) }
      const expiryMs = command.keepsExpiry ? (value?.expiryMs ?? 0) : command.value.expiryMs
      return { next: { ...command.value, expiryMs }, result: done, ...fenceOf(command.when) }
    }
    case 'del': {
      const isDone = value !== undefined && holds(command.when, keyState)
      return isDone
        ? { next: null, result: done, ...fenceOf(command.when) }
        : { result: found(keyState, false) }
    }
    case 'fence':
      return { result: { applied: true }, fence: command.fence }
    case 'count':
      if (!holds(command.when, keyState)) return { result: found(keyState, false) }
      return count(command, keyState)
    case 'increment':
      return count(command, keyState)
  }
}

/**
 * Returns an answer with the key's value. For a large collection, the answer has only the fixed
 * part of the collection's header, and the client's node then reads the elements.
 */
export function found({ value, changed }: KeyState, applied: boolean): SerialAnswer {
  if (value?.kind !== HEADER_KIND)
    return { applied, stamp: changed, ...(value && { found: value }) }
  const { kind, expiryMs } = value
  const bytes = value.bytes.subarray(0, HeaderField.summary)
  return { applied, stamp: changed, found: { kind, bytes, expiryMs } }
}

function fenceOf(when: SerialCondition | undefined): Pick<Effect, 'fence'> {
  return when?.fence === undefined ? {} : { fence: when.fence }
}

/** Whether the key meets the condition `when`. @throws CassioError CASSIO_FENCED. */
function holds(when: SerialCondition | undefined, { value, changed, fence }: KeyState): boolean {
  const { isThere, stamp } = when ?? {}
  if (when?.fence !== undefined && when.fence < fence) {
    const message = 'a write with a later fencing token has already changed the key'
    throw new CassioError('CASSIO_FENCED', message)
  }
  if (isThere !== undefined && isThere !== (value !== undefined)) return false
  return stamp === undefined || (value !== undefined && stamp === changed)
}

function count(options: CounterTerms, keyState: KeyState): Effect {
  const counted = addToCounter(keyState.value, options)
  if (counted === undefined) return { result: found(keyState, false) }
  const result: SerialAnswer = { applied: true, number: counted.sum }
  return { next: counted.value, result }
}
