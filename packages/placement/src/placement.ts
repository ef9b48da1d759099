/**
 * Computes the next placement table. `nextPlacement` runs these steps in order:
 *
 * 1. `Draft.dropMisplaced` drops the replicas that the rack rule (`rack-rule.ts`) forbids.
 * 2. `quotasOf` (`fair-share.ts`) sets each member's quota: how many partitions it should hold.
 * 3. `fillHoles` finds a member for each hole, that is, for each missing replica.
 * 4. `takeShares` gives joining members their share.
 * 5. `evenOut` (`even-out.ts`) brings the remaining members to their quotas.
 *
 * After step 3 every partition has all its replicas, and later steps only replace one holder by
 * another. No step breaks the rack rule. Where there is a choice, similarity decides: members and
 * partitions have fixed pseudo-random vectors, and the closest pair wins (`vector.ts`).
 */
import { type Bounds, Draft } from './draft'
import { evenOut } from './even-out'
import { leastFor, quotasOf, sharesOf } from './fair-share'
import type { Holdings } from './holdings'
import type { PlacementMember, PlacementOptions } from './member'
import { nodeVectors } from './node-vectors'
import { partitionVector } from './partition'
import { PlacementTable } from './placement-table'
import { HOLE } from './placement-table-codec'
import { type Layout, layoutOf } from './rack-rule'
import { similarity } from './vector'

/**
 * Returns the placement table after a change of members, weights, racks or replication factor.
 * Founding a cluster is the change from no table. The result depends only on the arguments, and not
 * on the order of `members`.
 *
 * Only replicas that must move are moved. The replicas of leaving members go to the most similar
 * members that are below their fair share. A joining member takes its share from the fullest
 * members, and prefers the partitions most similar to itself.
 *
 * No member exceeds 1.03 times its fair share (see `fairShares`), or its share rounded up if that
 * is more. The replicas of a partition are in different racks if there are enough racks, and
 * otherwise spread evenly over the racks. With fewer members than replicas, every member holds
 * everything, and some slots are holes.
 * @param before The current table, or what members actually hold while data is still moving.
 * @throws RangeError for options outside their limits; for invalid, repeated or no members; and for
 * a `partitionBits` that differs from `before`.
 */
export function nextPlacement(
  before: Holdings | undefined,
  members: readonly PlacementMember[],
  options: PlacementOptions,
): PlacementTable {
  return placeWithin({}, before, members, options)
}

/**
 * `nextPlacement` with limits on the holders of each partition. Each table in `bounds` must follow
 * the rack rule for its own replication factor. Balance is as good as the bounds allow.
 */
export function placeWithin(
  bounds: Bounds,
  before: Holdings | undefined,
  members: readonly PlacementMember[],
  options: PlacementOptions,
): PlacementTable {
  const layout = layoutOf(members, options)
  if (before !== undefined && before.partitionBits !== layout.partitionBits) {
    throw new RangeError(
      `partitionBits is ${before.partitionBits} for the life of this table, ` +
        `it cannot become ${layout.partitionBits}`,
    )
  }
  if (members.length <= options.replicationFactor) return allMembersHoldAll(layout)

  const shares = sharesOf(layout)
  const draft = new Draft(layout, before, shares, bounds)
  draft.dropMisplaced()
  const quotas = quotasOf(layout, shares, draft.loads)
  const vectors = new LazyNodeVectors(layout)
  fillHoles(draft, quotas, vectors)
  takeShares(draft, quotas, vectors)
  evenOut(draft, quotas)
  return draft.toTable()
}

/** Puts every partition on every member. The members take turns in the first slot. */
function allMembersHoldAll(layout: Layout): PlacementTable {
  const { members, partitionBits, partitionCount, replicationFactor } = layout
  const assignment = new Uint16Array(partitionCount * replicationFactor).fill(HOLE)
  for (let partition = 0; partition < partitionCount; partition++) {
    for (let slot = 0; slot < members.length; slot++) {
      const member = (partition + slot) % members.length
      assignment[partition * replicationFactor + slot] = member
    }
  }
  const ids = members.map(({ id }) => id)
  return new PlacementTable(partitionBits, replicationFactor, ids, assignment)
}

/**
 * Gives each hole to the most similar member that may fill it and is below its quota. There may be
 * no such member: the rack rule may exclude those below their quota, or they may hold the partition
 * already. Then the emptiest allowed member takes the hole, and `evenOut` corrects its load later.
 */
function fillHoles(draft: Draft, quotas: Uint32Array, vectors: LazyNodeVectors): void {
  const { members, partitionBits, partitionCount, replicas } = draft.layout
  const similarities = new Float64Array(members.length)
  for (let partition = 0; partition < partitionCount; partition++) {
    let holes = replicas - draft.placed(partition)
    if (holes === 0) continue
    const point = partitionVector(partition, partitionBits)
    for (let member = 0; member < members.length; member++) {
      const isBelowQuota = draft.loads[member]! < quotas[member]!
      similarities[member] = isBelowQuota ? similarity(vectors.of(member), point) : 0
    }
    for (; holes > 0; holes--) {
      let best = -1
      let spare = -1
      for (let member = 0; member < members.length; member++) {
        if (!draft.mayAdd(partition, member)) continue
        if (draft.loads[member]! < quotas[member]!) {
          if (best === -1 || similarities[member]! > similarities[best]!) best = member
        } else if (spare === -1 || draft.isFuller(spare, member)) {
          spare = member
        }
      }
      draft.add(partition, best === -1 ? spare : best)
    }
  }
}

/**
 * Lets members that lack much of their share take replicas, the emptiest member first. Each takes
 * the partitions most similar to itself, from the fullest holder that is above its quota. A joining
 * member takes its whole quota. An existing member may fall short after weights or racks changed.
 * It takes only enough to reach `leastFor(share)`, so that nothing moves without need.
 */
function takeShares(draft: Draft, quotas: Uint32Array, vectors: LazyNodeVectors): void {
  const goal = (member: number) =>
    draft.isNew[member] ? quotas[member]! : leastFor(draft.shares[member]!)
  const takers = draft.layout.members
    .map((_, member) => member)
    .filter((member) => draft.loads[member]! < goal(member))
    .sort((a, b) => (draft.isFuller(a, b) ? 1 : -1))
  for (const taker of takers) {
    for (const partition of mostSimilarFirst(draft, quotas, vectors.of(taker))) {
      if (draft.loads[taker]! >= goal(taker)) break
      const slot = fullestDonor(draft, quotas, partition, taker)
      if (slot !== -1) draft.replace(partition, slot, taker)
    }
  }
}

/** The partitions with a holder above its quota, sorted by similarity to a node. */
function mostSimilarFirst(
  draft: Draft,
  quotas: Uint32Array,
  vectorsOfNode: readonly Float64Array[],
): Uint32Array {
  const { partitionBits, partitionCount, replicas } = draft.layout
  const similarities = new Float64Array(partitionCount)
  const candidates = new Uint32Array(partitionCount)
  let count = 0
  for (let partition = 0; partition < partitionCount; partition++) {
    let hasDonor = false
    for (let slot = 0; slot < replicas && !hasDonor; slot++) {
      const member = draft.member(partition, slot)
      hasDonor = draft.loads[member]! > quotas[member]!
    }
    if (!hasDonor) continue
    candidates[count++] = partition
    similarities[partition] = similarity(vectorsOfNode, partitionVector(partition, partitionBits))
  }
  return candidates.subarray(0, count).sort((a, b) => similarities[b]! - similarities[a]! || a - b)
}

/** @returns the slot whose member should give a partition to `taker`, or −1. */
function fullestDonor(draft: Draft, quotas: Uint32Array, partition: number, taker: number): number {
  let fullest = -1
  for (let slot = 0; slot < draft.layout.replicas; slot++) {
    const member = draft.member(partition, slot)
    if (draft.loads[member]! <= quotas[member]!) continue
    if (!draft.mayReplace(partition, slot, taker)) continue
    if (fullest === -1 || draft.isFuller(member, draft.member(partition, fullest))) {
      fullest = slot
    }
  }
  return fullest
}

class LazyNodeVectors {
  private readonly drawn: Float64Array[][] = []

  constructor(private readonly layout: Layout) {}

  of(member: number): readonly Float64Array[] {
    const { id, weight } = this.layout.members[member]!
    this.drawn[member] ??= nodeVectors(id, weight)
    return this.drawn[member]
  }
}
