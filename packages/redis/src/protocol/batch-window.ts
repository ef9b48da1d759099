import type { Timers } from '@cassiopeia/env'
import { RequestBudget } from '@cassiopeia/kv'

/** The memory for each key of a transaction during its commit. */
export const RUNNING_KEY_BYTES: number = 2 * 1024
/** A transaction that takes longer has queued behind too many keys, and delays other clients. */
const SLOW_MS = 500
/** This many keys still share their messages and syncs well. */
const KEYS_MIN = 32

/**
 * Limits the keys in the pipelined transactions of all connections, as TCP's window limits bytes.
 * A slow transaction shrinks the window, and a quick one widens it. Without that, a slow node would
 * begin more than it can finish within the commands' time limit, and fail all of it.
 */
export class BatchWindow {
  private readonly budget: RequestBudget

  constructor(
    private readonly bytesMax: number,
    timers: Timers,
    private readonly nowMs: () => number,
  ) {
    this.budget = new RequestBudget(bytesMax, timers, nowMs)
  }

  /** The most keys for one transaction: two should be able to overlap. */
  get keysMax(): number {
    return this.budget.bytesMax / RUNNING_KEY_BYTES / 2
  }

  /**
   * Runs a transaction once its keys fit into the window.
   * @param isFar Whether it crosses datacenters, so that its time says nothing about the load.
   */
  async run<Result>(keys: number, isFar: boolean, work: () => Promise<Result>): Promise<Result> {
    const { budget } = this
    const bytes = keys * RUNNING_KEY_BYTES
    await budget.enter(bytes)
    const startedMs = this.nowMs()
    try {
      return await work()
    } finally {
      const share = SLOW_MS / (this.nowMs() - startedMs)
      const used = Math.min(budget.bytesMax, budget.bytes)
      const wanted = share < 1 ? used - bytes * (1 - share) : budget.bytesMax + bytes / 4
      // A window that is not used proves nothing by being quick.
      if (!isFar && (share < 1 || used >= budget.bytesMax / 2)) {
        budget.bytesMax = Math.min(this.bytesMax, Math.max(KEYS_MIN * RUNNING_KEY_BYTES, wanted))
      }
      budget.give(bytes)
    }
  }
}
