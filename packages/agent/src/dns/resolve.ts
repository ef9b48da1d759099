import type { Random } from '@cassiopeia/env'
import { ipBytes } from '@cassiopeia/protocol'
import type { Answer } from 'dns-packet'
import type { Catalog } from '../catalog/catalog'
import { weightOf } from '../catalog/records'
import { type AnswerRecord, parseQuery, type Reply, ResultCode, writeAnswer } from './message'
import { datacenterLabelOf, type Meaning, meaningOf, type Names, SERVER_LABEL } from './names'

/**
 * Answers DNS messages from the catalog of services and hosts. Pure.
 *
 * The address of a service's instance may be a host name. Such an address becomes a CNAME record,
 * followed by the records of that host name. A name can have only one CNAME, and no other records
 * beside it. So, as in Consul, a CNAME is sent only if no instance has an IP address of the wanted
 * type. The CNAME then points to the host name of one random instance.
 */

export interface Zone extends Names {
  /** In lower case, without a dot at the end. */
  readonly domain: string
  /** Undefined until all services and hosts have been loaded. */
  readonly catalog: Catalog | undefined
  readonly serial: number
  readonly random: Pick<Random, 'unit'>
  /** Finds the datacenter that a label names, unless it is our own. Its catalog may be loading. */
  other?(label: string): Pick<Zone, 'datacenter' | 'catalog'> | undefined
  /** Returns the known IP addresses of a host name in another domain. */
  outside(name: string): readonly string[]
}

/** A longer chain of CNAME records is treated as a loop. */
const ALIASES_MAX = 4
/**
 * The SOA record's times, in seconds. Refresh, retry and expiry have Consul's values. `minimum` is
 * how long a negative answer may be cached. It is 0, so that a new service is found immediately.
 */
const SOA_TIMES = Object.freeze({ refresh: 3_600, retry: 600, expire: 86_400, minimum: 0 })
/** All instances of a service have the same priority. */
const SRV_PRIORITY = 1

/** @returns undefined if the message gets no answer. */
export function answerDns(bytes: Buffer, zone: Zone, transport: 'udp' | 'tcp'): Buffer | undefined {
  const query = parseQuery(bytes)
  if (query === undefined) return undefined
  const reply = query.fault === undefined ? resolve(query.question, zone) : { code: query.fault }
  return writeAnswer(query, reply, transport)
}

/** Records bear the name as it was asked, because some resolvers compare its case. */
function resolve({ name, type }: { name: string; type: string }, zone: Zone): Reply {
  const labels = withinZone(name, zone)
  if (labels === undefined) return { code: ResultCode.refused }
  if (type === 'AXFR' || type === 'IXFR') {
    return { code: ResultCode.notImplemented }
  }
  if (zone.catalog === undefined) return { code: ResultCode.serverFailure }
  const soa = soaRecord(name.slice(-zone.domain.length), zone)
  const own = labels.length === 0 ? apexRecords(soa, type, zone) : []
  if (own.length > 0) return { code: ResultCode.ok, records: own }
  const { isNegative, ...reply } = follow(name, type, zone)
  return isNegative ? { ...reply, authority: soa } : reply
}

function soaRecord(name: string, { domain, serial }: Zone): Answer {
  const servers = { mname: `${SERVER_LABEL}.${domain}`, rname: `hostmaster.${domain}` }
  return { name, type: 'SOA', data: { ...servers, serial, ...SOA_TIMES } }
}

/** @returns the labels before the domain, in lower case; undefined for a name in another domain. */
function withinZone(name: string, { domain }: Zone): readonly string[] | undefined {
  const labels = name.toLowerCase().split('.')
  const depth = domain.split('.').length
  return labels.slice(-depth).join('.') === domain ? labels.slice(0, -depth) : undefined
}

function apexRecords(soa: Answer, type: string, zone: Zone): AnswerRecord[] {
  const server = `${SERVER_LABEL}.${zone.domain}`
  const ns: Answer = { name: soa.name, type: 'NS', data: server }
  const all = [{ answer: soa }, { answer: ns, additional: addressesOf(server, zone) }]
  return all.filter(({ answer }) => isWanted(answer, type))
}

/** Follows CNAME records. The result code is that of the last name (RFC 6604). */
function follow(first: string, type: string, zone: Zone): Reply & { readonly isNegative?: true } {
  const aliases: AnswerRecord[] = []
  let name = first
  let labels = withinZone(name, zone)
  while (labels !== undefined) {
    const label = datacenterLabelOf(labels)
    const { datacenter, catalog } = (label !== undefined && zone.other?.(label)) || zone
    if (catalog === undefined) return { code: ResultCode.serverFailure }
    const meaning = meaningOf(labels, catalog, { datacenter, serverAddress: zone.serverAddress })
    if (!meaning) return { code: ResultCode.noSuchName, records: aliases, isNegative: true }
    const found = recordsOf(meaning, name, type, zone)
    const head = found.next()
    if (!head.done) return { code: ResultCode.ok, records: chain([...aliases, head.value], found) }
    const target = head.value
    if (target === undefined) return { code: ResultCode.ok, records: aliases, isNegative: true }
    if (aliases.length === ALIASES_MAX) return { code: ResultCode.serverFailure }
    aliases.push({ answer: { name, type: 'CNAME', data: target } })
    if (type === 'CNAME' || type === 'ANY') {
      return { code: ResultCode.ok, records: aliases }
    }
    name = target
    labels = withinZone(name, zone)
  }
  const isForAddress = type === 'A' || type === 'AAAA'
  const outside = isForAddress ? outsideRecords(name, zone) : []
  const wanted = outside.filter((each) => isWanted(each, type)).map((answer) => ({ answer }))
  return { code: ResultCode.ok, records: [...aliases, ...wanted] }
}

/**
 * Yields the records of a type in random order, lazily, since not all may fit into the message.
 * @returns a host name for a CNAME, if one of the addresses is a host name.
 */
function* recordsOf(
  meaning: Meaning,
  name: string,
  type: string,
  zone: Zone,
): Generator<AnswerRecord, string | undefined> {
  if ('address' in meaning) {
    const answer = addressRecord(meaning.address, name)
    if (answer === undefined) return meaning.address
    if (isWanted(answer, type)) yield { answer }
    return undefined
  }
  const { instances } = meaning
  const seen = new Set<string>()
  let hostName: string | undefined
  while (instances.length > 0) {
    const at = Math.floor(zone.random.unit() * instances.length)
    const instance = instances[at]!
    instances[at] = instances.at(-1)!
    instances.pop()
    const { address, port } = instance
    const record = addressRecord(address, name)
    const target = record
      ? `${Buffer.from(ipBytes(address)!).toString('hex')}.addr.${zone.domain}`
      : address
    const identity = type === 'SRV' ? `${target}:${port}` : target
    if (seen.has(identity)) continue
    seen.add(identity)
    if (type === 'SRV') {
      const additional = record ? [{ ...record, name: target }] : addressesOf(target, zone)
      const data = { priority: SRV_PRIORITY, weight: weightOf(instance), port, target }
      yield { answer: { name, type, data }, additional }
    } else if (record === undefined) hostName ??= address
    else if (isWanted(record, type)) yield { answer: record }
  }
  return hostName
}

/** A target's A and AAAA records. They bear `name` even if `name` is an alias (RFC 2782). */
function addressesOf(name: string, zone: Zone): Answer[] {
  if (withinZone(name, zone) === undefined) return outsideRecords(name, zone)
  return ['A', 'AAAA'].flatMap((type) =>
    [...(follow(name, type, zone).records ?? [])]
      .filter(({ answer }) => answer.type === type)
      .map(({ answer }) => ({ ...answer, name })),
  )
}

function outsideRecords(name: string, zone: Zone): Answer[] {
  return zone.outside(name).flatMap((address) => addressRecord(address, name) ?? [])
}

/** @returns undefined if the address is a host name. */
function addressRecord(address: string, name: string): Answer | undefined {
  const bytes = ipBytes(address)
  return bytes && { name, type: bytes.length === 4 ? 'A' : 'AAAA', data: address }
}

function isWanted(record: Answer, type: string): boolean {
  return type === record.type || type === 'ANY'
}

function* chain<Item>(first: Iterable<Item>, second: Iterable<Item>): Generator<Item> {
  yield* first
  yield* second
}
