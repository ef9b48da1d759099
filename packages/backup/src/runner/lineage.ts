import { CassioError } from '@cassiopeia/protocol'
import { isOutOfReach, isUnreadable } from '../repository/errors'
import type { Manifest } from '../repository/manifest'
import {
  byAge,
  lineName,
  type PointName,
  parseChainName,
  parseLineName,
  parsePointName,
} from '../repository/names'
import type { Repository } from '../repository/repository'
import type { LiveCluster } from './live-cluster'

/**
 * Keeps the backups of *twins* apart. Twins are clusters with the same id. A twin arises when a
 * datacenter that was given up runs again, when a cluster is cloned from disk snapshots, or when
 * all disks are rolled back. Each twin gets its own *line* (a folder) of *points* (backups).
 *
 * The backup process (the *runner*) completes a point by writing its manifest. Before that, it
 * *notes* the point in the cluster's *history*, which is ordinary data written at QUORUM. Twins
 * share only the data from before they parted. So a cluster has noted exactly the points in its own
 * past, even if a runner dies or the Raft voters are unreachable.
 *
 * A run uses a line only if the line's last point is in the cluster's past, and otherwise begins a
 * new line. A run deals only with the points of its own line, so it never touches those of a twin.
 *
 * If the cluster's disks fill during a run, the new point cannot be noted. Its manifest then names
 * the last noted point. Only a cluster that has noted that point treats the new point as its own.
 *
 * Two twins may claim a line at the same time. So each twin looks for the other's points before and
 * after it writes its manifest, and backs off if it finds one. At least one twin sees the other.
 * Both points remain only if a runner dies between writing its manifest and looking again.
 *
 * Rejected: keeping the history in the cluster map. The map cannot change without the Raft voters,
 * so a point could go unrecorded, and would then look like a twin's.
 */

/** What is known about a point that the cluster has not noted. */
export interface PointFacts {
  /** Undefined if the manifest cannot be read. */
  readonly manifest: Pick<Manifest, 'lineage'> | undefined
  /** Whether the history lacks the point that the manifest names as `lastNoted`. */
  readonly followsUnknown?: boolean
  /** Whether the point has the time that the cluster has on record for its last backup here. */
  readonly isReported: boolean
}

/**
 * Whether a point that is not noted is nevertheless the cluster's own. Pure. A manifest has no
 * `lineage` if its point could not be noted: the cluster's disks were full, or the backup is
 * older than the feature.
 */
export function isInOwnPast({ manifest, followsUnknown, isReported }: PointFacts): boolean {
  return manifest === undefined ? isReported : manifest.lineage === undefined && !followsUnknown
}

export interface OwnLine {
  readonly name: string
  /** The points of the line's last chain (a full backup and its increments). Empty if new. */
  readonly latest: readonly PointName[]
  /** The line's last point that the cluster has noted, if that is known. */
  readonly lastNoted?: PointName | undefined
  /** The last point of any twin. Set only if all existing lines belong to twins. */
  readonly twin?: PointName | undefined
}

/** A twin has written to the line during the run. The next attempt begins another line. */
export class LineTaken extends CassioError {}

export class LineFinder {
  /** @param reportedAtMs The time that the cluster has on record for its last backup here. */
  constructor(
    private readonly repository: Repository,
    private readonly cluster: Pick<LiveCluster, 'hasNoted'>,
    private readonly reportedAtMs: number | undefined,
  ) {}

  /**
   * Returns the line in which the cluster's next point belongs.
   * @throws WrongKey if a manifest has a different encryption key, unless `acceptsOtherKey` is set.
   */
  async find(clusterId: string, acceptsOtherKey: boolean): Promise<OwnLine> {
    const { repository, cluster } = this
    const used: OwnLine[] = []
    for (const name of await repository.linesOf(clusterId)) {
      const latest = await repository.latestPoints(name)
      if (latest.length > 0) used.unshift({ name, latest })
    }
    // Prefer a line that ends with a noted point. Old backups are not noted, and may have
    // been written to line 1 after their cluster had moved to another line.
    for (const line of used) {
      const last = line.latest.at(-1)!
      if (await cluster.hasNoted(last)) return { ...line, lastNoted: last }
    }
    for (const line of used) {
      const last = line.latest.at(-1)!
      const manifest = await this.manifestOf(last, acceptsOtherKey)
      if (await this.isOwn(last, manifest)) return { ...line, lastNoted: lastNotedOf(manifest) }
    }
    // Reuse a line without points: it may have files that an interrupted run has copied.
    let number = 1
    while (used.some(({ name }) => parseLineName(name).number === number)) number += 1
    const ends = used.map(({ latest }) => latest.at(-1)!).sort((a, b) => a.takenAtMs - b.takenAtMs)
    return { name: lineName(clusterId, number), latest: [], twin: ends.at(-1) }
  }

  /**
   * Returns the time of the last point that was reported to the cluster, if the line lacks that
   * point. This means that the backup volume was replaced or rolled back. Undefined if a twin's
   * line may have the point.
   */
  async vanishedAtMs({ name, latest, twin }: OwnLine): Promise<number | undefined> {
    const { reportedAtMs = -1 } = this
    if (twin !== undefined || reportedAtMs <= (latest.at(-1)?.takenAtMs ?? -1)) return undefined
    // Check all points: if a clock was once ahead, the last point need not have the latest time.
    const points = await this.repository.points(name)
    return points.some(({ takenAtMs }) => takenAtMs === reportedAtMs) ? undefined : reportedAtMs
  }

  /** @throws LineTaken if a twin has added a point to the line since `find`. */
  async checkStillOwn({ name: line, latest }: OwnLine, own: PointName): Promise<void> {
    const { repository, cluster } = this
    const known = new Set([own, ...latest].map(({ name }) => name))
    const first = latest[0] && parseChainName(latest[0].chain)
    for (const chain of await repository.chains(line)) {
      if (first !== undefined && byAge(chain, first) < 0) continue
      for (const point of (await repository.listChain(chain.name)).points) {
        if (known.has(point.name) || (await cluster.hasNoted(point))) continue
        if (await this.isOwn(point, await this.manifestOf(point, true))) continue
        const message = `another cluster with the same id has just written to ${repository.address}`
        throw new LineTaken('CASSIO_REFUSED', message, { advice: 'Try again.' })
      }
    }
  }

  /** Whether a point that the cluster has not noted is nevertheless its own. */
  private async isOwn(point: PointName, manifest: Manifest | undefined): Promise<boolean> {
    const lastNoted = lastNotedOf(manifest)
    const followsUnknown = lastNoted !== undefined && !(await this.cluster.hasNoted(lastNoted))
    return isInOwnPast({
      manifest,
      followsUnknown,
      isReported: point.takenAtMs === this.reportedAtMs,
    })
  }

  private manifestOf(point: PointName, acceptsOtherKey: boolean): Promise<Manifest | undefined> {
    return this.repository.manifest(point.name).catch((error) => {
      if (acceptsOtherKey ? isUnreadable(error) : isOutOfReach(error)) return undefined
      throw error
    })
  }
}

function lastNotedOf(manifest: Manifest | undefined): PointName | undefined {
  return parsePointName(manifest?.lastNoted ?? '')
}
