import { type Ports, tuningOf } from '@cassiopeia/env'

/** The sizes of repair's messages and batches. Results never depend on them. */
export interface RepairLimits {
  /** Partitions that are compared in one repair session. */
  readonly sessionPartitions: number
  /** Bytes of entries, cells or promised keys in one message, unless a single one is larger. */
  readonly messageBytes: number
  /** Keys or promises in one message. */
  readonly messageKeys: number
  /** Cells that are examined for one answer, so that a call stays short. */
  readonly examinedCells: number
  /** Keys that a thread examines for one page of a digest: some tenths of a second. */
  readonly pageCells: number
  /** Partitions whose leaf hashes are cached, enough for one or two sessions. Each takes 2 KiB. */
  readonly cachedLeaves: number
}

export function repairLimits(ports: Pick<Ports, 'tuning'>): RepairLimits {
  const tuning = tuningOf(ports)
  return {
    sessionPartitions: tuning.threshold('repair.session-partitions', 256, 48),
    messageBytes: tuning.threshold('repair.message-bytes', 256 * 1024, 1),
    messageKeys: tuning.threshold('repair.message-keys', 1_024, 1),
    examinedCells: tuning.threshold('repair.examined-cells', 20_000, 1),
    pageCells: tuning.threshold('repair.page-cells', 250_000, 1),
    cachedLeaves: tuning.threshold('repair.cached-leaves', 512, 1),
  }
}

export const DEFAULT_LIMITS: RepairLimits = Object.freeze(repairLimits({}))
