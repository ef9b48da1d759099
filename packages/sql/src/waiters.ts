import { CassioError } from '@cassiopeia/protocol'
import type { SqlPorts } from './ports'

/** More requests than this cannot wait for the view. */
const WAITERS_MAX = 20_000

/** Requests that wait until the view has come far enough. */
export class Waiters {
  private readonly checks = new Set<() => void>()

  constructor(private readonly ports: SqlPorts) {}

  /**
   * Waits until `isDone` returns true. It is called after each `wake`.
   * @returns false if that has not happened by `endMs`.
   * @throws what `isDone` throws; CassioError CASSIO_OVERLOADED.
   */
  until(isDone: () => boolean, endMs: number): Promise<boolean> {
    const { clock, timers } = this.ports
    return new Promise((resolve, reject) => {
      if (isDone()) return resolve(true)
      if (this.checks.size >= WAITERS_MAX) {
        throw new CassioError('CASSIO_OVERLOADED', `${WAITERS_MAX} requests wait for the view`)
      }
      const timer = timers.after(Math.max(0, endMs - clock.monotonicMs()), () => {
        this.checks.delete(check)
        resolve(false)
      })
      const check = () => {
        try {
          if (!isDone()) return
          resolve(true)
        } catch (error) {
          reject(error)
        }
        timer.cancel()
        this.checks.delete(check)
      }
      this.checks.add(check)
    })
  }

  wake(): void {
    for (const check of [...this.checks]) check()
  }
}
