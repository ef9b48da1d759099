/**
 * The system's own lock on macOS and Windows: a file that a process keeps open exclusively. The
 * lock ends when the process dies, but not when it is merely stopped.
 *
 * It is an empty file next to the process's sign of life, because on Windows no other process can
 * read it. The sign keeps its counter, for processes that cannot see this lock: those of earlier
 * releases, of containers and of other hosts.
 */

import { close, constants, open, promises } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname } from 'node:path'
import { promisify } from 'node:util'
import { systemCode } from '../../system-error'
import { PRIVATE_FILE } from '../disk/private-files'
import { removeIfExists } from './shared-files'

// Plain descriptors: if a FileHandle is garbage-collected, the lock is released.
const fs = { close: promisify(close), open: promisify(open) }

interface ExclusiveOpen {
  /** The flags with which the owner opens the file. */
  readonly hold: number
  /** The flags of a process that checks. Two such processes do not refuse each other. */
  readonly probe: number
  /** The error that a process gets while the owner has the file open. */
  readonly refusal: string
}

/** Node.js has no names for these flags. @see open(2) of macOS, and uv/win.h of libuv */
const O_SHLOCK = 0x10
const O_EXLOCK = 0x20
const UV_FS_O_EXLOCK = 0x10000000

const BY_SYSTEM: Readonly<Partial<Record<NodeJS.Platform, ExclusiveOpen>>> = Object.freeze({
  darwin: {
    hold: O_EXLOCK | constants.O_NONBLOCK,
    probe: O_SHLOCK | constants.O_NONBLOCK,
    refusal: 'EAGAIN',
  },
  win32: { hold: UV_FS_O_EXLOCK, probe: 0, refusal: 'EBUSY' },
})

/**
 * A file's name ends with its owner's system if it lies on that machine's own disk. On other disks
 * it has this ending: they may be shared with hosts that do not see the lock.
 */
const ANY_DISK = 'held'
const ENDINGS: readonly string[] = Object.freeze([ANY_DISK, ...Object.keys(BY_SYSTEM)])

/**
 * Creates and locks the file for a sign.
 * @returns a function that unlocks and removes it; undefined if there is no such lock here.
 */
export async function holdExclusively(sign: string): Promise<(() => Promise<void>) | undefined> {
  const system = BY_SYSTEM[process.platform]
  if (system === undefined) return undefined
  const path = `${sign}.${(await isOnOwnDisk(sign)) ? process.platform : ANY_DISK}`
  const flags = constants.O_WRONLY | constants.O_CREAT | constants.O_EXCL | system.hold
  // Any error that does not come from the lock happens again when the sign is created.
  const descriptor = await fs.open(path, flags, PRIVATE_FILE).catch(() => undefined)
  const release = async (): Promise<void> => {
    if (descriptor !== undefined) await fs.close(descriptor)
    await removeIfExists(path)
  }
  // A file system or a runtime may ignore the flag, so the lock counts only if it refuses us too.
  if (descriptor !== undefined && (await isHeld(path, system)) === true) return release
  await release().catch(() => {})
  return undefined
}

/** Whether the process of a sign is alive by its lock; undefined if the lock does not tell. */
export async function isHeldExclusively(sign: string): Promise<boolean | undefined> {
  const system = BY_SYSTEM[process.platform]
  if (system === undefined) return undefined
  const held =
    (await isHeld(`${sign}.${process.platform}`, system)) ??
    ((await isHeld(`${sign}.${ANY_DISK}`, system)) || undefined)
  // Only if both processes have the file on their own disk, they are on the same machine.
  return held === false && !(await isOnOwnDisk(sign)) ? undefined : held
}

/** The paths that the file for a sign can have. */
export function exclusivePaths(sign: string): string[] {
  return ENDINGS.map((ending) => `${sign}.${ending}`)
}

/** The name of the sign that a file belongs to; undefined for other files. */
export function signOfExclusive(name: string): string | undefined {
  const at = name.lastIndexOf('.')
  return at > 0 && ENDINGS.includes(name.slice(at + 1)) ? name.slice(0, at) : undefined
}

/** @returns undefined if the file does not exist, or cannot be checked. */
async function isHeld(path: string, system: ExclusiveOpen): Promise<boolean | undefined> {
  try {
    await fs.close(await fs.open(path, constants.O_RDONLY | system.probe))
    return false
  } catch (error) {
    return systemCode(error) === system.refusal ? true : undefined
  }
}

/** The numbers of file system types are not fixed on these systems, so devices are compared. */
async function isOnOwnDisk(sign: string): Promise<boolean> {
  try {
    const [there, own] = await Promise.all([promises.stat(dirname(sign)), promises.stat(tmpdir())])
    return there.dev === own.dev
  } catch {
    return false
  }
}
