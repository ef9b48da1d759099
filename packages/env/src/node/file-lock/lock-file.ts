/**
 * A lock between processes, which is freed when its owner dies. It uses two files. The *lock file*
 * contains the owner's *claim*, a line that identifies the process (`lock-claim.ts`). Each process
 * also has a *sign*, a heartbeat file that shows that the process is alive, even to other
 * containers and hosts (`lock-heartbeat.ts`). Processes of earlier releases have no sign; only
 * their pid is checked.
 *
 * The lock file always appears complete: the claim is written to a draft file, which is then linked
 * to the lock's path, or renamed to replace a dead owner's file. Replacing a dead owner's file
 * needs a second lock of the same kind, the *takeover lock*. So if several processes find the same
 * dead owner, one of them replaces it and the others are refused.
 *
 * An outside cleanup job may delete the lock file of a live owner, so the lock file alone is not
 * enough. A process therefore acquires the lock in four steps:
 *
 * 1. Put its claim into the lock file.
 * 2. Look for the sign of another live process that is marked as the owner. If found, give up.
 * 3. Mark itself as the owner, in its own sign.
 * 4. Check that the lock file still contains its claim.
 *
 * Only one process can pass all steps. Suppose that process A passes step 4 before process B. If B
 * wrote its claim before A's check, then A's claim had replaced B's by that time. No process claims
 * twice, so B fails step 4. If B wrote its claim after A's check, then B's step 2 finds the mark
 * that A made in step 3.
 *
 * An owner checks both files regularly, and restores them if they were deleted. An owner that was
 * paused for long restores nothing: another process may have held and released the lock meanwhile.
 */

import { randomUUID } from 'node:crypto'
import { existsSync, promises, readFileSync } from 'node:fs'
import { basename, dirname, join } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import type { DiskLock } from '../../ports/disk'
import { systemCode } from '../../system-error'
import { renameFile } from '../disk/held-files'
import { PRIVATE_FILE } from '../disk/private-files'
import { type Claim, claimFor, isInPidScope, parseClaim, runsHere } from './lock-claim'
import {
  BEAT_TIMES,
  type BeatTimes,
  claimsToOwn,
  isAbandoned,
  isStrayLock,
  LockHeartbeat,
  removeSign,
  showsLife,
  signId,
  signPath,
} from './lock-heartbeat'
import { readIfExists, removeIfExists } from './shared-files'

/**
 * Limits nested takeover locks. A process may die while it replaces a dead owner, and its takeover
 * lock must then be replaced too. Each further level needs another crash at exactly that moment.
 */
const takeoverDepthMax = 4
const attemptsMax = 16
/** How long to wait for a claim to be complete. Without hard links, it can appear half written. */
const wholeAfterMs = 100
/**
 * A claim's file that is still empty after this time belongs to a process that was killed before it
 * could write the claim.
 */
const unwrittenMsMax = 60_000
/**
 * A process that finds a live owner but no lock file waits this many heartbeats for the owner to
 * restore the file. Owners of earlier releases never restore it.
 */
const beatsToRestore = 2

export interface FileLock extends DiskLock {
  /**
   * Checks that this process still has the lock (see `LockLease`). Call it before and after each
   * change of the files that the lock protects. Undefined if a paused owner cannot lose the lock.
   * @throws Error with code 'ELOCKED' once another process may have taken the lock.
   */
  readonly guard: (() => void) | undefined
  readonly files: LockFiles
}

/** The files that show a lock's owner. Plain data, so that other threads can check them. */
export interface LockFiles {
  readonly path: string
  readonly claim: string
  readonly sign: string
}

/**
 * Does the job of `FileLock.guard` in the owner's other threads. They have no `LockLease`, and keep
 * running while the main thread is stopped in a debugger. The lock is lost only if both the claim
 * and the sign are gone: a new owner removes both before it uses any file, while a cleanup job may
 * have deleted just one of them.
 * @throws Error with code 'ELOCKED'
 */
export function checkNotTaken({ path, claim, sign }: LockFiles): void {
  if (!existsSync(sign) && !hasClaim(path, claim)) throw takenError(path)
}

/** @throws Error with code 'ELOCKED', which names the path and the owner's pid. */
export async function acquireLockFile(path: string, times = BEAT_TIMES): Promise<FileLock> {
  const id = `${lockName(path)}-${randomUUID()}`
  const claim = await claimFor(id)
  // The sign comes before the claim, because other processes that read the claim look for the sign.
  const sign = await LockHeartbeat.show(dirname(path), id, claim, times)
  const claimant = new Claimant(claim, id, times)
  try {
    await claimant.take(path)
    await claimant.tidy(path)
    await claimant.refuseSecond(path)
    await sign.setOwner(true)
    if (!(await claimant.holds(path))) throw await lockedError(path, await readClaim(path))
    const files = { path, claim, sign: signPath(dirname(path), id) }
    return new LockFile(files, claimant, sign, times)
  } catch (error) {
    await claimant.removeClaim(path).finally(() => sign.end())
    throw error
  }
}

class LockFile implements FileLock {
  readonly guard: (() => void) | undefined
  private readonly path: string
  private isLost = false
  private released: Promise<void> | undefined
  private checking: Promise<void> | undefined
  private readonly timer: NodeJS.Timeout
  private readonly lost: Promise<void>
  private readonly restored: Promise<void>
  private onTaken: () => void = () => {}
  private onRestoring: () => void = () => {}

  constructor(
    readonly files: LockFiles,
    private readonly claimant: Claimant,
    private readonly sign: LockHeartbeat,
    { beatMs }: BeatTimes,
  ) {
    this.path = files.path
    this.guard = sign.needsLease ? () => this.checkLease() : undefined
    this.lost = new Promise((resolve) => {
      this.onTaken = resolve
    })
    this.restored = new Promise((resolve) => {
      this.onRestoring = resolve
    })
    this.timer = setInterval(() => {
      // A failure may be temporary; the next beat tries again.
      this.checking ??= this.restoreFiles()
        .catch(() => {})
        .finally(() => {
          this.checking = undefined
        })
    }, beatMs)
    this.timer.unref()
  }

  onLost(run: () => void): void {
    void this.lost.then(run)
  }

  onRestored(run: () => void): void {
    void this.restored.then(run)
  }

  release(): Promise<void> {
    this.released ??= this.end()
    return this.released
  }

  private async end(): Promise<void> {
    clearInterval(this.timer)
    await this.checking
    // Unmark the sign first. Otherwise a process could find no lock file, yet be refused because
    // our sign still names us as the owner.
    await this.sign.setOwner(false).catch(() => {})
    await this.claimant.removeClaim(this.path).finally(() => this.sign.end())
  }

  private checkLease(): void {
    const isUnchallenged = () => this.claimant.isUnchallenged(this.path)
    if (!this.isLost && (this.released !== undefined || this.sign.hasLease(isUnchallenged))) return
    this.lose()
    throw takenError(this.path)
  }

  private lose(): void {
    this.isLost = true
    clearInterval(this.timer)
    this.onTaken()
  }

  /** Restores deleted files, unless another process has taken the lock meanwhile. */
  private async restoreFiles(): Promise<void> {
    // The files are usually intact. This check saves six calls to the thread pool.
    if (this.sign.isIntactHere() && hasClaim(this.path, this.files.claim)) return
    const isSignGone = await this.sign.isGone()
    const isHeld = await this.claimant.holds(this.path)
    // Check the lease only after the reads, because the process may have been paused between them.
    this.checkLease()
    if (isHeld && !isSignGone) return
    const other = isHeld ? undefined : await readClaim(this.path)
    // Another process has written its claim. If our sign was deleted, that process may have
    // acquired the lock. If our sign exists, that process gives up at step 2 (see the top of the
    // file), unless it is of an earlier release.
    if (other !== undefined && (isSignGone || (await this.claimant.isOwner(this.path, other)))) {
      this.lose()
      return
    }
    if (isSignGone) await this.sign.renew()
    if (!isHeld) await this.claimant.take(this.path)
    this.onRestoring()
  }
}

/** Acquires a lock for this process, and any takeover locks that this needs. */
class Claimant {
  /** The signs whose heartbeat has stopped, so that rechecking a dead owner does not wait again. */
  private readonly stopped = new Map<string, string>()

  constructor(
    private readonly claim: string,
    private readonly id: string,
    private readonly times: BeatTimes,
  ) {}

  /** Puts our claim at `path`, replacing that of a dead owner. @throws ELOCKED */
  async take(path: string, depth = 0): Promise<void> {
    const draft = `${path}.${randomUUID()}`
    try {
      await promises.writeFile(draft, this.claim, { flag: 'wx', mode: PRIVATE_FILE })
      for (let attempt = 0; attempt < attemptsMax; attempt += 1) {
        if (await this.tryPlace(draft, path)) return
        const owner = await readClaim(path)
        if (owner === undefined) continue
        if (depth === takeoverDepthMax || (await this.isAlive(path, owner))) {
          throw await lockedError(path, owner)
        }
        if (await this.tryReplace(draft, path, depth)) return
      }
      throw await lockedError(path, await readClaim(path))
    } finally {
      await removeIfExists(draft)
    }
  }

  async holds(path: string): Promise<boolean> {
    return (await readIfExists(path)) === this.claim
  }

  /**
   * Whether the lock file has our claim, and no process is about to replace it. Call this after a
   * heartbeat. A challenger first takes the takeover lock, and then reads our sign's counter. So
   * either the challenger sees our heartbeat, or we see its takeover lock, or we see its claim.
   */
  isUnchallenged(path: string): boolean {
    return !existsSync(takeoverPath(path)) && hasClaim(path, this.claim)
  }

  async removeClaim(path: string): Promise<void> {
    // Our lock file may have been deleted by hand, and another process may have acquired the lock
    // since. That process's file must stay.
    if (await this.holds(path)) await removeIfExists(path)
  }

  /** Whether the process of this claim owns the lock, and is not merely trying to acquire it. */
  async isOwner(path: string, owner: Claim): Promise<boolean> {
    const isAsking = owner.id !== undefined && !(await claimsToOwn(dirname(path), owner.id))
    return !isAsking && (await this.isAlive(path, owner))
  }

  /**
   * Step 2: withdraws our claim if the lock has a live owner whose lock file was deleted.
   * @throws ELOCKED
   */
  async refuseSecond(path: string): Promise<void> {
    const directory = dirname(path)
    for (const name of await promises.readdir(directory)) {
      const id = signId(name)
      if (id === undefined || id === this.id || !isForLock(id, path)) continue
      if (!(await claimsToOwn(directory, id))) continue
      if (await showsLife(directory, id, this.times, this.stopped)) {
        await this.removeClaim(path)
        throw await lockedError(path, await this.restoredClaim(path))
      }
      await removeSign(directory, id)
    }
  }

  /**
   * Waits until the owner has restored its lock file, so that the error can name its pid.
   * @returns the owner's claim; undefined if it does not appear.
   */
  private async restoredClaim(path: string): Promise<Claim | undefined> {
    for (let beat = 0; beat < beatsToRestore; beat += 1) {
      await pause(this.times.beatMs)
      const owner = await readClaim(path)
      if (owner !== undefined) return owner
    }
    return undefined
  }

  /** Removes the files of processes that died while they tried to acquire the lock. */
  async tidy(path: string): Promise<void> {
    const prefix = `${basename(path)}.`
    for (const name of await promises.readdir(dirname(path))) {
      const id = signId(name)
      if (id !== undefined && (await isAbandoned(dirname(path), id))) {
        await removeSign(dirname(path), id)
      }
      const left = join(dirname(path), name)
      if ((await isStrayLock(left)) && (await isOld(left))) await removeIfExists(left)
      if (!name.startsWith(prefix)) continue
      const owner = await readClaim(left)
      if (owner === undefined) continue
      // A file without a pid may belong to a live process that is about to write its claim.
      const isAlive = owner.pid === 0 ? !(await isOld(left)) : await this.isAlive(left, owner)
      if (isAlive) continue
      await removeSignOf(left, owner)
      await removeIfExists(left)
    }
  }

  /** Puts the claim at `path`, unless another claim is there. */
  private async tryPlace(draft: string, path: string): Promise<boolean> {
    try {
      await promises.link(draft, path)
      return true
    } catch (error) {
      if (systemCode(error) === 'EEXIST') return false
      if (!WITHOUT_LINKS.includes(systemCode(error))) throw error
    }
    try {
      await promises.writeFile(path, this.claim, { flag: 'wx', mode: PRIVATE_FILE })
    } catch (error) {
      if (systemCode(error) === 'EEXIST') return false
      throw error
    }
    // If the write was slow, another process may have replaced our claim because it was incomplete.
    return (await readIfExists(path)) === this.claim
  }

  /** Replaces a dead owner's file by ours, unless another process was faster. */
  private async tryReplace(draft: string, path: string, depth: number): Promise<boolean> {
    const takeover = takeoverPath(path)
    await this.take(takeover, depth + 1)
    try {
      // Only the holder of `takeover` may replace a dead owner's file. So if the owner is still
      // dead now, its file stays until we replace it.
      const owner = await readClaim(path)
      if (owner === undefined || (await this.isAlive(path, owner))) return false
      await renameFile(draft, path)
      await removeSignOf(path, owner)
      return true
    } finally {
      await this.removeClaim(takeover)
    }
  }

  private async isAlive(path: string, owner: Claim): Promise<boolean> {
    if (owner.pid === 0) {
      await pause(wholeAfterMs)
      const now = await readClaim(path)
      return now !== undefined && now.pid !== 0
    }
    const isLocal = await isInPidScope(owner)
    if (isLocal && !runsHere(owner)) return false
    if (owner.id === undefined) return true
    // A running process with this pid is no proof: this directory, with its lock file, may be a
    // copy of the directory that the process has locked. So check the sign too.
    return (await showsLife(dirname(path), owner.id, this.times, this.stopped)) ?? isLocal
  }
}

function hasClaim(path: string, claim: string): boolean {
  try {
    return readFileSync(path, 'utf8') === claim
  } catch (error) {
    if (systemCode(error) === 'ENOENT') return false
    throw error
  }
}

function takenError(path: string): Error {
  const message =
    `ELOCKED: another process has taken '${path}' while this one was paused, ` +
    'or its files were deleted; nothing more is written until it is opened again'
  return Object.assign(new Error(message), { code: 'ELOCKED' })
}

function takeoverPath(path: string): string {
  return `${path}.takeover`
}

/** Returns the lock file's base name, escaped so that it has no spaces or commas. */
function lockName(path: string): string {
  return encodeURIComponent(basename(path))
}

/**
 * Whether a sign belongs to this lock and not to another one in the same directory. The signs of
 * earlier releases name no lock, and count for every lock.
 */
function isForLock(id: string, path: string): boolean {
  const name = /^(.+)-[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$/.exec(id)?.[1]
  return name === undefined || name === lockName(path)
}

/** The errors of file systems without hard links, such as FAT, exFAT and some network shares. */
const WITHOUT_LINKS: readonly unknown[] = Object.freeze(['EPERM', 'ENOTSUP', 'ENOSYS', 'EMLINK'])

/**
 * Whether a file is so old that its process cannot still be about to write its claim. This uses the
 * wall clock, because files have no other time.
 */
async function isOld(path: string): Promise<boolean> {
  const found = await promises.stat(path).catch(() => undefined)
  return found !== undefined && Date.now() - found.mtimeMs > unwrittenMsMax
}

/** Removes a dead owner's sign of life. */
async function removeSignOf(path: string, { id }: Claim): Promise<void> {
  if (id !== undefined) await removeSign(dirname(path), id)
}

/** @returns undefined when the file does not exist. */
async function readClaim(path: string): Promise<Claim | undefined> {
  const text = await readIfExists(path)
  return text === undefined ? undefined : parseClaim(text)
}

async function lockedError(path: string, owner: Claim | undefined): Promise<Error> {
  const by = owner === undefined ? 'another process' : `the process with pid ${owner.pid}`
  const isRemote = owner?.host !== undefined && !(await isInPidScope(owner))
  const where = isRemote
    ? ` in another container or on another machine, ${owner.host}; if that is gone for good, remove the file`
    : ''
  return Object.assign(new Error(`ELOCKED: '${path}' is locked by ${by}${where}`), {
    code: 'ELOCKED',
  })
}
