import type { ChildProcess } from 'node:child_process'
import { readdirSync, readlinkSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
import { factsOf } from './proc-files'
import { HAS_PROCESS_GROUPS, killWindowsTree } from './process-tree'

export interface KillOptions {
  /** The time from the first signal to SIGKILL. Infinity: the program is never killed. */
  readonly killAfterMs: number
  onKill(): void
}

/** No event reports that a process group is empty, so it is checked this often. */
const POLL_MS = 100
/** Timers take at most 2^31 ms. */
const TIMER_MS_MAX = 2 ** 31 - 1

/**
 * Stops a program and its descendants: first with a signal that they can handle, then with SIGKILL.
 * If the program has its own process group, the whole group is signalled. If the program shares our
 * group, its descendants are recognized by the pipe that they inherit from it as descriptor 3. This
 * works only on Linux; elsewhere only the program itself gets the signal.
 *
 * Windows has no signal that a program can handle, so there the first signal kills.
 */
export class ProgramStopper {
  private readonly pipe: string | undefined
  private timer: NodeJS.Timeout | undefined
  private wasKilled = false

  /** @param child Has just been started. */
  constructor(
    private readonly child: ChildProcess,
    private readonly hasOwnGroup: boolean,
    private readonly options: KillOptions,
  ) {
    this.pipe = hasOwnGroup ? undefined : pipeOf(child.pid)
  }

  /** @param signal Undefined if the terminal has already sent one. */
  stop(signal: NodeJS.Signals | undefined): void {
    if (signal !== undefined) this.send(signal)
    const { killAfterMs, onKill } = this.options
    if (this.timer !== undefined || killAfterMs > TIMER_MS_MAX) return
    // If we exit early, as on a second signal, kill the program. We may be holding a lock on its
    // behalf, and it must not keep running without that lock.
    process.once('exit', this.kill)
    this.timer = setTimeout(() => {
      this.kill()
      onKill()
    }, killAfterMs)
  }

  /**
   * Waits for the rest of the process group. Call it when the program has exited. Without a
   * scheduled SIGKILL it does not wait, since a daemon that ignores the signal would never end.
   */
  async finish(): Promise<void> {
    while (this.timer && !this.wasKilled && this.isGroupAlive()) await sleep(POLL_MS)
    clearTimeout(this.timer)
    process.off('exit', this.kill)
  }

  private readonly kill = (): void => {
    this.wasKilled = true
    this.send('SIGKILL')
  }

  private send(signal: NodeJS.Signals): void {
    const { child, pipe } = this
    if (child.pid === undefined) return
    if (!HAS_PROCESS_GROUPS) return void killWindowsTree(child)
    if (this.hasOwnGroup) return void trySignal(-child.pid, signal)
    const group = pipe === undefined ? [] : membersOf(groupOf('self'))
    const heirs = group.filter((pid) => pid !== child.pid && pipeOf(pid) === pipe)
    child.kill(signal)
    for (const pid of heirs) trySignal(pid, signal)
  }

  private isGroupAlive(): boolean {
    const { pid } = this.child
    if (!this.hasOwnGroup || pid === undefined || !trySignal(-pid, 0)) return false
    // Zombies do not count, because in a container they may never be reaped.
    return groupOf('self') === undefined || membersOf(pid).length > 0
  }
}

/** @returns false if there is no such process or group. */
function trySignal(pid: number, signal: NodeJS.Signals | 0): boolean {
  try {
    return process.kill(pid, signal)
  } catch {
    return false
  }
}

function membersOf(group: number | undefined): number[] {
  const pids = readdirSync('/proc').map(Number).filter(Number.isInteger)
  return pids.filter((pid) => groupOf(pid) === group)
}

/** @returns undefined for a process that has ended, and on systems without /proc. */
function groupOf(pid: number | 'self'): number | undefined {
  const facts = factsOf(pid)
  return facts?.hasEnded === false ? facts.group : undefined
}

/** Identifies the pipe at a process's descriptor 3. Inherited copies have the same name. */
function pipeOf(pid: number | undefined): string | undefined {
  try {
    const name = readlinkSync(`/proc/${pid}/fd/3`)
    return name.startsWith('socket:') ? name : undefined
  } catch {
    return undefined
  }
}
