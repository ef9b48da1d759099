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
 * The rule that keeps the backups of twins apart. Twins are clusters with one id: a datacenter that
 * was given up and runs again, a clone from snapshots, or a cluster before and after all its disks
 * were put back.
 *
 * Before a runner writes a manifest, it notes the point in the cluster's history, which is ordinary
 * data at QUORUM. Twins share only the data from before they parted. So a cluster has noted exactly
 * the points in its own past, whenever a runner dies, and also while the voters are away.
 *
 * A run uses a line only if its last point is in that past. Otherwise it begins another line. All
 * that a run continues, waits for or deletes lies in its line, so it never touches a twin's points.
 *
 * If the cluster's disks fill during a run, the point cannot be noted. Its manifest then names the
 * last point that was, and only a cluster that knows that one takes the new point for its own.
 *
 * Two twins may find the same line to be theirs at the same time. So each looks for the other's
 * points before and after it writes its manifest, and gives way to them. At least one sees the
 * other, and both stay only if a runner dies just after its manifest.
 *
 * Rejected: the cluster map as the witness. It cannot change without the voters, and a report that
 * was lost would look like a twin.
 */

/** The facts about a point that the cluster's history lacks. */
export interface PointFacts {
  /** Undefined if it cannot be read. */
  readonly manifest: Pick<Manifest, 'lineage'> | undefined
  /** Whether the history lacks the point that the manifest names as `lastNoted`. */
  readonly followsUnknown?: boolean
  /** Whether the cluster's last report of this address has the point's time. */
  readonly isReported: boolean
}

/**
 * Pure. A point without a lineage could not be noted: it is from 0.4.0, from below the feature
 * level, or from a cluster with full disks. Its cluster goes on with it.
 */
export function isInOwnPast({ manifest, followsUnknown, isReported }: PointFacts): boolean {
  return manifest === undefined ? isReported : manifest.lineage === undefined && !followsUnknown
}

export interface OwnLine {
  readonly name: string
  /** The points of its last chain. Empty if the line is new. */
  readonly latest: readonly PointName[]
  /** The last of its points that the cluster's history has, if that is known. */
  readonly lastNoted?: PointName | undefined
  /** If the line is new because the others are not the cluster's own: the last of their points. */
  readonly twin?: PointName | undefined
}

/** A twin has written to the line during the run. The next attempt begins another line. */
export class LineTaken extends CassioError {}

export class LineFinder {
  /** @param reportedAtMs The time of the last point that the cluster knows at this address. */
  constructor(
    private readonly repository: Repository,
    private readonly cluster: Pick<LiveCluster, 'hasNoted'>,
    private readonly reportedAtMs: number | undefined,
  ) {}

  /**
   * Returns the line in which the cluster's next point belongs.
   * @throws WrongKey in place of a new line, unless `acceptsOtherKey` is set.
   */
  async find(clusterId: string, acceptsOtherKey: boolean): Promise<OwnLine> {
    const { repository, cluster } = this
    const used: OwnLine[] = []
    for (const name of await repository.linesOf(clusterId)) {
      const latest = await repository.latestPoints(name)
      if (latest.length > 0) used.unshift({ name, latest })
    }
    // Runners of 0.4.0 write to the first line, also after their cluster has left it.
    for (const line of used) {
      const last = line.latest.at(-1)!
      if (await cluster.hasNoted(last)) return { ...line, lastNoted: last }
    }
    for (const line of used) {
      const last = line.latest.at(-1)!
      const manifest = await this.manifestOf(last, acceptsOtherKey)
      if (await this.isOwn(last, manifest)) return { ...line, lastNoted: lastNotedOf(manifest) }
    }
    // A line without points may have the copies of files that an interrupted run has made.
    let number = 1
    while (used.some(({ name }) => parseLineName(name).number === number)) number += 1
    const ends = used.map(({ latest }) => latest.at(-1)!).sort((a, b) => a.takenAtMs - b.takenAtMs)
    return { name: lineName(clusterId, number), latest: [], twin: ends.at(-1) }
  }

  /**
   * Returns the time of the last point that the cluster knows at this address, if its line lacks
   * that point: the volume is another one, or was put back from a copy. A twin's line may have it.
   */
  async vanishedAtMs({ name, latest, twin }: OwnLine): Promise<number | undefined> {
    const { reportedAtMs = -1 } = this
    if (twin !== undefined || reportedAtMs <= (latest.at(-1)?.takenAtMs ?? -1)) return undefined
    // A clock that was ahead may have dated an earlier point.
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

  /** Judges a point that the cluster's history lacks. */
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
