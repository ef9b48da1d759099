/**
 * The rule for reusing a keyspace's name: the replicas that may lack its drop must not be a quorum.
 * They would acknowledge writes at QUORUM that are meant for the new keyspace, and store them in
 * the dropped one. Its number counts as a name too, since Redis' clients select by it. Pure.
 *
 * 1. Each drop adds a `FreedName` to the map. The entry outlasts a purge, and `undrop --as`.
 * 2. The leader gives the name to another keyspace only if fewer than a quorum of the entry's seats
 *    may lack the drop (`members/name-reuse.ts`). So each former quorum has a replica that refuses
 *    the dropped keyspace.
 * 3. The entry ends once it has passed that check, or when the drop is undone. So the map has at
 *    most one entry for each keyspace number.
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

/** A keyspace that was dropped under several names has one entry, which applies to all names. */
const EVERY_NAME = ''

/** Returns the entries of the map that follows `map`, and has these keyspaces. */
export function freedNamesAfter(
  map: ClusterMap,
  next: readonly Keyspace[] | undefined,
): readonly FreedName[] {
  const { freedNames = [], keyspaces = [] } = map
  if (next === undefined || featureLevelOf(map) < FeatureLevel.freedNames) return freedNames
  const entries = new Map(freedNames.map((entry) => [entry.id, entry]))
  for (const { id } of reusedNames(map, next)) entries.delete(id)
  for (const { id, name } of servingOnlyIn(next, keyspaces)) {
    if (entries.get(id)?.name === name) entries.delete(id)
  }
  for (const keyspace of servingOnlyIn(keyspaces, next)) {
    const [older, entry] = [entries.get(keyspace.id), entryOf(map, keyspace)]
    entries.set(keyspace.id, older === undefined ? entry : merged(older, entry))
  }
  return [...entries.values()]
}

/** Returns the entries whose names would pass to other keyspaces if `map` got the list `next`. */
export function reusedNames(map: ClusterMap, next: readonly Keyspace[] = []): FreedName[] {
  const added = servingOnlyIn(next, map.keyspaces ?? [])
  return (map.freedNames ?? []).filter((freed) => added.some((each) => succeeds(each, freed)))
}

function succeeds({ name, id }: Keyspace, freed: FreedName): boolean {
  const hasName = freed.name === name || freed.name === EVERY_NAME
  return id !== freed.id && (hasName || keyspaceNumber(id) === keyspaceNumber(freed.id))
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
    id: newer.id,
    epoch: newer.epoch,
    seats: [...new Set([...older.seats, ...newer.seats])],
    quorum: Math.min(older.quorum, newer.quorum),
  }
}
