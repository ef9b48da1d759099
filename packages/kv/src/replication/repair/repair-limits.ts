import { type Ports, tuningOf } from '@cassiopeia/env'
import { WHOLE_BYTES_MAX } from '@cassiopeia/protocol'

/** The sizes of repair's messages and batches. Results never depend on them. */
export interface RepairLimits {
  /** Partitions that are compared in one repair session. */
  readonly sessionPartitions: number
  /** Partitions whose digests are read in one step of a session that pauses for clients. */
  readonly stepPartitions: number
  /** The most bytes of entries, cells or keys in a message, unless one item alone is larger. */
  readonly messageBytes: number
  /** Keys or promises in one message. */
  readonly messageKeys: number
  /** Cells that are examined for one answer, so that a call stays short. */
  readonly examinedCells: number
  /** Keys that a thread hashes for one page of a digest. This takes some tenths of a second. */
  readonly pageCells: number
  /** The largest tail of a CQL partition that is kept in memory. Larger ones are streamed. */
  readonly wholeBytes: number
  /** Bytes in one page of such a stream. */
  readonly streamBytes: number
}

export function repairLimits(ports: Pick<Ports, 'tuning'>): RepairLimits {
  const tuning = tuningOf(ports)
  return {
    sessionPartitions: tuning.threshold('repair.session-partitions', 256, 48),
    stepPartitions: tuning.threshold('repair.step-partitions', 64, 16),
    messageBytes: tuning.threshold('repair.message-bytes', 256 * 1024, 1),
    messageKeys: tuning.threshold('repair.message-keys', 1_024, 1),
    examinedCells: tuning.threshold('repair.examined-cells', 20_000, 1),
    pageCells: tuning.threshold('repair.page-cells', 250_000, 1),
    wholeBytes: tuning.threshold('repair.whole-bytes', WHOLE_BYTES_MAX, 1),
    streamBytes: tuning.threshold('repair.stream-bytes', 1024 * 1024, 256),
  }
}

export const DEFAULT_LIMITS: RepairLimits = Object.freeze(repairLimits({}))
