import { formatTime } from '@cassiopeia/env'
import { CassioError } from '@cassiopeia/protocol'
import { type PointName, parsePointName } from './names'
import type { Repository } from './repository'

export interface PointChoice {
  /** A cluster's id, or its beginning. It is needed if the repository has several clusters. */
  readonly cluster?: string | undefined
  /** Chooses the last point that was taken at this time or earlier. Default: the latest. */
  readonly atMs?: number | undefined
  /** CLUSTER/CHAIN/POINT, in place of the other fields. */
  readonly name?: string | undefined
}

/** @throws CassioError CASSIO_INVALID, which says what the repository has instead. */
export async function choosePoint(
  repository: Repository,
  { cluster: wanted, atMs, name }: PointChoice = {},
): Promise<PointName> {
  if (name !== undefined) return pointByName(repository, name)
  const clusters = await matchingClusters(repository, wanted)
  if (clusters.length > 1) {
    const message = `${repository.address} has backups of ${await describe(repository, clusters)}`
    throw new CassioError('CASSIO_INVALID', message, { advice: 'Choose one with --cluster ID.' })
  }
  const cluster = clusters[0]!
  if (atMs !== undefined) return pointAt(repository, cluster, atMs)
  const point = await repository.latestPoint(cluster)
  if (point === undefined) throw noBackups(repository)
  return point
}

/** Goes by the times alone: a point of a clock that was set back must not hide the earlier ones. */
async function pointAt(repository: Repository, cluster: string, atMs: number): Promise<PointName> {
  const points = (await repository.points(cluster)).sort((a, b) => a.takenAtMs - b.takenAtMs)
  const point = points.filter(({ takenAtMs }) => takenAtMs <= atMs).at(-1)
  if (point !== undefined) return point
  const [oldest] = points
  if (oldest === undefined) throw noBackups(repository)
  const message =
    `${repository.address} has no point from ${formatTime(atMs)} or earlier; ` +
    `the oldest is from ${formatTime(oldest.takenAtMs)}`
  throw new CassioError('CASSIO_INVALID', message, { advice: 'Choose a later time.' })
}

/**
 * The clusters of the repository whose id begins with `wanted`.
 * @throws CassioError CASSIO_INVALID if there is none.
 */
export async function matchingClusters(repository: Repository, wanted = ''): Promise<string[]> {
  const all = await repository.clusters()
  if (all.length === 0) throw noBackups(repository)
  const matching = all.filter((id) => id.startsWith(wanted.toLowerCase()))
  if (matching.length > 0) return matching
  const others = await describe(repository, all)
  const message = `${repository.address} has no backup of cluster ${wanted}, but of ${others}`
  throw new CassioError('CASSIO_INVALID', message, { advice: 'Correct --cluster.' })
}

async function pointByName(repository: Repository, name: string): Promise<PointName> {
  const point = parsePointName(name)
  const listing = point && (await repository.listChain(point.chain))
  if (listing?.points.some((each) => each.name === name)) return point!
  const advice = 'cassio backups ADDRESS lists the points.'
  throw new CassioError('CASSIO_INVALID', `${repository.address} has no point ${name}`, { advice })
}

async function describe(repository: Repository, clusters: readonly string[]): Promise<string> {
  const parts: string[] = []
  for (const id of clusters) {
    const latest = await repository.latestPoint(id)
    if (latest !== undefined) parts.push(`cluster ${id} (until ${formatTime(latest.takenAtMs)})`)
  }
  return parts.join(' and ')
}

function noBackups({ address }: Repository): CassioError {
  const advice = 'Give the same address as to cassio backup.'
  return new CassioError('CASSIO_INVALID', `${address} has no backups`, { advice })
}
