import { sumOf } from '@cassiopeia/protocol'
import { comparePositions, type Position } from '../table/position'

/** Sorted runs are of similar size if the largest is at most this many times the smallest. */
const SIMILAR_FACTOR = 3

/**
 * Picks the runs to merge: `tierRuns` or more runs of similar size, preferring small runs. If there
 * is no such group but more than `runsMax` runs exist, picks the smallest runs. Otherwise returns
 * undefined.
 */
export function pickTier<Run>(
  runs: readonly Run[],
  tierRuns: number,
  runsMax: number,
  sizeOf: (run: Run) => number,
): Run[] | undefined {
  const ascending = smallest(runs, runs.length, sizeOf)
  const sizes = ascending.map(sizeOf)
  let count = endOfTier(sizes, tierRuns)
  if (count === 0) {
    if (runs.length <= runsMax) return undefined
    count = Math.max(tierRuns, runs.length - runsMax + 1)
  }
  // If the output would complete the next tier, merge that tier too, instead of writing it twice.
  for (;;) {
    const output = sumOf(sizes.slice(0, count), (size) => size)
    const afterwards = [output, ...sizes.slice(count)].sort((a, b) => a - b)
    const next = endOfTier(afterwards, tierRuns)
    if (next <= afterwards.indexOf(output)) return ascending.slice(0, count)
    count += next - 1
  }
}

/**
 * The number of runs up to the end of the first full tier; 0 if there is none. The count includes
 * all smaller runs: they cost little, and reads search fewer runs afterwards.
 */
function endOfTier(ascending: readonly number[], tierRuns: number): number {
  for (let from = 0; from + tierRuns <= ascending.length; from += 1) {
    const limit = ascending[from]! * SIMILAR_FACTOR
    let to = from
    while (to < ascending.length && ascending[to]! <= limit) to += 1
    if (to - from >= tierRuns) return to
  }
  return 0
}

/** The `count` smallest runs, smallest first. Runs of equal size keep their order. */
export function smallest<Run>(
  runs: readonly Run[],
  count: number,
  sizeOf: (run: Run) => number,
): Run[] {
  return [...runs].sort((a, b) => sizeOf(a) - sizeOf(b)).slice(0, Math.max(0, count))
}

/** Splits tables into as few groups as possible in which no two tables overlap. */
export function groupDisjoint<Table extends { info: { first: Position; last: Position } }>(
  tables: readonly Table[],
): Table[][] {
  const groups: Table[][] = []
  const ascending = [...tables].sort((a, b) => comparePositions(a.info.first, b.info.first))
  for (const table of ascending) {
    const group = groups.find(
      (each) => comparePositions(each.at(-1)!.info.last, table.info.first) < 0,
    )
    if (group === undefined) groups.push([table])
    else group.push(table)
  }
  return groups
}
