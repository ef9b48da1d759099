/**
 * Recognizes and stops a process that an earlier command has started. The pid is not enough, since
 * another program may have reused it. So a process's identity also includes:
 *
 * - on Linux, the boot id and the start time from /proc;
 * - on macOS and other Unix systems, the start time that `ps` prints;
 * - on Windows, the name of the pipe on which the process takes stop requests (`stop-pipe.ts`).
 */
import type { ChildProcess, SpawnOptions } from 'node:child_process'
import { systemCode } from '../../system-error'
import { IS_WINDOWS } from '../platform'
import { ENDED, pidExists, startOf } from './proc-files'
import {
  isStopPipe,
  newStopPipe,
  STOP_PIPE_VARIABLE,
  standInFor,
  stopPipeExists,
  writeToStopPipe,
} from './stop-pipe'

export interface ProcessIdentity {
  readonly pid: number
  /** The start time or pipe name. If null, the pid alone decides, except on Windows. */
  readonly startedAs: string | null
}

export interface IdentifiedChild {
  readonly child: ChildProcess
  readonly identity: ProcessIdentity
}

/** The prefix of a start time from `ps`. Releases up to 0.4.0 stored local time without it. */
const IN_UTC = 'UTC '

/**
 * Starts a program that calls `onStopRequest` and handles SIGTERM.
 * @throws the system's error if it cannot be started.
 */
export async function startIdentified(
  program: string,
  args: readonly string[],
  options: SpawnOptions,
): Promise<IdentifiedChild> {
  const { spawn } = require('node:child_process') as typeof import('node:child_process')
  const pipe = IS_WINDOWS ? newStopPipe() : undefined
  const env = { ...(options.env ?? process.env), ...(pipe && { [STOP_PIPE_VARIABLE]: pipe }) }
  const child = spawn(program, args, { ...options, env, windowsHide: true })
  await new Promise((resolve, reject) => {
    child.once('spawn', resolve)
    // The listener stays, because the IPC channel to a child that has ended reports errors too.
    child.on('error', reject)
  })
  if (pipe === undefined) return { child, identity: identityOf(child.pid!) }
  standInFor(child, pipe)
  return { child, identity: { pid: child.pid!, startedAs: pipe } }
}

/** Identifies a process by its pid. On Windows this fails: the process will count as ended. */
export function identityOf(pid: number): ProcessIdentity {
  return { pid, startedAs: (IS_WINDOWS ? undefined : startedAs(pid)) ?? null }
}

/** Whether the identified process still runs. Another process with its pid does not count. */
export function isRunning(identity: ProcessIdentity): boolean {
  return isSameProcess(identity) !== false
}

/** @returns undefined if the pid exists but its start time cannot be read, as when `ps` fails. */
function isSameProcess({ pid, startedAs: recorded }: ProcessIdentity): boolean | undefined {
  if (!pidExists(pid)) return false
  if (IS_WINDOWS) return isStopPipe(recorded) && stopPipeExists(recorded)
  const now = startedAs(pid, recorded?.startsWith(IN_UTC) === false)
  if (now === ENDED) return false
  if (recorded === null) return true
  return now === undefined ? undefined : now === recorded
}

/**
 * Asks a process to end in an orderly way.
 * @returns false if the request was not delivered, and should be repeated.
 */
export function askToStop(identity: ProcessIdentity): boolean {
  if (IS_WINDOWS) return isStopPipe(identity.startedAs) && writeToStopPipe(identity.startedAs)
  return signal(identity, 'SIGTERM')
}

export function killProcess(identity: ProcessIdentity): void {
  signal(identity, 'SIGKILL')
}

/** @returns whether the signal was sent. */
function signal(identity: ProcessIdentity, name: NodeJS.Signals): boolean {
  // Checked right before the signal, as the pid may belong to another process by now.
  if (isSameProcess(identity) !== true) return false
  try {
    return process.kill(identity.pid, name)
  } catch (error) {
    // The process ended in between.
    if (systemCode(error) !== 'ESRCH') throw error
    return false
  }
}

/** Returns a process's start time; `ENDED` for a zombie; undefined if unknown. */
function startedAs(pid: number, isLocal = false): string | undefined {
  return process.platform === 'linux' ? startOf(pid) : startFromPs(pid, isLocal)
}

/** @param isLocal Whether to use the user's time zone and language, as old releases did. */
function startFromPs(pid: number, isLocal: boolean): string | undefined {
  const { spawnSync } = require('node:child_process') as typeof import('node:child_process')
  const env = { ...process.env, ...(!isLocal && { TZ: 'UTC0', LC_ALL: 'C' }) }
  const args = ['-o', 'state=', '-o', 'lstart=', '-p', String(pid)]
  const { stdout } = spawnSync('ps', args, { encoding: 'utf8', env })
  const [, state, time] = /^(\S+)\s+(.+)$/.exec(stdout?.trim() ?? '') ?? []
  if (state === undefined) return undefined
  if (state.startsWith('Z')) return ENDED
  return isLocal ? time : IN_UTC + time
}
