import { type Ports, tuningOf } from '@cassiopeia/env'
import { usesShortcut } from '../../../base/common/shortcuts'
import { SLICE_MS } from '../../../base/transport/turn-clock'
import { REMEMBERED_MAX } from '../operations/advance'

const KIB = 1024
const MIB = 1024 * KIB
/** The size of the cache of last cells. The cache is a part of the program's memory. */
const CACHE_BYTES_MAX = 16 * MIB
const CACHE_SHARE_MAX = 1 / 128

/** The thresholds and shortcuts of atomic operations. Only their cost depends on these. */
export interface PaxosTuning {
  /** A busy key's accept also promises the next ballot, so the next round needs no prepare. */
  readonly promisesAhead: boolean
  /** A key with this many changes within a second will probably change again soon. */
  readonly busyChanges: number
  /** The size of `LastCells`, the cache of the latest cells of busy keys. */
  readonly lastCellsBytes: number

  /**
   * Two delays: before a prepare also asks the replicas beyond a majority (`Hedges`), and before a
   * decided cell is sent to other datacenters, in case a newer one replaces it (`CellSpreader`).
   */
  readonly holdMs: number
  /** `CellSpreader` sends its cells early once more than this many wait. */
  readonly heldCells: number
  /** The most bytes of cells in the answer to a batch of calls from an earlier release. */
  readonly batchBytes: number

  /** A key's only replica needs neither promises nor locks. */
  readonly usesSoleReplica: boolean
  /** On a key's only replica, an operation on a key that is not in use needs no queue either. */
  readonly runsImmediately: boolean
  /** A busy key is read first if the last operation on it changed nothing. */
  readonly remembersIdleKeys: boolean
  /** The SDK's operations are passed to the first live replica of their key. */
  readonly hasLeaders: boolean

  /** The most operations in a round. The key's `SerialRecord` must be able to list them all. */
  readonly roundOperations: number
  /** After this time a round begins no further operation, because it blocks the event loop. */
  readonly roundWorkMs: number
  /** Replicas that answer this much later than the others are not waited for. */
  readonly patienceMs: number
  /** A promise this old belongs to a round whose coordinator has gone. */
  readonly promiseAgeMs: number
}

/** @param totalBytes The node's memory. */
export function paxosTuning(ports: Pick<Ports, 'tuning'>, totalBytes = Infinity): PaxosTuning {
  const cacheBytes = Math.min(CACHE_BYTES_MAX, Math.floor(totalBytes * CACHE_SHARE_MAX))
  const tuning = tuningOf(ports)
  return {
    promisesAhead: usesShortcut(ports, 'paxos.busy-keys'),
    busyChanges: tuning.threshold('paxos.busy-changes', 4, 1),
    lastCellsBytes: tuning.threshold('paxos.last-cells-bytes', cacheBytes, KIB),
    holdMs: tuning.threshold('paxos.hold-ms', 10, 1),
    heldCells: tuning.threshold('paxos.held-cells', 4_096, 1),
    batchBytes: tuning.threshold('paxos.batch-bytes', MIB, KIB),
    usesSoleReplica: usesShortcut(ports, 'paxos.sole-replica'),
    runsImmediately: usesShortcut(ports, 'paxos.immediate-changes'),
    remembersIdleKeys: usesShortcut(ports, 'paxos.idle-keys'),
    hasLeaders: usesShortcut(ports, 'paxos.leaders'),
    roundOperations: tuning.threshold('paxos.round-operations', REMEMBERED_MAX, 1),
    roundWorkMs: tuning.threshold('paxos.round-work-ms', SLICE_MS, 0),
    patienceMs: tuning.threshold('paxos.patience-ms', 10, 0),
    promiseAgeMs: tuning.threshold('paxos.promise-age-ms', 10_000, 200),
  }
}

export const DEFAULT_TUNING: PaxosTuning = Object.freeze(paxosTuning({}))
