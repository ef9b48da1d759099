import type { Lineage } from '../cells/cell-source'

/**
 * Guesses which *line* the user wants to restore, if the repository has several. A line is one
 * cluster's series of *points* (backups). *Twins*, such as clones, share a cluster id but not a
 * line. A twin is *given up* if another twin has removed its nodes from the members. Pure.
 */

/** A given-up twin is ignored, unless its backups outlast the other twin's by more than this. */
const REMOVED_TWIN_LEAD_MS_MAX = 86_400_000

export interface LineFacts {
  readonly line: string
  /** The value of `--cluster` that chooses this line. */
  readonly label: string
  readonly clusterId: string
  /** The times of the line's oldest full backup and of its latest point. */
  readonly fromMs: number
  readonly untilMs: number
  /** The nodes that were read for the line's latest point, and all members, whether read or not. */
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
 * datacenter. The removal must be one-sided: it does not count if each twin has removed the other.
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
 * - the backups of two clusters overlap in time;
 * - there are two twins, and neither is given up;
 * - the target cluster has backups of its own data, but was never restored; or
 * - a given-up twin's backups go on much longer than the other twin's. The other twin may then be a
 *   clone that ran a failover drill, which looks like the real loss of a datacenter.
 */
export function proposeLine(
  lines: readonly LineFacts[],
  target: TargetFacts | undefined,
): LineFacts | undefined {
  const isOwn = ({ clusterId }: LineFacts) => clusterId === target?.clusterId
  // If the target was restored before, it has replaced the other clusters. Use only its lines.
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
