import type { Lineage } from '../cells/cell-source'

/** Says which line a restore probably means, where the address has several. Pure. */

/** A given-up twin is passed over if it ends at most this long after the survivor's last point. */
const STALE_LEAD_MS_MAX = 86_400_000

export interface LineFacts {
  readonly line: string
  /** The value of `--cluster` that chooses it. */
  readonly label: string
  readonly clusterId: string
  /** The times of its oldest chain and of its latest point. */
  readonly fromMs: number
  readonly untilMs: number
  /** That of its latest point. */
  readonly lineage?: Lineage | undefined
  /** Whether it has a point at the time that was asked for. The fields below describe it. */
  readonly hasPoint: boolean
  /** Undefined if the point cannot be opened. */
  readonly bytes?: number | undefined
  /** Whether the point has neither keys nor files. */
  readonly isEmpty: boolean
}

/** The cluster into which the point is restored. */
export interface TargetFacts {
  readonly clusterId: string
  /** Whether a full restore has ended there. */
  readonly wasRestored: boolean
}

/**
 * Whether a twin has removed all nodes of this line, as after the loss of a datacenter. The removed
 * side still takes the other for its members.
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
 * A wrong proposal that a job accepts restores the wrong data, so there is none in case of doubt:
 * for clusters that ran side by side, for twins of equal standing, and for a cluster that has data
 * of its own without having been restored. A drill that gives up the home in a clone looks like the
 * real loss, so there is also none if the side that was given up has gone on for much longer.
 */
export function proposeLine(
  lines: readonly LineFacts[],
  target: TargetFacts | undefined,
): LineFacts | undefined {
  const isOwn = ({ clusterId }: LineFacts) => clusterId === target?.clusterId
  // A cluster that has taken over from the others means its own past.
  const meant = target?.wasRestored && lines.some(isOwn) ? lines.filter(isOwn) : lines
  const [last, ...earlier] = meant
    .filter((each) => each.hasPoint && !each.isEmpty && !isGivenUp(each, lines))
    .sort((a, b) => b.untilMs - a.untilMs)
  if (last === undefined) return undefined
  const isRival = (twin: LineFacts) =>
    !isGivenUp(twin, lines) || twin.untilMs > last.untilMs + STALE_LEAD_MS_MAX
  const twins = lines.filter((each) => each !== last && each.clusterId === last.clusterId)
  if (twins.some(isRival)) return undefined
  if (isOwn(last)) return earlier.length === 0 ? last : undefined
  const isBefore = (a: LineFacts, b: LineFacts) =>
    a.clusterId !== b.clusterId && a.untilMs < b.fromMs
  const isLast = earlier.every((other) => isBefore(other, last))
  return isLast && lines.filter(isOwn).every((own) => isBefore(last, own)) ? last : undefined
}
