import type { Scratch } from '../cells/scratch'
import { Chain, type Point } from './chain'
import { undefinedIfUnreadable } from './errors'
import { byAge, type PointName, parseChainName } from './names'
import { openPoint } from './open-point'
import type { Repository } from './repository'

/**
 * Finds an earlier point (one backup) to use in place of one that is damaged, lacks a keyspace, or
 * has a wrong time. A *line* is the series of one cluster's points.
 */

/** The most points that `lastPointByBothClocks` tries: five days of five-minute backups. */
const DATED_POINTS_MAX = 1_440

/**
 * Returns the last point before `before`, in the same line, that has all its bucket objects.
 * @param without Skips the point that has this object, which is known to be corrupt.
 */
export async function lastIntactPoint(
  repository: Repository,
  before: PointName,
  scratch: Scratch,
  without = '',
): Promise<PointName | undefined> {
  const opens = (point: Point) => openPoint(repository, point, scratch).catch(undefinedIfUnreadable)
  for await (const points of earlierChains(repository, before, without)) {
    // An increment inherits its parent's damage, so a binary search finds the last intact one.
    let [intact, damaged] = [-1, points.length]
    for (let at = damaged - 1; intact + 1 < damaged; at = (intact + damaged) >> 1) {
      if (await opens(points[at]!)) intact = at
      else damaged = at
    }
    if (intact >= 0) return points[intact]
  }
  return undefined
}

/**
 * Returns the last point that was taken by `atMs` according to two clocks: the cluster's, and that
 * of the backup process (the runner). The cluster's clock alone may be wrong: a single node has no
 * others to confirm its time, and two nodes that disagree cannot tell which is right.
 */
export async function lastPointByBothClocks(
  repository: Repository,
  line: string,
  atMs: number,
): Promise<PointName | undefined> {
  const points = (await repository.points(line))
    .filter(({ takenAtMs }) => takenAtMs <= atMs)
    .sort((a, b) => b.takenAtMs - a.takenAtMs)
  for (const point of points.slice(0, DATED_POINTS_MAX)) {
    if ((await runnerTimeOf(repository, point)) <= atMs) return point
  }
  return undefined
}

/** When the point was taken, according to the runner's clock as recorded in the manifest. */
export async function runnerTimeOf(repository: Repository, point: PointName): Promise<number> {
  const manifest = await repository.manifest(point.name).catch(undefinedIfUnreadable)
  return point.takenAtMs - (manifest?.clockAheadMs ?? 0)
}

export async function lastPointWith(
  repository: Repository,
  before: PointName,
  keyspaceId: number,
): Promise<PointName | undefined> {
  for await (const points of earlierChains(repository, before, '')) {
    const has = ({ manifest }: Point) => manifest.keyspaces?.some(({ id }) => id === keyspaceId)
    const found = points.filter(has).at(-1)
    if (found !== undefined) return found
  }
  return undefined
}

/** Yields the complete points of each chain (a full backup with increments), newest chain first. */
async function* earlierChains(
  repository: Repository,
  before: PointName,
  without: string,
): AsyncGenerator<Point[], void> {
  const own = parseChainName(before.chain)!
  for (const name of (await repository.chains(before.line)).reverse()) {
    if (byAge(name, own) > 0) continue
    const chain = await Chain.load(repository, name.name)
    const usable = new Map<string, Point>()
    for (const each of chain.listing.points) {
      if (each.name === before.name) break
      const point = chain.point(each.name)
      if (!('manifest' in point) || without.startsWith(`${each.name}/`)) continue
      const { parent } = point.manifest
      if (parent === undefined || usable.has(parent)) usable.set(each.name, point)
    }
    yield [...usable.values()]
  }
}
