import { ExitCode } from '../process/exit-codes'

/** The lanes of a killed supervisor may hold their locks and ports for a moment. */
const RETRIES_MAX = 2
/** With the pauses between them, these starts take about a minute, in which a cause may pass. */
const FAILED_STARTS_MAX = 8

export interface LaneExit {
  readonly index: number
  readonly code: number
  /** How often the lane had failed in a row before. */
  readonly failures: number
  /** How often in a row, including now, the lane has ended before it had a cluster map. */
  readonly failedStarts: number
  /** Whether the cluster has removed the lane, or has not let it join. */
  readonly isRefused: boolean
  /** Whether the node has `--rejoin`. */
  readonly rejoins: boolean
  /** Whether the machine's port is open. */
  readonly isServing: boolean
  /** Whether the lane's port is taken, or its error is one that a restart rarely cures. */
  readonly needsOperator?: boolean
}

/**
 * Decides what follows when a lane has ended: it restarts, it departs while the other lanes go on,
 * or the whole node ends. Pure.
 */
export function afterExit(exit: LaneExit): 'restart' | 'depart' | 'end' {
  const { index, code, failures, isRefused, rejoins, isServing } = exit
  if (isRefused && index > 0) return 'depart'
  if (code === ExitCode.error) return 'end'
  if (isRefused) return rejoins ? 'restart' : 'depart'
  if (exit.failedStarts >= FAILED_STARTS_MAX) return 'end'
  const mayGiveUp = exit.needsOperator || (index === 0 && !isServing)
  return mayGiveUp && failures >= RETRIES_MAX ? 'end' : 'restart'
}
