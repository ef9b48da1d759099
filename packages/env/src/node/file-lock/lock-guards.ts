import { dirname, resolve, sep } from 'node:path'
import type { DiskLock } from '../../ports/disk'
import { acquireLockFile, checkNotTaken, type FileLock, type LockFiles } from './lock-file'

type Guard = FileLock['guard']

interface HeldLock {
  readonly prefix: string
  readonly files: LockFiles
  readonly guard: () => void
}

/** A held lock as plain data, which can be sent to another thread. */
export type SharedLock = Omit<HeldLock, 'guard'>

/**
 * Tracks a disk's locks that the process can lose while it is paused. Each has a guard: a function
 * that throws if the lock may be lost. The guard is called before and after each change of a file
 * under the lock's directory, so no user of the disk can forget the check.
 */
export class LockGuards {
  private held = new Set<HeldLock>()

  /** Acquires a lock, and registers its guard. Throws like `acquireLockFile`. */
  async lock(path: string): Promise<DiskLock> {
    const lock = await acquireLockFile(path)
    if (lock.guard === undefined) return lock
    const entry = { prefix: resolve(dirname(path)) + sep, files: lock.files, guard: lock.guard }
    this.held.add(entry)
    return {
      onLost: (run) => lock.onLost!(run),
      onRestored: (run) => lock.onRestored!(run),
      release: () => lock.release().finally(() => this.held.delete(entry)),
    }
  }

  /** The locks that are held now, for `adopt` in another thread. */
  share(): SharedLock[] {
    return [...this.held].map(({ prefix, files }) => ({ prefix, files }))
  }

  /** Replaces the tracked locks by those that another thread's `share` has returned. */
  adopt(locks: readonly SharedLock[]): void {
    this.held = new Set(locks.map((each) => ({ ...each, guard: () => checkNotTaken(each.files) })))
  }

  /** Returns the guard of the innermost locked directory that contains `path`, if any. */
  of(path: string): Guard {
    if (this.held.size === 0) return undefined
    const whole = resolve(path)
    const above = [...this.held].filter(({ prefix }) => whole.startsWith(prefix))
    return above.sort((a, b) => b.prefix.length - a.prefix.length)[0]?.guard
  }
}

/** Runs `change` only if the lock is held, and fails afterwards if the lock was lost meanwhile. */
export function guarded(guard: Guard, change: () => Promise<void>): Promise<void> {
  return guard === undefined ? change() : checkAround(guard, change)
}

async function checkAround(guard: () => void, change: () => Promise<void>): Promise<void> {
  guard()
  await change()
  guard()
}
