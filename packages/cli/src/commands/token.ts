import { makeToken, parseDuration } from '@cassiopeia/protocol'
import { ExitCode } from '../process/exit-codes'
import { type Io, say, write } from '../process/io'
import type { Verb } from '../verbs/verb'
import { findConnection } from './connect'
import { configError } from './secret'
import { runVerbCommand, type VerbFlags } from './verb'

export interface TokenFlags extends VerbFlags {
  readonly readOnly?: boolean
  readonly expires?: string
  readonly json?: boolean
}

/** A token lasts at most ten years. A program that needs longer can use the secret itself. */
const EXPIRES_MS_MAX = 3_650 * 86_400_000

/** The options that restrict a user's token. A token made from the secret cannot have them. */
const USER_TOKEN_LIMITS = Object.freeze(['prefix', 'from', 'certificate'])

/** `cassio token`. With no action and no user, it prints an HTTP token made from the secret. */
export function runToken(
  verb: Verb,
  words: readonly string[],
  flags: TokenFlags,
  given: readonly string[],
  io: Io,
): Promise<number> {
  const { CASSIO_USER, CASSIO_TOKEN, CASSIO_TOKEN_FILE } = io.environment
  const isSecretTyped = given.some((arg) => arg.startsWith('--secret-file'))
  const fromVariables = isSecretTyped ? [] : [CASSIO_USER, CASSIO_TOKEN, CASSIO_TOKEN_FILE]
  const logins = [flags.user, flags.tokenFile, flags.tlsCert, ...fromVariables]
  const hasUser = logins.some((each) => each !== undefined)
  if (words.length === 0 && !hasUser) return printHttpToken(flags, io)
  return runVerbCommand(verb, words, flags, given, io)
}

/** Prints a token for HTTP. It is computed from the secret, without asking a node. */
async function printHttpToken(flags: TokenFlags, io: Io): Promise<number> {
  const limit = USER_TOKEN_LIMITS.find((name) => name in flags)
  if (limit !== undefined) throw configError(`--${limit} needs a user's token: add --user NAME`)
  const { secret } = await findConnection(flags, io.environment)
  if (secret === undefined) {
    const advice =
      'A cluster without a secret needs no tokens. Otherwise give the secret with --secret-file or CASSIO_SECRET.'
    throw configError('a token is made from the secret, and no secret was given', advice)
  }
  const rights = flags.readOnly ? 'read' : 'write'
  const expiresAtMs = Date.now() + parseExpiry(flags.expires ?? '30d')
  const token = makeToken(secret, rights, expiresAtMs)
  const expires = new Date(expiresAtMs).toISOString()
  const text = flags.json ? JSON.stringify({ token, rights, expires }) : token
  await write(io, `${text}\n`)
  const access = flags.readOnly ? 'read' : 'read and change'
  say(
    io,
    `warning: this token can ${access} all keys and files over HTTP until ${expires}, and only a ` +
      'new secret revokes it.\nFor a program, add a user with the grants that it needs, and ' +
      'type: cassio token --user NAME',
  )
  return ExitCode.ok
}

function parseExpiry(text: string): number {
  let ms: number
  try {
    ms = parseDuration(text, 1_000)
  } catch (error) {
    throw configError(`--expires: ${(error as Error).message}`)
  }
  if (ms <= EXPIRES_MS_MAX) return ms
  throw configError('--expires can be at most 3650d')
}
