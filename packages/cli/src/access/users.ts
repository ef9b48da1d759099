import { type CassioError, invalid, USER_LIMIT_MAX, type UserLimits } from '@cassiopeia/protocol'
import { secretOf } from '../commands/secret'
import { renderLimits, renderRefusals, renderUsers, userToJson } from '../output/access'
import { renderValue } from '../output/value'
import type { VerbCall, VerbOutcome } from '../verbs/verb'
import { allowOptions, parseAction, reportChange } from './changes'

const LIMIT_OPTIONS = Object.freeze({
  connections: 'connections',
  'requests-per-second': 'requestsPerSecond',
})
const OPTIONS_OF: Readonly<Record<string, readonly string[]>> = Object.freeze({
  add: ['new-password-file', 'certificate', 'no-login', ...Object.keys(LIMIT_OPTIONS)],
  password: ['new-password-file', 'off', 'revoke-tokens'],
  limit: Object.keys(LIMIT_OPTIONS),
  certificate: ['off'],
})

export async function runUsers(call: VerbCall): Promise<VerbOutcome> {
  const { input, request } = call
  const action = parseAction(call)
  allowOptions(call, OPTIONS_OF[action ?? ''] ?? [])
  const name = input.operands[1]?.toString()
  if (action === undefined) return list(call)
  if (action === 'refusals') return listRefusals(call, name)
  if (name === undefined) throw invalid(`users ${action} needs the NAME of a user`)
  if (action === 'add') return add(call, name)
  if (action === 'password') return setPassword(call, name)
  if (action === 'limit') return setLimits(call, name)
  const { access } = await call.connect()
  if (action === 'enable') {
    return reportChange(call, `${name} is enabled`, await access.enableUser(name, request))
  }
  if (action === 'disable') {
    return reportChange(call, `${name} is disabled`, await access.disableUser(name, request))
  }
  if (action === 'remove') return remove(call, name)
  const isAccepted = !input.flag('off')
  const answer = await access.setCertificateLogin(name, isAccepted, request)
  return reportChange(
    call,
    `${name} ${isAccepted ? 'can' : 'cannot'} log in by certificate`,
    answer,
  )
}

async function list({ connect, request, print, style }: VerbCall): Promise<VerbOutcome> {
  const answer = await (await connect()).access.users(request)
  await print(renderUsers(answer.users, style), { ...answer, users: answer.users.map(userToJson) })
  return 'found'
}

async function listRefusals(call: VerbCall, name: string | undefined): Promise<VerbOutcome> {
  const all = await (await call.connect()).access.refusals(call.request)
  const refusals = all.filter(({ user }) => name === undefined || user === name)
  await call.print(renderRefusals(refusals, call.style), { refusals })
  return 'found'
}

async function add(call: VerbCall, name: string): Promise<VerbOutcome> {
  const byCertificate = call.input.flag('certificate')
  const isEnabled = !call.input.flag('no-login')
  const limits = readLimits(call)
  const password = (await readNewPassword(call)) ?? (byCertificate ? null : undefined)
  const { access } = await call.connect()
  const answer = await access
    .addUser(name, { ...call.request, password, isEnabled, byCertificate, limits })
    .catch((error) => adviseIfUnsure(error, call, name))
  if (answer.password !== undefined) call.note(`${name} was added. ${SHOWN_ONCE}`)
  await reportChange(call, answer.password ?? `${name} was added`, answer)
  call.note(`Give the user permissions, such as: cassio grant ${name} write PREFIX`)
  if (!isEnabled) call.note(`Give it members: cassio grant USER role ${name}`)
  return 'found'
}

const SHOWN_ONCE = 'The password is shown only this once:'

async function setPassword(call: VerbCall, name: string): Promise<VerbOutcome> {
  const isOff = call.input.flag('off')
  if (isOff && call.input.flag('new-password-file')) {
    throw invalid('--off and --new-password-file cannot be used together')
  }
  const revokeTokens = call.input.flag('revoke-tokens')
  const password = isOff ? null : await readNewPassword(call)
  const { access } = await call.connect()
  const answer = await access
    .setPassword(name, { ...call.request, password, revokeTokens })
    .catch((error) => adviseIfUnsure(error, call, name))
  const text = `${name} has ${isOff ? 'no' : 'a new'} password`
  if (answer.password !== undefined) call.note(`${text}. ${SHOWN_ONCE}`)
  await reportChange(call, answer.password ?? text, answer)
  call.note(
    revokeTokens
      ? `All tokens that ${name} has got so far are revoked, which also logs it out of the console.`
      : `The tokens of ${name} stay valid. To end them, type: cassio token revoke --user ${name}`,
  )
  return 'found'
}

async function setLimits(call: VerbCall, name: string): Promise<VerbOutcome> {
  const limits = readLimits(call)
  if (limits === undefined) {
    throw invalid('users limit needs --connections or --requests-per-second; 0 removes a limit')
  }
  const { access } = await call.connect()
  const answer = await access.setLimits(name, limits, call.request)
  return reportChange(call, `the limits of ${name} on each node: ${renderLimits(limits)}`, answer)
}

function readLimits({ input }: VerbCall): UserLimits | undefined {
  const given = Object.entries(LIMIT_OPTIONS).filter(([option]) => input.flag(option))
  if (given.length === 0) return undefined
  return Object.fromEntries(
    given.map(([option, name]) => [name, input.wholeNumber(option, 0, USER_LIMIT_MAX)]),
  )
}

/** Rethrows `error`. If the change may have been made, first says how to get a new password. */
function adviseIfUnsure(error: CassioError, { note }: VerbCall, name: string): never {
  if (error.applied === 'unknown') {
    note(`The change may have been made. For a new password, type: cassio users password ${name}`)
  }
  throw error
}

async function remove(call: VerbCall, name: string): Promise<VerbOutcome> {
  const { access } = await call.connect()
  // List the users first: a retried removal may report no change although it removed the user.
  const existed = (await access.users(call.request)).users.some((user) => user.name === name)
  const answer = await access.removeUser(name, call.request)
  if (existed || answer.changed > 0) return reportChange(call, `${name} was removed`, answer)
  await call.print(`nothing was changed: there is no user ${renderValue(name)}`, answer)
  return 'missing'
}

async function readNewPassword({ input, readFile }: VerbCall): Promise<string | undefined> {
  const path = input.text('new-password-file')
  if (path === undefined) return undefined
  const bytes = await readFile(path).catch((error: Error) => {
    throw invalid(`the password file cannot be read: ${error.message}`)
  })
  const password = secretOf(bytes, `the password file ${path}`)
  if (/[\r\n]/.test(password)) throw invalid(`the password file ${path} has more than one line`)
  return password
}
