import { type ClusterMap, machineAddress, type ReplicaRow } from '@cassiopeia/protocol'
import { allRows } from '../../topology/map-change'
import { isLost } from '../rebalance/row-moves'
import { describeKeyShares, type KeyShares } from './key-shares'
import { datacentersBySeat, datacentersOf, machinesIn } from './replications'

export interface LossFacts {
  /** Ids of the dead members that the change is about to remove. */
  readonly dead: ReadonlySet<string>
  /** Whether the node with this seat (member number) answers. */
  isLive(seat: number): boolean
}

/** The data that is lost with nodes that were removed while they held replicas. */
export interface Losses {
  /** The partitions that have no replica left: their keys are lost. */
  readonly gone: KeyShares
  /** The partitions that have so few replicas left that the latest writes may be missing. */
  readonly stale: KeyShares
  /** Maps a text such as '1 of 3 replicas' to the number of partitions with that many left. */
  readonly groups: ReadonlyMap<string, number>
  /** The seats of the nodes whose replicas are missing. */
  readonly missing: ReadonlySet<number>
}

/**
 * Finds partitions that have lost a quorum of their replicas: see `hasLostQuorum`. An acknowledged
 * write survives any smaller loss. Replicas on former members count as lost too until their
 * partition has moved, because `--recover` removes members without moving data.
 */
export function lossesOf(map: ClusterMap, { dead, isLive }: LossFacts): Losses {
  const members = new Set(map.members.map(({ id }) => id))
  const isDead = map.seats.map((id) => dead.has(id))
  const isGone = map.seats.map((id) => dead.has(id) || !members.has(id))
  const groups = new Map<string, number>()
  const missing = new Set<number>()
  const [gone, stale] = [new Map<number, number>(), new Map<number, number>()]
  if (!isGone.includes(true)) return { gone, stale, groups, missing }
  const sites = datacentersBySeat(map)
  for (const [partition, row] of allRows(map)) {
    const { holders } = row
    if (!holders.some((seat) => isGone[seat])) continue
    // A change that removes replicas of this partition must not count on a silent node.
    const mustAnswer = holders.some((seat) => isDead[seat])
    const isLeft = (seat: number) => !isGone[seat] && (!mustAnswer || isLive(seat))
    const left = holders.filter(isLeft).length
    // A silent datacenter loses nothing by a removal in one that has a quorum of its own.
    const quorumOf = (seat: number) =>
      row.scheme?.find(({ datacenter, isHome }) => !isHome && datacenter === sites[seat])
    const hit = holders.filter((seat) => isGone[seat]).map(quorumOf)
    const isMissing = (seat: number) => !isLeft(seat) && hit.includes(quorumOf(seat))
    if (!hasLostQuorum(row, isMissing, sites)) continue
    const [shares, keyspace] = [left === 0 ? gone : stale, partition >>> map.partitionBits]
    shares.set(keyspace, (shares.get(keyspace) ?? 0) + 1)
    const group = `${left} of ${holders.length} replica${holders.length === 1 ? '' : 's'}`
    groups.set(group, (groups.get(group) ?? 0) + 1)
    for (const seat of holders) if (!isLeft(seat)) missing.add(seat)
  }
  return { gone, stale, groups, missing }
}

/**
 * Whether a partition has lost a majority of its replicas in the home datacenters (which decide on
 * QUORUM), or in any other datacenter, which may have had the only copies of LOCAL_QUORUM writes.
 */
export function hasLostQuorum(
  row: ReplicaRow,
  isGone: (seat: number) => boolean,
  sites: readonly string[],
): boolean {
  const { scheme, holders } = row
  if (scheme === undefined) return isLost(row, isGone)
  const home = scheme.filter(({ isHome }) => isHome)
  const groups = [home, ...scheme.filter(({ isHome }) => !isHome).map((part) => [part])]
  return groups.some((parts) => {
    const seats = holders.filter((seat) => parts.some((part) => part.datacenter === sites[seat]))
    const factor = parts.reduce((sum, part) => sum + part.factor, 0)
    const lost = seats.filter(isGone).length
    return lost * 2 > factor || (lost > 0 && lost === seats.length)
  })
}

/** Describes the losses from nodes that have already been removed; undefined if there are none. */
export function describePastLosses(map: ClusterMap): string | undefined {
  return describeLosses(map, lossesOf(map, { dead: new Set(), isLive: () => true }))
}

/** Describes the losses for an operator; undefined if nothing is lost. */
export function describeLosses(map: ClusterMap, { gone, stale }: Losses): string | undefined {
  const clause = (shares: KeyShares, fate: string) =>
    shares.size === 0 ? [] : [`${describeKeyShares(map, shares)} ${fate}`]
  const parts = [
    ...clause(gone, 'are lost, as no replica of them is left'),
    ...clause(stale, 'may lack their latest writes, as most replicas are lost'),
  ]
  return parts.length === 0 ? undefined : parts.join('; ')
}

/** The command that lets a cluster continue with what is left after `--recover`. */
export function acceptLossCommand(map: ClusterMap): string {
  const { members, replicationFactor, scheme, tables = [] } = map
  const left = (name: string) => machinesIn(members, name).length
  const lost = datacentersOf(tables).filter((name) => !datacentersOf(members).includes(name))
  if (lost.length > 0) return lostCommand(map, lost)
  const joined = members
    .filter(({ phase, lane }) => phase === 'joined' && !lane)
    .map(machineAddress)
  // A node that has lost its disk twice has joined twice at one address.
  const addresses = [...new Set(joined)].join(' ')
  if (addresses !== '') return `cassio members --add ${addresses} --accept-loss`
  if (scheme !== undefined) {
    const factors = scheme.map(
      (each) => `${each.datacenter}=${Math.min(each.factor, left(each.datacenter))}`,
    )
    return `cassio members --rf ${factors.join(',')} --accept-loss`
  }
  const sharing = machinesIn(members, undefined).length
  const factor = Math.max(1, Math.min(replicationFactor, sharing))
  return `cassio members --rf ${factor} --accept-loss`
}

/** The command that gives up these datacenters, with `--home` if no home datacenter is left. */
export function lostCommand(map: ClusterMap, lost: readonly string[]): string {
  const isLeft = ({ datacenter }: { readonly datacenter: string }) => !lost.includes(datacenter)
  const kept = map.scheme!.filter(isLeft)
  const newHome = (kept[0] ?? map.members.find(isLeft)!).datacenter
  const add = machinesIn(map.members, newHome).length === 0 ? ` --add ${newHome}` : ''
  const factor = kept.length === 0 ? `${add} --rf ${newHome}=N` : ''
  const home = kept.some(({ isHome }) => isHome) ? '' : ` --home ${newHome}`
  return `cassio members --lost ${lost.join(',')}${factor}${home} --accept-loss`
}
