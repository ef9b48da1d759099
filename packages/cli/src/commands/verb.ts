import { readFile } from 'node:fs/promises'
import { CassioClient } from '@cassiopeia/client'
import { rawCommandLine } from '@cassiopeia/env'
import { askHiddenOnTerminal, askOnTerminal } from '../process/ask-on-terminal'
import { ExitCode } from '../process/exit-codes'
import { type Io, say, write } from '../process/io'
import { ProgressLine } from '../process/progress-line'
import { StopRequest } from '../process/signals'
import { sortWords } from '../shell/arguments'
import { decodeEscapes } from '../shell/parse'
import { runVerb } from '../verbs/run'
import {
  type OptionValue,
  optionsOf,
  type SwitchPositions,
  type Verb,
  VerbInput,
  type VerbOption,
} from '../verbs/verb'
import { type ConnectFlags, findConnection, openClient } from './connect'
import { refuseDamaged } from './damaged-arguments'
import { CONNECT_OPTIONS } from './login-options'
import { attributeName } from './node-flags'

export interface VerbFlags extends ConnectFlags {
  readonly escapes?: boolean
  /** The source of `import`. */
  readonly from?: string
}

/** The extra options of a verb (a request to the cluster) when it runs outside `cassio shell`. */
const COMMAND_OPTIONS: readonly VerbOption[] = Object.freeze([
  ...CONNECT_OPTIONS,
  { name: 'escapes', summary: '' },
])

/**
 * Runs a verb (a request to the cluster) as a command: `cassio get ryan`. Operands are taken
 * literally, as the system's shell passes them; with --escapes, \xNN and \n in them are decoded.
 *
 * @param given All arguments after the verb's name, in order.
 */
export async function runVerbCommand(
  verb: Verb,
  words: readonly string[],
  flags: VerbFlags,
  given: readonly string[],
  io: Io,
): Promise<number> {
  if (given.some((each) => each.includes('\ufffd'))) refuseDamaged(given, rawCommandLine())
  const operands = flags.escapes ? words.map(decodeEscapes) : words
  const { ofVerb, ofLogin } = sortSharedFlags(verb.name, words, flags, io.environment)
  const input = new VerbInput(verb, operands, verbOptions(verb, ofVerb), positionsIn(verb, given))
  const login = verb.isOffline?.(input)
    ? undefined
    : await findConnection(ofLogin, io.environment, askHiddenOnTerminal(io))
  const { client, connected } =
    login === undefined
      ? { client: new CassioClient(), connected: Promise.resolve() }
      : openClient(login)
  // Stop on SIGHUP only at a terminal, so that a lock's program under nohup survives that signal.
  const stopsOnHangUp = verb.endsInOrder === true && io.errors.isTTY === true
  const stop = new StopRequest(['SIGINT', 'SIGTERM', ...(stopsOnHangUp ? ['SIGHUP' as const] : [])])
  stop.signal.addEventListener('abort', () => exitIfUnread(io, stop))
  const host = {
    client,
    connected,
    login,
    io,
    // A verb with `takesKeyspace` gets the keyspace through its own option.
    keyspace: verb.takesKeyspace ? undefined : io.environment.CASSIO_KEYSPACE || undefined,
    style: io.outputStyle,
    environment: io.environment,
    progress: new ProgressLine(io.errors, () => performance.now()),
    note: (text: string) => say(io, text),
    isWatched: io.errors.isTTY === true,
    standardInput: () => io.input,
    ask: io.input.isTTY && io.errors.isTTY ? askOnTerminal(io) : undefined,
    write: (bytes: string | Buffer) => write(io, bytes),
    readFile: (path: string) => (path === '-' ? readAll(io) : readFile(path)),
  }
  try {
    const end = AbortSignal.any([stop.signal, io.outputLost])
    const finding = await runVerb(input, host, stop.signal, end)
    const exitCode = finding === 'found' ? ExitCode.ok : ExitCode.no
    return verb.endsByInterrupt ? exitCode : stop.exitCode(exitCode)
  } catch (error) {
    if (stop.signal.aborted) return stop.exitCode(ExitCode.error)
    throw error
  } finally {
    stop.forget()
    await client.disconnect()
  }
}

/** How long the reader of standard output may delay the end of a command after a signal. */
const READER_WAIT_MS = 2_000

/** Keeps a reader that has stopped reading from making the command ignore a signal. */
function exitIfUnread(io: Io, stop: StopRequest): void {
  setTimeout(() => {
    if (io.output.writableLength > 0) process.exit(stop.exitCode(ExitCode.error))
  }, READER_WAIT_MS).unref()
}

function verbOptions(verb: Verb, flags: VerbFlags): Map<string, OptionValue> {
  const given = flags as Readonly<Record<string, string | true | string[] | undefined>>
  const options = new Map<string, OptionValue>()
  for (const { name, isData } of optionsOf(verb)) {
    // Commander stores --no-login as `login: false`.
    const isNegated = name.startsWith('no-') && !given[attributeName(name.slice('no-'.length))]
    const value = isNegated || given[attributeName(name)]
    if (value === undefined) continue
    options.set(name, isData && flags.escapes ? withEscapes(value) : value)
  }
  return options
}

function withEscapes(value: OptionValue): OptionValue {
  if (Array.isArray(value)) return value.map(decodeEscapes)
  return typeof value === 'string' ? decodeEscapes(value) : value
}

function positionsIn(verb: Verb, given: readonly string[]): SwitchPositions {
  const words = given.map((value) => ({ value, quoted: false, start: 0, end: 0 }))
  return sortWords(verb, [...optionsOf(verb), ...COMMAND_OPTIONS], words).positions
}

async function readAll(io: Io): Promise<Buffer> {
  const parts: Buffer[] = []
  for await (const part of io.input) parts.push(Buffer.from(part))
  return Buffer.concat(parts)
}

export interface SortedFlags {
  readonly ofVerb: VerbFlags
  readonly ofLogin: VerbFlags
}

/**
 * `import`, `users` and `token` have options named like login flags. This decides whether such a
 * flag belongs to the verb or to the login. Environment variables always go to the login. Pure.
 */
export function sortSharedFlags(
  verb: string,
  [first = '', second]: readonly string[],
  flags: VerbFlags,
  environment: Readonly<Record<string, string | undefined>>,
): SortedFlags {
  const { user, passwordFile, tokenFile } = flags
  const hasUser = (user ?? environment.CASSIO_USER) !== undefined
  const withoutPassword = { ...flags, passwordFile: undefined }
  if (verb === 'import') {
    // The password is for the import's source if no user is named, or if that is a server.
    const isOfSource = !hasUser || /^(redis|cassandra)s?:/i.test(flags.from ?? first)
    return isOfSource
      ? { ofVerb: flags, ofLogin: withoutPassword }
      : { ofVerb: withoutPassword, ofLogin: flags }
  }
  if (verb === 'users' && !hasUser && passwordFile !== undefined && !('newPasswordFile' in flags)) {
    const ofVerb = { ...flags, newPasswordFile: passwordFile }
    return { ofVerb, ofLogin: withoutPassword }
  }
  if (verb !== 'token') return { ofVerb: flags, ofLogin: flags }
  const ofLogin = { ...flags, tokenFile: undefined }
  if (passwordFile === undefined) {
    return { ofVerb: flags, ofLogin: { ...ofLogin, user: undefined, subject: user } }
  }
  const namesToken = (second ?? tokenFile) !== undefined
  return { ofVerb: namesToken ? { ...flags, user: undefined } : flags, ofLogin }
}
