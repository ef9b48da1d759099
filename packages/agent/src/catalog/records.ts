import { CassioError, ipBytes, isObject, KEY_KINDS } from '@cassiopeia/protocol'

/**
 * The records of services and hosts, and their keys. Pure.
 *
 * The fields of a record end up in the configuration files of other programs, and any client that
 * may write these keys can store anything in them. So a record is validated both when it is written
 * and when it is read. No valid name, address, tag or value contains a line break or another
 * control character. Names and addresses also contain no character that has a meaning in a
 * configuration file.
 */

export const SERVICES_PREFIX: string = KEY_KINDS.service.prefix
export const HOSTS_PREFIX: string = KEY_KINDS.host.prefix

export const STATUSES = ['passing', 'warning', 'critical', 'draining', 'maintenance'] as const
export type Status = (typeof STATUSES)[number]

/** One instance of a service: the value of `services/NAME/HOST/ID`. */
export interface Service {
  readonly id: string
  readonly name: string
  readonly host: string
  /** An IPv4 address, an IPv6 address without brackets, or a host name. */
  readonly address: string
  /** 0 if the service has no port. */
  readonly port: number
  readonly tags: readonly string[]
  readonly meta: Readonly<Record<string, string>>
  readonly status: Status
  /** Why the status is 'maintenance'. */
  readonly reason?: string
  /** The instance's share of the requests, for each healthy status. Default: 1. */
  readonly weights?: { readonly passing: number; readonly warning: number }
  /** Further addresses by name, such as `wan`. */
  readonly taggedAddresses?: Readonly<Record<string, { address: string; port: number }>>
}

/** The value of `hosts/HOST`. */
export interface Host {
  readonly name: string
  readonly address: string
  readonly labels: Readonly<Record<string, string>>
}

/** Consul's limits for the entries and texts of metadata. They keep a record below 80 KB. */
const ITEMS_MAX = 64
const TEXT_CHARACTERS_MAX = 512

/** A service is looked up as NAME.service.consul, so its name consists of DNS labels. */
const LABEL = '[A-Za-z0-9](?:[A-Za-z0-9_-]{0,61}[A-Za-z0-9])?'
const SERVICE_NAME = new RegExp(`^(?=.{1,128}$)${LABEL}(?:\\.${LABEL})*$`)
const HOST_NAME = /^(?=.{1,128}$)[A-Za-z0-9][\w-]{0,62}(?:\.[A-Za-z0-9][\w-]{0,62})*$/
const ID = /^[A-Za-z0-9][\w.:-]{0,127}$/
const FIELD_NAME = /^[A-Za-z0-9][\w.-]{0,127}$/
/** Control characters, line and paragraph separators, and halves of surrogate pairs. */
const NOT_TEXT = /[\p{Cc}\p{Zl}\p{Zp}\p{Cs}]/u

const HOST_RULE = 'at most 128 letters, digits, - and _, with dots between them'

/** An instance with the status 'warning' still gets requests. */
export function isHealthy({ status }: Pick<Service, 'status'>): boolean {
  return status === 'passing' || status === 'warning'
}

export function weightOf({ status, weights }: Pick<Service, 'status' | 'weights'>): number {
  return weights?.[status === 'warning' ? 'warning' : 'passing'] ?? 1
}

export function serviceKey({ name, host, id }: Pick<Service, 'name' | 'host' | 'id'>): string {
  return `${SERVICES_PREFIX}${name}/${host}/${id}`
}

/** @returns the service name in a key, in lower case; undefined if it is no service's key. */
export function serviceNameIn(key: string): string | undefined {
  return key.startsWith(SERVICES_PREFIX) ? key.split('/')[1]!.toLowerCase() : undefined
}

export function hostKey(name: string): string {
  return HOSTS_PREFIX + name
}

export function isServiceName(name: unknown): name is string {
  return matches(SERVICE_NAME, name)
}

export function isHostName(name: unknown): name is string {
  return matches(HOST_NAME, name)
}

function isAddress(address: unknown): boolean {
  if (typeof address !== 'string') return false
  // A name that ends in a number is a mistyped IPv4 address.
  return ipBytes(address) !== undefined || (isHostName(address) && !/(^|\.)\d+$/.test(address))
}

/** @returns what is wrong with a service's record: nothing if it is valid. */
export function serviceProblems(value: unknown): string[] {
  if (!isObject(value)) return ['the record must be an object']
  const { id, name, host, address, port, tags, meta, status, reason } = value
  const nameRule =
    'at most 63 letters, digits, - and _, with a letter or digit at each end, ' +
    'or several such parts with dots between them'
  return [
    ...demand(isServiceName(name), 'name', nameRule, name),
    ...demand(matches(ID, id), 'id', 'at most 128 letters, digits and . : - _', id),
    ...demand(isHostName(host), 'host', HOST_RULE, host),
    ...demand(isAddress(address), 'address', 'an IP address or a host name', address),
    ...demand(isUint16(port), 'port', 'a whole number from 0 to 65535', port),
    ...tagProblems(tags),
    ...fieldProblems('meta', meta),
    ...demand(STATUSES.includes(status as Status), 'status', STATUSES.join(' or '), status),
    ...(reason === undefined ? [] : textProblems('reason', reason)),
    ...weightProblems(value.weights),
    ...taggedAddressProblems(value.taggedAddresses),
  ]
}

/** @returns what is wrong with a host's record: nothing if it is valid. */
export function hostProblems(value: unknown): string[] {
  if (!isObject(value)) return ['the record must be an object']
  const { name, address, labels } = value
  return [
    ...demand(isHostName(name), 'host', HOST_RULE, name),
    ...demand(isAddress(address), 'address', 'an IP address or a host name', address),
    ...fieldProblems('labels', labels),
  ]
}

/**
 * Parses a stored record. Fields that this release does not know are left out.
 * @returns the service, or a text that says why it is not valid.
 */
export function parseService(key: string, value: unknown): Service | string {
  const record = isObject(value) ? { tags: [], meta: {}, ...value } : value
  const problems = serviceProblems(record)
  if (problems.length > 0) return problems.join('; ')
  const { id, name, host, address, port, tags, meta, status, reason } = record as Service
  // Without this check, a user who may write one service's keys could add instances to any service.
  if (key !== serviceKey({ name, host, id })) return 'name, host and id do not match the key'
  const rest = { ...(reason && { reason }), ...optionalFields(record as Service) }
  return { id, name, host, address, port, tags, meta, status, ...rest }
}

/** Copies `weights` and `taggedAddresses` if they are set, without any unknown subfields. */
export function optionalFields({
  weights,
  taggedAddresses: tagged,
}: Pick<Service, 'weights' | 'taggedAddresses'>): Pick<Service, 'weights' | 'taggedAddresses'> {
  const addresses = Object.entries(tagged ?? {}).map(([tag, { address, port }]) => [
    tag,
    { address, port },
  ])
  return {
    ...(weights && { weights: { passing: weights.passing, warning: weights.warning } }),
    ...(tagged && { taggedAddresses: Object.fromEntries(addresses) }),
  }
}

/** @returns the host, or a text that says why it is not valid. */
export function parseHost(key: string, value: unknown): Host | string {
  const record = isObject(value) ? { labels: {}, ...value } : value
  const problems = hostProblems(record)
  if (problems.length > 0) return problems.join('; ')
  const { name, address, labels } = record as Host
  return key === hostKey(name) ? { name, address, labels } : 'the name does not match the key'
}

/** @throws CassioError CASSIO_INVALID with all problems, if there are any. */
export function refuseProblems(problems: readonly string[]): void {
  if (problems.length > 0) throw new CassioError('CASSIO_INVALID', problems.join('; '))
}

/** Quotes a wrong value for a message, on one line and shortened. */
export function quoted(value: unknown): string {
  if (typeof value === 'object' && value !== null) return Array.isArray(value) ? 'a list' : 'a map'
  if (typeof value !== 'string') return String(value)
  const json = JSON.stringify(value.length > 60 ? `${value.slice(0, 60)}...` : value)
  return json.replace(new RegExp(NOT_TEXT, 'gu'), '?')
}

function isUint16(value: unknown): boolean {
  return Number.isInteger(value) && (value as number) >= 0 && (value as number) <= 65_535
}

function weightProblems(weights: unknown): string[] {
  if (weights === undefined) return []
  const { passing, warning } = isObject(weights) ? weights : ({} as Record<string, unknown>)
  if (isUint16(passing) && passing !== 0 && isUint16(warning)) return []
  return ['weights must have passing from 1 to 65535, and warning from 0 to 65535']
}

function taggedAddressProblems(tagged: unknown): string[] {
  if (tagged === undefined) return []
  const isValid = ([tag, each]: [string, unknown]) =>
    FIELD_NAME.test(tag) && isObject(each) && isAddress(each.address) && isUint16(each.port)
  const entries = isObject(tagged) ? Object.entries(tagged) : undefined
  if (entries !== undefined && entries.length <= ITEMS_MAX && entries.every(isValid)) return []
  return [`tagged addresses must be a map of at most ${ITEMS_MAX} names to an address and a port`]
}

function tagProblems(tags: unknown): string[] {
  if (!Array.isArray(tags) || tags.length > ITEMS_MAX) {
    return [`tags must be a list of at most ${ITEMS_MAX} texts`]
  }
  return [...tags].flatMap((tag) => (tag === '' ? ['a tag is empty'] : textProblems('a tag', tag)))
}

function fieldProblems(what: string, fields: unknown): string[] {
  if (!isObject(fields) || Object.keys(fields).length > ITEMS_MAX) {
    return [`${what} must be a map of at most ${ITEMS_MAX} names to texts`]
  }
  return Object.entries(fields).flatMap(([name, text]) =>
    FIELD_NAME.test(name)
      ? textProblems(`${what}.${name}`, text)
      : demand(false, `a name in ${what}`, 'at most 128 letters, digits and . - _', name),
  )
}

function textProblems(what: string, text: unknown): string[] {
  const isText =
    typeof text === 'string' && text.length <= TEXT_CHARACTERS_MAX && !NOT_TEXT.test(text)
  const rule = `text of at most ${TEXT_CHARACTERS_MAX} characters, without control characters`
  return demand(isText, what, rule, text)
}

function demand(isMet: boolean, what: string, rule: string, value: unknown): string[] {
  if (isMet) return []
  return [
    value === undefined ? `${what} is missing` : `${what} must be ${rule}, not ${quoted(value)}`,
  ]
}

function matches(pattern: RegExp, text: unknown): boolean {
  return typeof text === 'string' && pattern.test(text)
}
