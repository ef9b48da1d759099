import type { Random } from '@cassiopeia/env'
import { ipBytes } from '@cassiopeia/protocol'
import type { Catalog } from '../catalog/catalog'
import { weightOf } from '../catalog/records'
import {
  type AnswerRecord,
  parseQuery,
  type Query,
  RecordType,
  type Reply,
  type ResourceRecord,
  ResultCode,
  SERVER_LABEL,
  soaRecord,
  srvData,
  writeAnswer,
  writeName,
} from './message'
import { datacenterLabelOf, type Meaning, meaningOf, type Names } from './names'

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

/** @returns undefined if the message gets no answer. */
export function answerDns(bytes: Buffer, zone: Zone, transport: 'udp' | 'tcp'): Buffer | undefined {
  const query = parseQuery(bytes)
  if (query === undefined) return undefined
  const reply = query.fault === undefined ? resolve(query, zone) : { code: query.fault }
  return writeAnswer(query, reply, transport)
}

function resolve(query: Query, zone: Zone): Reply {
  const { type } = query
  const labels = withinZone(query.labels, zone)
  if (labels === undefined) return { code: ResultCode.refused }
  if (type === RecordType.axfr || type === RecordType.ixfr) {
    return { code: ResultCode.notImplemented }
  }
  if (zone.catalog === undefined) return { code: ResultCode.serverFailure }
  const soa = () => soaRecord(query, zone.domain, zone.serial)
  const own = labels.length === 0 ? apexRecords(soa(), type, zone) : []
  if (own.length > 0) return { code: ResultCode.ok, records: own }
  const { isNegative, ...reply } = follow(labels, type, zone)
  return isNegative ? { ...reply, authority: soa() } : reply
}

/** @returns the labels before the domain; undefined for a name in another domain. */
function withinZone(labels: readonly string[], { domain }: Zone): readonly string[] | undefined {
  const depth = domain.split('.').length
  return labels.slice(-depth).join('.') === domain ? labels.slice(0, -depth) : undefined
}

function apexRecords(soa: ResourceRecord, type: number, zone: Zone): AnswerRecord[] {
  const server = `${SERVER_LABEL}.${zone.domain}`
  const ns = { type: RecordType.ns, data: writeName(server) }
  const all = [{ answer: soa }, { answer: ns, additional: addressesOf(server, zone) }]
  return all.filter(({ answer }) => isWanted(answer, type))
}

/** Follows CNAME records. The result code is that of the last name (RFC 6604). */
function follow(
  first: readonly string[],
  type: number,
  zone: Zone,
): Reply & { readonly isNegative?: true } {
  const aliases: AnswerRecord[] = []
  let labels: readonly string[] | undefined = first
  let name: string | undefined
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
    aliases.push({ answer: { name, type: RecordType.cname, data: writeName(target) } })
    if (type === RecordType.cname || type === RecordType.any) {
      return { code: ResultCode.ok, records: aliases }
    }
    name = target
    labels = withinZone(target.toLowerCase().split('.'), zone)
  }
  const isForAddress = type === RecordType.a || type === RecordType.aaaa
  const outside = isForAddress ? outsideRecords(name!, zone) : []
  const wanted = outside.filter((each) => isWanted(each, type)).map((answer) => ({ answer }))
  return { code: ResultCode.ok, records: [...aliases, ...wanted] }
}

/**
 * Yields the records of a type in random order, lazily, since not all may fit into the message.
 * @returns a host name for a CNAME, if one of the addresses is a host name.
 */
function* recordsOf(
  meaning: Meaning,
  name: string | undefined,
  type: number,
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
    const target = record ? `${record.data.toString('hex')}.addr.${zone.domain}` : address
    const identity = type === RecordType.srv ? `${target}:${port}` : target
    if (seen.has(identity)) continue
    seen.add(identity)
    if (type === RecordType.srv) {
      const additional = record ? [{ ...record, name: target }] : addressesOf(target, zone)
      yield { answer: { name, type, data: srvData(weightOf(instance), port, target) }, additional }
    } else if (record === undefined) hostName ??= address
    else if (isWanted(record, type)) yield { answer: record }
  }
  return hostName
}

/** A target's A and AAAA records. They bear `name` even if `name` is an alias (RFC 2782). */
function addressesOf(name: string, zone: Zone): ResourceRecord[] {
  const labels = withinZone(name.toLowerCase().split('.'), zone)
  if (labels === undefined) return outsideRecords(name, zone)
  return [RecordType.a, RecordType.aaaa].flatMap((type) =>
    [...(follow(labels, type, zone).records ?? [])]
      .filter(({ answer }) => answer.type === type)
      .map(({ answer }) => ({ ...answer, name })),
  )
}

function outsideRecords(name: string, zone: Zone): ResourceRecord[] {
  return zone.outside(name).flatMap((address) => addressRecord(address, name) ?? [])
}

/** @returns undefined if the address is a host name. */
function addressRecord(address: string, name: string | undefined): ResourceRecord | undefined {
  const bytes = ipBytes(address)
  const type = bytes?.length === 4 ? RecordType.a : RecordType.aaaa
  return bytes && { name, type, data: Buffer.from(bytes) }
}

function isWanted(record: ResourceRecord, type: number): boolean {
  return type === record.type || type === RecordType.any
}

function* chain<Item>(first: Iterable<Item>, second: Iterable<Item>): Generator<Item> {
  yield* first
  yield* second
}
