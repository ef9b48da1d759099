import { inspectToken, narrowToken, type TokenLimits } from '@cassiopeia/client'
import { formatDuration, invalid, isTokenId, ROOT_USER } from '@cassiopeia/protocol'
import { secretOf } from '../commands/secret'
import { renderToken, tokenToJson } from '../output/access'
import type { VerbCall, VerbOutcome } from '../verbs/verb'
import { allowOptions, parseAction, reportChange } from './changes'

const LIFE_MS_DEFAULT = 30 * 86_400_000
const LIFE_MS_MIN = 1_000
/** `narrow` warns if this machine's clock is more than this behind the token issuer's clock. */
const CLOCK_SLACK_MS = 5_000
/** The options that restrict a token. */
const LIMITS = Object.freeze(['expires', 'read-only', 'prefix', 'keyspace', 'from', 'certificate'])

export function runTokenVerb(call: VerbCall): Promise<VerbOutcome> {
  const action = parseAction(call)
  if (action === undefined) return issue(call)
  if (action === 'revoke') return revoke(call)
  return action === 'narrow' ? narrow(call) : show(call)
}

async function issue(call: VerbCall): Promise<VerbOutcome> {
  const { input, request } = call
  allowOptions(call, ['user', ...LIMITS])
  const ttlMs = input.durationMs('expires', LIFE_MS_MIN) ?? LIFE_MS_DEFAULT
  const { access } = await call.connect()
  const user = input.text('user') ?? (await access.whoami(request)).user
  if (user === ROOT_USER) {
    throw invalid(
      'a node issues tokens only to users: give --user NAME',
      'The command `cassio token`, without --user, makes a token for HTTP from the secret.',
    )
  }
  const { token } = await access.issueToken({ ...request, user, ttlMs })
  return printToken(call, narrowToken(token, limitsOf(call)))
}

async function narrow(call: VerbCall): Promise<VerbOutcome> {
  const { input, note } = call
  allowOptions(call, ['token-file', ...LIMITS])
  if (!LIMITS.some((name) => input.flag(name))) {
    throw invalid(`token narrow needs a limit: ${LIMITS.map((name) => `--${name}`).join(', ')}`)
  }
  const lifeMs = input.durationMs('expires', LIFE_MS_MIN)
  const given = await readGivenToken(call)
  const before = inspectToken(given)
  const nowMs = Date.now()
  const expiresAtMs = lifeMs === undefined ? undefined : nowMs + lifeMs
  if (expiresAtMs !== undefined && nowMs < before.issuedMs - CLOCK_SLACK_MS) {
    const warning =
      `this machine's clock is at least ${formatDuration(before.issuedMs - nowMs)} behind the ` +
      "node's that issued the token, so the new token expires too early; correct the clock"
    note(`warning: ${warning}`, { warning })
  }
  if (before.expiresAtMs < (expiresAtMs ?? nowMs)) {
    note(
      `note: the given token ends at ${new Date(before.expiresAtMs).toISOString()}; so does this`,
    )
  }
  return printToken(call, narrowToken(given, { ...limitsOf(call), expiresAtMs }))
}

async function show(call: VerbCall): Promise<VerbOutcome> {
  allowOptions(call, ['token-file'])
  const info = inspectToken(await readGivenToken(call))
  await call.print(renderToken(info, Date.now()), tokenToJson(info))
  return 'found'
}

async function revoke(call: VerbCall): Promise<VerbOutcome> {
  const { input, request } = call
  allowOptions(call, ['user', 'token-file'])
  const user = input.text('user')
  if (user !== undefined) {
    if (input.operands.length > 1 || input.flag('token-file')) {
      throw invalid('token revoke takes either one token, or --user NAME for all of a user')
    }
    const answer = await (await call.connect()).access.revokeTokens(user, request)
    return reportChange(call, `all tokens that ${user} has got so far are revoked`, answer)
  }
  const given = await readGivenToken(call)
  const id = isTokenId(given) ? given : inspectToken(given).id
  const answer = await (await call.connect()).access.revokeToken(id, request)
  return reportChange(call, `the token ${id} is revoked`, answer)
}

function limitsOf({ input }: VerbCall): TokenLimits {
  const prefix = input.data('prefix')
  // An empty prefix, as from an unset variable in a script, must not silently allow all keys.
  if (prefix?.length === 0) throw invalid('--prefix is empty; leave it out to allow all keys')
  return {
    readOnly: input.flag('read-only'),
    prefix,
    keyspace: input.text('keyspace'),
    from: input.text('from'),
    // Accept openssl's output, "sha256 Fingerprint=AB:CD:…", by dropping its label.
    certificate: input.text('certificate')?.replace(/^.*=/, ''),
  }
}

async function printToken({ print }: VerbCall, token: string): Promise<VerbOutcome> {
  await print(token, { token, ...tokenToJson(inspectToken(token)) })
  return 'found'
}

async function readGivenToken({ input, readFile, ask }: VerbCall): Promise<string> {
  const operand = input.operands[1]?.toString()
  const path = input.text('token-file')
  if (operand !== undefined && path !== undefined) {
    throw invalid('give either a TOKEN or --token-file')
  }
  if (operand !== undefined && operand !== '-') return operand
  if (path === undefined && ask !== undefined) return (await ask('Token: ')).trim()
  const bytes = await readFile(path ?? '-').catch((error: Error) => {
    throw invalid(`the token cannot be read: ${error.message}`)
  })
  return secretOf(bytes, path === undefined ? 'standard input' : `the token file ${path}`).trim()
}
