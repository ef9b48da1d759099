import { sum } from '@cassiopeia/protocol'
import type { PlacementMember, PlacementOptions } from './member'
import { type Layout, layoutOf } from './rack-rule'

/** Data is moved if a member's load differs from its fair share by more than this fraction. */
export const BALANCE_SLACK = 0.03

/** A share this close to a whole number counts as that number: the rest is rounding error. */
const ROUNDING = 1e-6

/**
 * The fair share of each member in partitions, in the order of `members`.
 *
 * Shares are proportional to weights, within two limits: a member holds each partition at most
 * once, and each rack has a minimum and a maximum of replicas per partition. Members and racks that
 * reach a limit stay at it, and the others divide the rest by weight. For example, with three
 * replicas in three racks of unequal capacity, each rack holds every partition, so the members of
 * the smallest rack have the largest shares.
 * @throws RangeError for options outside their limits, and for invalid, repeated or no members.
 */
export function fairShares(
  members: readonly PlacementMember[],
  options: PlacementOptions,
): number[] {
  const layout = layoutOf(members, options)
  const shares = sharesOf(layout)
  const byId = new Map(layout.members.map(({ id }, i) => [id, shares[i]!]))
  return members.map(({ id }) => byId.get(id)!)
}

/** Like {@link fairShares}, in the order of `layout.members`. */
export function sharesOf(layout: Layout): number[] {
  const { members, partitionCount, racks, rackLeast, rackMost } = layout
  const memberShare = (member: number, level: number) =>
    Math.min(partitionCount, level * members[member]!.weight)
  const rackShare = (rack: number, level: number) => {
    const unbound = sum(racks[rack]!.map((member) => memberShare(member, level)))
    const least = rackLeast[rack]! * partitionCount
    return Math.min(Math.max(unbound, least), rackMost[rack]! * partitionCount)
  }

  // A level is a number of partitions per unit of weight. First find the common level of all racks
  // that are not at a limit. Then find a level within each rack.
  const total = partitionCount * layout.replicas
  const level = levelAt(total, partitionCount, (at) => sum(racks.map((_, i) => rackShare(i, at))))
  const shares: number[] = new Array(members.length).fill(0)
  racks.forEach((rack, i) => {
    const share = rackShare(i, level)
    const within = levelAt(share, partitionCount, (at) =>
      sum(rack.map((member) => memberShare(member, at))),
    )
    for (const member of rack) shares[member] = wholeIfNear(memberShare(member, within))
  })
  return shares
}

/** The most partitions that a member may hold: 1.03 times its share, or its share rounded up. */
export function mostFor(share: number): number {
  return Math.max(Math.ceil(share), Math.floor(share * (1 + BALANCE_SLACK)))
}

/**
 * The fewest partitions that a member may hold: 0.97 times its share, or its share rounded down.
 */
export function leastFor(share: number): number {
  return Math.min(Math.floor(share), Math.ceil(share * (1 - BALANCE_SLACK)))
}

/**
 * Returns each member's quota: its fair share, rounded to whole partitions so that the quotas fill
 * the table. All shares are rounded down first. The leftover partitions go first to members that
 * already hold more than their rounded share, so that rounding alone moves no data. Any that remain
 * go to the members whose shares have the largest fractional parts.
 * @param held How many partitions each member holds before the change.
 */
export function quotasOf(
  layout: Layout,
  shares: readonly number[],
  held: ArrayLike<number>,
): Uint32Array {
  const { racks, partitionCount, replicas } = layout
  // Round for the racks first, then within each rack, so that no rack exceeds its limits.
  const rackQuotas = roundTo(
    partitionCount * replicas,
    racks.map((rack) => wholeIfNear(sum(rack.map((member) => shares[member]!)))),
    racks.map((rack) => sum(rack.map((member) => held[member]!))),
  )
  const quotas = new Uint32Array(shares.length)
  racks.forEach((rack, i) => {
    const rounded = roundTo(
      rackQuotas[i]!,
      rack.map((member) => shares[member]!),
      rack.map((member) => held[member]!),
    )
    rack.forEach((member, j) => {
      quotas[member] = rounded[j]!
    })
  })
  return quotas
}

/** Bisects for the smallest level at which `sumAt`, a monotonic function, reaches `total`. */
function levelAt(total: number, most: number, sumAt: (level: number) => number): number {
  let below = 0
  let reaches = most
  for (;;) {
    const middle = (below + reaches) / 2
    if (middle <= below || middle >= reaches) return reaches
    if (sumAt(middle) < total) below = middle
    else reaches = middle
  }
}

function wholeIfNear(share: number): number {
  const whole = Math.floor(share + 0.5)
  return Math.abs(share - whole) < ROUNDING ? whole : share
}

/** Rounds shares to whole numbers that sum to `total`. The shares must sum to about `total`. */
function roundTo(total: number, shares: readonly number[], held: readonly number[]): number[] {
  const rounded = shares.map((share) => Math.floor(share))
  const fraction = (i: number) => shares[i]! - rounded[i]!
  const holdsMore = (i: number) => (held[i]! > rounded[i]! ? 1 : 0)
  const order = shares
    .map((_, i) => i)
    .sort(
      (a, b) =>
        (fraction(b) > 0 ? 1 : 0) - (fraction(a) > 0 ? 1 : 0) ||
        holdsMore(b) - holdsMore(a) ||
        fraction(b) - fraction(a) ||
        a - b,
    )
  const left = total - sum(rounded)
  for (let i = 0; i < left; i++) rounded[order[i]!]! += 1
  return rounded
}
