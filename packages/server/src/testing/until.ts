import type { Timers } from '@cassiopeia/env'

const POLL_INTERVAL_MS = 2

/** Polls `condition`, and resolves when it returns true. */
export function until(timers: Timers, condition: () => boolean): Promise<void> {
  return new Promise((resolve, reject) => {
    const poll = (): void => {
      try {
        if (condition()) resolve()
        else timers.after(POLL_INTERVAL_MS, poll)
      } catch (error) {
        reject(error as Error)
      }
    }
    poll()
  })
}
