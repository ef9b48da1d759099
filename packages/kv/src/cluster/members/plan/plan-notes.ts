import {
  type ClusterMap,
  describeScheme,
  formatBytes,
  homeOf,
  isSameScheme,
  type Keyspace,
  keyspaceNumber,
  type MembersPlan,
  machineAddress,
  machinesOf,
  type Scheme,
  sumOf,
} from '@cassiopeia/protocol'
import { marginOf } from '../../topology/disk-margin'
import type { Losses } from './losses'
import { freeBytesOf } from './plan-figures'
import type { PlanFacts } from './plan-input'
import type { Replicas } from './plan-schemes'
import { datacentersOf } from './replications'

/** Returns notes for the operator about how a change affects or skips non-default keyspaces. */
export function keyspaceNotes(map: ClusterMap, goal: Replicas, { gone }: Losses): string[] {
  const { scheme = [], keyspaces = [] } = goal
  const added = datacentersOf(scheme).filter((name) => !hasReplicas(map.scheme, name))
  const [oldHome, newHome] = [homeOf(map.scheme ?? []).join(), homeOf(scheme).join()]
  return keyspaces.flatMap((keyspace) => {
    const { name, id, scheme: own, isDropped } = keyspace
    if (own === undefined || isDropped) return []
    const former = map.keyspaces!.find((each) => each.id === id)!
    const isEmptied = gone.get(keyspaceNumber(id)) === 2 ** map.partitionBits
    const verb = isEmptied ? 'starts again empty, with' : 'gets'
    const lacking = added.filter((datacenter) => !hasReplicas(own, datacenter))
    const keepsHome = scheme.length > 0 && homeOf(own).join() === oldHome && oldHome !== newHome
    const change = `cassio keyspace ${name}`
    const changed = `keyspace ${name} ${verb} ${describeScheme(own)}${onReturn(former, own)}`
    return [
      ...(isSameScheme(former.scheme, own) ? [] : [changed]),
      ...lacking.map(
        (each) => `keyspace ${name} gets no replicas in ${each}: ${change} --rf ${each}=N`,
      ),
      ...(keepsHome ? [`keyspace ${name} keeps its home: ${change} --home ${newHome}`] : []),
    ]
  })
}

/** Says when a keyspace gets back the replicas it loses; empty if it loses none. */
function onReturn({ scheme = [] }: Keyspace, next: Scheme): string {
  const lost = scheme.filter(({ datacenter }) => !hasReplicas(next, datacenter))
  if (lost.length === 0) return ''
  return `; when you add ${datacentersOf(lost).join(', ')} again, it gets its replicas there back`
}

function hasReplicas(scheme: Scheme | undefined, name: string): boolean {
  return scheme?.some(({ datacenter }) => datacenter === name) === true
}

/** A machine that will probably lack the space for what it is to receive. */
export interface Shortage {
  readonly note: string
  /** The estimated need, divided by the free space. */
  readonly factor: number
}

/**
 * Finds the machines whose disks seem too small. That is only an estimate: partitions differ in
 * size, and the holders' figures include overwritten values. What moves between the lanes of a
 * machine counts too, because only later merges free the former copy.
 *
 * @param present The plan of the change that is under way. The new `plan` may be meant to relieve a
 * machine, so that machine is left out if it gets no more data than by `present`.
 */
export function findShortages(
  map: ClusterMap,
  plan: MembersPlan,
  present: MembersPlan | undefined,
  facts: Pick<PlanFacts, 'load' | 'diskReserveBytes'>,
): Shortage[] {
  const { diskReserveBytes = 0 } = facts
  return [...machinesOf(map.members).values()].flatMap((lanes) => {
    const ids = new Set(lanes.map(({ id }) => id))
    const total = ({ members }: MembersPlan, figure: 'in' | 'now') =>
      sumOf(members, (member) => (ids.has(member.id) ? member[figure] : 0))
    const incoming = total(plan, 'in')
    const freeBytes = freeBytesOf(lanes, facts)
    if (freeBytes === undefined || incoming <= (present ? total(present, 'in') : 0)) return []
    const marginBytes = marginOf(total(plan, 'now') + freeBytes, diskReserveBytes)
    const needed = incoming + diskReserveBytes + marginBytes
    if (needed <= freeBytes) return []
    const address = machineAddress(lanes[0]!)
    const needs = `${address} would need about ${sizeText(needed)} and has ${sizeText(freeBytes)} free`
    const twice =
      lanes.length > 1 ? '. Data that moves between its lanes is stored twice for a while' : ''
    const note = `${needs}: enlarge its disk, add more nodes, or lower its --weight${twice}`
    return { note, factor: needed / freeBytes }
  })
}

function sizeText(bytes: number): string {
  return formatBytes(bytes, ['MiB', 'GiB'], (count) => count.toFixed(1))
}
