import type { ChildProcess } from 'node:child_process'
import { readdirSync, readlinkSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
import { factsOf, startOf } from './proc-files'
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
 * group, its descendants are recognized by their parents, or by the pipe that they inherit from it
 * as descriptor 3. This works only on Linux; elsewhere only the program itself gets the signal.
 *
 * Windows has no signal that a program can handle, so there the first signal kills.
 */
export class ProgramStopper {
  private readonly pipe: string | undefined
  /** The start of each process that was found, so that it is still known after its parent's end. */
  private readonly starts = new Map<number, string | undefined>()
  private timer: NodeJS.Timeout | undefined
  private wasKilled = false

  /** @param child Has just been started. */
  constructor(
    private readonly child: ChildProcess,
    private readonly hasOwnGroup: boolean,
    private readonly options: KillOptions,
  ) {
    this.pipe = hasOwnGroup ? undefined : pipeOf(child.pid)
    if (!hasOwnGroup && child.pid !== undefined) this.starts.set(child.pid, startOf(child.pid))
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
    const { child } = this
    if (child.pid === undefined) return
    if (!HAS_PROCESS_GROUPS) return void killWindowsTree(child)
    if (this.hasOwnGroup) return void trySignal(-child.pid, signal)
    const heirs = this.findFamily().filter((pid) => pid !== child.pid)
    child.kill(signal)
    for (const pid of heirs) trySignal(pid, signal)
  }

  /** Finds the program and its descendants among the processes of our own group. */
  private findFamily(): number[] {
    const { pipe, starts } = this
    const group = groupOf('self')
    const members = group === undefined ? [] : membersOf(group)
    const parents = members.map((pid) => factsOf(pid)?.parent)
    const family = new Set(
      members.filter(
        (pid) =>
          (starts.has(pid) && starts.get(pid) === startOf(pid)) ||
          (pipe !== undefined && pipeOf(pid) === pipe),
      ),
    )
    // The loop also visits the processes that it adds.
    for (const pid of family) {
      starts.set(pid, startOf(pid))
      for (const [i, member] of members.entries()) if (parents[i] === pid) family.add(member)
    }
    return [...family]
  }

  private isGroupAlive(): boolean {
    if (!this.hasOwnGroup) return this.findFamily().length > 0
    const { pid } = this.child
    if (pid === undefined || !trySignal(-pid, 0)) return false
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
