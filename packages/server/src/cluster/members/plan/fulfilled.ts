import type { ClusterMap, MembersRequest, RemovedMember } from '@cassiopeia/protocol'
import { namesDatacenter } from './plan-input'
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
  const named = (name: string) => map.members.filter((member) => isNamed(member, name))
  const isWhole = (name: string) => namesDatacenter(map, requested, name)
  const hasPhase = (name: string, wanted: 'draining' | undefined) =>
    isWhole(name)
      ? map.members.every(({ datacenter, phase }) => datacenter !== name || phase === wanted)
      : named(name).some(({ phase }) => phase === wanted)
  const isGone = (name: string) =>
    !isWhole(name) &&
    map.removed.some(
      (node) => node.epoch > sinceEpoch && (isNamed(node, name) || node.datacenter === name),
    )
  const hasShare = (name: string) => hasPhase(name, undefined)
  const isLeaving = (name: string) => isGone(name) || hasPhase(name, 'draining')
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
    replace.every(({ old, by }) => isLeaving(old) && hasShare(by)) &&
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

/** Whether `name` is the node's address or a prefix of its id, as in `findMember`. */
function isNamed({ id, address }: Pick<RemovedMember, 'id' | 'address'>, name: string): boolean {
  const text = name.trim().toLowerCase()
  if (text.includes(':')) return address.toLowerCase() === text
  return text !== '' && id.toLowerCase().startsWith(text)
}
