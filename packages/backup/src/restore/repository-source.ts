import type { Ports } from '@cassiopeia/env'
import { CassioError } from '@cassiopeia/protocol'
import type { Scratch } from '../cells/scratch'
import { readContents } from '../contents/read-contents'
import { choosePoint, labelOf, matchingLines, pointIn } from '../repository/choose-point'
import {
  lastIntactPoint,
  lastPointByBothClocks,
  lastPointWith,
  runnerTimeOf,
} from '../repository/earlier-point'
import { DamagedObject, isDamage, undefinedIfUnreadable } from '../repository/errors'
import { type PointName, parseLineName, parseSegmentName } from '../repository/names'
import { openPoint } from '../repository/open-point'
import { ReaderMark } from '../repository/reader-mark'
import type { Repository } from '../repository/repository'
import type { SavedPoint } from '../repository/saved-point'
import { type LineFacts, proposeLine, type TargetFacts } from './propose-line'
import type { RestoreSource } from './restore'
import type { LabeledPoint, Proposal } from './restore-plan'

/** A point (backup) above this size is assumed not to be empty, which saves reading it. */
const EMPTY_BYTES_MAX = 4 * 1024 * 1024

export interface SourceOptions {
  readonly ports: Pick<Ports, 'clock' | 'timers'>
  readonly scratch: Scratch
  /** The user's `--cluster` and `--at`: see `PointChoice`. */
  readonly cluster?: string | undefined
  readonly atMs?: number | undefined
  /** The text by which the user has specified the point: see `RestoreSource.choice`. */
  readonly choice: string
  /** Ignores the target cluster's own backups, unless `cluster` names them. */
  readonly skipsOwn?: boolean | undefined
  /** Does not mark the point in the repository, so retention may delete it meanwhile. */
  readonly isReadOnly?: boolean | undefined
  /** Asks the user to choose among several lines (one per cluster) if no line is obvious. */
  chooseLine(lines: readonly LineFacts[]): Promise<LineFacts>
}

/** Finds the point that the user means, and protects it from deletion by retention. */
export class RepositorySource implements RestoreSource {
  readonly address: string
  readonly choice: string
  readonly proposals: Proposal[] = []
  /** Whether the opened point is the one that an unfinished restore was using. */
  isContinued = false
  private opened: { readonly name: PointName; readonly point: SavedPoint } | undefined
  private mark: ReaderMark | undefined

  constructor(
    private readonly repository: Repository,
    private readonly options: SourceOptions,
  ) {
    this.address = repository.address
    this.choice = options.choice
  }

  /** Why the point could not be marked as in use. Without a mark, retention may delete it. */
  get markProblem(): CassioError | undefined {
    return this.mark?.problem
  }

  async open(name: string | undefined, target?: TargetFacts): Promise<SavedPoint> {
    const { repository } = this
    const { scratch, atMs } = this.options
    this.isContinued = name !== undefined
    if (name !== undefined) return this.openMarked(await choosePoint(repository, { name }), true)
    const wanted = await this.findPoint(await this.findLine(target))
    try {
      return await this.openMarked(wanted)
    } catch (damage) {
      if (!isDamage(damage)) throw damage
      // All points may share the copy of a file, whose loss must not cost the other data.
      const isFileLost = damage instanceof DamagedObject && parseSegmentName(damage.object)
      if (isFileLost && atMs === wanted.takenAtMs) return this.openMarked(wanted, true)
      const proposed = await lastIntactPoint(repository, wanted, scratch)
      if (proposed === undefined && isFileLost) return this.openMarked(wanted, true)
      if (proposed === undefined) throw damage
      this.proposals.push({ about: 'point', damaged: wanted, damage, proposed })
      return this.openMarked(proposed)
    }
  }

  /**
   * If `error` reports a damaged object, returns the last earlier point that does not need that
   * object. Undefined if there is no such point, or for any other error.
   */
  async pointWithout(error: unknown): Promise<LabeledPoint | undefined> {
    const { opened, repository, options } = this
    if (!(error instanceof DamagedObject) || opened === undefined) return undefined
    if (!error.object.startsWith(`${opened.name.chain}/`)) return undefined
    return this.labeled(
      await lastIntactPoint(repository, opened.name, options.scratch, error.object),
    )
  }

  async pointWith(keyspace: string): Promise<LabeledPoint | undefined> {
    const { opened, repository } = this
    const lacking = opened?.point.lacking?.find((each) => each.name === keyspace)
    return lacking && this.labeled(await lastPointWith(repository, opened!.name, lacking.id))
  }

  /**
   * Removes the mark that protects the point. It may be called twice, and never rejects.
   * @param isNeededAgain Leaves the mark, because a later run will continue with the point.
   */
  async close(isNeededAgain = false): Promise<void> {
    if (isNeededAgain) this.mark?.leave()
    else await this.mark?.remove()
  }

  /** Adds the point's `--cluster` value. It is needed once the target saves backups here too. */
  private async labeled(point: PointName | undefined): Promise<LabeledPoint | undefined> {
    return point && { ...point, label: labelOf(point.line, await this.repository.lines(), 8) }
  }

  /** Marks the point before opening it, so that retention cannot delete an open point. */
  private async openMarked(name: PointName, skipsLostFiles = false): Promise<SavedPoint> {
    const { repository } = this
    const { ports, scratch, isReadOnly } = this.options
    await this.close()
    if (!isReadOnly)
      this.mark = await ReaderMark.set(repository.until(undefined), name.chain, ports)
    const point = await openPoint(repository, name, scratch, { skipsLostFiles })
    this.opened = { name, point }
    return point
  }

  private async findPoint(line: string): Promise<PointName> {
    const { repository } = this
    const { atMs } = this.options
    const found = await pointIn(repository, line, atMs)
    // If `--at` is the exact time of a point, take that point even if the clocks disagreed.
    if (atMs === undefined || atMs === found.takenAtMs) return found
    const runnerTimeMs = await runnerTimeOf(repository, found)
    if (runnerTimeMs <= atMs) return found
    const proposed = await lastPointByBothClocks(repository, line, atMs)
    if (proposed === undefined) return found
    this.proposals.push({ about: 'time', doubted: found, runnerTimeMs, proposed })
    return proposed
  }

  private async findLine(target: TargetFacts | undefined): Promise<string> {
    const { repository } = this
    const { cluster, skipsOwn, chooseLine } = this.options
    const isSkipped = (line: string) =>
      skipsOwn && cluster === undefined && parseLineName(line).clusterId === target?.clusterId
    const names = (await matchingLines(repository, cluster)).filter((line) => !isSkipped(line))
    if (names.length === 0) {
      const message = `${repository.address} has backups only of this cluster itself`
      const advice = 'Give the address to which the former cluster has written.'
      throw new CassioError('CASSIO_INVALID', message, { advice })
    }
    if (names.length === 1) return names[0]!
    const lines: LineFacts[] = []
    for (const line of names) lines.push(await this.describe(line, labelOf(line, names, 8)))
    lines.sort((a, b) => a.untilMs - b.untilMs)
    const proposed = proposeLine(lines, target)
    if (proposed === undefined) return (await chooseLine(lines)).line
    this.proposals.push({ about: 'line', lines, proposed })
    return proposed.line
  }

  private async describe(line: string, label: string): Promise<LineFacts> {
    const { repository } = this
    const { atMs, scratch } = this.options
    const latest = await pointIn(repository, line, undefined)
    const [oldest = latest] = await repository.chains(line)
    const noPoint = (error: CassioError) =>
      error.code === 'CASSIO_INVALID' ? undefined : Promise.reject(error)
    const name = atMs === undefined ? latest : await pointIn(repository, line, atMs).catch(noPoint)
    const point = name && (await openPoint(repository, name, scratch).catch(undefinedIfUnreadable))
    const manifest = await repository.manifest(latest.name).catch(undefinedIfUnreadable)
    const isEmpty = point && (await isPointEmpty(point, scratch).catch(undefinedIfUnreadable))
    return {
      line,
      label,
      clusterId: parseLineName(line).clusterId,
      fromMs: oldest.takenAtMs,
      untilMs: latest.takenAtMs,
      hasPoint: name !== undefined,
      bytes: point?.bytes,
      isEmpty: isEmpty === true,
      lineage: manifest?.lineage,
    }
  }
}

/** Whether the point has no user data. Even a new cluster has cells, such as the backup's lock. */
async function isPointEmpty(point: SavedPoint, scratch: Scratch): Promise<boolean> {
  if (point.bytes > EMPTY_BYTES_MAX || (point.lacking ?? point.cqlSchemas)) return false
  for await (const part of readContents(point, scratch, { nowMs: point.takenAtMs })) {
    if (part.type !== 'keys' || part.keys.length > 0) return false
  }
  return true
}
