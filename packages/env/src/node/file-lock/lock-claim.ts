/**
 * The text that a process writes into a lock file: its pid; on Linux the boot id and start time,
 * which identify the process even if its pid is used again; and `ID,SCOPE,HOST`. The id names its
 * sign of life (`sign-of-life.ts`). The scope says among which processes the pid is unique. The
 * host is for people.
 *
 * Earlier releases wrote only an id as the third word, and read only the first two.
 */
import { readFile, readlink } from 'node:fs/promises'
import { hostname } from 'node:os'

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
  const start = (await startOf(process.pid)) ?? '-'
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

/**
 * Whether the process that wrote `claim` is still running, given that its pid can be looked up
 * here.
 */
export async function runsHere(claim: Claim): Promise<boolean> {
  if (claim.pid === 0 || !pidExists(claim.pid)) return false
  const start = await startOf(claim.pid)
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
    return `${await bootId()}/${namespace.replace(/\D/g, '')}`
  } catch {
    return encodeURIComponent(hostname())
  }
}

function pidExists(pid: number): boolean {
  try {
    process.kill(pid, 0)
    return true
  } catch (error) {
    return (error as NodeJS.ErrnoException).code === 'EPERM'
  }
}

/**
 * Distinguishes processes that have had the same pid: returns boot id and start time, in clock
 * ticks since boot; 'dead' for a process that has ended and waits for its parent; undefined without
 * /proc.
 * @see proc_pid_stat(5): state is field 3 and starttime field 22; the name, field 2, may contain
 *   ')'.
 */
async function startOf(pid: number): Promise<string | undefined> {
  let stat: string
  try {
    stat = await readFile(`/proc/${pid}/stat`, 'utf8')
  } catch {
    return undefined
  }
  const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ')
  const [state, startTicks] = [fields[0], fields[19]]
  if (state === 'Z' || state === 'X') return 'dead'
  return `${await bootId()}:${startTicks}`
}

async function bootId(): Promise<string> {
  const text = await readFile('/proc/sys/kernel/random/boot_id', 'utf8').catch(() => '')
  return text.trim()
}
