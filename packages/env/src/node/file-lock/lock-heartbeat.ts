/**
 * Shows that the owner of a lock is alive, even to processes in other containers or on other hosts,
 * which cannot look up its pid. The owner does so with its *sign* (of life), a file `owner-LOCK-ID`
 * next to the lock file. A sign works in one of two ways:
 *
 * - If flock applies to all processes that can see the file, the owner holds a flock on the sign.
 *   That flock ends when the owner dies, but not when it is merely paused.
 * - Otherwise the sign holds a counter that the owner raises at every heartbeat (*beat*), and that
 *   others watch for a while. A paused owner then seems dead, so it checks its lease before it
 *   relies on a write (`lock-lease.ts`). On macOS and Windows the owner also holds an
 *   operating-system lock (`exclusive-file.ts`); processes that can see that lock need not wait for
 *   the counter.
 *
 * A process creates its sign before it tries to acquire the lock. The sign's text says whether the
 * process already owns the lock, so the owner is found even if its lock file was deleted.
 */

import { spawn } from 'node:child_process'
import {
  close,
  closeSync,
  existsSync,
  fstat,
  fstatSync,
  open,
  openSync,
  stat,
  statfs,
  write,
  writeSync,
} from 'node:fs'
import { basename, dirname, join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { promisify } from 'node:util'
import { systemCode } from '../../system-error'
import { PRIVATE_FILE } from '../disk/private-files'
import { NodeClock } from '../node-clock'
import {
  exclusivePaths,
  holdExclusively,
  isHeldExclusively,
  signOfExclusive,
} from './exclusive-file'
import { isInPidScope, parseClaim, runsHere } from './lock-claim'
import { LockLease } from './lock-lease'
import { readIfExists, removeIfExists } from './shared-files'

// Plain descriptors: if a FileHandle is garbage-collected, the lock is released.
const fs = {
  close: promisify(close),
  fstat: promisify(fstat),
  open: promisify(open),
  stat: promisify(stat),
  statfs: promisify(statfs),
  write: promisify(write),
}

export interface BeatTimes {
  readonly beatMs: number
  /** The owner counts as dead when its counter has not changed for this long. */
  readonly silenceMs: number
}

/** `silenceMs` is long, so that a short stall of disk or network does not look like a death. */
export const BEAT_TIMES: BeatTimes = Object.freeze({ beatMs: 1_000, silenceMs: 10_000 })

/**
 * The texts of a sign that is held by flock. An *asker* is a process that does not own the lock
 * yet. Earlier releases write `LOCKED_OWNER` even as askers. Both texts have the same length, so
 * one overwrites the other.
 */
const LOCKED_OWNER = 'flock\n'
const LOCKED_ASKER = 'asker\n'
/**
 * In a sign without flock, the counter has this many characters. The process's *claim*, the text of
 * its lock file, follows the counter. The counter of an asker begins with the letter `ASKER`.
 */
const COUNTER_LENGTH = 16
const ASKER = 'a'

const SIGN = 'owner-'

export function signPath(directory: string, id: string): string {
  return join(directory, SIGN + id)
}

/** @returns the id of the owner whose sign has this file name; undefined for other files. */
export function signId(name: string): string | undefined {
  const isSign = name.startsWith(SIGN) && signOfExclusive(name) === undefined
  return isSign ? name.slice(SIGN.length) : undefined
}

/** Removes the sign of a dead process. */
export async function removeSign(directory: string, id: string): Promise<void> {
  const path = signPath(directory, id)
  for (const each of [path, ...exclusivePaths(path)]) await removeIfExists(each)
}

/**
 * Whether `path` is an exclusive file (`exclusive-file.ts`) whose process was killed while it had
 * no sign. A brand-new file looks the same until its process has locked it.
 */
export async function isStrayLock(path: string): Promise<boolean> {
  const sign = signOfExclusive(path)
  if (sign === undefined || !basename(sign).startsWith(SIGN)) return false
  return (await readIfExists(sign)) === undefined && (await isHeldExclusively(sign)) !== true
}

/** Whether the process of a sign is certainly dead. Does not wait to see if its counter rises. */
export async function isAbandoned(directory: string, id: string): Promise<boolean> {
  const path = signPath(directory, id)
  const text = await readIfExists(path)
  if (text === undefined || text === '') return false
  if (isFlockText(text)) return !(await isLocked(path))
  const isHeld = await isHeldExclusively(path)
  return isHeld === undefined ? hasEnded(text) : !isHeld
}

/** Whether a sign says that its process owns the lock, rather than still trying to acquire it. */
export async function claimsToOwn(directory: string, id: string): Promise<boolean> {
  const text = await readIfExists(signPath(directory, id))
  // The file is empty until its process has locked it.
  return text !== undefined && text !== '' && !text.startsWith(ASKER)
}

export class LockHeartbeat {
  private descriptor = -1
  private isLocked = false
  private isOwner = false
  private count = 0
  private timer: NodeJS.Timeout | undefined
  private raising: Promise<void> | undefined
  private unlock: (() => Promise<void>) | undefined

  private constructor(
    private readonly path: string,
    private readonly claim: string,
    private readonly lease: LockLease,
  ) {}

  /**
   * Creates a process's sign.
   * @param claim The text that the process also writes into the lock file.
   */
  static async show(
    directory: string,
    id: string,
    claim: string,
    { beatMs, silenceMs }: BeatTimes,
  ): Promise<LockHeartbeat> {
    const lease = new LockLease(new NodeClock(), silenceMs)
    const sign = new LockHeartbeat(signPath(directory, id), claim, lease)
    // Take the operating-system lock first, because others check it once they have read the sign.
    sign.unlock = await holdExclusively(sign.path)
    try {
      await sign.make()
    } catch (error) {
      await sign.unlock?.()
      throw error
    }
    sign.timer = setInterval(() => {
      // A failure may be temporary. The owner of the lock notices if the file is gone.
      sign.raising ??= sign
        .raise()
        .catch(() => {})
        .finally(() => {
          sign.raising = undefined
        })
    }, beatMs)
    sign.timer.unref()
    return sign
  }

  /** Whether other processes may mistake this process for dead while it is paused. */
  get needsLease(): boolean {
    return !this.isLocked
  }

  /**
   * Whether this process can be sure that it was not replaced: see `LockLease`.
   * @param isUnchallenged Whether the lock file names this process, and no process is replacing it.
   */
  hasLease(isUnchallenged: () => boolean): boolean {
    return this.isLocked || this.lease.check(() => this.raiseSync() && isUnchallenged())
  }

  /** Writes into the sign whether this process owns the lock. */
  async setOwner(isOwner: boolean): Promise<void> {
    // A beat may be writing the old text.
    await this.raising
    this.isOwner = isOwner
    await fs.write(this.descriptor, this.text, 0)
  }

  /** Whether the sign is in place and held by flock. Its file system is then local, and quick. */
  isIntactHere(): boolean {
    return this.isLocked && existsSync(this.path) && fstatSync(this.descriptor).nlink > 0
  }

  async isGone(): Promise<boolean> {
    try {
      await fs.stat(this.path)
    } catch (error) {
      if (systemCode(error) === 'ENOENT') return true
      throw error
    }
    // Another file may have replaced ours, so check our file's link count. That count is reliable
    // on the file systems where we use flock.
    return this.isLocked && (await fs.fstat(this.descriptor)).nlink === 0
  }

  /** Creates the file again. */
  async renew(): Promise<void> {
    const former = this.descriptor
    await removeIfExists(this.path)
    await this.make()
    await fs.close(former)
  }

  async end(): Promise<void> {
    clearInterval(this.timer)
    await this.raising
    await fs.close(this.descriptor)
    await removeIfExists(this.path).finally(this.unlock)
  }

  private get text(): string {
    if (this.isLocked) return this.isOwner ? LOCKED_OWNER : LOCKED_ASKER
    const count = String(this.count).padStart(COUNTER_LENGTH - 1, '0')
    return `${this.isOwner ? '0' : ASKER}${count}${this.claim}`
  }

  private async make(): Promise<void> {
    const descriptor = await fs.open(this.path, 'wx', PRIVATE_FILE)
    try {
      const isLocked =
        (await supportsFlock(dirname(this.path))) && (await lock(descriptor)) === true
      this.isLocked = isLocked
      await fs.write(descriptor, this.text, 0)
      this.descriptor = descriptor
    } catch (error) {
      // Otherwise each start on a full disk would leave another file.
      await fs.close(descriptor)
      await removeIfExists(this.path)
      throw error
    }
  }

  private async raise(): Promise<void> {
    if (this.isLocked) return
    const start = this.lease.beginBeat()
    this.count += 1
    // Overwrite the sign in place, which needs no space on a full disk. Reopen it for each beat,
    // because other hosts see the change once the file is closed.
    const descriptor = await fs.open(this.path, 'r+')
    await fs.write(descriptor, this.text, 0).finally(() => fs.close(descriptor))
    this.lease.endBeat(start)
  }

  /** @returns false if the file is gone. */
  private raiseSync(): boolean {
    this.count += 1
    let descriptor: number
    try {
      descriptor = openSync(this.path, 'r+')
    } catch (error) {
      if (systemCode(error) === 'ENOENT') return false
      throw error
    }
    try {
      writeSync(descriptor, this.text, 0)
    } finally {
      closeSync(descriptor)
    }
    return true
  }
}

/**
 * Whether the process of a sign is alive; undefined if there is no sign with this id. Finding that
 * a counter has stopped takes `silenceMs`. There is no wait if an operating-system lock answers the
 * question, or if the pid shows that the process has ended.
 * @param stopped The last text of each counter that was seen to stop, by id. This call adds to it.
 * A counter whose text is still the same is not watched again.
 */
export async function showsLife(
  directory: string,
  id: string,
  times: BeatTimes,
  stopped: Map<string, string>,
): Promise<boolean | undefined> {
  const path = signPath(directory, id)
  const text = await readIfExists(path)
  if (text === undefined) return undefined
  if (isFlockText(text)) return isLocked(path)
  const isHeld = await isHeldExclusively(path)
  if (isHeld !== undefined) return isHeld
  if (stopped.get(id) === text || (await hasEnded(text))) return false
  if (await keepsBeating(path, text, times)) return true
  stopped.set(id, text)
  return false
}

function isFlockText(text: string): boolean {
  return text === LOCKED_OWNER || text === LOCKED_ASKER
}

/** Whether the process named in a sign's text has ended. False if its pid is not visible here. */
async function hasEnded(text: string): Promise<boolean> {
  // Earlier releases wrote only the counter.
  const claim = parseClaim(text.slice(COUNTER_LENGTH))
  return claim.pid !== 0 && (await isInPidScope(claim)) && !runsHere(claim)
}

/**
 * File systems that only one kernel uses, so that flock applies to every process that sees the
 * file. On NFS it may apply to one host only (if mounted with `nolock` or `local_lock`), and there
 * is no way to find out.
 * @see statfs(2): ext2 to ext4, XFS, Btrfs, F2FS, ZFS, bcachefs, tmpfs, overlayfs, FAT, exFAT
 */
const FLOCK_FILE_SYSTEMS: readonly number[] = Object.freeze([
  0xef53, 0x58465342, 0x9123683e, 0xf2f52010, 0x2fc12fc1, 0xca451a4e, 0x01021994, 0x794c7630,
  0x4d44, 0x2011bab0,
])

async function supportsFlock(directory: string): Promise<boolean> {
  return (
    process.platform === 'linux' && FLOCK_FILE_SYSTEMS.includes((await fs.statfs(directory)).type)
  )
}

/**
 * Takes a flock on a file. Node.js has no flock call, so this runs the `flock` command. The command
 * locks the open file that it shares with us, so the lock outlives the command, until we close the
 * file or die.
 * @returns false when another process has locked the file, undefined when this cannot be found out.
 * @see flock(1): exit code 1 means that the file is locked
 */
function lock(descriptor: number, mode = '-x'): Promise<boolean | undefined> {
  return new Promise((resolve) => {
    const stdio = ['ignore', 'ignore', 'ignore', descriptor] as const
    const child = spawn('flock', [mode, '-n', '3'], { stdio: [...stdio], env: process.env })
    child.once('error', () => resolve(undefined))
    child.once('exit', (code) => resolve(code === 0 ? true : code === 1 ? false : undefined))
  })
}

async function isLocked(path: string): Promise<boolean> {
  let descriptor: number
  try {
    descriptor = await fs.open(path, 'r+')
  } catch (error) {
    // The owner has removed its sign since we read it.
    if (systemCode(error) === 'ENOENT') return false
    throw error
  }
  try {
    // A shared lock, so that two processes which check at the same moment do not take each other
    // for the owner. If the result is unknown, the owner counts as alive.
    return (await lock(descriptor, '-s')) !== true
  } finally {
    await fs.close(descriptor)
  }
}

async function keepsBeating(path: string, first: string, times: BeatTimes): Promise<boolean> {
  for (let waitedMs = 0; waitedMs < times.silenceMs; waitedMs += times.beatMs) {
    await pause(times.beatMs)
    const text = await readIfExists(path)
    if (text !== first) return text !== undefined
  }
  return false
}
