import { type ClusterMap, type MembersRequest, machineOf } from '@cassiopeia/protocol'
import { machinesWith, type NamedMachine, namedAmong, namesHost } from './member-names'
import { namesDatacenter } from './plan-input'
import { currentLanes, followsCores } from './plan-lanes'
import { sitesOf } from './replications'

/**
 * Whether the cluster map contains everything that a change of members asks for. If so, a change
 * whose answer was lost need not be repeated, whichever client made it. Pure.
 *
 * @param sinceEpoch The map epoch at which the change was planned. Only nodes that were removed
 * after that epoch count as removed by the change.
 */
export function isFulfilled(
  map: ClusterMap,
  requested: MembersRequest,
  sinceEpoch: number,
): boolean {
  const named = (name: string) => namedAmong(map.members, name)
  const isWhole = (name: string) => namesDatacenter(map, requested, name)
  const holdsFor = (name: string, test: (machine: NamedMachine) => boolean) => {
    const all = map.members.filter(({ datacenter }) => datacenter === name)
    const machines = machinesWith(map, isWhole(name) ? all : named(name))
    return isWhole(name) || namesHost(map.members, name)
      ? machines.every(test)
      : machines.some(test)
  }
  const removed = map.removed.filter(({ epoch }) => epoch > sinceEpoch)
  const hasLeft = (name: string) =>
    namedAmong(removed, name).length > 0 || removed.some(({ datacenter }) => datacenter === name)
  // A machine is not gone just because some of its lanes have left.
  const remains = (name: string) =>
    namedAmong(removed, name).some((node) =>
      named(name).some((each) => machineOf(each) === machineOf(node)),
    )
  const isGone = (name: string) => !isWhole(name) && hasLeft(name) && !remains(name)
  const hasShare = (name: string) => holdsFor(name, ({ lanes }) => followsCores(map, lanes))
  const isLeaving = (name: string) =>
    isGone(name) ||
    holdsFor(name, (machine) => machine.named.every(({ phase }) => phase === 'draining'))
  const isReplaced = ({ old, by }: { readonly old: string; readonly by: string }) =>
    (hasLeft(old) || isLeaving(old)) &&
    currentLanes(map, named(by)).some((lane) => lane && !lane.phase)
  const { add = [], drain = [], remove = [], replace = [], weights = [] } = requested
  const { replicationFactor = map.replicationFactor, lost = [], place = [] } = requested
  return (
    replicationFactor === map.replicationFactor &&
    hasScheme(map, requested) &&
    lost.every((name) => !isWhole(name) && !sitesOf(map).includes(name)) &&
    place.every(({ node, datacenter, rack }) =>
      named(node).some(
        (each) => each.datacenter === datacenter && each.rack === (rack ?? each.rack),
      ),
    ) &&
    add.every(hasShare) &&
    drain.every(isLeaving) &&
    remove.every(isGone) &&
    replace.every(isReplaced) &&
    weights.every(({ node, weight }) => named(node).some((member) => member.weight === weight))
  )
}

function hasScheme({ scheme }: ClusterMap, { factors, home }: MembersRequest): boolean {
  if (scheme === undefined) return (factors ?? home) === undefined
  const partOf = (name: string) => scheme.find(({ datacenter }) => datacenter === name)
  return (
    Object.entries(factors ?? {}).every(
      ([name, factor]) => (partOf(name)?.factor ?? 0) === factor,
    ) &&
    (home === undefined ||
      (home.every(partOf) &&
        scheme.every((part) => part.isHome === home.includes(part.datacenter))))
  )
}
