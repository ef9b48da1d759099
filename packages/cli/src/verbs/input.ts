import { CassioError, type ConsistencyLevel, parseConsistencyLevel } from '@cassiopeia/protocol'
import type { Data } from '../shell/parse'
import { parseDuration } from '../units'
import type { Verb, VerbOption } from './verb'

/** Options that every verb has. */
export const COMMON_OPTIONS: readonly VerbOption[] = Object.freeze([
  { name: 'json', summary: 'print each answer as one line of JSON' },
  { name: 'timeout-ms', value: 'MS', summary: 'give up after this many milliseconds' },
])

const CONSISTENCY_OPTION: VerbOption = Object.freeze({
  name: 'consistency',
  value: 'LEVEL',
  summary: 'how many replicas must answer: ONE, TWO, THREE, QUORUM or ALL',
  choices: ['ONE', 'TWO', 'THREE', 'QUORUM', 'ALL'],
})

/** All options of a verb, its own first. */
export function optionsOf(verb: Verb): VerbOption[] {
  return [
    ...verb.options,
    ...(verb.takesConsistency ? [CONSISTENCY_OPTION] : []),
    ...COMMON_OPTIONS,
  ]
}

/** Usage such as `set KEY VALUE [--ttl DURATION] …`, without the common options. */
export function usageOf(verb: Verb): string {
  const operands = verb.operands.map((operand) => {
    const name = operand.many ? `${operand.name}...` : operand.name
    return operand.optional ? `[${name}]` : name
  })
  const options = verb.options.map((option) => `[${optionUsage(option)}]`)
  return [verb.name, ...operands, ...options].join(' ')
}

/** Such as `--ttl DURATION` or `--key KEY...`. */
export function optionUsage({ name, value, many }: VerbOption): string {
  return value === undefined ? `--${name}` : `--${name} ${value}${many ? '...' : ''}`
}

/** The value of an option: `true` for a switch, several values where these are allowed. */
export type OptionValue = Data | true | readonly Data[]

/** Maps a switch to its occurrences, each given as the number of operands before it. */
export type SwitchPositions = ReadonlyMap<string, readonly number[]>

/**
 * The user's input to a verb, checked against what the verb accepts. Pure.
 *
 * Each method reads one option, and throws CASSIO_INVALID naming the option if its value is wrong.
 */
export class VerbInput {
  /** @throws CassioError CASSIO_INVALID for missing or surplus operands. */
  constructor(
    readonly verb: Verb,
    readonly operands: readonly Data[],
    private readonly options: ReadonlyMap<string, OptionValue>,
    private readonly positions: SwitchPositions,
  ) {
    const required = verb.operands.filter((operand) => !operand.optional).length
    const allowed = verb.operands.some((operand) => operand.many) ? Infinity : verb.operands.length
    if (operands.length < required) {
      const missing = verb.operands[operands.length]!.name
      throw invalid(`${verb.name} needs ${missing}; usage: ${usageOf(verb)}`)
    }
    if (operands.length > allowed) {
      const taken = allowed === 0 ? 'nothing' : `no more than ${allowed} words`
      throw invalid(
        `${verb.name} takes ${taken}, but got ${operands.length}; usage: ${usageOf(verb)}`,
        verb.surplus ?? adviceOnSurplus(operands.slice(allowed)),
      )
    }
  }

  flag(name: string): boolean {
    return this.options.has(name)
  }

  /** Whether the switch `name` was given directly before the operand with this index. */
  isBefore(name: string, operand: number): boolean {
    return this.positions.get(name)?.includes(operand) === true && operand < this.operands.length
  }

  text(name: string): string | undefined {
    const value = this.options.get(name)
    if (value === undefined || value === true) return undefined
    if (typeof value === 'string') return value
    throw invalid(`--${name} must be text, not bytes`)
  }

  /** The value of an option that is a key or part of one. */
  data(name: string): Data | undefined {
    const value = this.options.get(name)
    return typeof value === 'string' || Buffer.isBuffer(value) ? value : undefined
  }

  /** The values of an option that may have several. */
  values(name: string): readonly Data[] {
    const value = this.options.get(name)
    return Array.isArray(value) ? value : []
  }

  choice<const Choice extends string>(
    name: string,
    choices: readonly Choice[],
  ): Choice | undefined {
    const text = this.text(name)
    if (text === undefined) return undefined
    const choice = choices.find((each) => each === text.toLowerCase())
    if (choice !== undefined) return choice
    throw invalid(`--${name} must be one of ${choices.join(', ')}, not ${JSON.stringify(text)}`)
  }

  wholeNumber(name: string, min: number, max: number): number | undefined {
    const text = this.text(name)
    if (text === undefined) return undefined
    return wholeNumber(name, text, min, max)
  }

  /** Like `wholeNumber`, for an option that may have several values. */
  wholeNumbers(name: string, min: number, max: number): number[] {
    return this.values(name).map((value) => wholeNumber(name, String(value), min, max))
  }

  durationMs(name: string, minMs?: number): number | undefined {
    return this.parsed(name, (text) => parseDuration(text, minMs))
  }

  consistency(): ConsistencyLevel | undefined {
    return this.parsed('consistency', parseConsistencyLevel)
  }

  private parsed<Value>(name: string, parse: (text: string) => Value): Value | undefined {
    const text = this.text(name)
    if (text === undefined) return undefined
    try {
      return parse(text)
    } catch (error) {
      throw invalid(`--${name}: ${(error as Error).message}`)
    }
  }
}

function wholeNumber(name: string, text: string, min: number, max: number): number {
  const number = /^\d{1,15}$/.test(text) ? Number(text) : Number.NaN
  if (number >= min && number <= max) return number
  throw invalid(
    `--${name} must be a whole number from ${min} to ${max}, not ${JSON.stringify(text)}`,
  )
}

function adviceOnSurplus(surplus: readonly Data[]): string {
  const words = surplus.map(String)
  if (words.some((word) => /^[\u2013\u2014]/.test(word))) {
    return 'Options begin with two hyphens, not with a dash.'
  }
  if (words.some((word) => /^(ex|px)$/i.test(word)))
    return 'To set an expiry, use --ttl, as in --ttl 60s.'
  if (words.some((word) => word.startsWith('#'))) return 'A comment must be on a line of its own.'
  return 'Put quotes around words with spaces.'
}

/** @param advice What to do, unless the message says so. */
export function invalid(message: string, advice?: string): CassioError {
  return new CassioError('CASSIO_INVALID', message, advice === undefined ? {} : { advice })
}
