/** Facts about processes. Facts that come from /proc are known only on Linux. */
import { readFileSync } from 'node:fs'
import { systemCode } from '../../system-error'

export interface ProcessFacts {
  /** Whether the process is a zombie: it has ended, but its parent has not reaped it. */
  readonly hasEnded: boolean
  readonly parent: number
  readonly group: number
  readonly startTicks: string
}

export function pidExists(pid: number): boolean {
  try {
    return process.kill(pid, 0)
  } catch (error) {
    // The process exists, but belongs to another user.
    return systemCode(error) === 'EPERM'
  }
}

/**
 * @see proc_pid_stat(5): the state is field 3, the parent field 4, the group field 5, and the start
 *   time field 22. The name, field 2, may contain ')'.
 */
export function factsOf(pid: number | 'self'): ProcessFacts | undefined {
  const stat = readProc(`${pid}/stat`)?.toString('latin1')
  if (stat === undefined) return undefined
  const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ')
  const hasEnded = fields[0] === 'Z' || fields[0] === 'X'
  return { hasEnded, parent: Number(fields[1]), group: Number(fields[2]), startTicks: fields[19]! }
}

/** The result of `startOf` for a process that has ended. */
export const ENDED = 'ended'

/** The boot id and the start time, which distinguish processes that have had the same pid. */
export function startOf(pid: number): string | undefined {
  const facts = factsOf(pid)
  return facts && (facts.hasEnded ? ENDED : `${bootId()}:${facts.startTicks}`)
}

export function bootId(): string {
  return readProc('sys/kernel/random/boot_id')?.toString().trim() ?? ''
}

/** This process's arguments before they were decoded, each followed by a zero byte. */
export function rawCommandLine(): Buffer | undefined {
  return readProc('self/cmdline')
}

export function usesGlibc(): boolean {
  return /\/libc(\.so\.6|-2\.)/.test(readProc('self/maps')?.toString('latin1') ?? '')
}

function readProc(name: string): Buffer | undefined {
  try {
    return readFileSync(`/proc/${name}`)
  } catch {
    return undefined
  }
}
