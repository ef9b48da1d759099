import type { Timer, Timers } from '@cassiopeia/env'
import { CELL_STAMP_AT, isTombstone, type PackedPage, stampMs } from '@cassiopeia/protocol'
import type { CellStore } from '@cassiopeia/storage'
import type { RepairCutoffs } from './repair-cutoffs'

/** A page omits at most this many tombstones, so that it ends in time. It includes the others. */
const OMITTED_MAX = 200_000
/** Partitions are compared out of turn once scans have sent this many unproven tombstones. */
const UNPROVEN_MIN = 64
/** The comparison waits this much longer than repair's lag, which bounds how often it happens. */
const GATHER_MS = 20_000

export interface ScannedTombstonesParts {
  readonly store: Pick<CellStore, 'notePassed'>
  readonly cutoffs: Pick<RepairCutoffs, 'provenOf'>
  readonly timers: Timers
  /** Repair proves nothing about cells that are younger than this. */
  readonly repairLagMs: number
  /** Has repair compare a partition out of turn. */
  readonly hurry: (partition: number) => void
}

/** Filters the cells of one page. */
export interface TombstoneFilter {
  omits(cell: Buffer, at: number, partition: number): boolean
  /** Returns what the page must report about the omitted tombstones. */
  finish(): Pick<PackedPage, 'omittedMs'>
}

/**
 * Keeps deleted keys from slowing down the scans of clients, in three steps:
 *
 * 1. A tombstone that repair has not proven is sent to the coordinator, because another replica
 *    may still have the deleted value. If there are many, their partitions are compared soon.
 * 2. A proven tombstone is omitted. Another replica may have answered before the proof, so the
 *    page says up to which time it has omitted any: see `needsTombstones` in `page-merge.ts`.
 * 3. The store purges the proven tombstones once passing them has cost as much as a purge would.
 */
export class ScannedTombstones {
  private readonly unprovenPartitions = new Set<number>()
  private unproven = 0
  private timer: Timer | undefined
  private isClosed = false

  constructor(private readonly parts: ScannedTombstonesParts) {}

  forPage(): TombstoneFilter {
    const { store, cutoffs } = this.parts
    let [omitted, omittedMs] = [0, 0]
    return {
      omits: (cell, at, partition) => {
        if (!isTombstone(cell, at)) return false
        const ms = stampMs(cell, at + CELL_STAMP_AT)
        const provenMs = cutoffs.provenOf(partition)
        if (!(provenMs > 0 && ms <= provenMs)) {
          this.noteUnproven(partition)
          return false
        }
        store.notePassed(cell, at, partition)
        if (omitted === OMITTED_MAX) return false
        omitted += 1
        omittedMs = Math.max(omittedMs, ms)
        return true
      },
      finish: () => (omitted > 0 ? { omittedMs } : {}),
    }
  }

  close(): void {
    this.isClosed = true
    this.timer?.cancel()
  }

  private noteUnproven(partition: number): void {
    this.unprovenPartitions.add(partition)
    this.unproven += 1
    if (this.unproven < UNPROVEN_MIN || this.isClosed) return
    const { timers, repairLagMs, hurry } = this.parts
    this.timer ??= timers.after(repairLagMs + GATHER_MS, () => {
      for (const each of this.unprovenPartitions) hurry(each)
      this.unprovenPartitions.clear()
      this.unproven = 0
      this.timer = undefined
    })
  }
}
