/** The kinds of problems. A later version may add others. */
export type ProblemKind =
  | 'clock'
  | 'disk-slow'
  | 'processor-slow'
  | 'link-slow'
  | 'disk-full'
  | 'data-damaged'
  | 'node-down'
  | 'no-quorum'
  | 'lost-replicas'
  | 'host-majority'
  | 'versions'
  | 'joining'
  | 'moving'
  | 'certificate'
  | 'tls-off'
  | 'files'
  | 'backup-late'
  | 'backup-incomplete'
  | 'restoring'
  | 'reserved-keys'
  | 'sweep-behind'
  | 'index-build'
  | 'no-leader'
  | 'compaction-failing'
  | 'rebuild-stalled'

/** A problem that an operator should fix, as one node sees it. */
export interface Problem {
  /** A name for programs to match. Alerts and the metric `cassiopeia_problem_seconds` use it. */
  readonly kind: ProblemKind
  /** The address of the node with the problem; empty if it concerns the whole cluster. */
  readonly node: string
  /** Milliseconds since it was noticed. */
  readonly sinceMs: number
  /** Describes the problem and its effect on requests. */
  readonly message: string
  /** Advice, with the command to type if there is one. */
  readonly advice: string
}

const MESSAGE_LENGTH_MAX = 1_000
const PROBLEMS_MAX = 20

/** Reads the problems that another node has sent, and drops malformed ones. */
export function readProblems(problems: unknown): readonly Problem[] {
  return Array.isArray(problems) ? problems.slice(0, PROBLEMS_MAX).filter(isProblem) : []
}

function isProblem(problem: Partial<Problem> | null): problem is Problem {
  const { kind, node, message, advice, sinceMs } = problem ?? {}
  const hasStrings = [kind, node, message, advice].every(
    (each) => typeof each === 'string' && each.length <= MESSAGE_LENGTH_MAX,
  )
  return hasStrings && Number.isFinite(sinceMs) && sinceMs! >= 0
}
