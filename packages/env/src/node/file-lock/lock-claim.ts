/**
 * The text that a process writes into a lock file: its pid; on Linux the boot id and start time,
 * which identify the process even if its pid is used again; and `ID,SCOPE,HOST`. The id names its
 * sign of life (`lock-heartbeat.ts`). The scope says among which processes the pid is unique. The
 * host is for people.
 *
 * Earlier releases wrote only an id as the third word, and read only the first two.
 */
import { readlink } from 'node:fs/promises'
import { hostname } from 'node:os'
import { bootId, pidExists, startOf } from '../process/proc-files'

export interface Claim {
  /** 0 if the text is not a claim: a power cut has torn it, or it is just being written. */
  readonly pid: number
  readonly start: string
  /** The remaining fields are undefined in claims of earlier releases. */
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
  // The start time is unknown on this system or hidden from us, so the pid alone decides.
  if (start === undefined || claim.start === '-') return true
  return start === claim.start
}

/**
 * Identifies the processes that can look each other up by pid: those of the same boot and pid
 * namespace, or without /proc those of the same host.
 */
async function ownPidScope(): Promise<string> {
  try {
    const namespace = await readlink('/proc/self/ns/pid')
    return `${bootId()}/${namespace.replace(/\D/g, '')}`
  } catch {
    return encodeURIComponent(hostname())
  }
}
