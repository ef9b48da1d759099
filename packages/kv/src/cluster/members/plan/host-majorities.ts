/**
 * Finds hosts that hold a majority of a partition's replicas. Placement separates machines and
 * racks, so this happens if a host runs several nodes that do not have a rack to themselves.
 *
 * A single replica is no majority here, and a cluster on one host is not reported: no placement
 * could do better. With datacenters, both the home's replicas and each datacenter's count.
 */
import {
  type ClusterMap,
  machineAddress,
  parseAddress,
  quorum,
  type ReplicaRow,
  type TargetPlacement,
} from '@cassiopeia/protocol'
import { GoalRows } from '../../topology/goal-rows'
import { groupBlocks } from '../../topology/keyspace-blocks'
import { describeKeyShares } from './key-shares'

/** A message names at most this many hosts. */
const NAMED_HOSTS_MAX = 5

interface Place {
  readonly host: string
  readonly datacenter: string
}

/**
 * Describes the keys that would lose their quorum with one host; undefined if there are none. Pure.
 * @param target Judges this planned placement, instead of the present replicas.
 */
export function describeHostMajorities(
  map: ClusterMap,
  target?: TargetPlacement,
): { readonly message: string; readonly advice: string } | undefined {
  const members = (target ?? map).members.filter(({ phase }) => phase !== 'joined')
  const machines = new Set(members.map(machineAddress))
  const hostCount = new Set(Array.from(machines, hostOf)).size
  if (hostCount === 1 || hostCount === machines.size) return undefined

  const byId = new Map(members.map((each) => [each.id, { ...each, host: hostOf(each.address) }]))
  const places = map.seats.map((id) => byId.get(id))
  const goal = new GoalRows(target ?? map, map.seats)
  const moving = target === undefined ? map.rows : undefined
  const size = 2 ** map.partitionBits
  const hosts = new Set<string>()
  const shares = new Map<number, number>()
  for (const numbers of groupBlocks(map, goal)) {
    const first = numbers[0]! * size
    let count = 0
    for (let partition = first; partition < first + size; partition += 1) {
      const found = majorityHosts(moving?.get(partition) ?? goal.rowOf(partition), places)
      for (const host of found) hosts.add(host)
      if (found.length > 0) count += 1
    }
    if (count > 0) for (const number of numbers) shares.set(number, count)
  }
  if (hosts.size === 0) return undefined

  const names = [...hosts].sort().slice(0, NAMED_HOSTS_MAX).join(', ')
  const more = hosts.size > NAMED_HOSTS_MAX ? ` and ${hosts.size - NAMED_HOSTS_MAX} more` : ''
  const racks =
    map.scheme === undefined
      ? ", or give each host's nodes a rack of their own: cassio members --place NODE=DC/RACK"
      : ', and drain the others'
  return {
    message:
      `${describeKeyShares(map, shares)} have a majority of their replicas on one host, ` +
      `and lose their quorum if it fails: ${names}${more}`,
    advice: `Use at least as many hosts as replicas. Run one node with --cores on each${racks}.`,
  }
}

/** @param places By seat. */
function majorityHosts(
  { holders, factor, scheme }: ReplicaRow,
  places: readonly (Place | undefined)[],
): string[] {
  if (scheme === undefined) return majorityAmong(holders, factor, places)
  const groups = [scheme.filter(({ isHome }) => isHome), ...scheme.map((part) => [part])]
  return groups.flatMap((parts) => {
    const isInside = (seat: number) =>
      parts.some(({ datacenter }) => datacenter === places[seat]?.datacenter)
    const replicas = parts.reduce((total, part) => total + part.factor, 0)
    return majorityAmong(holders.filter(isInside), replicas, places)
  })
}

/** The host of a majority of these holders, as a list of one or none. */
function majorityAmong(
  holders: readonly number[],
  factor: number,
  places: readonly (Place | undefined)[],
): string[] {
  const required = Math.max(2, quorum(Math.max(factor, holders.length)))
  for (const seat of holders) {
    const host = places[seat]?.host
    let count = 0
    for (const other of holders) if (places[other]?.host === host) count += 1
    if (host !== undefined && count >= required) return [host]
  }
  return []
}

/** Names are not resolved. Addresses such as 127.0.0.2 stand for hosts of their own, as in tests. */
function hostOf(address: string): string {
  const host = parseAddress(address).host.toLowerCase()
  return host === 'localhost' || host === '::1' ? '127.0.0.1' : host
}
