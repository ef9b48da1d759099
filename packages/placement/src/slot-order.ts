/**
 * Computes one placement table for several replication factors. Each partition has a row of slots,
 * each with one member. A keyspace with factor r uses the first r slots, whose members are that
 * factor's *holders*. So a factor's holders must include the holders of all smaller factors:
 *
 *   slot   0   1   2   3   4
 *         [1]
 *         [    3    ]
 *         [        5        ]
 *
 * 1. The caller may mark a factor as `kept`. Its holders do not change.
 * 2. The other factors are placed from the largest to the smallest, each by the steps of
 *    `nextPlacement`. A factor's holders are chosen among those of the next larger factor, and must
 *    include those of the next smaller kept factor.
 * 3. The holders of each partition are ordered by the smallest factor that uses them.
 *
 * Step 2 can always spread the holders over the racks as `rack-rule.ts` demands, because a rack's
 * minimum and maximum never fall as the factor rises. So a valid set of holders has a valid subset
 * for each smaller factor, and a valid superset for each larger factor.
 *
 * Rejected: a table for each factor, because CQL drivers know only one ring. Also rejected: placing
 * the largest factor anew whenever the factors change, because a new keyspace would then move the
 * data of other keyspaces.
 */
import type { Holdings } from './holdings'
import type { PlacementMember } from './member'
import { placeWithin } from './placement'
import { PlacementTable } from './placement-table'
import { HOLE } from './placement-table-codec'

/** A replication factor that some keyspace has. */
export type FactorUse =
  /** The factor keeps the holders in `kept`, a table of the current members with `factor` slots. */
  | { readonly factor: number; readonly kept: PlacementTable }
  /** The factor is placed anew, with the least change from `before`. */
  | { readonly factor: number; readonly kept?: undefined; readonly before: Holdings | undefined }

/**
 * Returns a table in which, for each factor r, the first r slots are balanced and spread over
 * racks. With a single factor that is not kept, the result is the same as from `nextPlacement`.
 *
 * @param uses At least one, each factor once. All `kept` tables must be cut from one shared table.
 * @throws RangeError as `nextPlacement` does.
 */
export function nextSharedPlacement(
  uses: readonly FactorUse[],
  members: readonly PlacementMember[],
  partitionBits: number,
): PlacementTable {
  const falling = [...uses].sort((a, b) => b.factor - a.factor)
  const tables: PlacementTable[] = []
  falling.forEach((use, at) => {
    const inner = falling.slice(at).find(({ kept }) => kept !== undefined)?.kept
    const options = { replicationFactor: use.factor, partitionBits }
    const bounds = { inner, outer: tables[0] }
    tables.unshift(use.kept ?? placeWithin(bounds, use.before, members, options))
  })
  return tables.length === 1 ? tables[0]! : mergeTables(tables)
}

/** Merges tables, given by rising factor. Each includes the holders of the previous table. */
function mergeTables(tables: readonly PlacementTable[]): PlacementTable {
  const { partitionBits, partitionCount, replicationFactor, memberIds } = tables.at(-1)!
  const assignment = new Uint16Array(partitionCount * replicationFactor).fill(HOLE)
  for (let partition = 0; partition < partitionCount; partition++) {
    let next = partition * replicationFactor
    tables.forEach((table, at) => {
      for (let slot = 0; slot < table.replicationFactor; slot++) {
        const member = table.replica(partition, slot)
        if (member >= 0 && !tables[at - 1]?.holds(partition, member)) assignment[next++] = member
      }
    })
  }
  return new PlacementTable(partitionBits, replicationFactor, memberIds, assignment)
}
