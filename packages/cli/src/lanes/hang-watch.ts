/**
 * Decides whether a lane hangs. A lane sends a heartbeat from its event loop, so a busy lane still
 * sends one. The time without heartbeats counts only as far as the lane could have used it:
 *
 * - The supervisor counts its own checks, not the clock. So a suspended machine adds one check.
 * - While the lane computes, or waits for a processor, only its processor time counts. So an endless
 *   loop is a hang, but a slow turn on a starved machine is not.
 * - A wait for the disk or for swapped memory does not count. A restart would not end it.
 */
import { readFileSync } from 'node:fs'

/** The interval of heartbeats, and of the supervisor's checks. */
export const HEARTBEAT_MS = 2_000
/** As long as Kubernetes waits for `/live` of a node with one core. */
const SILENT_MS_MAX = 30_000
/** A start may have long steps, and a restart would only repeat them. */
const STARTING_SILENT_MS_MAX = 600_000
/** Linux reports processor time in hundredths of a second. */
const CLOCK_TICK_MS = 10

export interface ThreadState {
  /** Whether it runs, or waits for a processor or a disk. */
  readonly isActive: boolean
  readonly processorMs: number
}

export class HangWatch {
  private silentMs = 0
  private hasHeartbeat = false
  /** The state at the previous check without a heartbeat. */
  private last: ThreadState | undefined

  /** @param threadState Returns the state of the lane's main thread; undefined if it is unknown. */
  constructor(private readonly threadState: () => ThreadState | undefined) {}

  onHeartbeat(): void {
    this.hasHeartbeat = true
  }

  /** Call it every `HEARTBEAT_MS`. @returns whether the lane hangs. */
  check(hasStarted: boolean): boolean {
    const { last, hasHeartbeat } = this
    const state = hasHeartbeat ? undefined : this.threadState()
    this.hasHeartbeat = false
    this.last = state
    const usedMs = state && last ? state.processorMs - last.processorMs : 0
    if (hasHeartbeat) this.silentMs = 0
    else this.silentMs += state?.isActive || usedMs > 0 ? usedMs : HEARTBEAT_MS
    return this.silentMs >= (hasStarted ? SILENT_MS_MAX : STARTING_SILENT_MS_MAX)
  }
}

/** Reads the state of a process's main thread; undefined without `/proc`. */
export function mainThreadState(pid: number): ThreadState | undefined {
  try {
    const text = readFileSync(`/proc/${pid}/task/${pid}/stat`, 'utf8')
    // The program's name comes before these fields, and may contain spaces.
    const fields = text.slice(text.lastIndexOf(')') + 2).split(' ')
    const [state, userTicks, systemTicks] = [fields[0], Number(fields[11]), Number(fields[12])]
    const processorMs = (userTicks + systemTicks) * CLOCK_TICK_MS
    return { isActive: state === 'R' || state === 'D', processorMs }
  } catch {
    return undefined
  }
}
