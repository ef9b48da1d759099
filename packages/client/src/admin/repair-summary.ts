import { type CassioError, isCount, isUnanswered, type RepairProgress } from '@cassiopeia/protocol'
import { protocolError } from '../dispatch/answers'

/** Adds up what the nodes report of a repair. Pure. */

/** Why some partitions were not verified. */
export interface RepairFailure {
  /** The address of the node that caused the failure. */
  readonly node: string
  /** The cause, as a sentence. */
  readonly reason: string
  /**
   * How many partitions are affected; 0 when unknown. A partition can count in several failures.
   */
  readonly partitions: number
}

/** The result of a repair over all nodes. All replicas are equal when `verified` equals `total`. */
export interface RepairSummary {
  /** How many partitions were requested. A partition that two nodes took on counts twice. */
  readonly total: number
  /** How many partitions are now equal on all their replicas. */
  readonly verified: number
  /** How many partitions had replicas that differed. */
  readonly differed: number
  /** How many versions of keys were copied between replicas. */
  readonly cells: number
  /** The total size of the copied versions. */
  readonly bytes: number
  /** Why the remaining partitions were not verified. */
  readonly failures: readonly RepairFailure[]
}

/** The progress of a repair. */
export interface RepairReport extends RepairSummary {
  /** How many partitions are finished, whether they were verified or have failed. */
  readonly done: number
  /**
   * How many versions of keys the replicas have examined so far; absent if none. Unlike `done`,
   * this number rises while a large partition is still being compared.
   */
  readonly examined?: number
  /** Addresses of the nodes that must finish an earlier repair before they begin this one. */
  readonly waiting: readonly string[]
}

/** What is known of one node's run. A run repairs the partitions that the node leads. */
export interface RepairShare {
  readonly address: string
  /** All zero until the node's run has begun. */
  progress: RepairProgress
  /** Whether no more reports are expected. */
  isOver: boolean
  /** Whether the node is still finishing an earlier run. */
  isWaiting: boolean
  /** Failures that the node itself does not report, such as that it cannot be reached. */
  failures: readonly RepairFailure[]
}

export const NO_PROGRESS: RepairProgress = Object.freeze({
  running: false,
  total: 0,
  done: 0,
  verified: 0,
  differed: 0,
  cells: 0,
  bytes: 0,
  failures: [],
})

/** Adds up the nodes' progress. `wanted` is the number of partitions that were asked for. */
export function reportOf(shares: readonly RepairShare[], wanted: number): RepairReport {
  const sum = (count: (share: RepairShare) => number) =>
    shares.reduce((total, share) => total + count(share), 0)
  const examined = sum(({ progress }) => progress.examined ?? 0)
  return {
    total: Math.max(
      wanted,
      sum(({ progress }) => progress.total),
    ),
    done: sum(({ progress, isOver }) => (isOver ? progress.total : progress.done)),
    verified: sum(({ progress }) => progress.verified),
    differed: sum(({ progress }) => progress.differed),
    cells: sum(({ progress }) => progress.cells),
    bytes: sum(({ progress }) => progress.bytes),
    ...(examined > 0 && { examined }),
    failures: merge(
      shares.flatMap(({ progress, failures }) => [...progress.failures, ...failures]),
    ),
    waiting: shares.filter(({ isWaiting }) => isWaiting).map(({ address }) => address),
  }
}

/** The final result, once every node has finished or was lost. */
export function summaryOf(shares: readonly RepairShare[], wanted: number): RepairSummary {
  const { done: _, waiting: __, examined: ___, failures, ...counts } = reportOf(shares, wanted)
  const ledPartitions = shares.reduce((sum, { progress }) => sum + progress.total, 0)
  if (ledPartitions >= wanted) return { ...counts, failures }
  const absent = shares.filter((share) => share.failures.length > 0)
  const node = absent.map(({ address }) => address).join(', ') || 'no node'
  const reason =
    absent.length > 0
      ? 'no node that was reached leads the partition now'
      : 'the partition is moving, has just got another leader, or its keyspace was purged'
  return {
    ...counts,
    failures: [...failures, { node, reason, partitions: wanted - ledPartitions }],
  }
}

export function failureOf(
  share: RepairShare,
  error: CassioError,
  hasBegun: boolean,
): RepairFailure {
  const { address: node, progress } = share
  const what = hasBegun ? 'it was lost' : 'it was not reached'
  const reason = isUnanswered(error.code)
    ? `${what} (${error.message}); while it is down the next live replica leads its partitions`
    : `it refused: ${error.code}: ${error.message}`
  return { node, reason, partitions: progress.total - progress.done }
}

/** Reports the partitions that a stopped run neither verified nor listed as failed. */
export function unreportedFailures({
  address: node,
  progress,
}: RepairShare): readonly RepairFailure[] {
  const { total, verified, failures } = progress
  const reported = failures.reduce((sum, { partitions }) => sum + partitions, 0)
  const partitions = total - verified - reported
  return partitions > 0 ? [{ node, reason: 'the run was stopped', partitions }] : []
}

/** @throws CassioError CASSIO_PROTOCOL when `result` is not a progress report. */
export function parseProgress(result: unknown): RepairProgress {
  const progress = (result ?? {}) as RepairProgress
  const { running, total, done, verified, differed, cells, bytes, failures } = progress
  const isValid =
    typeof running === 'boolean' &&
    [total, done, verified, differed, cells, bytes, progress.examined ?? 0].every(isCount) &&
    Array.isArray(failures) &&
    failures.every(
      (each) =>
        typeof each?.node === 'string' &&
        typeof each.reason === 'string' &&
        isCount(each.partitions),
    )
  if (!isValid) throw protocolError('the answer is not a progress report of a repair')
  return progress
}

/** Adds up failures with the same node and reason, which several nodes may report. */
function merge(failures: readonly RepairFailure[]): RepairFailure[] {
  const merged = new Map<string, RepairFailure>()
  for (const { node, reason, partitions } of failures) {
    const key = JSON.stringify([node, reason])
    const before = merged.get(key)?.partitions ?? 0
    merged.set(key, { node, reason, partitions: before + partitions })
  }
  return [...merged.values()]
}
