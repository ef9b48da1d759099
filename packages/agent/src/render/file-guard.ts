import { backoffMs } from '@cassiopeia/env'
import { RECHECK_MS } from './rollout'

/** How often the renderer checks whether its file was changed or deleted. */
export const LOOK_MS = 1_000
/** How many times in a row a changed file is restored without a pause. */
const QUICK_RESTORES = 5
/** The count of consecutive restores is reset once the file has been intact for this long. */
const INTACT_MS = 20_000
const PAUSE_MS_MAX = 3_600_000

/**
 * Decides when to restore a file that another program has changed or deleted. Pure. Each restore
 * reloads the program that reads the file, and some programs rewrite their file at each reload. To
 * slow down that loop, the pause before a restore keeps doubling.
 */
export class FileGuard {
  /** When the file must be restored; undefined while it is intact. */
  dueMs: number | undefined
  private restores = 0
  private restoredMs = Number.NEGATIVE_INFINITY

  /** Records that another program has changed the file. @returns the ms until it is restored. */
  changed(nowMs: number): number {
    if (nowMs - this.restoredMs >= INTACT_MS) this.restores = 0
    const excess = this.restores - QUICK_RESTORES
    const pauseMs = excess < 0 ? 0 : backoffMs(excess, RECHECK_MS, PAUSE_MS_MAX)
    this.dueMs = nowMs + pauseMs
    return pauseMs
  }

  /** Records that a rendering has dealt with the change, if there was one. */
  handled(nowMs: number): void {
    if (this.dueMs === undefined) return
    this.dueMs = undefined
    this.restores += 1
    this.restoredMs = nowMs
  }
}
