import type { Readable } from 'node:stream'
import type { ClientTlsOptions } from '@cassiopeia/client'
import {
  CONSISTENCY_LEVELS,
  type ConsistencyLevel,
  invalid,
  parseConsistencyLevel,
} from '@cassiopeia/protocol'
import type { Style } from '../output/style'
import { parseDuration } from '../output/units'
import type { Io } from '../process/io'
import type { ProgramOptions } from '../process/run-program'
import type { TextOrBytes } from '../shell/parse'
import type { RequestOptions, VerbClient } from './client'

/**
 * A verb is a request to the cluster, such as `get`, `set` or `scan`. Each is defined once, and
 * works both as a line of the shell (`shell/`) and as a command (`commands/verb.ts`). In both cases
 * the verb gets a `VerbInput`, and prints its answers through a `VerbCall`.
 */
export interface Verb {
  readonly name: string
  /** A name that users know from other tools. */
  readonly alias?: string
  /** A one-line description, shown where verbs are listed. */
  readonly summary: string
  readonly operands: readonly Operand[]
  /** Options besides those that all verbs have. */
  readonly options: readonly VerbOption[]
  /** Examples as typed into the shell. */
  readonly examples: readonly string[]
  /** Further details, in whole sentences. */
  readonly notes?: string
  /** Advice for users who give more words than the verb takes. */
  readonly surplus?: string
  /** Whether the verb has the option `--consistency`. */
  readonly takesConsistency: boolean
  /** Whether the verb uses the keyspace given by `--keyspace` or selected in the shell. */
  readonly takesKeyspace?: boolean
  /** Whether the verb changes data. If so, it runs to its end even if its output is closed. */
  readonly isWrite?: boolean
  /** Whether the verb cleans up after an interruption, so `runVerb` must wait for it to end. */
  readonly endsInOrder?: boolean
  /** Whether an interruption is the verb's normal end, so that its answer is still printed. */
  readonly endsByInterrupt?: boolean
  /** Whether the verb can handle this input without a cluster. If so, none is looked for. */
  isOffline?(input: VerbInput): boolean
  run(call: VerbCall): Promise<VerbOutcome>
}

export interface Operand {
  readonly name: string
  readonly optional?: boolean
  /** Whether the operand may be repeated. Only the last operand can have this set. */
  readonly many?: boolean
  /** The allowed words, for completion. For a first operand, these are the verb's subcommands. */
  readonly choices?: readonly string[]
}

export interface VerbOption {
  /** The name without the dashes. */
  readonly name: string
  /** The placeholder for the value in help texts; absent for a switch. */
  readonly value?: string
  readonly summary: string
  /**
   * Whether the option takes several values. It may be repeated, and it consumes all words up to
   * the next option, even words that were meant as operands.
   */
  readonly many?: boolean
  /** Whether the value is a key or a prefix, and so may be bytes rather than text. */
  readonly isData?: boolean
  /** The allowed values, for completion and help. */
  readonly choices?: readonly string[]
}

/** 'missing' is a negative answer, such as an absent key. A command then exits with code 1. */
export type VerbOutcome = 'found' | 'missing'

/** How the client reaches the cluster and logs in. */
export interface ClusterLogin {
  readonly contactPoints: readonly string[]
  readonly datacenter?: string | undefined
  readonly secret?: string | undefined
  readonly user?: string | undefined
  readonly password?: string | undefined
  readonly token?: string | undefined
  readonly tls?: boolean | ClientTlsOptions | undefined
}

export interface VerbCall {
  /** Waits until the client has connected. Verbs call this once they have checked their input. */
  connect(): Promise<VerbClient>
  /** The client, which may not be connected yet. */
  readonly client: VerbClient
  /** For verbs that open connections of another protocol. */
  readonly login?: ClusterLogin | undefined
  /** The command's streams, for a verb with a prompt. Undefined in the shell, which owns them. */
  readonly io?: Io | undefined
  /** The keyspace that `client` reads and writes. Undefined for the default keyspace. */
  readonly keyspace?: string | undefined
  /** The keyspace selected in the shell or by CASSIO_KEYSPACE, even if the verb ignores it. */
  readonly hostKeyspace?: string | undefined
  readonly input: VerbInput
  readonly request: RequestOptions
  readonly style: Style
  /** Environment variables of the command. */
  readonly environment: Readonly<Record<string, string | undefined>>
  /**
   * Prints one answer: `text`, or with `--json` the value `json`, which must come from `toJson`.
   * Resolves when the output can take more.
   */
  print(text: string, json: unknown): Promise<void>
  /** Writes a line to standard error. With `--json` it writes `json` if given, or else nothing. */
  note(text: string, json?: unknown): void
  /** Asks the user a question. This field is undefined if there is no user to ask. */
  readonly ask: ((question: string) => Promise<string>) | undefined
  /** Shows progress to a waiting user. The line disappears when something is printed. */
  showProgress(text: string): void
  /** Whether standard error is a terminal. */
  readonly isWatched: boolean
  /** Writes bytes unchanged, for `get --raw`. */
  printRaw(bytes: Buffer): Promise<void>
  /** Reads a file. '-' means standard input, and is refused if the shell reads commands there. */
  readFile(path: string): Promise<Buffer>
  /** Runs a command line with the system's shell. @returns its exit code. */
  runProgram(commandLine: string, options: ProgramOptions): Promise<number>
  /**
   * Standard input as a stream, for data larger than memory.
   * @throws CassioError CASSIO_INVALID if the shell reads its commands from there.
   */
  standardInput(): Readable
}

/** Options that every verb has. */
const COMMON_OPTIONS: readonly VerbOption[] = Object.freeze([
  { name: 'json', summary: 'print each answer as one line of JSON' },
  { name: 'timeout-ms', value: 'MS', summary: 'give up after this many milliseconds' },
])

const CONSISTENCY_OPTION: VerbOption = Object.freeze({
  name: 'consistency',
  value: 'LEVEL',
  summary: `how many replicas must answer: ${CONSISTENCY_LEVELS.join(', ')}`,
  choices: CONSISTENCY_LEVELS,
})

export const KEYSPACE_OPTION: VerbOption = Object.freeze({
  name: 'keyspace',
  value: 'NAME',
  summary: 'the keyspace of the keys',
})

/** Returns all options of a verb: first its own, then those that it shares with other verbs. */
export function optionsOf(verb: Verb): VerbOption[] {
  return [
    ...verb.options,
    ...(verb.takesConsistency ? [CONSISTENCY_OPTION] : []),
    ...(verb.takesKeyspace ? [KEYSPACE_OPTION] : []),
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

/** Returns text such as `--ttl DURATION` or `--key KEY...`. */
export function optionUsage({ name, value, many }: VerbOption): string {
  return value === undefined ? `--${name}` : `--${name} ${value}${many ? '...' : ''}`
}

/** The value of an option: `true` for a switch, several values where these are allowed. */
export type OptionValue = TextOrBytes | true | readonly TextOrBytes[]

/** Maps each switch to its positions. A position is the number of operands before the switch. */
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
    readonly operands: readonly TextOrBytes[],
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
      const taken =
        allowed === 0 ? 'nothing' : `no more than ${allowed} word${allowed > 1 ? 's' : ''}`
      throw invalid(
        `${verb.name} takes ${taken}, but got ${operands.length}; usage: ${usageOf(verb)}`,
        adviceOnSurplus(verb, operands.slice(allowed)),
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

  /** Reads an option that is a key or a prefix, as text or bytes. */
  data(name: string): TextOrBytes | undefined {
    const value = this.options.get(name)
    return typeof value === 'string' || Buffer.isBuffer(value) ? value : undefined
  }

  /** Reads an option that takes several values. */
  values(name: string): readonly TextOrBytes[] {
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

  /** The option `--ttl`: a duration, or Infinity for `never`. */
  ttlMs(): number | undefined {
    return this.text('ttl') === 'never' ? Number.POSITIVE_INFINITY : this.durationMs('ttl')
  }

  consistency(): ConsistencyLevel | undefined {
    return this.parsed('consistency', parseConsistencyLevel)
  }

  /** Reads an option with `parse`. @throws CassioError CASSIO_INVALID with `parse`'s message. */
  parsed<Value>(name: string, parse: (text: string) => Value): Value | undefined {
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

/** Guesses what the user meant by the words after a verb's last operand. */
export function adviceOnSurplus(verb: Verb, surplus: readonly TextOrBytes[]): string {
  if (verb.surplus !== undefined) return verb.surplus
  const words = surplus.map(String)
  const level = CONSISTENCY_LEVELS.find((each) => each === words[0]?.toUpperCase())
  if (level !== undefined && verb.takesConsistency) {
    return `For a consistency level, use --consistency ${level}. Put quotes around words with spaces.`
  }
  if (words.some((word) => /^[\u2013\u2014]/.test(word))) {
    return 'Options begin with two hyphens, not with a dash.'
  }
  if (words.some((word) => /^(ex|px)$/i.test(word)))
    return 'To set an expiry, use --ttl, as in --ttl 60s.'
  if (words.some((word) => word.startsWith('#'))) return 'A comment must be on a line of its own.'
  return 'Put quotes around words with spaces.'
}
