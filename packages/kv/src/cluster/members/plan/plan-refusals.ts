import {
  type ClusterMap,
  formatDuration,
  type MembersRequest,
  ROW_HOLDERS_MAX,
} from '@cassiopeia/protocol'
import { describeLosses, type Losses } from './losses'
import type { PlanFacts } from './plan-input'
import { listOf, namesDatacenter, refuse } from './plan-input'
import {
  datacentersOf,
  factorIn,
  machinesIn,
  type Replication,
  replicationsOf,
  type Sharing,
  type Site,
  sharingIn,
  sitesOf,
} from './replications'

/**
 * Refuses a `goal` (the members and replication factors after a change) that has too few nodes.
 *
 * @param earlier The placements before this change, the newest first. A cluster that already has
 * too few nodes may still change, if `goal` is no worse than one of these placements. But it may
 * not begin to use lanes. The lanes of a machine count as one node.
 * @throws CassioError CASSIO_REFUSED when a keyspace would have fewer nodes than replicas.
 */
export function refuseTooFew(goal: Sharing, earlier: readonly Sharing[]): void {
  for (const keyspace of replicationsOf(goal)) {
    refuseTooMany(keyspace, earlier[0]!)
    for (const site of sitesOf(goal)) {
      const factor = factorIn(keyspace, site)
      const left = machinesIn(goal.members, site).length
      // A cluster may have been founded with fewer nodes than replicas.
      const isNoWorse = (target: Sharing) =>
        left >= machinesIn(target.members, target.scheme && site).length &&
        (!usesLanes(goal, site) || usesLanes(target, target.scheme && site)) &&
        replicationsOf(target).some((each) => factor <= factorIn(each, site))
      if (left >= factor || (left > 0 && earlier.some(isNoWorse))) continue
      const hasFactor = replicationsOf(earlier[0]!).some(
        (each) => each.id === keyspace.id && factor <= factorIn(each, site),
      )
      const note = usesLanes(goal, site) ? ' (the lanes of a machine count as one node)' : ''
      throw refuse(describeTooFew(keyspace, site, left, hasFactor) + note)
    }
  }
}

function usesLanes({ members }: Sharing, site: Site): boolean {
  return sharingIn(members, site).some(({ lane = 0 }) => lane > 0)
}

/** @param hasFactor False if this very change creates the keyspace, or raises its factor. */
function describeTooFew(
  keyspace: Replication,
  site: Site,
  left: number,
  hasFactor: boolean,
): string {
  const { id, name, isDropped } = keyspace
  const factor = factorIn(keyspace, site)
  const needs = `${count(factor, 'node')}${site === undefined ? '' : ` in ${site}`}`
  const lower = `--rf ${site === undefined ? '' : `${site}=`}${left}`
  if (id === 0) {
    const other = site !== undefined ? `, or give ${lower}` : left > 0 ? ', or lower --rf' : ''
    return `RF ${factor} needs ${needs}, ${left} would be left: add one${other}`
  }
  const subject = `${isDropped ? 'the dropped ' : ''}keyspace ${name}`
  if (!hasFactor) {
    const advice = 'add nodes, or ask for fewer replicas'
    return `${subject} needs ${needs}, but can get only ${left}: ${advice}`
  }
  const first = `first type: cassio keyspace ${name} ${isDropped ? '--purge' : lower}`
  return `${subject} needs ${needs}, ${left} would be left: add nodes, or ${first}`
}

/** Refuses too many replicas: during a move, the old and new ones must fit one bit mask. */
function refuseTooMany(keyspace: Replication, present: Sharing): void {
  const { id, replicationFactor, scheme } = keyspace
  const isFactor = Number.isInteger(replicationFactor) && replicationFactor > 0
  if (scheme === undefined && (!isFactor || replicationFactor > ROW_HOLDERS_MAX)) {
    const range = `a whole number from 1 to ${ROW_HOLDERS_MAX}`
    throw refuse(`a replication factor is ${range}, not ${replicationFactor}`)
  }
  if (scheme === undefined) return
  const former = replicationsOf(present).find((each) => each.id === id)
  const parts = [...scheme, ...(former?.scheme ?? [])]
  // Without a scheme (replicas by datacenter), the present replicas may be anywhere.
  const anywhere = former?.scheme === undefined ? (former?.replicationFactor ?? 0) : 0
  const most = (name: string) =>
    Math.max(...parts.filter(({ datacenter }) => datacenter === name).map(({ factor }) => factor))
  const replicas = datacentersOf(parts).reduce((sum, name) => sum + most(name), anywhere)
  if (replicas <= ROW_HOLDERS_MAX) return
  throw refuse(`a key would have up to ${replicas} replicas, and ${ROW_HOLDERS_MAX} is the limit`)
}

/**
 * @throws CassioError CASSIO_REFUSED if a new datacenter is added without a replication factor. With
 * factors by datacenter, its nodes would stay empty. With one factor, quorums would cross to it.
 */
export function refuseIdleNodes(map: ClusterMap, goal: Sharing, requested: MembersRequest): void {
  const { factors = {}, add = [] } = requested
  const known = [...datacentersOf(sharingIn(map.members, undefined)), ...sitesOf(goal)]
  const added =
    goal.scheme === undefined
      ? add.filter((name) => namesDatacenter(map, requested, name))
      : datacentersOf(sharingIn(goal.members, undefined))
  const idle = added.find((name) => !known.includes(name) && !Object.hasOwn(factors, name))
  if (idle === undefined) return
  const factor = Math.min(3, machinesIn(goal.members, idle).length)
  throw refuse(
    `${idle} is a new datacenter: give its replicas, as in --rf ${idle}=${factor}, ` +
      `or --rf ${idle}=0 if only other keyspaces will use it`,
  )
}

/** Describes how long a datacenter has been silent, for an operator who declares it lost. */
export function describeSilence(datacenter: string, facts: PlanFacts): string {
  const silentMs = facts.silentMs?.(datacenter)
  const since =
    silentMs === undefined
      ? 'since the other nodes started'
      : `for ${formatDuration(Math.round(silentMs / 1000) * 1000)}`
  return (
    `nothing has arrived from ${datacenter} ${since}. A network failure looks the same: ` +
    'make sure that its nodes are stopped, or they go on acknowledging writes that are then lost'
  )
}

/**
 * @param silences From `describeSilence`, for each datacenter that is given up.
 * @throws CassioError CASSIO_REFUSED when acknowledged writes may be lost.
 */
export function refuseLoss(map: ClusterMap, losses: Losses, silences: readonly string[]): void {
  const { groups, missing } = losses
  if (groups.size === 0) return
  const byKeyspace = map.keyspaces === undefined ? '' : ` (${describeLosses(map, losses)})`
  const danger = `acknowledged writes may be lost${byKeyspace}`
  if (silences.length > 0) {
    throw refuse(`${danger}: ${silences.join('; ')}. Then add --accept-loss`)
  }
  const [first, ...more] = [...groups].sort(([a], [b]) => (a < b ? -1 : 1))
  const parts = [
    `${count(first![1], 'partition')} ${first![1] === 1 ? 'has' : 'have'} ${first![0]} left`,
    ...more.map(([what, partitions]) => `${partitions} have ${what} left`),
  ]
  const absent = map.members.filter(({ id }) => missing.has(map.seats.indexOf(id)))
  const start = absent.length === 0 ? 'Add' : `Start one of ${listOf(absent)}, or add`
  throw refuse(`${parts.join(', ')}: ${danger}. ${start} --accept-loss`)
}

function count(number: number, noun: string): string {
  return `${number} ${noun}${number === 1 ? '' : 's'}`
}
