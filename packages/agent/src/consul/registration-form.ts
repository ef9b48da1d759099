import { formatAddress, isObject, parseAddress } from '@cassiopeia/protocol'
import { quoted, refuseProblems, serviceProblems } from '../catalog/records'
import {
  CHECK_DEFAULTS,
  type Check,
  type CheckTarget,
  type HttpTarget,
  parseTarget,
} from '../checks/check'
import {
  CHECKS_MAX,
  checkId,
  type Definition,
  type HostIdentity,
  Mistakes,
  parseFailures,
} from '../services/definition'
import { durationText, type Fields, fieldsOf, isBlank, strayFields, textOf } from './fields'

/**
 * Parses the request bodies that register services and checks. Pure.
 *
 * A check that runs a command is always refused: every client of the agent can send these requests,
 * and the command would run as the agent's user.
 */

export interface FormTerms extends HostIdentity {
  readonly redirects: NonNullable<HttpTarget['redirects']>
  /** True if the body was saved on disk. Parsing is then lenient: older releases allowed more. */
  readonly isSaved?: boolean
  /** Called for each ignored field. Programs written for earlier releases send such fields. */
  readonly onIgnored?: (reason: string) => void
}

/** A check that was registered in a request of its own, not as part of a service. */
export interface CheckRegistration {
  readonly check: Check
  /** Undefined for a check of the host. */
  readonly serviceId: string | undefined
}

/** Consul's defaults. */
const TIMEOUT_MS = 10_000
const FAILURES = 1
/** The limit for the id, the name and the notes of a check, and for the name of a gRPC service. */
const TEXT_CHARACTERS_MAX = 1_024

const COMMAND_FIELDS = ['args', 'scriptargs', 'script', 'shell', 'dockercontainerid']
const SERVICE_FIELDS =
  'ID Name Address Port Tags Meta Weights TaggedAddresses EnableTagOverride Check Checks'
const SERVICE_FIELDS_UNOFFERED = 'Kind Proxy Connect SocketPath Ports'
const CHECK_FIELDS =
  'CheckID Name Notes Status HTTP TCP TTL GRPC GRPCUseTLS Interval Timeout Method Header Body ' +
  'DisableRedirects TLSSkipVerify TLSServerName SuccessBeforePassing FailuresBeforeWarning ' +
  `FailuresBeforeCritical DeregisterCriticalServiceAfter ${COMMAND_FIELDS.join(' ')}`
const CHECK_FIELDS_UNOFFERED = 'UDP H2PING TCPUseTLS AliasService AliasNode OSService'

/**
 * Parses the body of `PUT /v1/agent/service/register`.
 * @throws CassioError CASSIO_INVALID with all mistakes; HttpError 501.
 */
export function parseRegistration(body: unknown, terms: FormTerms): Definition {
  const fields = fieldsOf(body, 'the body')
  const { name, id = name, address = terms.address, port = 0, tags = [], meta = {} } = fields
  const problemsOf = (record: object) =>
    serviceProblems({ ...record, host: terms.host, status: 'passing' })
  if (!terms.isSaved)
    reportIgnored(terms, strayFields(fields, SERVICE_FIELDS, SERVICE_FIELDS_UNOFFERED))
  const plain = { id, name, address, port, tags, meta }
  const ifValid = (more: object) =>
    reportIgnored(terms, problemsOf({ ...plain, ...more })) ? undefined : more
  // A request with invalid weights is refused: ignoring them would skew the load balancing.
  const weights = terms.isSaved ? ifValid(weightsOf(fields)) : weightsOf(fields)
  const record = { ...plain, ...weights, ...ifValid(taggedAddressesOf(fields)) }
  const mistakes = new Mistakes()
  mistakes.all.push(...problemsOf(record))
  const given = checksOf(fields)
  if (given.length > CHECKS_MAX) mistakes.all.push(`a service has at most ${CHECKS_MAX} checks`)
  const checks = given
    .slice(0, CHECKS_MAX)
    .map((each, i) => parseCheck(each, checkId(textOf(id), i, given.length), terms, mistakes))
  refuseProblems(mistakes.all)
  const allowsTagOverride = fields.enabletagoverride === true || undefined
  return { ...record, checks, allowsTagOverride } as Definition
}

/**
 * Parses the body of `PUT /v1/agent/check/register`.
 * @throws as `parseRegistration`.
 */
export function parseCheckRegistration(body: unknown, terms: FormTerms): CheckRegistration {
  const { serviceid, id, ...fields } = fieldsOf(body, 'the body')
  const mistakes = new Mistakes()
  if (fields.name === undefined) mistakes.all.push('Name is missing')
  const check = parseCheck(fields, textOf(id ?? fields.name), terms, mistakes)
  refuseProblems(mistakes.all)
  return { check, serviceId: serviceid === undefined ? undefined : textOf(serviceid) }
}

/** Returns a valid body of `parseRegistration` without some checks. The others keep their ids. */
export function withoutChecks(body: unknown, { checks }: Definition, ids: readonly string[]) {
  const fields = fieldsOf(body, 'the body')
  const all = checksOf(fields).map((each, i) => ({ ...each, checkid: checks[i]!.id }))
  return {
    ...fields,
    check: undefined,
    checks: all.filter(({ checkid }) => !ids.includes(checkid)),
  }
}

/** Returns a valid body of `parseRegistration` with the checks of another. */
export function withChecksOf(body: unknown, other: unknown) {
  const checks = checksOf(fieldsOf(other, 'the body'))
  return { ...fieldsOf(body, 'the body'), check: undefined, checks }
}

function checksOf({ check, checks }: Fields): Fields[] {
  return [check ?? [], checks ?? []]
    .flat()
    .map((each) => fieldsOf(each, 'a check'))
    .filter((each) => Object.keys(each).length > 0)
}

/** Reports each reason to `onIgnored`. @returns whether there was any. */
function reportIgnored({ onIgnored }: FormTerms, reasons: readonly string[]): boolean {
  for (const reason of reasons) onIgnored?.(reason)
  return reasons.length > 0
}

function weightsOf({ weights }: Fields): object {
  if (weights === undefined || isBlank(weights)) return {}
  const { passing, warning = 0 } = innerFieldsOf(weights)
  return { weights: { passing, warning } }
}

function taggedAddressesOf({ taggedaddresses: tagged }: Fields): object {
  if (tagged === undefined) return {}
  const addresses = Object.entries(tagged as object).map(([tag, each]) => {
    const { address, port = 0 } = innerFieldsOf(each)
    return [tag, { address, port }]
  })
  return { taggedAddresses: Object.fromEntries(addresses) }
}

function innerFieldsOf(value: unknown): Fields {
  return isObject(value) ? fieldsOf(value, '') : {}
}

/** Parses one check. The result is valid only if nothing was added to `mistakes`. */
function parseCheck(fields: Fields, id: string, terms: FormTerms, mistakes: Mistakes) {
  if (!terms.isSaved)
    reportIgnored(terms, strayFields(fields, CHECK_FIELDS, CHECK_FIELDS_UNOFFERED))
  // A mistake that is collected here only drops its field; it does not fail the request.
  const harmless = new Mistakes()
  const target = mistakes.read('Check', fields, () => parseCheckTarget(fields, terms))!
  const duration = (name: string, minMs?: number) =>
    mistakes.duration(name, durationText(fields[name.toLowerCase()]), minMs)
  const count = (name: string, among: Mistakes) =>
    among.read(name, fields[name.toLowerCase()], parseFailures)
  const status = harmless.read('Status', fields.status, parseStatus)
  const idMistakes = terms.isSaved ? harmless : mistakes
  const check: Check = {
    id: idMistakes.read('CheckID', fields.checkid ?? id, parseText) ?? id,
    name: harmless.read('Name', fields.name, parseText),
    notes: harmless.read('Notes', fields.notes, parseText),
    target,
    everyMs: duration('Interval') ?? CHECK_DEFAULTS.everyMs,
    timeoutMs: duration('Timeout', 1) ?? TIMEOUT_MS,
    failures: count('FailuresBeforeCritical', mistakes) ?? FAILURES,
    removeAfterMs: duration('DeregisterCriticalServiceAfter'),
    // The thresholds below do not apply to a ttl check. As in Consul, each report sets its status.
    ...(fields.ttl !== undefined
      ? { initial: status }
      : {
          assumed: status,
          failuresToWarn: count('FailuresBeforeWarning', harmless),
          successes: count('SuccessBeforePassing', harmless),
        }),
  }
  reportIgnored(terms, harmless.all)
  return check
}

function parseCheckTarget(fields: Fields, { redirects }: FormTerms): CheckTarget {
  if (COMMAND_FIELDS.some((name) => name in fields)) {
    throw new Error("a request cannot register a command; put it into the agent's settings")
  }
  const { http, tcp, ttl, grpc, method, header, body, tlsservername: serverName } = fields
  if ([http, tcp, ttl, grpc].filter((each) => each !== undefined).length !== 1) {
    throw new Error('expected exactly one of HTTP, TCP, GRPC and TTL')
  }
  if (tcp !== undefined) return { type: 'tcp', address: parseAddress(onThisHost(tcp)) }
  if (ttl !== undefined) return parseTarget(`ttl:${durationText(ttl) ?? '0s'}`)
  const tls = {
    skipsVerification: fields.tlsskipverify === true,
    serverName: serverName === undefined ? undefined : textOf(serverName),
  }
  if (grpc !== undefined) {
    const [address = '', service = ''] = onThisHost(parseText(grpc)).split(/\/(.*)/s)
    const url = `${fields.grpcusetls ? 'https' : 'http'}://${formatAddress(parseAddress(address))}`
    if (URL.canParse(url)) return { type: 'grpc', url, service, ...tls }
    throw new Error(`GRPC must be HOST:PORT or HOST:PORT/SERVICE, not ${quoted(grpc)}`)
  }
  if (!/^https?:\/\//i.test(textOf(http)) || !URL.canParse(textOf(http))) {
    throw new Error(`HTTP must be a URL, not ${quoted(http)}`)
  }
  const headers = Object.entries(isObject(header) ? header : {}).map(
    ([name, values]) => [name, [values].flat().map(String)] as const,
  )
  return {
    type: 'http',
    url: textOf(http),
    method: method === undefined ? undefined : textOf(method),
    headers: Object.fromEntries(headers),
    body: body === undefined ? undefined : textOf(body),
    redirects: fields.disableredirects === true ? undefined : redirects,
    ...tls,
  }
}

/** Adds `localhost` to an address without a host, such as :8080. Go reads it the same way. */
function onThisHost(address: unknown): string {
  return textOf(address).replace(/^:(?=\d)/, 'localhost:')
}

function parseStatus(status: unknown): Check['initial'] {
  if (status === 'passing' || status === 'warning' || status === 'critical') return status
  throw new RangeError(`expected passing, warning or critical, not ${quoted(status)}`)
}

function parseText(value: unknown): string {
  if (textOf(value).length <= TEXT_CHARACTERS_MAX) return textOf(value)
  throw new RangeError(`expected at most ${TEXT_CHARACTERS_MAX} characters`)
}
