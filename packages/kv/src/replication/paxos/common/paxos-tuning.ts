import { type Ports, tuningOf } from '@cassiopeia/env'
import { usesShortcut } from '../../../base/common/shortcuts'
import { SLICE_MS } from '../../../base/transport/turn-clock'
import { REMEMBERED_MAX } from '../operations/advance'

const KIB = 1024
const MIB = 1024 * KIB
/** Limits for each of the two caches of cells: in bytes, and as a share of all memory. */
const CACHE_BYTES_MAX = 16 * MIB
const CACHE_SHARE_MAX = 1 / 128

/** The thresholds and shortcuts of atomic operations. They affect only cost, not results. */
export interface PaxosTuning {
  /** If set, a busy key's accept also promises the next ballot, so the next prepare is skipped. */
  readonly promisesAhead: boolean
  /** A key with this many changes within a second will probably change again soon. */
  readonly busyChanges: number
  /** The size of `LastCells`, the cache of the latest cells of busy keys. */
  readonly lastCellsBytes: number

  /** If set, replicas do not return a large cell that the coordinator has. */
  readonly namesKnownCells: boolean
  /** If set, a large cell is sent as its difference from the key's previous cell. */
  readonly sendsDifferences: boolean
  /** Smaller cells are not remembered: sending them costs no more than the message itself. */
  readonly largeCellBytes: number
  /** The size of `KnownCells`, the cache of large cells. */
  readonly knownCellsBytes: number

  /**
   * The length of two delays. A prepare asks a majority first, and the other replicas after this
   * time (`Hedges`). A decided cell waits this long before it is sent to other datacenters, in case
   * a newer cell replaces it (`CellSpreader`).
   */
  readonly holdMs: number
  /** `CellSpreader` sends its cells early once more than this many wait. */
  readonly heldCells: number

  /** If set, a node that is a key's only replica uses neither promises nor locks. */
  readonly usesSoleReplica: boolean
  /** If set, such a node also bypasses the key's queue of operations if the key is not in use. */
  readonly runsImmediately: boolean
  /** If set, a key whose last operation changed nothing is read first, which may save a round. */
  readonly remembersIdleKeys: boolean
  /** If set, the SDK's operations are passed to the first live replica of their key. */
  readonly hasLeaders: boolean

  /** The most operations in a round. The key's `SerialRecord` must be able to list them all. */
  readonly roundOperations: number
  /** A round begins no more operations after this time, as they block the event loop. */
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
    namesKnownCells: usesShortcut(ports, 'paxos.known-cells'),
    sendsDifferences: usesShortcut(ports, 'paxos.cell-differences'),
    largeCellBytes: tuning.threshold('paxos.large-cell-bytes', 4 * KIB, 1),
    knownCellsBytes: tuning.threshold('paxos.known-cells-bytes', cacheBytes, 4 * KIB),
    holdMs: tuning.threshold('paxos.hold-ms', 10, 1),
    heldCells: tuning.threshold('paxos.held-cells', 4_096, 1),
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
