/**
 * The rule for reusing a keyspace's name: the replicas that may lack its drop must not be a quorum.
 * They would acknowledge writes at QUORUM that are meant for the new keyspace, and store them in
 * the dropped one. Pure.
 *
 * 1. Each drop adds a `FreedName` to the map. The entry outlasts a purge, and `undrop --as`.
 * 2. The leader gives the name to another keyspace only if fewer than a quorum of the entry's seats
 *    may lack the drop (`members/name-reuse.ts`). So each former quorum has a replica that refuses
 *    the dropped keyspace.
 * 3. The entry ends when the name is in use again.
 *
 * Rejected: refusing the drop or the purge. Both must work while nodes are down, and neither loses
 * a write that is meant for another keyspace.
 */
import {
  type ClusterMap,
  FeatureLevel,
  type FreedName,
  featureLevelOf,
  homeOf,
  type Keyspace,
  keyspaceNumber,
  quorum,
} from '@cassiopeia/protocol'
import { GoalRows } from './goal-rows'

/** Keeps the map small. Older entries are merged into one, which applies to every name. */
export const FREED_NAMES_MAX = 128
const EVERY_NAME = ''

/** Returns the entries of the map that follows `map`, and has these keyspaces. */
export function freedNamesAfter(
  map: ClusterMap,
  next: readonly Keyspace[] | undefined,
): readonly FreedName[] {
  const { freedNames = [], keyspaces = [] } = map
  if (next === undefined || featureLevelOf(map) < FeatureLevel.freedNames) return freedNames
  const taken = servingOnlyIn(next, keyspaces).map(({ name }) => name)
  const entries = [
    ...freedNames.filter(({ name }) => !taken.includes(name)),
    ...servingOnlyIn(keyspaces, next).map((keyspace) => entryOf(map, keyspace)),
  ]
  while (entries.length > FREED_NAMES_MAX) entries.splice(0, 2, merged(entries[0]!, entries[1]!))
  return entries
}

/** Returns the entries whose names would pass to other keyspaces if `map` got the list `next`. */
export function reusedNames(map: ClusterMap, next: readonly Keyspace[] = []): FreedName[] {
  const added = servingOnlyIn(next, map.keyspaces ?? [])
  return (map.freedNames ?? []).filter(({ name, id }) =>
    added.some((each) => each.id !== id && (name === each.name || name === EVERY_NAME)),
  )
}

function servingOnlyIn(keyspaces: readonly Keyspace[], others: readonly Keyspace[]): Keyspace[] {
  const serving = new Set(others.filter(({ isDropped }) => !isDropped).map(({ id }) => id))
  return keyspaces.filter(({ id, isDropped }) => !isDropped && !serving.has(id))
}

function entryOf(map: ClusterMap, { name, id }: Keyspace): FreedName {
  const placed = new GoalRows(map, map.seats)
  const datacenters = new Map([...map.members, ...map.removed].map((it) => [it.id, it.datacenter]))
  const size = 2 ** map.partitionBits
  const first = keyspaceNumber(id) * size
  const seats = new Set<number>()
  let factorMin = Number.POSITIVE_INFINITY
  for (let partition = first; partition < first + size; partition += 1) {
    const { holders, factor, scheme } = map.rows.get(partition) ?? placed.rowOf(partition)
    const home = scheme && homeOf(scheme)
    factorMin = Math.min(factorMin, factor)
    for (const seat of holders) {
      const datacenter = datacenters.get(map.seats[seat]!)
      if (home === undefined || datacenter === undefined || home.includes(datacenter))
        seats.add(seat)
    }
  }
  return { name, id, epoch: map.epoch + 1, seats: [...seats], quorum: quorum(factorMin) }
}

/** Returns an entry that is at least as strict as both. */
function merged(older: FreedName, newer: FreedName): FreedName {
  return {
    name: EVERY_NAME,
    id: 0,
    epoch: newer.epoch,
    seats: [...new Set([...older.seats, ...newer.seats])],
    quorum: Math.min(older.quorum, newer.quorum),
  }
}
