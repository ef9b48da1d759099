import { invalid, nearest } from '@cassiopeia/protocol'
import {
  type OptionValue,
  optionsOf,
  type SwitchPositions,
  usageOf,
  type Verb,
  VerbInput,
  type VerbOption,
} from '../verbs/verb'
import type { TextOrBytes, Word } from './parse'

/**
 * The words after a verb (a command such as `get`), split into operands and options. `positions`
 * records where each switch (an option without a value) stood, as the number of operands before it.
 */
export interface SortedWords {
  readonly operands: readonly TextOrBytes[]
  readonly options: ReadonlyMap<string, OptionValue>
  readonly positions: SwitchPositions
}

/**
 * Parses the words after a verb. Pure.
 *
 * @throws CassioError CASSIO_INVALID for words that the verb does not accept.
 */
export function parseArguments(verb: Verb, words: readonly Word[]): VerbInput {
  const { operands, options, positions } = sortWords(verb, optionsOf(verb), words)
  return new VerbInput(verb, operands, options, positions)
}

/**
 * Splits the words after a verb into operands and options. Pure.
 *
 * A word that begins with -- is an option unless it is quoted. Its value follows as `--ttl 60s` or
 * `--ttl=60s`. An option that may have several values takes all words up to the next option. After
 * a bare -- every word is an operand.
 *
 * @param known All options that are allowed.
 * @throws CassioError CASSIO_INVALID for an unknown option or one without its value.
 */
export function sortWords(
  verb: Verb,
  known: readonly VerbOption[],
  words: readonly Word[],
): SortedWords {
  const operands: TextOrBytes[] = []
  const options = new Map<string, OptionValue>()
  const positions = new Map<string, readonly number[]>()
  for (let i = 0; i < words.length; i += 1) {
    const { value: text } = words[i]!
    if (typeof text !== 'string' || !isOption(words[i]!)) {
      operands.push(text)
      continue
    }
    if (text === '--') {
      operands.push(...words.slice(i + 1).map((word) => word.value))
      break
    }
    const [name, inline] = splitOption(text)
    const spec = findOption(verb, known, name)
    if (spec.value === undefined) {
      if (inline !== undefined) throw invalid(`--${name} takes no value`)
      options.set(name, true)
      positions.set(name, [...(positions.get(name) ?? []), operands.length])
      continue
    }
    const value = inline ?? words[++i]?.value
    if (value === undefined) throw invalid(`--${name} needs ${spec.value}`)
    if (!spec.many) {
      options.set(name, value)
      continue
    }
    const values = [...((options.get(name) ?? []) as readonly TextOrBytes[]), value]
    while (inline === undefined && i + 1 < words.length && !isOption(words[i + 1]!)) {
      values.push(words[++i]!.value)
    }
    options.set(name, values)
  }
  return { operands, options, positions }
}

export function isOption({ value, quoted }: Word): boolean {
  return !quoted && typeof value === 'string' && value.startsWith('--')
}

function splitOption(text: string): [name: string, value: string | undefined] {
  const equals = text.indexOf('=')
  if (equals === -1) return [text.slice(2), undefined]
  return [text.slice(2, equals), text.slice(equals + 1)]
}

function findOption(verb: Verb, options: readonly VerbOption[], name: string): VerbOption {
  const option = options.find((each) => each.name === name)
  if (option !== undefined) return option
  const near = nearest(
    name,
    options.map((each) => each.name),
  )
  throw invalid(
    `${verb.name} has no option --${name}${near === undefined ? '' : `; did you mean --${near}?`} ` +
      `(usage: ${usageOf(verb)}; put quotes around a key or value that begins with --)`,
  )
}
