import { type ClusterMap, parseAddress } from '@cassiopeia/protocol'
import { nextHolders } from '../../../packages/kv/src/cluster/members/rebalance/row-moves'
import { placementTableOf } from '../../../packages/kv/src/cluster/topology/goal-rows'
import { allRows } from '../../../packages/kv/src/cluster/topology/map-change'
import { votersOf } from '../../../packages/kv/src/cluster/topology/voters'
import { isAtRest } from '../members/map-watch'

/** Judges each decided map. It tells machines apart by their hosts, and does not trust `machine`. */
export class MachineRules {
  private previous: ClusterMap | undefined
  /** The last map at rest, as long as only lanes have changed since. */
  private resting: ClusterMap | undefined
  private readonly broken = new Set<string>()

  constructor(private readonly report: (rule: string, message: string) => void) {}

  check(map: ClusterMap): void {
    const fail = (rule: string, message: string) => {
      if (!this.broken.has(rule)) this.report(rule, `at epoch ${map.epoch} ${message}`)
      this.broken.add(rule)
    }
    const hosts = hostsOf(map)
    const isShared = (ids: readonly string[]) => {
      const known = ids.flatMap((id) => hosts.get(id) ?? [])
      return new Set(known).size < known.length
    }
    const isNewTable = this.previous?.placement.equals(map.placement) !== true
    for (const [partition, row] of isNewTable || isAtRest(map) ? allRows(map) : map.rows) {
      for (const seats of [row.holders, nextHolders(row)]) {
        if (!isShared(seats.map((seat) => map.seats[seat]!))) continue
        fail(
          'machine-replicas',
          `a machine has partition ${partition} twice: ${JSON.stringify(row)}`,
        )
      }
    }
    if (isShared(votersOf(map))) fail('machine-voters', 'a machine has two voters')
    const { machines, factors } = layoutOf(map)
    const hasLanes = map.members.some(({ lane, phase }) => lane && !phase)
    if (hasLanes && machines.length < Math.max(...factors)) {
      fail('machine-factor', `${machines.length} machines have the factors ${factors.join()}`)
    }
    const textOf = (each: ClusterMap) => JSON.stringify([layoutOf(each), each.scheme])
    const isSameLayout = textOf(this.resting ?? map) === textOf(map)
    if (!isSameLayout || this.previous?.epoch !== map.epoch - 1) this.resting = undefined
    if (isNewTable && this.resting !== undefined && folded(this.resting) !== folded(map)) {
      fail('folded-table', 'a change of lanes moves partitions between machines')
    }
    if (isAtRest(map)) this.resting = map
    this.previous = map
  }
}

function hostsOf({ members }: ClusterMap): Map<string, string> {
  return new Map(members.map(({ id, address }) => [id, parseAddress(address).host]))
}

/** The hosts that have a share, and the factor of each keyspace. */
export function layoutOf(map: ClusterMap): { machines: string[]; factors: number[] } {
  const hosts = map.members.flatMap(({ phase, address }) =>
    phase ? [] : parseAddress(address).host,
  )
  const factors = [map, ...(map.keyspaces ?? [])].map(({ replicationFactor }) => replicationFactor)
  return { machines: [...new Set(hosts)].sort(), factors }
}

function folded(map: ClusterMap): string {
  const [table, hosts] = [placementTableOf(map.placement), hostsOf(map)]
  const rowAt = (_: unknown, at: number) =>
    table
      .replicaIds(at)
      .map((id) => hosts.get(id))
      .sort()
  return Array.from({ length: table.partitionCount }, rowAt).join(';')
}
