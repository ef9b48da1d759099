import type { Lineage } from '../cells/cell-source'

/**
 * Guesses which *line* a restore means if the repository has several. A line is one cluster's
 * series of *points* (backups). *Twins*, such as clones, share a cluster id but not a line. Pure.
 */

/** A twin that another has removed is ignored, unless its backups go on this much longer. */
const REMOVED_TWIN_LEAD_MS_MAX = 86_400_000

export interface LineFacts {
  readonly line: string
  /** The value of `--cluster` that chooses this line. */
  readonly label: string
  readonly clusterId: string
  /** The times of the line's oldest full backup and of its latest point. */
  readonly fromMs: number
  readonly untilMs: number
  /** The nodes that took part in the line's latest point, and all members at that time. */
  readonly lineage?: Lineage | undefined
  /** Whether the line has a point at the requested time. The fields below describe that point. */
  readonly hasPoint: boolean
  /** Undefined if the point cannot be opened. */
  readonly bytes?: number | undefined
  /** Whether the point has neither keys nor files. */
  readonly isEmpty: boolean
}

export interface TargetFacts {
  readonly clusterId: string
  /** Whether a full restore has already ended in the target cluster. */
  readonly wasRestored: boolean
}

/**
 * Whether another twin has removed all nodes of this line from its members, as after the loss of a
 * datacenter. The removal must be one-sided: this line still lists the other twin's nodes.
 */
export function isGivenUp(facts: LineFacts, lines: readonly LineFacts[]): boolean {
  const hasRemoved = ({ lineage: a }: LineFacts, { lineage: b }: LineFacts) =>
    a !== undefined && b?.nodes.every(([id]) => !a.members.includes(id)) === true
  return lines.some(
    (twin) =>
      twin.clusterId === facts.clusterId && hasRemoved(twin, facts) && !hasRemoved(facts, twin),
  )
}

/**
 * Returns the line to propose, or undefined in case of doubt: an unattended job that accepts a
 * wrong proposal restores the wrong data. There is doubt if
 *
 * - clusters ran side by side;
 * - neither of two twins has removed the other;
 * - the target cluster has its own data without having been restored; or
 * - a removed twin's backups go on much longer than the other's. The removal may then have been a
 *   failover drill in a clone, which looks like the real loss of a datacenter.
 */
export function proposeLine(
  lines: readonly LineFacts[],
  target: TargetFacts | undefined,
): LineFacts | undefined {
  const isOwn = ({ clusterId }: LineFacts) => clusterId === target?.clusterId
  // A restored cluster has replaced the others, so the user means that cluster's own backups.
  const meant = target?.wasRestored && lines.some(isOwn) ? lines.filter(isOwn) : lines
  const [last, ...earlier] = meant
    .filter((each) => each.hasPoint && !each.isEmpty && !isGivenUp(each, lines))
    .sort((a, b) => b.untilMs - a.untilMs)
  if (last === undefined) return undefined
  const isRival = (twin: LineFacts) =>
    !isGivenUp(twin, lines) || twin.untilMs > last.untilMs + REMOVED_TWIN_LEAD_MS_MAX
  const twins = lines.filter((each) => each !== last && each.clusterId === last.clusterId)
  if (twins.some(isRival)) return undefined
  if (isOwn(last)) return earlier.length === 0 ? last : undefined
  const isBefore = (a: LineFacts, b: LineFacts) =>
    a.clusterId !== b.clusterId && a.untilMs < b.fromMs
  const isLast = earlier.every((other) => isBefore(other, last))
  return isLast && lines.filter(isOwn).every((own) => isBefore(last, own)) ? last : undefined
}
