/**
 * A *claim* is the line that a process writes into a lock file: `PID START ID,SCOPE,HOST`.
 *
 * - START is the boot id and the process's start time on Linux, and `-` elsewhere. It identifies
 *   the process even if its pid is used again.
 * - ID names the file that shows that the process is alive (`lock-heartbeat.ts`).
 * - SCOPE says among which processes the pid is unique. HOST is for error messages.
 *
 * Earlier releases wrote only an id as the third word, and read only the first two words.
 */
import { readlink } from 'node:fs/promises'
import { hostname } from 'node:os'
import { bootId, pidExists, startOf } from '../process/proc-files'

export interface Claim {
  /** 0 if the line is incomplete, because of a power cut or because it is still being written. */
  readonly pid: number
  readonly start: string
  /** `id`, `pidScope` and `host` are undefined in claims of earlier releases. */
  readonly id: string | undefined
  readonly pidScope: string | undefined
  readonly host: string | undefined
}

export async function claimFor(id: string): Promise<string> {
  const start = startOf(process.pid) ?? '-'
  return `${process.pid} ${start} ${id},${await ownPidScope()},${encodeURIComponent(hostname())}\n`
}

export function parseClaim(text: string): Claim {
  const match = /^(\d+) (\S+) ([^\s,]+)(?:,([^\s,]*),([^\s,]*))?\n$/.exec(text)
  const [, pid = '0', start = '-', id, pidScope, host] = match ?? []
  const isNew = pidScope !== undefined
  return { pid: Number(pid), start, id: isNew ? id : undefined, pidScope, host }
}

/**
 * Whether the pid of `claim` can be looked up on this system. Claims of earlier releases have no
 * scope; for them this returns true.
 */
export async function isInPidScope(claim: Claim): Promise<boolean> {
  return claim.pidScope === undefined || claim.pidScope === (await ownPidScope())
}

/** Whether the process that wrote `claim` is still running. Requires `isInPidScope`. */
export function runsHere(claim: Claim): boolean {
  if (claim.pid === 0 || !pidExists(claim.pid)) return false
  const start = startOf(claim.pid)
  // If either start time is unknown, the pid alone decides.
  if (start === undefined || claim.start === '-') return true
  return start === claim.start
}

/**
 * Identifies the group of processes that can look each other up by pid. They have the same boot id
 * and pid namespace. On systems without /proc, they have the same host name.
 */
async function ownPidScope(): Promise<string> {
  try {
    const namespace = await readlink('/proc/self/ns/pid')
    return `${bootId()}/${namespace.replace(/\D/g, '')}`
  } catch {
    return encodeURIComponent(hostname())
  }
}
