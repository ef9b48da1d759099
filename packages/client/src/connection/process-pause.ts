import type { Timer } from '@cassiopeia/env'
import { CassioError, isOfKind } from '@cassiopeia/protocol'
import type { ClientPorts } from '../options'

const TICK_MS = 1_000
/** If a timer fires this late, the process was paused. A busy event loop is never so late. */
const LATE_MS = 2_000

/**
 * Calls `run` again when it fails because the process was paused. After a process was stopped, or
 * its machine was suspended, the deadlines of its calls have passed although no node was silent.
 * Use this for long waits.
 * @param mayRepeat Whether `run` may be repeated after this error. Default: if it had no effect.
 * @throws as `run` does.
 */
export async function retryAfterProcessPause<T>(
  { clock, timers }: Pick<ClientPorts, 'clock' | 'timers'>,
  run: () => Promise<T>,
  mayRepeat: (error: CassioError) => boolean = ({ applied }) => applied === 'none',
): Promise<T> {
  for (;;) {
    let tickedMs = clock.monotonicMs()
    let wasPaused = false
    let timer: Timer
    const checkForPause = () => {
      const nowMs = clock.monotonicMs()
      wasPaused ||= nowMs - tickedMs > TICK_MS + LATE_MS
      tickedMs = nowMs
    }
    const tick = () => {
      checkForPause()
      timer = timers.after(TICK_MS, tick)
    }
    timer = timers.after(TICK_MS, tick)
    try {
      return await run()
    } catch (error) {
      // The call's timeout may have fired before the tick that would notice the pause.
      checkForPause()
      const isTransient =
        error instanceof CassioError && isOfKind(error.code, 'silent') && mayRepeat(error)
      if (!wasPaused || !isTransient) throw error
    } finally {
      timer.cancel()
    }
  }
}
