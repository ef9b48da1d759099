import {
  CassioError,
  type ClusterMap,
  type ClusterMember,
  invalid,
  isObject,
  type MembersRequest,
  machineAddress,
  machinesOf,
  type NodeLoad,
} from '@cassiopeia/protocol'
import { datacentersOf } from './replications'

type Check = (value: unknown) => boolean

const isText: Check = (value) => typeof value === 'string'
const isNumber: Check = (value) => typeof value === 'number'

/** The type check for each field of a request. `planChange` checks the values later. */
const FIELD_CHECKS: Readonly<Record<keyof MembersRequest, Check>> = {
  add: arrayOf(isText),
  drain: arrayOf(isText),
  remove: arrayOf(isText),
  replace: arrayOf(recordOf({ old: isText, by: isText })),
  weights: arrayOf(recordOf({ node: isText, weight: isNumber })),
  replicationFactor: isNumber,
  factors: (value) =>
    isObject(value) && !Array.isArray(value) && Object.values(value).every(isNumber),
  home: arrayOf(isText),
  lost: arrayOf(isText),
  place: arrayOf(
    recordOf({
      node: isText,
      datacenter: isText,
      rack: (value) => value === undefined || isText(value),
    }),
  ),
  acceptLoss: (value) => typeof value === 'boolean',
  removeDeadAfterMs: (value) => value === null || isNumber(value),
}

/** Checks the types of a requested change. @throws CassioError CASSIO_INVALID. */
export function parseRequest(value: unknown): MembersRequest {
  if (!isObject(value)) throw invalidChange('it is not an object')
  for (const [name, part] of Object.entries(value)) {
    if (!Object.hasOwn(FIELD_CHECKS, name))
      throw invalidChange(`there is no field '${name.slice(0, 40)}'`)
    if (part !== undefined && !FIELD_CHECKS[name as keyof MembersRequest](part))
      throw invalidChange(`'${name}' has the wrong type`)
  }
  return value
}

/**
 * Whether a name in a list of nodes stands for a datacenter. A name such as 'dc1' may also be the
 * prefix of a node id. The name then means that node, unless the cluster or the request sets
 * replicas by datacenter.
 */
export function namesDatacenter(map: ClusterMap, requested: MembersRequest, name: string): boolean {
  if (!map.members.some(({ datacenter }) => datacenter === name)) return false
  if ((map.scheme ?? requested.factors ?? requested.home) !== undefined) return true
  return !map.members.some(({ id }) => id.startsWith(name.toLowerCase()))
}

/** @throws CassioError CASSIO_REFUSED if the datacenter is unknown; it lists the known ones. */
export function checkDatacenter(map: ClusterMap, name: string): void {
  const known = knownDatacenters(map)
  if (known.includes(name)) return
  throw refuse(
    `there is no datacenter '${name.slice(0, 80)}': its nodes join first, with --datacenter. ` +
      `Datacenters: ${known.join(', ')}`,
  )
}

/** Includes datacenters that `--recover` has left with a placement table but no members. */
export function knownDatacenters(map: ClusterMap): string[] {
  return datacentersOf([...map.members, ...(map.tables ?? [])])
}

function arrayOf(isItem: Check): Check {
  return (value) => Array.isArray(value) && value.every(isItem)
}

function recordOf(fields: Readonly<Record<string, Check>>): Check {
  return (value) =>
    isObject(value) && Object.entries(fields).every(([name, isField]) => isField(value[name]))
}

function invalidChange(what: string): CassioError {
  return invalid(`the requested change of members is invalid: ${what}`)
}

/** The facts about nodes that the planner needs besides the cluster map. */
export interface PlanFacts {
  /** Whether the node with this seat (member number) answers. */
  isLive(seat: number): boolean
  /** undefined if the node has not reported its load. */
  load(id: string): Pick<NodeLoad, 'cellBytes' | 'diskBytes' | 'freeBytes'> | undefined
  /** The rate at which a node may receive data. */
  readonly bytesPerSecondMax: number
  /** The rate at which a node may receive data from other datacenters. */
  readonly remoteBytesPerSecondMax?: number
  /** With less free space than this, a node refuses writes. */
  readonly diskReserveBytes?: number
  /** The sizes of the keyspaces by their ids. Without them, all count as equally large. */
  readonly keyspaceBytes?: ReadonlyMap<number, number> | undefined
  /** The usual round trip from one datacenter to another; undefined if it was not measured. */
  roundTripMs?(from: string, to: string): number | undefined
  /** The time since a heartbeat came from a datacenter; undefined if no node remembers one. */
  silentMs?(datacenter: string): number | undefined
}

const LISTED_MAX = 20

export function refuse(message: string): CassioError {
  return new CassioError('CASSIO_REFUSED', message)
}

/** The refusal to give up a datacenter that has running nodes. */
export function stillAnswers(datacenter: string, addresses: string): CassioError {
  return refuse(
    `${datacenter} still answers, at ${addresses}: stop all its nodes first, ` +
      `or remove it without loss by --drain ${datacenter} --rf ${datacenter}=0`,
  )
}

/** Lists the machines of these members. */
export function listOf(members: readonly ClusterMember[], withIds = false): string {
  const firsts = [...machinesOf(members).values()].map((lanes) => lanes[0]!)
  const names = firsts
    .slice(0, LISTED_MAX)
    .map((first) => `${withIds ? `${first.id} at ` : ''}${machineAddress(first)}`)
  const more = firsts.length - names.length
  return `${names.join(', ')}${more > 0 ? ` and ${more} more` : ''}`
}
