import type { Configuration } from './configuration'
import type { Entry, Snapshot } from './log'
import type { Message } from './messages'
import type { State } from './state'

/** The largest number accepted. It is far below 2^53, from where `n + 1` may equal `n`. */
const NUMBER_MAX = 2 ** 50
const NODES_MAX = 1_000
const ID_LENGTH_MAX = 1_000

type Fields = Readonly<Record<string, unknown>>

/** Whether a value is a well-formed message. Commands and snapshot data are not checked. */
export function isMessage<C, S>(value: unknown): value is Message<C, S> {
  if (!isObject(value) || !isId(value.from) || !isId(value.to)) return false
  return areNumbers(value, 'term', 'life', 'born', 'saves') && hasBody(value, value.term as number)
}

export function isConfiguration(value: unknown): value is Configuration {
  if (!isObject(value)) return false
  const { voters, next, listeners } = value
  return areIds(voters) && areIds(listeners) && (next === undefined || areIds(next))
}

export function isState<C, S>(value: unknown): value is State<C, S> {
  if (!isObject(value) || !areNumbers(value, 'saves', 'term')) return false
  const { term, vote, outdated, snapshot, entries } = value
  if (typeof outdated !== 'boolean' || !(vote === null || isId(vote))) return false
  if (!isSnapshot(snapshot, term as number)) return false
  return areEntries(entries, snapshot.index, snapshot.term, term as number)
}

function hasBody(value: Fields, term: number): boolean {
  switch (value.type) {
    case 'requestVote':
      return (
        typeof value.trial === 'boolean' && areNumbers(value, 'wanted', 'lastIndex', 'lastTerm')
      )
    case 'voteAnswer':
      return (
        typeof value.trial === 'boolean' &&
        typeof value.granted === 'boolean' &&
        areNumbers(value, 'wanted')
      )
    case 'appendEntries': {
      if (!areNumbers(value, 'previousIndex', 'previousTerm', 'committed')) return false
      const { previousIndex, previousTerm, entries } = value
      return areEntries(entries, previousIndex as number, previousTerm as number, term)
    }
    case 'appendAnswer':
      return typeof value.matched === 'boolean' && areNumbers(value, 'index')
    case 'installSnapshot':
      return isSnapshot(value.snapshot, term)
    case 'outdated':
      return areNumbers(value, 'ofLife', 'seen')
    default:
      return false
  }
}

function isSnapshot(value: unknown, termMax: number): value is Snapshot<unknown> {
  if (!isObject(value) || !areNumbers(value, 'index', 'term')) return false
  return (value.term as number) <= termMax && isConfiguration(value.configuration)
}

/** Whether these are entries that follow `previousIndex` without a gap, with no falling term. */
function areEntries(
  value: unknown,
  previousIndex: number,
  previousTerm: number,
  termMax: number,
): value is Entry<unknown>[] {
  if (!Array.isArray(value) || previousTerm > termMax) return false
  let term = previousTerm
  return value.every((entry: unknown, position) => {
    if (!isObject(entry) || !areNumbers(entry, 'index', 'term')) return false
    if (entry.index !== previousIndex + position + 1) return false
    if ((entry.term as number) < term || (entry.term as number) > termMax) return false
    term = entry.term as number
    if (entry.type === 'configuration') return isConfiguration(entry.configuration)
    return entry.type === 'command' || entry.type === 'empty'
  })
}

function isObject(value: unknown): value is Fields {
  return typeof value === 'object' && value !== null && !Array.isArray(value)
}

function isId(value: unknown): value is string {
  return typeof value === 'string' && value !== '' && value.length <= ID_LENGTH_MAX
}

function areIds(value: unknown): value is string[] {
  if (!Array.isArray(value) || value.length > NODES_MAX) return false
  return value.every(isId) && new Set(value).size === value.length
}

function areNumbers(value: Fields, ...names: readonly string[]): boolean {
  return names.every((name) => {
    const number = value[name]
    return Number.isInteger(number) && (number as number) >= 0 && (number as number) <= NUMBER_MAX
  })
}
