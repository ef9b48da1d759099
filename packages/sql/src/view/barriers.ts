import { Sleeper } from '@cassiopeia/env'
import { type ScanCursor, SQL_KEY_PREFIX } from '@cassiopeia/protocol'
import type { SqlPorts, SqlStore } from '../ports'
import type { HoldBack } from './hold-back'

export interface BarrierOwner {
  readonly store: SqlStore
  readonly ports: SqlPorts
  onProblem(error: Error): void
}

export interface BarrierView {
  /** The mirror has delivered every write that was acknowledged before this time. */
  currentMs(): number
  catchUp(): void
  /** Shows the rows that `HoldBack` releases. */
  release(): void
  fail(error: Error): void
}

/** A barrier begins when an incomplete write has got no row for this long. */
const STALL_MS = 250
/** In steps 1 and 3, a local view waits at most this long for its mirror. */
const LOCAL_LAG_MS_MAX = 5_000
const RETRY_MS = 200
const LOCK_SCAN = {
  prefix: SQL_KEY_PREFIX,
  level: 'QUORUM',
  limit: 1_000,
  keysOnly: false,
  packed: true,
  awaitsLocks: true,
} as const

/**
 * Runs the barriers that `HoldBack` needs, one at a time. A barrier proves that the mirror has
 * delivered all keys of every write of which it had delivered something when the barrier began:
 *
 * 1. Wait until the mirror is current. That ends the scan after a gap, and brings late rows.
 * 2. Scan the SQL keys for locks, and wait for each. A transaction locks all its keys before it
 *    changes the first one. So each such write has now changed all its keys. If its node is lost,
 *    the waiting node has completed the write.
 * 3. Wait until the mirror is current again. It then has these changes, or later ones.
 *
 * The scan does not feed the mirror, because its pages would overtake the watch, and skip versions.
 * A view that may read only some rows of each write needs barriers all the time. So unless the view
 * is frozen, a barrier is followed by a pause of the same length.
 */
export class Barriers {
  /** Whether step 2 or 3 is running. */
  isScanning = false
  private isRunning = false
  private isClosed = false
  private pausedUntilMs = 0
  private readonly sleeper: Sleeper

  constructor(
    private readonly holdBack: HoldBack,
    private readonly owner: BarrierOwner,
    private readonly view: BarrierView,
  ) {
    this.sleeper = new Sleeper(owner.ports.timers)
  }

  /** Call it after each batch from the mirror. */
  check(): void {
    if (this.isRunning) this.sleeper.wake()
    else if (this.dueMs < Number.POSITIVE_INFINITY) {
      this.runAll().catch((error: Error) => this.view.fail(error))
    }
  }

  /** May be called twice. */
  close(): void {
    this.isClosed = true
    this.sleeper.wake()
  }

  private get dueMs(): number {
    const { holdBack } = this
    if (holdBack.needsBarrier) return Number.NEGATIVE_INFINITY
    const dueMs = holdBack.stalledMs() + STALL_MS
    return holdBack.isFrozen ? dueMs : Math.max(dueMs, this.pausedUntilMs)
  }

  private async runAll(): Promise<void> {
    this.isRunning = true
    while (!this.isClosed && this.dueMs < Number.POSITIVE_INFINITY) {
      const leftMs = this.dueMs - this.nowMs()
      if (leftMs > 0) await this.sleeper.sleep(leftMs)
      else if (await this.run()) this.view.release()
    }
    this.isRunning = false
  }

  /** @returns whether the barrier has passed. It ends early after a skip, or if not needed. */
  private async run(): Promise<boolean> {
    const { holdBack, owner } = this
    const { skips } = holdBack
    await this.untilCurrent()
    const count = holdBack.addedCount
    const isUseful = () =>
      !this.isClosed &&
      holdBack.skips === skips &&
      (holdBack.needsBarrier || holdBack.stalledMs(count) < Number.POSITIVE_INFINITY)
    if (!isUseful()) return false
    const beganMs = this.nowMs()
    this.isScanning = true
    if (owner.store.isLocal === true) await this.until(() => false, STALL_MS)
    else await this.awaitLocks(isUseful)
    if (isUseful()) await this.untilCurrent()
    this.isScanning = false
    if (!holdBack.isFrozen) this.pausedUntilMs = 2 * this.nowMs() - beganMs
    if (!isUseful()) return false
    holdBack.onBarrier(count)
    return true
  }

  private async awaitLocks(isUseful: () => boolean): Promise<void> {
    let cursor: ScanCursor | undefined = { partition: 0 }
    while (cursor !== undefined && isUseful()) {
      try {
        cursor = await this.owner.store.awaitLocks({ ...cursor, ...LOCK_SCAN })
      } catch (error) {
        if (!this.isClosed) this.owner.onProblem(error as Error)
        await this.until(() => false, RETRY_MS)
      }
    }
  }

  private untilCurrent(): Promise<void> {
    const sinceMs = this.nowMs()
    this.view.catchUp()
    const waitMs = this.owner.store.isLocal === true ? LOCAL_LAG_MS_MAX : Number.POSITIVE_INFINITY
    return this.until(() => this.view.currentMs() >= sinceMs, waitMs)
  }

  private async until(isDone: () => boolean, waitMs: number): Promise<void> {
    const endMs = this.nowMs() + waitMs
    while (!this.isClosed && !isDone() && this.nowMs() < endMs) {
      await this.sleeper.sleep(Math.min(endMs - this.nowMs(), LOCAL_LAG_MS_MAX))
    }
  }

  private nowMs(): number {
    return this.owner.ports.clock.monotonicMs()
  }
}
