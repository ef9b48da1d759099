import { type Balance, balance, minimumMovement, movement } from './balance'
import type { PlacementMember, PlacementOptions } from './member'
import { nextPlacement } from './placement'
import type { PlacementTable } from './placement-table'

export interface MembershipPreview extends Balance {
  readonly memberCount: number
  /** How many partition replicas the change moves, and the lower bound for that number. */
  readonly moved: number
  readonly movedMinimum: number
  readonly table: PlacementTable
}

/**
 * Simulates a series of membership changes, so that an operator can see the balance and the amount
 * of moved data before a node joins or leaves.
 * @param table The table to begin with; `undefined` before the cluster is founded.
 * @param changes The members after each change.
 */
export function* previewMembership(
  table: PlacementTable | undefined,
  changes: Iterable<readonly PlacementMember[]>,
  options: PlacementOptions,
): Generator<MembershipPreview> {
  let before = table
  for (const members of changes) {
    const after = nextPlacement(before, members, options)
    yield {
      memberCount: members.length,
      ...balance(after, members),
      moved: movement(before, after),
      movedMinimum: minimumMovement(before, members, options),
      table: after,
    }
    before = after
  }
}
