/**
 * Computes one table for several replication factors. A keyspace with factor r uses the first r
 * slots, so the holders for each factor must contain those for all smaller ones:
 *
 *   slot   0   1   2   3   4
 *         [1]
 *         [    3    ]
 *         [        5        ]
 *
 * 1. The holders of a factor that is kept are not touched.
 * 2. The other factors are placed from the largest to the smallest, each by the steps of
 *    `nextPlacement`. A factor chooses among the holders of the next larger one, and must include
 *    those of the next smaller one that is kept.
 * 3. The slots of each partition are ordered by the smallest factor that uses them.
 *
 * Step 2 can always follow the rack rule. The rule fills all racks to a level, which rises with the
 * factor. So holders that follow it contain a smaller set that does, and are part of a larger one.
 *
 * Rejected: a table for each factor, because CQL drivers know only one ring. Also rejected: placing
 * the largest factor anew whenever the factors change, because a new keyspace would then move the
 * data of others.
 */
import type { Holdings } from './holdings'
import type { PlacementMember } from './member'
import { placeWithin } from './placement'
import { PlacementTable } from './placement-table'
import { HOLE } from './placement-table-codec'

/** A replication factor that some keyspace has. */
export type FactorUse =
  /** Its holders stay. The table has the present members, and as many slots as the factor. */
  | { readonly factor: number; readonly kept: PlacementTable }
  /** It is placed anew, with the least change from these holdings. */
  | { readonly factor: number; readonly kept?: undefined; readonly before: Holdings | undefined }

/**
 * The table whose first slots are balanced and in different racks for each of the factors. With one
 * factor that is not kept, it is that of `nextPlacement`.
 *
 * @param uses At least one, each factor once. Those that are kept come from the same table.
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
  return tables.length === 1 ? tables[0]! : inOrder(tables)
}

/** @param tables By rising factor. Each contains the holders of the one before. */
function inOrder(tables: readonly PlacementTable[]): PlacementTable {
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
