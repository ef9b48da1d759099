import {
  close,
  constants,
  fchmod,
  fdatasync,
  fdatasyncSync,
  fstat,
  fstatSync,
  fsync,
  ftruncate,
  open,
  openSync,
  promises,
  read,
  readSync,
  type Stats,
  writev,
  writevSync,
} from 'node:fs'
import { basename, dirname, join, resolve } from 'node:path'
import { promisify } from 'node:util'
import type { Disk, DiskFile, DiskLock } from '../../ports/disk'
import { type Logger, silentLogger } from '../../ports/logger'
import { realTime } from '../../real-time'
import { systemError } from '../../system-error'
import { guarded, LockGuards } from '../file-lock/lock-guards'
import { IS_WINDOWS } from '../platform'
import { thisProcess } from '../process/dedicated-process'
import { readInPool } from '../threads/thread-pool'
import { noteFileRead } from '../v8/compile-when-busy'
import { FreeSpace } from './free-space'
import { patiently } from './held-files'
import { makePrivateDirectory, PRIVATE_FILE } from './private-files'

// Plain descriptors instead of FileHandle: they take less work for each call, and the garbage
// collector does not close them.
const fs = {
  open: promisify(open),
  close: promisify(close),
  fchmod: promisify(fchmod),
  fstat: promisify(fstat),
  fsync: promisify(fsync),
  fdatasync: promisify(fdatasync),
  ftruncate: promisify(ftruncate),
  read: promisify(read),
  // `promisify(writev)` gives an object in Node.js, but a number in Deno.
  writev: (descriptor: number, buffers: readonly Buffer[], position: number) =>
    new Promise<number>((resolve, reject) => {
      writev(descriptor, buffers, position, (error, bytes) =>
        error ? reject(error) : resolve(bytes),
      )
    }),
}

// The mode 'append' does not use O_APPEND. `NodeDiskFile` tracks the write position itself, and
// moves it to the new end after a truncation.
const openFlags = {
  read: constants.O_RDONLY,
  append: constants.O_RDWR | constants.O_CREAT,
  create: constants.O_RDWR | constants.O_CREAT | constants.O_EXCL,
} as const

const ZEROS = Buffer.alloc(64 * 1024)
/** The most `ZEROS` buffers that one write call takes. */
const ZEROS_MAX = 64

/**
 * The errors of file systems that cannot sync directories, such as folders shared by VirtualBox or
 * a Samba server. A sync that is supported but fails gives EIO, ENOSPC or EDQUOT instead.
 */
const NO_DIRECTORY_SYNC: readonly unknown[] = ['EINVAL', 'ENOTSUP']

export class NodeDisk implements Disk {
  /** Stops writes once a directory's lock is lost. `ThreadWorkers` shares it with its threads. */
  readonly guards = new LockGuards()
  private readonly freeSpace = new FreeSpace()
  private hasWarned = false

  /**
   * @param readsInPool False in worker threads. They read synchronously, and leave libuv's pool to
   * client requests.
   */
  constructor(
    private readonly logger: Logger = silentLogger,
    private readonly readsInPool = true,
  ) {}

  async open(path: string, mode: 'read' | 'append' | 'create'): Promise<DiskFile> {
    const guard = mode === 'read' ? undefined : this.guards.of(path)
    guard?.()
    const descriptor = await fs.open(path, openFlags[mode], PRIVATE_FILE)
    try {
      const stats = await fs.fstat(descriptor)
      await makePrivate(descriptor, stats)
      return new NodeDiskFile(descriptor, path, stats.size, this.readsInPool, guard)
    } catch (error) {
      await fs.close(descriptor)
      throw error
    }
  }

  openSync(path: string): DiskFile {
    const descriptor = openSync(path, openFlags.read)
    return new NodeDiskFile(descriptor, path, fstatSync(descriptor).size, this.readsInPool)
  }

  async readFile(path: string): Promise<Buffer> {
    const file = await promises.open(path)
    try {
      await makePrivate(file.fd, await file.stat())
      return await file.readFile()
    } finally {
      await file.close()
    }
  }

  async list(directory: string): Promise<string[]> {
    const names = await promises.readdir(directory)
    return names.sort((a, b) => Buffer.compare(Buffer.from(a), Buffer.from(b)))
  }

  async makeDirectory(path: string): Promise<void> {
    // `resolve` would misread a `..` that follows a symbolic link.
    const target = await this.realPath(path)
    const firstCreated = makePrivateDirectory(target)
    // A new directory is durable once its parent is synced. The parent is synced even if nothing
    // was created: an earlier process may have died between creating the directory and that sync.
    const top = dirname(firstCreated === undefined ? target : resolve(firstCreated))
    for (let parent = dirname(target); ; parent = dirname(parent)) {
      try {
        await this.syncDirectory(parent)
      } catch (error) {
        // If nothing was created, a parent that we may not open need not be synced.
        if (firstCreated !== undefined || (error as NodeJS.ErrnoException).code !== 'EACCES')
          throw error
      }
      if (parent === top) return
    }
  }

  async realPath(path: string): Promise<string> {
    try {
      return await promises.realpath(path)
    } catch {
      // The path is missing, or on a drive that cannot tell, such as a RAM disk on Windows.
      const parent = dirname(path)
      return parent === path ? resolve(path) : join(await this.realPath(parent), basename(path))
    }
  }

  rename(from: string, to: string): Promise<void> {
    const guard = this.guards.of(to)
    // Each retry checks the guard, because the lock may be lost in the pause before it.
    return patiently(() => guarded(guard, () => promises.rename(from, to)))
  }

  link(from: string, to: string): Promise<void> {
    return guarded(this.guards.of(to), () => promises.link(from, to))
  }

  unlink(path: string): Promise<void> {
    const guard = this.guards.of(path)
    return patiently(() => guarded(guard, () => promises.unlink(path)))
  }

  removeDirectory(path: string): Promise<void> {
    return promises.rmdir(path)
  }

  async syncDirectory(directory: string): Promise<void> {
    // Windows cannot open a directory as a file, but NTFS journals its entries.
    if (IS_WINDOWS) return
    const descriptor = await fs.open(directory, constants.O_RDONLY | constants.O_DIRECTORY)
    try {
      await fs.fsync(descriptor)
    } catch (error) {
      if (!NO_DIRECTORY_SYNC.includes((error as NodeJS.ErrnoException).code)) throw error
      this.warnOfDirectories(directory)
    } finally {
      await fs.close(descriptor)
    }
  }

  private warnOfDirectories(directory: string): void {
    if (this.hasWarned) return
    this.hasWarned = true
    const event =
      'this file system cannot sync directories: a power cut may undo what was written last'
    this.logger.warn(event, { directory })
  }

  freeBytes(path: string): Promise<number> {
    return this.freeSpace.bytes(path)
  }

  lock(path: string): Promise<DiskLock> {
    return this.guards.lock(path)
  }
}

class NodeDiskFile implements DiskFile {
  readonly maySyncNow = thisProcess.isDedicated
  private inFlight = 0
  private closed: Promise<void> | undefined
  private whenIdle: (() => void) | undefined

  constructor(
    private readonly descriptor: number,
    private readonly path: string,
    /** The offset of the next append. No other process writes to the file. */
    private position: number,
    private readonly readsInPool: boolean,
    /** Throws if the directory's lock was lost: see `FileLock.guard`. */
    private readonly guard?: (() => void) | undefined,
  ) {}

  size(): Promise<number> {
    return this.perform('fstat', async () => (await fs.fstat(this.descriptor)).size)
  }

  append(buffers: readonly Buffer[]): Promise<void> {
    return this.change('write', async () => {
      let rest = buffers.filter((buffer) => buffer.length > 0)
      while (rest.length > 0) {
        const bytesWritten = await fs.writev(this.descriptor, oneWrite(rest), this.position)
        // If a regular file accepts no bytes without an error, this loop would never end.
        if (bytesWritten === 0) throw systemError('EIO', 'write', this.path)
        this.position += bytesWritten
        rest = skipBytes(rest, bytesWritten)
      }
    })
  }

  appendSync(buffers: readonly Buffer[]): void {
    if (this.closed !== undefined) throw systemError('EBADF', 'write', this.path)
    this.guard?.()
    let rest = buffers.filter((buffer) => buffer.length > 0)
    while (rest.length > 0) {
      const bytesWritten = writevSync(this.descriptor, oneWrite(rest), this.position)
      if (bytesWritten === 0) throw systemError('EIO', 'write', this.path)
      this.position += bytesWritten
      rest = skipBytes(rest, bytesWritten)
    }
    this.guard?.()
  }

  preallocate(length: number): Promise<void> {
    return this.change('write', async () => {
      // Write real zeros. `ftruncate` would allocate no blocks, so later writes would have to
      // allocate them, which goes through the file system's journal.
      const { size } = await fs.fstat(this.descriptor)
      for (let at = size; at < length; ) {
        const bytesWritten = await fs.writev(this.descriptor, zeros(length - at), at)
        if (bytesWritten === 0) throw systemError('EIO', 'write', this.path)
        at += bytesWritten
      }
    })
  }

  read(target: Buffer, position: number): Promise<number> {
    return this.perform('read', () =>
      this.readsInPool
        ? readInPool(target.length, () => this.fill(target, position))
        : // The wait lets the thread receive its messages.
          new Promise(realTime.setImmediate).then(() => this.fillSync(target, position)),
    )
  }

  private async fill(target: Buffer, position: number): Promise<number> {
    let filled = 0
    while (filled < target.length) {
      const rest = target.length - filled
      const { bytesRead } = await fs.read(this.descriptor, target, filled, rest, position + filled)
      if (bytesRead === 0) break
      filled += bytesRead
    }
    noteFileRead(filled)
    return filled
  }

  readSync(target: Buffer, position: number): number {
    if (this.closed !== undefined) throw systemError('EBADF', 'read', this.path)
    return this.fillSync(target, position)
  }

  private fillSync(target: Buffer, position: number): number {
    let filled = 0
    while (filled < target.length) {
      const rest = target.length - filled
      const bytesRead = readSync(this.descriptor, target, filled, rest, position + filled)
      if (bytesRead === 0) break
      filled += bytesRead
    }
    return filled
  }

  sync(): Promise<void> {
    return this.change('fdatasync', () => fs.fdatasync(this.descriptor))
  }

  syncNow(): void {
    if (this.closed !== undefined) throw systemError('EBADF', 'fdatasync', this.path)
    fdatasyncSync(this.descriptor)
    this.guard?.()
  }

  truncate(length: number): Promise<void> {
    return this.change('ftruncate', async () => {
      await fs.ftruncate(this.descriptor, length)
      this.position = length
    })
  }

  close(): Promise<void> {
    this.closed ??= this.closeWhenIdle()
    return this.closed
  }

  private change(syscall: string, action: () => Promise<void>): Promise<void> {
    return this.perform(syscall, () => guarded(this.guard, action))
  }

  // The system reuses a descriptor's number immediately. So no operation may start after `close`,
  // and `close` waits for those that are running.
  private async perform<T>(syscall: string, action: () => Promise<T>): Promise<T> {
    if (this.closed !== undefined) throw systemError('EBADF', syscall, this.path)
    this.inFlight += 1
    try {
      return await action()
    } finally {
      this.inFlight -= 1
      if (this.inFlight === 0) this.whenIdle?.()
    }
  }

  private async closeWhenIdle(): Promise<void> {
    if (this.inFlight > 0) {
      await new Promise<void>((resolve) => {
        this.whenIdle = resolve
      })
    }
    await fs.close(this.descriptor)
  }
}

const OTHERS_MODE = 0o007

/**
 * Makes a file private if all users have access to it, as they had in earlier releases. If only the
 * owner and the group have access, that was set on purpose, so the file is left alone. Files of
 * other users are left alone too.
 */
async function makePrivate(descriptor: number, { mode, uid }: Stats): Promise<void> {
  if ((mode & OTHERS_MODE) === 0 || uid !== process.getuid?.()) return
  // A failure is ignored, so that files on a read-only file system can still be read.
  await fs.fchmod(descriptor, PRIVATE_FILE).catch(() => {})
}

/** Returns buffers of zeros that total `length` bytes, or less if one write cannot take all. */
function zeros(length: number): Buffer[] {
  const buffers: Buffer[] = []
  for (let left = length; left > 0 && buffers.length < ZEROS_MAX; left -= ZEROS.length) {
    buffers.push(ZEROS.subarray(0, Math.min(left, ZEROS.length)))
  }
  return buffers
}

/** Limits one `writev`, because Node.js returns the count of written bytes as an int32. */
const WRITE_BYTES_MAX = 2 ** 30

/** Returns as much of the start of `buffers` as one write may take. */
function oneWrite(buffers: Buffer[]): Buffer[] {
  for (let index = 0, left = WRITE_BYTES_MAX; index < buffers.length; index += 1) {
    const buffer = buffers[index]!
    if (buffer.length > left) return [...buffers.slice(0, index), buffer.subarray(0, left)]
    left -= buffer.length
  }
  return buffers
}

function skipBytes(buffers: Buffer[], count: number): Buffer[] {
  let index = 0
  while (index < buffers.length && count >= buffers[index]!.length) {
    count -= buffers[index]!.length
    index += 1
  }
  const rest = buffers.slice(index)
  if (count > 0) rest[0] = rest[0]!.subarray(count)
  return rest
}
