import { CassioError, invariant } from '@cassiopeia/protocol'
import { Chain, forEach } from './chain'
import { isUnreadable } from './errors'
import { manifestName, type PointName, uploadsFolder } from './names'
import { type ChainListing, REQUESTS_MAX, type Repository, type Sizes } from './repository'
import { readSavedFiles, segmentsOf } from './saved-files'

/**
 * Deletes what has expired, after a full backup was written and read back. It looks only at the
 * folder of that backup's cluster, and counts from that backup, not from today. The cluster's
 * clock and the runner's must agree that something has expired.
 *
 * 1. A chain expires when the next one began `keepMs` ago or earlier. So a point remains for each
 *    time within `keepMs`, also after weeks without backups. Manifests go first, from the newest:
 *    wherever the deletion stops, the points that are still listed are complete.
 * 2. The packs of unfinished points go once their runner has been without the lock for an hour.
 * 3. Segments go if no remaining point names them.
 *
 * The runner may have lost its lock at any step, and must not delete what its successor needs.
 * That one continues the newest chain, and writes points that come after ours; neither is touched.
 * Step 3 takes only segments that were listed before our cut. Their files were stored before the
 * cut, so if the cut lacks one, it was deleted, and no later point has it.
 */

/** A runner confirms its lock just before it writes a manifest, which takes at most minutes. */
export const LEFTOVER_MS = 3_600_000

export interface RetentionPlan {
  readonly expired: readonly ChainListing[]
  readonly kept: readonly ChainListing[]
  /** The objects of unfinished points that no runner will finish. */
  readonly leftovers: readonly string[]
  /** Whether a runner may still finish a point, which would name segments. */
  readonly mayBeWriting: boolean
}

/** Pure. @param chains Those of one cluster, from the oldest. */
export function planRetention(
  chains: readonly ChainListing[],
  { newest, keepMs, cutAtMs }: RetentionOptions,
): RetentionPlan {
  const points = chains.flatMap((chain) => chain.points)
  const isBefore = (a: PointName, b: PointName) => a.takenAtMs < b.takenAtMs && !isLater(a, b)
  const nowMs = Math.min(newest.takenAtMs, cutAtMs)
  const horizonMs = nowMs - keepMs
  const isOld = (point: PointName, limitMs: number) =>
    point.takenAtMs <= limitMs && !isLater(point, newest)
  const complete = chains.filter((chain) => chain.points.length > 0)
  const expired = complete.filter((chain, i) => {
    const next = complete[i + 1]?.points[0]
    return next?.number === 0 && [...chain.points, next].every((point) => isOld(point, horizonMs))
  })
  // The runner of an earlier point had lost the lock when this one was taken.
  const settled = points.filter((point) => isOld(point, nowMs - LEFTOVER_MS)).at(-1)
  const isAbandoned = (point: PointName) => settled !== undefined && isBefore(point, settled)
  const others = chains.filter((chain) => !expired.includes(chain))
  return {
    expired,
    kept: others.filter((chain) => chain.points.length > 0),
    leftovers: others.flatMap(({ unfinished, sizes }) => {
      const folders = new Set(unfinished.filter(isAbandoned).map(({ name }) => name))
      return [...sizes.keys()].filter((name) => folders.has(name.slice(0, name.lastIndexOf('/'))))
    }),
    mayBeWriting: others.some(({ unfinished }) => !unfinished.every(isAbandoned)),
  }
}

/** Whether `a` belongs to a chain that began after that of `b`. */
function isLater(a: PointName, b: PointName): boolean {
  return a.chain > b.chain
}

export interface Deleted {
  chains: number
  objects: number
  bytes: number
  /** Why something stays that has expired. The next full backup tries again. */
  problem?: CassioError
}

export interface RetentionOptions {
  /** A full backup. */
  readonly newest: PointName
  readonly keepMs: number
  /** The runner's own clock at the cut of `newest`. */
  readonly cutAtMs: number
  /** The segments that the repository had before the cut of `newest`. */
  readonly segmentsBefore: Sizes
}

/** Stops at the first failure, such as a delete that the bucket refuses, and returns it. */
export async function applyRetention(
  repository: Repository,
  options: RetentionOptions,
): Promise<Deleted> {
  const { newest, segmentsBefore } = options
  for (const name of segmentsBefore.keys()) {
    invariant(name.startsWith(uploadsFolder(newest.cluster)), 'retention stays in its own cluster')
  }
  const deleted: Deleted = { chains: 0, objects: 0, bytes: 0 }
  const remove = (names: Iterable<string>, sizes: Sizes, limit = REQUESTS_MAX) =>
    forEach(names, limit, async (name) => {
      await repository.delete(name)
      deleted.objects += 1
      deleted.bytes += sizes.get(name) ?? 0
    })
  try {
    const chains: ChainListing[] = []
    for (const { name } of await repository.chains(newest.cluster)) {
      chains.push(await repository.listChain(name))
    }
    // Some servers list new objects late. The copies of files would then look unused.
    if (!chains.some(({ points }) => points.some(({ name }) => name === newest.name))) {
      const message = `${repository.address} does not list the new point yet`
      throw new CassioError('CASSIO_BUCKET_UNAVAILABLE', message)
    }
    const plan = planRetention(chains, options)
    for (const { points, sizes } of plan.expired) {
      const manifests = new Set(points.map(({ name }) => manifestName(name)).reverse())
      await remove(manifests, sizes, 1)
      await remove(
        [...sizes.keys()].filter((name) => !manifests.has(name)),
        sizes,
      )
      deleted.chains += 1
    }
    await remove(plan.leftovers, new Map(chains.flatMap(({ sizes }) => [...sizes])))
    if (plan.mayBeWriting) return deleted
    await remove(await unnamed(repository, plan.kept, segmentsBefore), segmentsBefore)
  } catch (error) {
    if (!(error instanceof CassioError)) throw error
    deleted.problem = isUnreadable(error) ? filesStay(error) : error
  }
  return deleted
}

/** The segments that no point of these chains names. @throws if a point cannot be read. */
async function unnamed(
  repository: Repository,
  chains: readonly ChainListing[],
  segments: Sizes,
): Promise<Set<string>> {
  const names = new Set(segments.keys())
  // The newest chain usually names all, so that the others need not be read.
  for (const { points } of [...chains].reverse()) {
    if (names.size === 0) break
    const chain = await Chain.load(repository, points[0]!.chain)
    await forEach(points, REQUESTS_MAX, async ({ name, cluster }) => {
      // The path also shows a point that the listing lacks.
      const point = chain.pathTo(name).at(-1)!
      for await (const file of readSavedFiles(repository, name, point.manifest)) {
        for (const segment of segmentsOf(cluster, file)) names.delete(segment.name)
      }
    })
  }
  return names
}

function filesStay({ code, message }: CassioError): CassioError {
  const advice = 'They are deleted once its chain has expired.'
  return new CassioError(code, `an older point may need the copies of files: ${message}`, {
    advice,
  })
}
