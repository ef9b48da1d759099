import type { Scratch } from '../cells/scratch'
import { Chain, type Point } from './chain'
import { undefinedIfUnreadable } from './errors'
import { byAge, type PointName, parseChainName } from './names'
import { openPoint } from './open-point'
import type { Repository } from './repository'

/** Finds the point to use in place of one that is damaged, or that lacks a keyspace. */

/**
 * Returns the last earlier point of the line whose objects are all there.
 * @param without An object that is known to have wrong bytes.
 */
export async function lastIntactPoint(
  repository: Repository,
  before: PointName,
  scratch: Scratch,
  without = '',
): Promise<PointName | undefined> {
  const opens = (point: Point) => openPoint(repository, point, scratch).catch(undefinedIfUnreadable)
  for await (const points of earlierChains(repository, before, without)) {
    // A point inherits the damage of its parent, so the intact ones come first.
    let [intact, damaged] = [-1, points.length]
    for (let at = damaged - 1; intact + 1 < damaged; at = (intact + damaged) >> 1) {
      if (await opens(points[at]!)) intact = at
      else damaged = at
    }
    if (intact >= 0) return points[intact]
  }
  return undefined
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

/** Yields for each chain, from the newest, the points that have all their manifests and packs. */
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
