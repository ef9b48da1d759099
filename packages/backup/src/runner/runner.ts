import { formatTime, isDiskFull, type Ports, pause } from '@cassiopeia/env'
import { CassioError, type PointGaps } from '@cassiopeia/protocol'
import type { Cut } from '../cut/cut'
import { LostCut } from '../cut/pinned-nodes'
import { Chain, forEach, type Point } from '../repository/chain'
import { isDamage } from '../repository/errors'
import { gapsOf, type Manifest, packBytesOf } from '../repository/manifest'
import {
  manifestName,
  newChainName,
  newPointName,
  type PointName,
  parseSegmentName,
} from '../repository/names'
import { REQUESTS_MAX, type Repository, type Sizes } from '../repository/repository'
import {
  applyRetention,
  type Deleted,
  LEFTOVER_MS,
  type RetentionOptions,
} from '../repository/retention'
import { type Base, LatestChain } from './latest-chain'
import { LineFinder, LineTaken, type OwnLine } from './lineage'
import type { LiveCluster, RunLock } from './live-cluster'
import { type LeftOut, PointWriter, type PointWriterOptions } from './point-writer'
import { withAny } from './with-any'

/**
 * The runner is the process that takes backups. Each backup, or *point*, is either full or an
 * increment. A full backup and its increments form a *chain*. The steps of one backup:
 *
 * 1. Take the repository's lock in the cluster.
 * 2. Find the cluster's folder, or *line* (`lineage`), and the chain to continue (`latest-chain`).
 *    Take a *cut*: a snapshot of all nodes' stores, which the nodes keep pinned.
 * 3. Write the cut's cells, copy the large files that the chain lacks (`point-writer`), and release
 *    the pins. Every object is read back. Go back to step 2 if too many nodes lose their pins, or
 *    if a write fails and deleting expired backups (*retention*) frees some space.
 * 4. Note the point in the cluster's history of its backups, confirm the lock, and write the
 *    point's manifest. Only now does the point exist.
 * 5. Report the point to the cluster. After a full backup, run retention.
 *
 * The process may die at any step, and then leaves objects that no manifest names. The next run
 * reuses the copies of files, and retention deletes the rest. `schedule` repeats the backups.
 */

const LOCK_POLL_MS = 2_000
/** Limits the wait for the lock, so that runs from cron do not pile up behind a run that hangs. */
const LOCK_WAIT_MS_MAX = 3_600_000
/**
 * A run takes at most this many cuts. One may not be enough: if a replica was too busy to take part
 * in the cut, the restart of a single other replica can make the cut unreadable.
 */
const CUTS_MAX = 3
/** How long a failed run tries to delete the packs (objects with cells) that it has written. */
const CLEAN_UP_MS = 5_000
/** The cluster's clock and this machine's may differ by this much with little harm to backups. */
export const CLOCKS_AGREE_MS = 600_000

export type RunnerPorts = Pick<Ports, 'clock' | 'timers'>

export interface RunnerOptions extends PointWriterOptions {
  /** Saves only the keyspace with this name, and no users. */
  readonly only?: string | undefined
  /** How far back from the newest point to keep older points. By default all points are kept. */
  readonly keepMs?: number | undefined
  /** The interval of the schedule, if there is one. */
  readonly everyMs?: number | undefined
  /** Called once in a run that has to wait for another runner. */
  readonly onWait?: (() => void) | undefined
}

export interface RunOptions {
  readonly isFull?: boolean | undefined
  /** Saves a point even if the repository has lost all points that the cluster knows of. */
  readonly startsOver?: boolean | undefined
  /** Skips the run if another runner has saved a point less than this long ago. */
  readonly unlessWithinMs?: number | undefined
  readonly signal?: AbortSignal | undefined
}

export interface SavedBackup {
  readonly point: PointName
  readonly manifest: Manifest
  /** Why this is a full backup, worded to follow "because". Absent for an increment. */
  readonly fullBecause?: string | undefined
  /** The size of the new packs, and of the content that was copied from large files. */
  readonly packBytes: number
  readonly copiedFileBytes: number
  readonly leftOut: LeftOut
  /** Whether most Raft voters were unreachable, so that new keyspaces may be missing. */
  readonly lacksVoters: boolean
  /** How far the cluster's clock was ahead of this machine's at the cut. */
  readonly clockAheadMs: number
  /** The longest time for which a node paused its writes for the cut. */
  readonly heldMs: number
  readonly elapsedMs: number
  /** Absent unless retention has run. */
  readonly deleted?: Deleted | undefined
  /** If the point begins a new line: the last point of a twin (a cluster with the same id). */
  readonly twin?: PointName | undefined
  /** The time of a point that the cluster knows of, but that has vanished from the repository. */
  readonly vanishedAtMs?: number | undefined
  /** Why reporting this point to the cluster has failed. */
  readonly reportProblem?: CassioError | undefined
}

/** The result of a run that was skipped because of a recent point, with that point's time. */
export interface RecentPoint {
  readonly recentAtMs: number
}

/** The state of one backup, once it has the lock. */
interface Run {
  readonly repository: Repository
  readonly lock: RunLock
  readonly finder: LineFinder
  readonly line: OwnLine
  readonly base: Base
  readonly signal: AbortSignal
}

/** A write has failed, and retention has then freed some space. The next attempt may succeed. */
class SpaceFreed extends CassioError {
  constructor(
    failure: CassioError,
    readonly deleted: Deleted,
  ) {
    super(failure.code, failure.message, { advice: failure.advice })
  }
}

export class Runner {
  private readonly latest = new LatestChain()
  /** The time of the last point that this runner has saved. */
  private ownAtMs: number | undefined
  private isAnnounced = false

  constructor(
    private readonly cluster: LiveCluster,
    private readonly repository: Repository,
    private readonly ports: RunnerPorts,
    private readonly options: RunnerOptions = {},
  ) {}

  /**
   * Saves one point. Only one call may run at a time.
   * @throws CassioError CASSIO_REFUSED during a full restore, if another runner has taken over, or
   * if the repository has lost its points; CASSIO_LOCKED; CASSIO_CONFIG for a wrong key, or a
   * repository with a different choice of keyspaces; CASSIO_ABORTED; the errors of the cluster and
   * the bucket.
   */
  backUp(options?: Omit<RunOptions, 'unlessWithinMs'>): Promise<SavedBackup>
  backUp(options: RunOptions): Promise<SavedBackup | RecentPoint>
  async backUp(options: RunOptions = {}): Promise<SavedBackup | RecentPoint> {
    const { isFull = false, startsOver = false, unlessWithinMs = 0, signal: stop } = options
    const { only } = this.options
    const clusterId = await this.cluster.connect(only)
    const lock = await this.takeLock(stop)
    const attempt = () =>
      withAny([stop, lock.signal], async (signal) => {
        const repository = this.repository.until(signal)
        const nowMs = this.ports.clock.wallMs()
        const leavesFilesInPlace = this.options.leavesFilesInPlace === true
        const terms = { nowMs, isFull, leavesFilesInPlace, only }
        const reportedAtMs = await this.cluster.reportedAtMs(repository.address)
        const finder = new LineFinder(repository, this.cluster, reportedAtMs)
        const line = await finder.find(clusterId, isFull)
        const vanishedAtMs = await finder.vanishedAtMs(line)
        const isEmpty = line.latest.length === 0
        if (isEmpty && vanishedAtMs !== undefined && !startsOver) {
          throw vanished(repository.address, vanishedAtMs)
        }
        const base = await this.latest.find(repository, line.name, terms)
        await this.announce()
        const recentAtMs = base.latestAtMs ?? -Infinity
        const isRecent = Math.abs(nowMs - recentAtMs) < unlessWithinMs
        if (isRecent && recentAtMs !== this.ownAtMs) return { recentAtMs }
        const saved = await this.save({ repository, lock, finder, line, base, signal })
        return { ...saved, twin: line.twin, vanishedAtMs: isEmpty ? undefined : vanishedAtMs }
      })
    try {
      return await repeated(attempt)
    } catch (error) {
      if (stop?.aborted) throw interrupted()
      throw lock.signal.aborted ? lockLost() : error
    } finally {
      await lock.release()
    }
  }

  /**
   * Tells the cluster about the schedule, so that the cluster notices if no backup ever succeeds.
   * Try the repository first. Otherwise the cluster might expect backups at a mistyped address.
   */
  async announce(): Promise<void> {
    if (this.isAnnounced || this.options.everyMs === undefined) return
    this.isAnnounced = (await this.report()) === undefined
  }

  /** Reports a point or the schedule to the cluster. @returns the error, if that fails. */
  private async report(takenAtMs?: number, gaps?: PointGaps): Promise<CassioError | undefined> {
    const { everyMs } = this.options
    try {
      await this.cluster.connect()
      await this.cluster.report({ to: this.repository.address, takenAtMs, everyMs, gaps })
      return undefined
    } catch (error) {
      if (error instanceof CassioError) return error
      throw error
    }
  }

  private async takeLock(stop: AbortSignal | undefined): Promise<RunLock> {
    for (let attempt = 0; !stop?.aborted; attempt++) {
      const lock = await this.cluster.tryLock(this.repository.address, stop)
      if (lock !== undefined) return lock
      if (attempt === 0) this.options.onWait?.()
      if (attempt * LOCK_POLL_MS >= LOCK_WAIT_MS_MAX) {
        const message = `another backup to ${this.repository.address} has been running for an hour`
        throw new CassioError('CASSIO_LOCKED', message, { advice: 'Let it end, or stop it.' })
      }
      await pause(this.ports.timers, LOCK_POLL_MS, stop)
    }
    throw interrupted()
  }

  private async save(run: Run): Promise<SavedBackup> {
    const { repository, line, base, signal } = run
    const startMs = this.ports.clock.monotonicMs()
    const [reason, path] = typeof base.path === 'string' ? [base.path, []] : [undefined, base.path]
    // Retention may delete only those copies of files (segments) that existed before the cut. So
    // list them now, if a full backup is planned. An unplanned full backup deletes no segments.
    const segmentsBefore =
      reason === undefined ? undefined : await repository.listSegments(line.name)
    await this.refuseWhileRestoring()
    const previous = path.at(-1)?.manifest
    const cut = await this.cluster.takeCut({
      since: previous?.next,
      continued: previous?.keyspaces ?? [],
      only: this.options.only,
      mayLackKeyspaces: true,
      keepsTombstonesFor: repository.address,
      signal,
    })
    const cutAtMs = this.ports.clock.wallMs()
    const written = await this.write(run, cut, cutAtMs, cut.isIncrement ? path : [], segmentsBefore)
    const { point, manifest } = written
    this.ownAtMs = point.takenAtMs
    const reportProblem = await this.report(point.takenAtMs, gapsOf(manifest))
    const { lastNoted } = line
    if (manifest.lineage !== undefined && lastNoted && lastNoted.chain !== point.chain) {
      await this.cluster.letExpire(lastNoted.chain)
    }
    const deleted = cut.isIncrement
      ? undefined
      : await this.deleteExpired(repository, { newest: point, cutAtMs, segmentsBefore })
    return {
      ...written,
      deleted,
      reportProblem,
      fullBecause: cut.isIncrement
        ? undefined
        : line.twin
          ? 'it is the first of a new timeline'
          : (reason ?? cut.fullBecause),
      packBytes: packBytesOf(manifest),
      clockAheadMs: cut.takenAtMs - cutAtMs,
      heldMs: cut.heldMs,
      lacksVoters: cut.lacksVoters === true,
      elapsedMs: this.ports.clock.monotonicMs() - startMs,
    }
  }

  /** Performs steps 3 and 4 of the list at the top of this file, and closes the cut. */
  private async write(
    run: Run,
    cut: Cut,
    cutAtMs: number,
    path: readonly Point[],
    segments: Sizes | undefined,
  ) {
    const { repository, lock, finder, line } = run
    const parent = path.at(-1)
    const point = nameOf(cut, parent, run)
    const writer = new PointWriter(repository, cut, point, this.options)
    const startMs = this.ports.clock.wallMs()
    const saveObjects = async () => {
      await this.refuseWhileRestoring(cut)
      await writer.saveCells()
      const listed = segments && byUpload(segments)
      await writer.saveFiles(this.cluster, {
        inChain: () => this.latest.filesOf(repository, path),
        segmentsOf: async (upload) =>
          listed ? (listed.get(upload) ?? new Map()) : repository.listSegments(point.line, upload),
      })
    }
    let isNoted: boolean
    try {
      await saveObjects().finally(() => cut.close())
      await finder.checkStillOwn(line, point)
      isNoted = await this.cluster.note(point)
      if (!(await lock.isHeld())) throw lockLost()
    } catch (error) {
      await this.cleanUp(point)
      throw await this.afterFailedWrite(run, point, cutAtMs, error)
    }
    const aheadMs = Math.round(cut.takenAtMs - cutAtMs)
    const facts = {
      parent: parent?.name,
      ...(isNoted ? { lineage: cut.lineage } : { lastNoted: line.lastNoted?.name }),
      clockAheadMs: Math.abs(aheadMs) < CLOCKS_AGREE_MS ? undefined : aheadMs,
    }
    const manifest = await writer.saveManifest(facts).finally(async () => {
      const isHeld = await lock.isHeld().catch(() => false)
      const isLong = this.ports.clock.wallMs() - startMs >= LEFTOVER_MS / 2
      if (!isHeld || isLong) await this.withdrawIfIncomplete(point)
    })
    await finder.checkStillOwn(line, point).catch(async (error) => {
      if (!(error instanceof LineTaken)) throw error
      await this.repository.delete(manifestName(point.name))
      await this.cleanUp(point)
      throw error
    })
    return { point, manifest, leftOut: writer.leftOut, copiedFileBytes: writer.copiedFileBytes }
  }

  /**
   * Applies retention after the bucket has refused a write, since the bucket may be full. We cannot
   * tell, because storage servers have no common error for a full bucket.
   * @returns the error with which the attempt ends.
   */
  private async afterFailedWrite(run: Run, failed: PointName, cutAtMs: number, error: unknown) {
    const { intactFull: newest } = run.base
    if (!(error instanceof CassioError) || !error.code.startsWith('CASSIO_BUCKET_')) return error
    if (newest !== undefined && (await run.lock.isHeld().catch(() => false))) {
      const deleted = await this.deleteExpired(run.repository, { newest, cutAtMs, failed })
      if (deleted !== undefined && deleted.objects > 0) return new SpaceFreed(error, deleted)
    }
    if (!isDiskFull(error.cause)) return error
    const advice = 'Free some space there, or give a shorter --keep. The last two chains stay.'
    return new CassioError(error.code, error.message, { advice })
  }

  /** Applies retention. @returns undefined if points are kept for ever. */
  private async deleteExpired(
    repository: Repository,
    options: Omit<RetentionOptions, 'keepMs' | 'nowMs'>,
  ): Promise<Deleted | undefined> {
    const { keepMs } = this.options
    if (keepMs === undefined) return undefined
    return applyRetention(repository, { ...options, keepMs, nowMs: this.ports.clock.wallMs() })
  }

  /**
   * A half-restored cluster must not become the latest point. `isRestoring` may ask a node that is
   * cut off, so the cut's own answer counts too.
   */
  private async refuseWhileRestoring(cut?: Cut): Promise<void> {
    if (!cut?.isRestoring && !(await this.cluster.isRestoring())) return
    const advice = 'Let the restore end first; cassio status shows it.'
    throw new CassioError('CASSIO_REFUSED', 'the cluster is being restored', { advice })
  }

  /**
   * Deletes the manifest if another runner has taken the point for abandoned, and deleted its data.
   * That can happen if this process was paused just before it wrote the manifest. It can also
   * happen if the other runner uses a different address for the repository, and so a different
   * lock.
   */
  private async withdrawIfIncomplete(point: PointName): Promise<void> {
    const chain = await Chain.load(this.repository, point.chain)
    try {
      chain.pathTo(point.name)
    } catch (error) {
      if (!isDamage(error)) throw error
      await this.repository.delete(manifestName(point.name))
      const message = `the restore point was withdrawn: ${error.message}`
      const advice = 'Try again. All runners of one repository must give it the same address.'
      throw new CassioError('CASSIO_REFUSED', message, { advice })
    }
  }

  /** Deletes the packs of a point that will get no manifest, if the bucket allows it. */
  private async cleanUp(point: PointName): Promise<void> {
    const limit = new AbortController()
    const timer = this.ports.timers.after(CLEAN_UP_MS, () => limit.abort())
    const repository = this.repository.until(limit.signal)
    try {
      const { sizes } = await repository.listChain(point.chain)
      const own = [...sizes.keys()].filter((name) => name.startsWith(`${point.name}/`))
      await forEach(own, REQUESTS_MAX, (name) => repository.delete(name))
    } catch {
      // Retention deletes them later.
    } finally {
      timer.cancel()
    }
  }
}

/** Repeats an attempt after the failures that a new cut can fix. */
async function repeated(
  attempt: () => Promise<SavedBackup | RecentPoint>,
): Promise<SavedBackup | RecentPoint> {
  let freed: Deleted | undefined
  for (let cuts = 1; ; cuts += 1) {
    try {
      const done = await attempt()
      return 'point' in done ? { ...done, deleted: sumOf(freed, done.deleted) } : done
    } catch (error) {
      const mayRetry = [LostCut, LineTaken, SpaceFreed].some((kind) => error instanceof kind)
      if (!mayRetry || cuts === CUTS_MAX) throw error
      if (error instanceof SpaceFreed) freed = sumOf(freed, error.deleted)
    }
  }
}

/** Adds up two runs of retention. Only the later run's `problem` counts. */
function sumOf(earlier: Deleted | undefined, later: Deleted | undefined): Deleted | undefined {
  if (earlier === undefined || later === undefined) return later ?? earlier
  const sum = (field: 'chains' | 'objects' | 'bytes') => earlier[field] + later[field]
  return { ...later, chains: sum('chains'), objects: sum('objects'), bytes: sum('bytes') }
}

function nameOf(cut: Cut, parent: Point | undefined, { repository, line, base }: Run): PointName {
  const { random } = repository
  const takenAtMs = Math.floor(cut.takenAtMs)
  if (parent !== undefined) return newPointName(parent.chain, parent.number + 1, takenAtMs, random)
  const chain = newChainName(line.name, base.chainNumber, takenAtMs, random)
  return newPointName(chain.name, 0, takenAtMs, random)
}

function byUpload(segments: Sizes): Map<string, Map<string, number>> {
  const uploads = new Map<string, Map<string, number>>()
  for (const [name, bytes] of segments) {
    const { upload } = parseSegmentName(name)!
    uploads.set(upload, (uploads.get(upload) ?? new Map()).set(name, bytes))
  }
  return uploads
}

function vanished(address: string, reportedAtMs: number): CassioError {
  const time = formatTime(reportedAtMs)
  const message = `${address} has no backups of this cluster, but one was saved there at ${time}`
  const advice =
    'Check that its volume is mounted, and that this is the same machine or S3 server. ' +
    'If the backups were removed on purpose, add --start-over once.'
  return new CassioError('CASSIO_REFUSED', message, { advice })
}

function interrupted(): CassioError {
  const advice =
    'The earlier restore points are intact. The next run does not copy the same files again.'
  return new CassioError('CASSIO_ABORTED', 'the backup was interrupted', { advice })
}

function lockLost(): CassioError {
  const message = 'the backup has lost its lock: another runner has it, or the cluster was away'
  return new CassioError('CASSIO_REFUSED', message, { advice: 'Try again.' })
}
