import { formatTime } from '@cassiopeia/env'
import { CassioError } from '@cassiopeia/protocol'
import { type PointName, parseLineName, parsePointName } from './names'
import type { Repository } from './repository'

export interface PointChoice {
  /** Chooses among several lines (a line is one cluster's backups). See `matchingLines`. */
  readonly cluster?: string | undefined
  /** Chooses the last point (backup) taken at this time or earlier. Default: the latest. */
  readonly atMs?: number | undefined
  /** A point's full name, LINE/CHAIN/POINT. If it is set, the other fields are ignored. */
  readonly name?: string | undefined
}

/** @throws CassioError CASSIO_INVALID, which says what the repository has instead. */
export async function choosePoint(
  repository: Repository,
  { cluster, atMs, name }: PointChoice = {},
): Promise<PointName> {
  if (name !== undefined) return pointByName(repository, name)
  const lines = await matchingLines(repository, cluster)
  if (lines.length > 1) {
    const message = `${repository.address} has backups of ${await describe(repository, lines)}`
    throw new CassioError('CASSIO_INVALID', message, { advice: 'Choose one with --cluster ID.' })
  }
  return pointIn(repository, lines[0]!, atMs)
}

/**
 * Returns the latest point of a line, or the last one up to `atMs`. With `atMs`, points are
 * compared by their times, not by their order in the line: a point taken after a clock was set back
 * must not hide the earlier ones.
 * @throws CassioError CASSIO_INVALID.
 */
export async function pointIn(
  repository: Repository,
  line: string,
  atMs: number | undefined,
): Promise<PointName> {
  if (atMs === undefined) return (await repository.latestPoint(line)) ?? noBackups(repository)
  const points = (await repository.points(line)).sort((a, b) => a.takenAtMs - b.takenAtMs)
  const point = points.filter(({ takenAtMs }) => takenAtMs <= atMs).at(-1)
  if (point !== undefined) return point
  const oldest = points[0] ?? noBackups(repository)
  const message =
    `${repository.address} has no restore point from ${formatTime(atMs)} or earlier; ` +
    `the oldest is from ${formatTime(oldest.takenAtMs)}`
  throw new CassioError('CASSIO_INVALID', message, { advice: 'Choose a later time.' })
}

/**
 * @param wanted A prefix of a cluster's id. A suffix .1, .2 and so on selects one of its lines.
 * @throws CassioError CASSIO_INVALID if no line matches.
 */
export async function matchingLines(repository: Repository, wanted = ''): Promise<string[]> {
  const all = await repository.lines()
  if (all.length === 0) noBackups(repository)
  const { clusterId: start, number } = parseLineName(wanted.toLowerCase())
  const matching = all.filter((line) => {
    const each = parseLineName(line)
    return each.clusterId.startsWith(start) && (each.number === number || !wanted.includes('.'))
  })
  if (matching.length > 0) return matching
  const others = await describe(repository, all)
  const message = `${repository.address} has no backup of cluster ${wanted}, but of ${others}`
  throw new CassioError('CASSIO_INVALID', message, { advice: 'Correct --cluster.' })
}

/** Returns the value of `--cluster` that selects only `line` among `all`. Pure. */
export function labelOf(line: string, all: readonly string[], digits?: number): string {
  const { clusterId, number } = parseLineName(line)
  const isAlone = all.every((each) => each === line || parseLineName(each).clusterId !== clusterId)
  return clusterId.slice(0, digits) + (isAlone && number === 1 ? '' : `.${number}`)
}

/** The error's advice assumes an unfinished restore: nothing else asks for a point by name. */
async function pointByName(repository: Repository, name: string): Promise<PointName> {
  const point = parsePointName(name)
  const listing = point && (await repository.listChain(point.chain))
  if (listing?.points.some((each) => each.name === name)) return point!
  const advice =
    'If --keep has deleted it, type cassio restore --cancel, and choose another restore point with ' +
    '--at. cassio backups ADDRESS lists them.'
  throw new CassioError('CASSIO_INVALID', `${repository.address} has no restore point ${name}`, {
    advice,
  })
}

async function describe(repository: Repository, lines: readonly string[]): Promise<string> {
  const parts: string[] = []
  for (const line of lines) {
    const latest = await repository.latestPoint(line)
    if (latest === undefined) continue
    parts.push(`cluster ${labelOf(line, lines)} (until ${formatTime(latest.takenAtMs)})`)
  }
  return parts.join(' and ')
}

function noBackups({ address }: Repository): never {
  const advice = 'Give the same address as to cassio backup.'
  throw new CassioError('CASSIO_INVALID', `${address} has no backups`, { advice })
}
