/**
 * An operating-system lock for macOS and Windows. The lock's owner, a process, keeps an *exclusive
 * file* open. The lock ends when the process dies, but not when it is merely paused.
 *
 * The exclusive file accompanies the process's *sign*, the heartbeat file of `lock-heartbeat.ts`.
 * The exclusive file is separate and empty, because on Windows no other process can read a locked
 * file. The sign still holds a heartbeat counter, for processes that cannot see this lock: those of
 * earlier releases, in containers or on other hosts.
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
  /** The flags with which others test the lock. Two such probes do not block each other. */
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
 * The exclusive file's extension on a disk that may be shared with other hosts. Those hosts do not
 * see the lock. On the machine's own disk, the extension is the platform, such as 'darwin'.
 */
const ANY_DISK = 'held'
const ENDINGS: readonly string[] = Object.freeze([ANY_DISK, ...Object.keys(BY_SYSTEM)])

/**
 * Creates and locks the exclusive file for the sign at the path `sign`.
 * @returns a function that unlocks and removes the file; undefined if such locks do not work here.
 */
export async function holdExclusively(sign: string): Promise<(() => Promise<void>) | undefined> {
  const system = BY_SYSTEM[process.platform]
  if (system === undefined) return undefined
  const path = `${sign}.${(await isOnOwnDisk(sign)) ? process.platform : ANY_DISK}`
  const flags = constants.O_WRONLY | constants.O_CREAT | constants.O_EXCL | system.hold
  // Errors are ignored. An error unrelated to locking recurs when the sign is created.
  const descriptor = await fs.open(path, flags, PRIVATE_FILE).catch(() => undefined)
  const release = async (): Promise<void> => {
    if (descriptor !== undefined) await fs.close(descriptor)
    await removeIfExists(path)
  }
  // A file system or runtime may ignore the lock flag, so test that the lock blocks our probe.
  if (descriptor !== undefined && (await isHeld(path, system)) === true) return release
  await release().catch(() => {})
  return undefined
}

/** Whether the sign's owner still holds its lock, and so is alive. Undefined if unknown. */
export async function isHeldExclusively(sign: string): Promise<boolean | undefined> {
  const system = BY_SYSTEM[process.platform]
  if (system === undefined) return undefined
  const held =
    (await isHeld(`${sign}.${process.platform}`, system)) ??
    ((await isHeld(`${sign}.${ANY_DISK}`, system)) || undefined)
  // A free lock proves death only on the same machine, so the file must be on our own disk too.
  return held === false && !(await isOnOwnDisk(sign)) ? undefined : held
}

/** Returns all paths that the exclusive file of a sign can have. */
export function exclusivePaths(sign: string): string[] {
  return ENDINGS.map((ending) => `${sign}.${ending}`)
}

/** Returns the name of the sign that an exclusive file belongs to; undefined for other files. */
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

/** Whether the sign is on the same device as `tmpdir()`. File system type ids are unreliable. */
async function isOnOwnDisk(sign: string): Promise<boolean> {
  try {
    const [there, own] = await Promise.all([promises.stat(dirname(sign)), promises.stat(tmpdir())])
    return there.dev === own.dev
  } catch {
    return false
  }
}
