import { CassioError, invariant } from '@cassiopeia/protocol'
import { Chain, forEach, type Point } from './chain'
import { isRefusal, isUnreadable, undefinedIfUnreadable } from './errors'
import { manifestName, type PointName, uploadsFolder } from './names'
import { isMarkValid } from './reader-mark'
import { type ChainListing, REQUESTS_MAX, type Repository, type Sizes } from './repository'
import { readSavedFiles, segmentsOf } from './saved-files'
import { isIntact } from './verify'

/**
 * Deletes expired backups. A *point* is one backup, and a *chain* is a full backup with its
 * increments. Large files are saved as *segments*, which chains share. Only one cluster's backups
 * (one *line*) are considered. The backup process is the *runner*. A lock admits one runner at a
 * time. A point is *unfinished* until its manifest is written.
 *
 * Age is measured back from the newest full backup, not from today. The cluster's clock and the
 * runner's clock each give a time for that backup, and the earlier time is used.
 *
 * 1. A chain expires when the next chain is at least `keepMs` old. So a point remains for each time
 *    within `keepMs`, even after weeks without backups. Manifests are deleted first, newest first,
 *    so the remaining points are complete wherever the deletion stops. A chain stays while a
 *    restore has marked it (`reader-mark`), or while it has a keyspace's last intact copy.
 * 2. An unfinished point is deleted once its runner has been without the lock for an hour.
 * 3. Segments are deleted if no remaining point names them.
 *
 * The runner may lose its lock at any step, and must not delete what the next runner needs. The
 * next runner continues the newest chain, and writes points after ours. We delete neither that
 * chain nor those points. Step 3 considers only segments that existed before this run's snapshot of
 * the cluster. If the snapshot lacks the file of such a segment, the file has been deleted from the
 * cluster, so no later point needs the segment.
 *
 * Retention runs after a full backup. It also runs after a failed write, since the repository may
 * be full. In that case step 3 deletes only segments that the expired chains name. Any other
 * segment may belong to a new file, which the next attempt needs.
 */

/**
 * An unfinished point is abandoned once its runner has been without the lock for this long. A
 * runner confirms its lock just before it writes a manifest, which takes minutes at most.
 */
export const LEFTOVER_MS = 3_600_000

export interface RetentionPlan {
  readonly expired: readonly ChainListing[]
  readonly kept: readonly ChainListing[]
  /** The objects of abandoned points, and the restores' marks that have lapsed. */
  readonly leftovers: readonly string[]
  /** Whether a runner may still finish a point. Such a point may need any segment. */
  readonly mayBeWriting: boolean
}

/**
 * Decides what to delete. Pure.
 * @param chains The chains of one line, oldest first.
 * @param spared Chains that stay, however old they are.
 */
function planRetention(
  chains: readonly ChainListing[],
  { newest, keepMs, cutAtMs, nowMs, failed }: RetentionOptions,
  spared: readonly ChainListing[] = [],
): RetentionPlan {
  const points = chains.flatMap((chain) => chain.points)
  const isBefore = (a: PointName, b: PointName) => a.takenAtMs < b.takenAtMs && !isLater(a, b)
  const newestMs = Math.min(newest.takenAtMs, cutAtMs)
  const horizonMs = newestMs - keepMs
  const isOld = (point: PointName, limitMs: number) =>
    point.takenAtMs <= limitMs && !isLater(point, newest)
  const complete = chains.filter((chain) => chain.points.length > 0)
  const expired = complete.filter((chain, i) => {
    if (spared.includes(chain) || chain.marks.some((mark) => isMarkValid(mark, nowMs))) return false
    const next = complete[i + 1]?.points[0]
    return next?.number === 0 && [...chain.points, next].every((point) => isOld(point, horizonMs))
  })
  // `settled` is the last point that is at least an hour old. When it was taken, the runners of all
  // earlier points had already lost the lock.
  const settled = points.filter((point) => isOld(point, newestMs - LEFTOVER_MS)).at(-1)
  // A full repository gets no new point to measure age from, so measure from the failed run.
  const isGivenUp = ({ name, takenAtMs }: PointName) =>
    failed !== undefined &&
    (name === failed.name || takenAtMs <= Math.min(failed.takenAtMs, cutAtMs) - LEFTOVER_MS)
  const isAbandoned = (point: PointName) =>
    (settled !== undefined && isBefore(point, settled)) || isGivenUp(point)
  const others = chains.filter((chain) => !expired.includes(chain))
  const packs = others.flatMap(({ unfinished, sizes }) => {
    const folders = new Set(unfinished.filter(isAbandoned).map(({ name }) => name))
    return [...sizes.keys()].filter((name) => folders.has(name.slice(0, name.lastIndexOf('/'))))
  })
  const lapsed = chains.flatMap(({ marks }) => marks.filter((mark) => !isMarkValid(mark, nowMs)))
  return {
    expired,
    kept: others.filter((chain) => chain.points.length > 0),
    leftovers: [...packs, ...lapsed.map(({ name }) => name)],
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
  /** Why some expired objects were not deleted. The next full backup tries again. */
  problem?: CassioError
}

export interface RetentionOptions {
  /** The newest full backup of the line. */
  readonly newest: PointName
  readonly keepMs: number
  /** The runner's own clock when it took its snapshot. */
  readonly cutAtMs: number
  /** The runner's clock now, to judge marks. They may have been renewed long after `cutAtMs`. */
  readonly nowMs: number
  /** The segments that existed before the snapshot of `newest`. Set only if this run saved it. */
  readonly segmentsBefore?: Sizes | undefined
  /** The point that this run could not write, and for which it will write no manifest. */
  readonly failed?: PointName | undefined
}

/**
 * Deletes what has expired. Skips an object that it may not delete, and stops at any other failure.
 * Returns either error as `problem`.
 */
export async function applyRetention(
  repository: Repository,
  options: RetentionOptions,
): Promise<Deleted> {
  const { newest, segmentsBefore, failed } = options
  for (const name of segmentsBefore?.keys() ?? []) {
    invariant(name.startsWith(uploadsFolder(newest.line)), 'retention stays in its own line')
  }
  const deleted: Deleted = { chains: 0, objects: 0, bytes: 0 }
  const removeOne = async (name: string, sizes: Sizes) => {
    try {
      await repository.delete(name)
    } catch (error) {
      if (!isRefusal(error)) throw error
      deleted.problem ??= error
      return false
    }
    deleted.objects += 1
    deleted.bytes += sizes.get(name) ?? 0
    return true
  }
  const remove = (names: Iterable<string>, sizes: Sizes) =>
    forEach(names, REQUESTS_MAX, (name) => removeOne(name, sizes))
  try {
    const chains: ChainListing[] = []
    for (const { name } of await repository.chains(newest.line)) {
      chains.push(await repository.listChain(name))
    }
    // Some buckets list new objects late. If the new point is missing, its segments look unused.
    if (!chains.some(({ points }) => points.some(({ name }) => name === newest.name))) {
      const message = `${repository.address} does not list the new restore point yet`
      throw new CassioError('CASSIO_BUCKET_UNAVAILABLE', message)
    }
    const spared = await withLastCopies(repository, chains, planRetention(chains, options))
    const plan = planRetention(chains, options, spared)
    const segments = failed
      ? await namedBy(repository, plan.expired)
      : (segmentsBefore ?? new Map())
    // After a failed run, only the expired chains tell which segments to delete. If those must stay
    // for now, keep the chains too. Otherwise only a full backup could free the segments.
    const waits = failed !== undefined && plan.mayBeWriting && segments.size > 0
    const kept = [...plan.kept]
    for (const listing of waits ? [] : plan.expired) {
      const [points, sizes] = [[...listing.points], new Map(listing.sizes)]
      while (points.length > 0 && (await removeOne(manifestName(points.at(-1)!.name), sizes))) {
        sizes.delete(manifestName(points.pop()!.name))
      }
      if (points.length > 0) kept.unshift({ ...listing, points })
      else {
        await remove(sizes.keys(), sizes)
        deleted.chains += 1
      }
    }
    await remove(plan.leftovers, new Map(chains.flatMap(({ sizes }) => [...sizes])))
    if (plan.mayBeWriting) return deleted
    await remove(await unnamed(repository, kept, segments), segments)
  } catch (error) {
    if (!(error instanceof CassioError)) throw error
    deleted.problem = isUnreadable(error) ? segmentsKeptError(error) : error
  }
  return deleted
}

/**
 * Finds the chains that may hold the last copy of a keyspace. That is the case if a full
 * backup could not save the keyspace, and no chain in between has an intact copy. Two full backups
 * matter: the newest one, and the oldest readable one that stays. A chain that cannot be read, as
 * after a change of the key, may have any keyspace.
 */
async function withLastCopies(
  repository: Repository,
  chains: readonly ChainListing[],
  { expired }: RetentionPlan,
): Promise<ChainListing[]> {
  if (expired.length === 0) return []
  const complete = chains.filter(({ points }) => points.length > 0)
  const later = complete.slice(complete.indexOf(expired.at(-1)!) + 1)
  const wanted = new Set<number>()
  const wantLacking = async (listings: readonly ChainListing[]) => {
    for (const listing of listings) {
      const full = (await readablePoints(repository, listing)).find(({ number }) => number === 0)
      for (const { id } of full?.manifest.lacking ?? []) wanted.add(id)
      if (full !== undefined) return
    }
  }
  const spared: ChainListing[] = []
  const findCopies = async (listings: readonly ChainListing[]) => {
    for (const listing of listings) {
      if (wanted.size === 0) return
      const points = await readablePoints(repository, listing)
      let mayHaveCopy = points.length < listing.points.length
      const unseen = new Set(wanted)
      for (const point of points) {
        const found = (point.manifest.keyspaces ?? []).filter(({ id }) => unseen.delete(id))
        if (found.length === 0) continue
        mayHaveCopy = true
        if (await isIntact(repository, point)) for (const { id } of found) wanted.delete(id)
      }
      if (mayHaveCopy) spared.push(listing)
    }
  }
  const newestFirst = [...later].reverse()
  await wantLacking(newestFirst)
  await findCopies(newestFirst)
  await wantLacking(later)
  await findCopies([...expired].reverse())
  return spared
}

/** The segments that the points of these chains name. Unreadable points are skipped. */
async function namedBy(repository: Repository, chains: readonly ChainListing[]): Promise<Sizes> {
  const sizes = new Map<string, number>()
  const addSegments = async ({ name, line, manifest }: Point) => {
    for await (const file of readSavedFiles(repository, name, manifest)) {
      for (const segment of segmentsOf(line, file)) sizes.set(segment.name, segment.bytes)
    }
  }
  for (const listing of chains) {
    const points = await readablePoints(repository, listing)
    await forEach(points, REQUESTS_MAX, (point) => addSegments(point).catch(undefinedIfUnreadable))
  }
  return sizes
}

async function readablePoints(repository: Repository, { points }: ChainListing): Promise<Point[]> {
  const chain = await Chain.load(repository, points[0]!.chain)
  return points.map(({ name }) => chain.point(name)).filter((point) => 'manifest' in point)
}

/** The segments that no point of these chains names. @throws if a point cannot be read. */
async function unnamed(
  repository: Repository,
  chains: readonly ChainListing[],
  segments: Sizes,
): Promise<Set<string>> {
  const names = new Set(segments.keys())
  // Start with the newest chain. It usually names all segments, so the others need not be read.
  for (const { points } of [...chains].reverse()) {
    if (names.size === 0) break
    const chain = await Chain.load(repository, points[0]!.chain)
    await forEach(points, REQUESTS_MAX, async ({ name, line }) => {
      // `pathTo` throws if the listing has missed one of the point's ancestors.
      const point = chain.pathTo(name).at(-1)!
      for await (const file of readSavedFiles(repository, name, point.manifest)) {
        for (const segment of segmentsOf(line, file)) names.delete(segment.name)
      }
    })
  }
  return names
}

function segmentsKeptError({ code, message }: CassioError): CassioError {
  const advice = 'They are deleted once its chain has expired.'
  return new CassioError(code, `an older restore point may need the copies of files: ${message}`, {
    advice,
  })
}
