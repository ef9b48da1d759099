import {
  type FactorUse,
  fold,
  foldTable,
  type Holdings,
  nextSharedPlacement,
  type PlacementTable,
  split,
} from '@cassiopeia/placement'
import {
  type ClusterMap,
  type ClusterMember,
  machineOf,
  machinesOf,
  type TargetPlacement,
} from '@cassiopeia/protocol'
import { GoalRows, placementTableOf } from '../../topology/goal-rows'
import { laneIdsOf } from './plan-lanes'
import {
  factorIn,
  firstPartitionOf,
  machinesIn,
  type Replication,
  replicationsOf,
  type Sharing,
  type Site,
  sharingIn,
  sitesOf,
} from './replications'

export type Tables = Pick<TargetPlacement, 'placement' | 'tables'>

export interface TableOptions {
  /** From a new machine's id to the id of the machine whose partitions it takes over. */
  readonly heirs?: ReadonlyMap<string, string>
  /** An earlier target placement. Its tables are reused wherever they fit the new members. */
  readonly restored?: TargetPlacement
}

/**
 * Computes the placement tables for a goal (the members and replication factors after a change), so
 * that the least data moves. A table lists the nodes of each partition. Each site has one table for
 * all keyspaces; a site is a datacenter, or the whole cluster if replicas are not set by
 * datacenter. A keyspace with replication factor N uses the first N nodes of each partition. While
 * the machines stay the same, a keyspace whose factor is unchanged stays on them. An unchanged
 * table is returned as the same buffer. Pure.
 *
 * @param goal Each site in it must have a member that takes data: see `refuseTooFew`.
 */
export function nextTables(map: ClusterMap, goal: Sharing, options: TableOptions = {}): Tables {
  const { scheme } = goal
  if (scheme === undefined) return { placement: nextTable(map, goal, undefined, options) }
  const tables = sitesOf(goal).map((site) => ({
    datacenter: site!,
    placement: nextTable(map, goal, site, options),
  }))
  const home = scheme.find(({ isHome }) => isHome)!.datacenter
  return { placement: tables.find(({ datacenter }) => datacenter === home)!.placement, tables }
}

function nextTable(map: ClusterMap, goal: Sharing, site: Site, options: TableOptions): Buffer {
  const { heirs = new Map<string, string>(), restored } = options
  const machines = machinesIn(goal.members, site)
  const toMachine = machineLookup(map)
  const source = [restored, map].find(
    (target) => target && isTableFor(target, site, machines, toMachine),
  )
  const bytes = source && tableIn(source, site)!
  const table = bytes && placementTableOf(bytes)
  const keptFactors = source === undefined ? [] : factorsIn(source, site)
  // A replacement (heir) counts as holding the partitions that it takes over.
  const swapped = new Map([...heirs, ...[...heirs].map(([heir, old]) => [old, heir] as const)])
  const toOwner = (id: string) => swapped.get(toMachine(id)) ?? toMachine(id)
  const staying = new Set([...machines.map(({ id }) => id), ...heirs.values()])
  const uses = factorsIn(goal, site).map((factor): FactorUse => {
    if (keptFactors.includes(factor)) return { factor, kept: foldTable(table!, factor, toMachine) }
    const keyspaces = keyspacesToFollow(map, goal, site, factor)
    const before =
      keyspaces.length === 0 && table
        ? fold(table.firstSlots(factor), toMachine)
        : fold(
            holdingsOf(map, keyspaces, (id) => staying.has(toMachine(id))),
            toOwner,
          )
    return { factor, before }
  })
  const lanes = machinesOf(sharingIn(goal.members, site))
  const placed = nextSharedPlacement(uses, machines, map.partitionBits)
  const next = split(
    placed,
    (machine) => laneIdsOf(lanes.get(machine)!),
    table && { table, machineOf: toMachine },
  )
  return table?.equals(next) ? bytes! : Buffer.from(next.toBytes())
}

/** Returns a function from the id of a present or former member to that of its machine. */
export function machineLookup({ members, removed }: ClusterMap): (id: string) => string {
  const machines = new Map([...members, ...removed].map((node) => [node.id, machineOf(node)]))
  return (id) => machines.get(id) ?? id
}

/**
 * Returns the keyspaces whose replicas should stay in place when the first `factor` nodes of each
 * partition are chosen anew. If a keyspace has this factor both now and in `goal`, returns only
 * that keyspace. Otherwise returns all whose new factor is at most `factor`, or none if no existing
 * keyspace gets exactly this factor.
 */
function keyspacesToFollow(
  map: ClusterMap,
  goal: Sharing,
  site: Site,
  factor: number,
): Replication[] {
  const wanted = new Map(replicationsOf(goal).map((each) => [each.id, factorIn(each, site)]))
  const fitting = replicationsOf(map).filter(({ id }) => (wanted.get(id) || Infinity) <= factor)
  const exact = fitting.filter(({ id }) => wanted.get(id) === factor)
  const same = exact.find((each) => factorIn(each, site) === factor)
  if (same !== undefined) return [same]
  return exact.length === 0 ? [] : fitting
}

function factorsIn(target: Sharing, site: Site): number[] {
  const factors = replicationsOf(target).map((each) => factorIn(each, site))
  return [...new Set(factors)].filter((factor) => factor > 0)
}

/** The encoded table of a site. Unless replicas are set by datacenter, there is only one. */
export function tableIn(target: TargetPlacement, site: Site): Buffer | undefined {
  if (target.tables === undefined) return target.placement
  return target.tables.find(({ datacenter }) => datacenter === site)?.placement
}

/** Whether a target's table was made for exactly these machines, with their weights and racks. */
function isTableFor(
  target: TargetPlacement,
  site: Site,
  machines: readonly ClusterMember[],
  toMachine: (id: string) => string,
): boolean {
  const bytes = tableIn(target, site)
  if (bytes === undefined) return false
  const placed = new Set(placementTableOf(bytes).memberIds.map(toMachine))
  const known = new Map(machinesIn(target.members, undefined).map((each) => [each.id, each]))
  const isSame = ({ id, weight, rack }: ClusterMember) =>
    placed.has(id) && known.get(id)?.weight === weight && known.get(id)?.rack === rack
  return placed.size === machines.length && machines.every(isSame)
}

/** The ids of the nodes that the tables of a target name. */
export function placedIds(target: Tables): string[] {
  const tables: PlacementTable[] = (target.tables ?? [target]).map(({ placement }) =>
    placementTableOf(placement),
  )
  return tables.flatMap(({ memberIds }) => memberIds)
}

/**
 * The members that hold each partition in any of these keyspaces, also during a change. Members are
 * numbered by their seats.
 *
 * @param stays Whether the member with this id stays. A partition that is being copied to such a
 * member counts as held by that member, and not by the member that the partition is leaving.
 */
export function holdingsOf(
  map: ClusterMap,
  keyspaces: readonly Replication[],
  stays?: (id: string) => boolean,
): Holdings {
  const placed = new GoalRows(map, map.seats)
  const holdersOf = (partition: number): readonly number[] => {
    const { holders, move } = map.rows.get(partition) ?? placed.rowOf(partition)
    if (move === undefined || move.joiner < 0 || !stays?.(map.seats[move.joiner]!)) return holders
    return [...holders.filter((seat) => seat !== move.leaver), move.joiner]
  }
  const firsts = keyspaces.map((keyspace) => firstPartitionOf(keyspace, map.partitionBits))
  const rows = Array.from({ length: 2 ** map.partitionBits }, (_, position) =>
    firsts.length === 1
      ? holdersOf(firsts[0]! + position)
      : [...new Set(firsts.flatMap((first) => holdersOf(first + position)))],
  )
  const settled = new Set(placedIds(map.before ?? map))
  return {
    partitionBits: map.partitionBits,
    replicationFactor: rows.reduce((most, { length }) => Math.max(most, length), 1),
    memberIds: map.seats,
    newcomers: new Set(map.seats.filter((id) => !settled.has(id))),
    replica: (partition, slot) => rows[partition]![slot] ?? -1,
  }
}
