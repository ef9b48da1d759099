import type { Draft } from './draft'
import { leastFor, mostFor } from './fair-share'
import { HOLE } from './placement-table-codec'

/**
 * Brings members closer to their quotas (their fair shares in whole partitions) by chains of moves.
 * A member above its quota gives a partition to a second member, which gives another partition to a
 * third, and so on up to a member below its quota. A chain helps where no direct move is possible:
 * the rack rule may forbid it, or the last member may hold the first member's partitions already.
 *
 * If `draft` has newly assigned a replica, its data must move anyway, so passing it on is free.
 * Free chains are used as long as they help. Chains that move more data are used only for members
 * that are too far from their fair share (`BALANCE_SLACK`), the cheapest chain first.
 */
export function evenOut(draft: Draft, quotas: Uint32Array): void {
  const { loads, shares } = draft
  const isOver = (member: number) => loads[member]! > quotas[member]!
  const isUnder = (member: number) => loads[member]! < quotas[member]!
  const isFarOver = (member: number) => loads[member]! > mostFor(shares[member]!)
  const isFarUnder = (member: number) => loads[member]! < leastFor(shares[member]!)

  runChains(draft, isOver, isUnder, 0)
  runChains(draft, isFarOver, isUnder, Number.POSITIVE_INFINITY)
  runChains(draft, isOver, isFarUnder, Number.POSITIVE_INFINITY)
}

/** Applies chains one after the other, until none is left that costs at most `costMax`. */
function runChains(
  draft: Draft,
  isSource: (member: number) => boolean,
  isTarget: (member: number) => boolean,
  costMax: number,
): void {
  const memberIndexes = draft.layout.members.map((_, member) => member)
  if (!memberIndexes.some(isSource)) return
  const holdings = holdingsOf(draft, costMax)
  // Each pass applies at least the last step of a chain, which shortens what remains of it. So the
  // loop ends before its limit, which only keeps a bug from looping forever.
  for (let pass = 0; pass < draft.slots.length; pass++) {
    const sources = memberIndexes.filter(isSource)
    sources.sort((a, b) => (draft.isFuller(a, b) ? -1 : 1))
    const chain = cheapestChain(draft, holdings, sources, isTarget, costMax)
    if (chain.length === 0) return
    // Apply the steps last to first, so that the table is valid after each. If two steps concern
    // the same partition, one may make the other illegal. Then the search starts again.
    for (let i = chain.length - 1; i >= 0; i--) {
      const { partition, from, to } = chain[i]!
      const slot = draft.slotOf(partition, from)
      if (!draft.mayReplace(partition, slot, to)) break
      draft.replace(partition, slot, to)
      holdings[to]!.push(partition)
    }
  }
}

interface Step {
  readonly partition: number
  readonly from: number
  readonly to: number
}

/**
 * Lists, for each member, the partitions that it can pass on at a cost of at most `costMax`. The
 * lists go stale: a partition stays listed after the member has given it away.
 */
function holdingsOf(draft: Draft, costMax: number): number[][] {
  const holdings: number[][] = draft.layout.members.map(() => [])
  for (let at = 0; at < draft.slots.length; at++) {
    const member = draft.slots[at]!
    if (member === HOLE) continue
    const partition = Math.floor(at / draft.width)
    if (stepCost(draft, partition, member) <= costMax) holdings[member]!.push(partition)
  }
  return holdings
}

/** The cost of taking a partition from a member: 1 if it moves additional data, otherwise 0. */
function stepCost(draft: Draft, partition: number, from: number): number {
  return draft.heldBefore(partition, from) ? 1 : 0
}

/** Dijkstra's search over the members for the cheapest chain from a source to a target. */
function cheapestChain(
  draft: Draft,
  holdings: readonly (readonly number[])[],
  sources: readonly number[],
  isTarget: (member: number) => boolean,
  costMax: number,
): Step[] {
  const memberCount = holdings.length
  const costs: number[] = new Array(memberCount).fill(Number.POSITIVE_INFINITY)
  const arrivals: (Step | undefined)[] = new Array(memberCount).fill(undefined)
  const expanded = new Set<number>()
  let frontier = [...sources]
  for (const source of sources) costs[source] = 0

  for (let distance = 0; frontier.length > 0 && distance <= costMax; distance++) {
    const farther: number[] = []
    // `frontier` grows during this loop, because free steps stay at the same distance.
    for (const from of frontier) {
      if (expanded.has(from) || costs[from] !== distance) continue
      expanded.add(from)
      if (isTarget(from)) return chainTo(from, arrivals)
      for (const partition of holdings[from]!) {
        const slot = draft.slotOf(partition, from)
        const cost = distance + stepCost(draft, partition, from)
        if (slot === -1 || cost > costMax) continue
        for (let to = 0; to < memberCount; to++) {
          if (costs[to]! <= cost || !draft.mayReplace(partition, slot, to)) continue
          costs[to] = cost
          arrivals[to] = { partition, from, to }
          // No target can be cheaper than one at the current distance.
          if (cost === distance && isTarget(to)) return chainTo(to, arrivals)
          if (cost === distance) frontier.push(to)
          else farther.push(to)
        }
      }
    }
    frontier = farther
  }
  return []
}

function chainTo(target: number, arrivals: readonly (Step | undefined)[]): Step[] {
  const chain: Step[] = []
  for (let step = arrivals[target]; step !== undefined; step = arrivals[step.from]) {
    chain.unshift(step)
  }
  return chain
}
