import { WEIGHT_MAX } from '@cassiopeia/placement'
import type { ClusterMap, ClusterMember, MembersRequest } from '@cassiopeia/protocol'
import type { PlanFacts } from './plan-input'
import {
  checkDatacenter,
  findMember,
  listOf,
  namesDatacenter,
  refuse,
  stillAnswers,
} from './plan-input'
import { placedIds } from './plan-tables'

/** A name of a datacenter or rack. It must not contain the separators of `--rf` and `--place`. */
const PLACE_NAME = /^[^\s,=/]{1,64}$/

export interface PlannedMembers {
  readonly members: readonly ClusterMember[]
  /** The ids of the members that the change removes as dead, without draining them. */
  readonly dead: ReadonlySet<string>
  /**
   * Replacements: from the new member's id to the id of the member whose partitions it takes over.
   */
  readonly heirs: ReadonlyMap<string, string>
}

/**
 * The members after the requested change. @throws CassioError CASSIO_REFUSED if the change is
 * impossible.
 */
export function plannedMembers(
  map: ClusterMap,
  requested: MembersRequest,
  facts: Pick<PlanFacts, 'isLive'>,
): PlannedMembers {
  const members = new Map(map.members.map((member) => [member.id, member]))
  const dead = new Set<string>()
  const heirs = new Map<string, string>()
  const named = new Set<string>()

  const take = (name: string, isMeant: (member: ClusterMember) => boolean): ClusterMember => {
    const member = findMember(map, name, isMeant)
    if (named.has(member.id))
      throw refuse(`${member.address} is named twice: name each node only once`)
    named.add(member.id)
    return member
  }
  const ownsAddress = (member: ClusterMember) => !isSuperseded(map, member)
  const answers = (member: ClusterMember) =>
    facts.isLive(map.seats.indexOf(member.id)) && ownsAddress(member)
  const setPhase = (member: ClusterMember, phase?: 'draining') => {
    const { phase: _, ...rest } = member
    members.set(member.id, phase === undefined ? rest : { ...rest, phase })
  }
  const removeDead = ({ id }: ClusterMember) => {
    members.delete(id)
    dead.add(id)
  }
  /** Expands each datacenter's name to the ids of those members for which `applies` is true. */
  const nodesIn = (names: readonly string[] = [], applies: (member: ClusterMember) => boolean) =>
    names.flatMap((name) => {
      if (!namesDatacenter(map, requested, name)) return [name]
      const all = map.members.filter(({ datacenter }) => datacenter === name)
      // If the option applies to no member, return the first member, so that the caller refuses it.
      return (all.some(applies) ? all.filter(applies) : [all[0]!]).map(({ id }) => id)
    })

  for (const name of new Set(requested.lost)) {
    if (map.scheme === undefined) {
      throw refuse('this cluster has no replicas by datacenter: remove dead nodes with --remove')
    }
    checkDatacenter(map, name)
    const lost = map.members.filter(({ datacenter }) => datacenter === name)
    const running = lost.filter(answers)
    if (running.length > 0) throw stillAnswers(name, listOf(running))
    for (const { id } of lost) removeDead(take(id, ownsAddress))
  }
  for (const { old, by } of requested.replace ?? []) {
    const leaver = take(old, hasData)
    const heir = take(by, ownsAddress)
    if (awaitsData(leaver) && answers(leaver)) {
      throw refuse(`${leaver.address} has no data: add ${heir.address} instead`)
    }
    if (!awaitsData(heir))
      throw refuse(`${heir.address} has data already: it cannot replace another node`)
    if (map.scheme !== undefined && heir.datacenter !== leaver.datacenter) {
      throw refuse(
        `${heir.address} is in ${heir.datacenter}: ` +
          `it cannot replace ${leaver.address}, which is in ${leaver.datacenter}`,
      )
    }
    setPhase({ ...heir, weight: leaver.weight })
    // A node that was lost before it had data has no partitions to hand over: its replacement gets
    // a share of its own.
    if (hasData(leaver)) heirs.set(heir.id, leaver.id)
    if (answers(leaver)) setPhase(leaver, 'draining')
    else removeDead(leaver)
  }
  for (const name of nodesIn(requested.add, (m) => m.phase !== undefined && ownsAddress(m))) {
    const member = take(name, ownsAddress)
    if (member.phase === undefined) throw refuse(`${member.address} has its share already`)
    setPhase(member)
  }
  for (const name of nodesIn(requested.drain, ({ phase }) => phase !== 'draining')) {
    const member = take(name, hasData)
    if (member.phase === 'draining')
      throw refuse(`${member.address} is being drained already; to keep it after all, use --add`)
    setPhase(member, 'draining')
  }
  for (const name of nodesIn(requested.remove, () => true)) {
    const member = take(name, (each) => !answers(each))
    if (answers(member)) throw refuse(`${member.address} answers: drain it instead`)
    removeDead(member)
  }
  for (const { node, weight } of requested.weights ?? []) {
    if (!Number.isInteger(weight) || weight < 1 || weight > WEIGHT_MAX) {
      throw refuse(`a weight is a whole number from 1 to ${WEIGHT_MAX}, not ${weight}`)
    }
    const { id, address } = findMember(
      map,
      node,
      (each) => ownsAddress(each) && members.has(each.id),
    )
    const member = members.get(id)
    if (member === undefined) throw refuse(`${address} is to be removed: it needs no weight`)
    members.set(id, { ...member, weight })
  }

  for (const { node, ...names } of requested.place ?? []) {
    checkPlace(map, requested, names)
    const { id, address } = findMember(
      map,
      node,
      (each) => ownsAddress(each) && members.has(each.id),
    )
    const member = members.get(id)
    if (member === undefined) throw refuse(`${address} is to be removed: it needs no place`)
    members.set(id, { ...member, datacenter: names.datacenter, rack: names.rack ?? member.rack })
  }
  return { members: [...members.values()], dead, heirs }
}

/**
 * Whether the placement still names nodes that `--recover` has removed. The next change of members
 * places their partitions elsewhere.
 */
export function namesFormerMembers(map: ClusterMap): boolean {
  const present = new Set(map.members.map(({ id }) => id))
  return placedIds(map).some((id) => !present.has(id))
}

function checkPlace(
  map: ClusterMap,
  { factors, home }: MembersRequest,
  { datacenter, rack }: { readonly datacenter: string; readonly rack?: string },
): void {
  if (map.scheme !== undefined) {
    throw refuse(
      'datacenters and racks are permanent once replicas are set by datacenter: ' +
        'add a node that has the right names, and drain this one',
    )
  }
  if ((factors ?? home) !== undefined) {
    throw refuse('--place is a change of its own: make it before --rf or --home')
  }
  const wrong = [datacenter, rack].find((name) => name !== undefined && !PLACE_NAME.test(name))
  if (wrong === undefined) return
  throw refuse(
    `'${wrong.slice(0, 80)}' is no name for a datacenter or rack: ` +
      'use 1 to 64 characters, without spaces, commas, = and /',
  )
}

function awaitsData({ phase }: ClusterMember): boolean {
  return phase === 'joined'
}

function hasData(member: ClusterMember): boolean {
  return !awaitsData(member)
}

/** Whether another node has since joined at this member's address, and answers there instead. */
function isSuperseded(map: ClusterMap, { id, address }: ClusterMember): boolean {
  const seat = map.seats.indexOf(id)
  return map.members.some(
    (other) => other.address === address && map.seats.indexOf(other.id) > seat,
  )
}
