import {
  type ConsistencyLevel,
  DEFAULT_KEYSPACE,
  invalid,
  type Keyspace,
} from '@cassiopeia/protocol'
import { errorToJson, renderError } from '../output/error'
import type { Style } from '../output/style'
import { formatDuration } from '../output/units'
import { type Io, say, write } from '../process/io'
import { ProgressLine } from '../process/progress-line'
import { findVerb } from '../verbs'
import type { VerbClient } from '../verbs/client'
import { knownKeyspaces } from '../verbs/in-keyspace'
import { type Ask, runVerb, type VerbHost } from '../verbs/run'
import type { VerbInput } from '../verbs/verb'
import { isOption, parseArguments } from './arguments'
import { BUILTINS, type Builtin, unknownVerb } from './builtins'
import { foreignWord } from './foreign-words'
import { ShellSyntaxError, splitWords, type Word } from './parse'

export type LineOutcome = 'done' | 'failed' | 'quit'

export interface ScriptLine {
  /** The first line is 1. */
  readonly line: number
  /** Aborts when the script must not continue. */
  readonly end: AbortSignal
}

export interface SessionOptions {
  readonly client: VerbClient
  /** Settles like `CassioClient.connect`. */
  readonly connected: Promise<void>
  readonly login?: VerbHost['login']
  readonly io: Io
  readonly consistency?: ConsistencyLevel
  readonly keyspace?: string | undefined
  readonly timeoutMs?: number
  /** Whether a user types the lines. If so, each command's elapsed time is printed. */
  readonly interactive: boolean
  readonly monotonicMs: () => number
  readonly readFile: (path: string) => Promise<Buffer>
}

/**
 * Runs the shell's lines one after another. They come from `repl.ts` on a terminal, or else from
 * `script.ts`. Answers go to standard output, errors and timings to standard error.
 */
export class Session {
  consistency: ConsistencyLevel | undefined
  keyspace: string | undefined
  timing: boolean
  /** Asks the user a question; set while there is a prompt. */
  ask: Ask | undefined
  readonly interactive: boolean

  private readonly progress: ProgressLine

  constructor(private readonly options: SessionOptions) {
    this.progress = new ProgressLine(options.io.errors, options.monotonicMs)
    this.consistency = options.consistency
    this.use(options.keyspace)
    this.interactive = options.interactive
    this.timing = options.interactive
  }

  /**
   * Runs one line. Never rejects: errors are printed, so that the next line can run.
   *
   * @param script Where the line is in a script; undefined if a user typed it.
   */
  async runLine(line: string, stop: AbortSignal, script?: ScriptLine): Promise<LineOutcome> {
    const startMs = this.options.monotonicMs()
    let input: VerbInput | undefined
    let outcome: LineOutcome = 'done'
    try {
      const words = splitWords(line)
      if (words.length === 0) return 'done'
      const builtin = findBuiltin(words)
      // The keyspace changes before anything is checked. Scripts and pastes continue after an
      // error, so their next lines must fail rather than use the previous keyspace.
      if (builtin?.name === 'keyspace' && words.length > 1) this.use(String(words[1]!.value))
      // For `SELECT …;` the advice on the verb helps more than that on the semicolon.
      const isForeign = foreignWord(String(words[0]!.value)) !== undefined
      if (script === undefined && !isForeign) checkTyped(line, words.at(-1)!)
      if (builtin !== undefined) {
        return (await builtin.run(this, textWords(builtin, words), stop)) ? 'quit' : 'done'
      }
      input = parseVerb(words)
      await runVerb(input, this.host(), stop, script?.end)
    } catch (error) {
      outcome = 'failed'
      this.printError(error, input?.flag('json') === true, script?.line)
    }
    if (this.timing) this.printTime(this.options.monotonicMs() - startMs)
    return outcome
  }

  get keyspaces(): readonly Keyspace[] {
    return knownKeyspaces(this.options.client)
  }

  async checkKeyspace(name: string, signal: AbortSignal): Promise<void> {
    const { client, timeoutMs } = this.options
    if (name === '') throw invalid('the name of the keyspace is empty')
    if (name === DEFAULT_KEYSPACE) return
    await this.options.connected
    await client.keyspace(name).check({ signal, timeoutMs })
  }

  get style(): Style {
    return this.options.io.outputStyle
  }

  write(bytes: string | Buffer): void {
    this.options.io.output.write(bytes)
  }

  private use(keyspace: string | undefined): void {
    this.keyspace = keyspace === DEFAULT_KEYSPACE ? undefined : keyspace
  }

  private host(): VerbHost {
    const { options } = this
    const { client, io, timeoutMs, readFile } = options
    return {
      client,
      // A getter, because reading `options.connected` may start a new attempt to connect.
      get connected() {
        return options.connected
      },
      login: options.login,
      style: io.outputStyle,
      environment: io.environment,
      progress: this.progress,
      readFile,
      note: (text) => say(io, text),
      isWatched: io.errors.isTTY === true,
      ask: this.ask,
      keyspace: this.keyspace,
      write: (bytes) => write(io, bytes),
      ...(this.consistency === undefined ? {} : { consistency: this.consistency }),
      ...(timeoutMs === undefined ? {} : { timeoutMs }),
    }
  }

  private printError(error: unknown, asJson: boolean, line: number | undefined): void {
    const { io } = this.options
    say(io, asJson ? errorToJson(error, line) : renderError(error, io.errorStyle, line))
  }

  private printTime(durationMs: number): void {
    const { io } = this.options
    say(io, io.errorStyle.dim(`(${formatDuration(durationMs)})`))
  }
}

/**
 * Refuses input that is probably a mistake when typed, but may be intended in a script.
 * @throws ShellSyntaxError
 */
function checkTyped(line: string, last: Word): void {
  // Readline replaces bytes that it cannot decode with U+FFFD.
  const at = line.indexOf('\ufffd')
  if (at !== -1) {
    const advice =
      'Set the terminal to UTF-8, or write the bytes as "\\xNN". For U+FFFD itself write "\\ufffd".'
    throw new ShellSyntaxError('the terminal sent a character that is not UTF-8', at, advice)
  }
  if (last.quoted || line[last.end - 1] !== ';') return
  const advice = 'Lines do not end with ; here. If it belongs to the word, put quotes around that.'
  throw new ShellSyntaxError('the last word ends with ;', last.end - 1, advice)
}

function parseVerb([first, ...rest]: readonly Word[]): VerbInput {
  const name = String(first!.value)
  const verb = findVerb(name.toLowerCase())
  if (verb === undefined) throw unknownVerb(name)
  return parseArguments(verb, rest)
}

/** Finds a built-in command. A verb (a cluster command) of that name wins if options follow. */
function findBuiltin([first, ...rest]: readonly Word[]): Builtin | undefined {
  const name = String(first!.value).toLowerCase()
  if (rest.some(isOption) && findVerb(name) !== undefined) return undefined
  return BUILTINS.find((builtin) => builtin.name === name)
}

function textWords(builtin: Builtin, [, ...rest]: readonly Word[]): string[] {
  const allowed = builtin.usage.includes('[') ? 1 : 0
  if (rest.length > allowed) throw invalid(`usage: ${builtin.usage}`)
  return rest.map((word) => String(word.value))
}
