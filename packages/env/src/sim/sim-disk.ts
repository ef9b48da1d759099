import type { Disk, DiskFile, DiskLock } from '../ports/disk'
import { systemError } from '../system-error'
import { ThreadShare } from '../thread-share'
import type { DiskFault } from './disk-faults'
import type { Incarnation } from './incarnation'
import { hashBytes, hashText, type KeyedRandom } from './keyed-random'
import { OpenNames } from './open-names'
import type { Scheduler } from './scheduler'
import type { SimFileSystem } from './sim-file-system'
import type { SimInode } from './sim-inode'

/** Mean latencies in ms: a page cache for reads and writes, and cached flash for syncs. */
const latencyMeanMs = { read: 0.02, write: 0.02, sync: 0.5, other: 0.05 } as const
const stallMaxMs = 50
/**
 * Limits a stall on a slow disk. A call keeps its latency when the fault ends, so a longer stall
 * would reach far into the time in which the disk counts as healthy.
 */
const slowStallMaxMs = 5_000
/** The size of a node's thread pool, which limits how many reads run at a time. */
const THREADS = 64

interface Operation<T> {
  /** The system call's name. Names that end in 'sync' get the latency and faults of a sync. */
  readonly kind: string
  readonly subject: string
  readonly detail?: number
  apply(): T
  /** The effect of a call that fails. */
  fail?(): void
  /**
   * The effect of a call that stops midway: a short write, or one that the end of the process
   * interrupts.
   */
  breakOff?(random: KeyedRandom): void
}

/** Ends a pending operation when the process dies. All, part or none of it takes effect. */
type Abandon = (random: KeyedRandom) => void

/** Adds latency and faults to the file system, for one incarnation (life) of a process. */
export class SimDisk implements Disk {
  private readonly underway = new Set<Abandon>()
  private readonly locks = new Set<string>()
  private readonly threads = new ThreadShare(() => THREADS)
  private readonly names: OpenNames

  constructor(
    private readonly scheduler: Scheduler,
    private readonly incarnation: Incarnation,
    private readonly files: SimFileSystem,
    private readonly random: KeyedRandom,
    readonly maySyncNow = false,
  ) {
    this.names = new OpenNames(files)
  }

  open(path: string, mode: 'read' | 'append' | 'create'): Promise<DiskFile> {
    return this.perform({
      kind: 'open',
      subject: path,
      apply: () => {
        this.names.checkName(path, 'open')
        const makes = mode === 'create' || (mode === 'append' && !this.files.has(path))
        const inode = makes ? this.files.create(path, 'open') : this.files.find(path, 'open')
        return new SimDiskFile(this, this.files, this.names, inode, path)
      },
    })
  }

  openSync(path: string): DiskFile {
    return this.performSync({
      kind: 'open',
      subject: path,
      apply: () => {
        this.names.checkName(path, 'open')
        return new SimDiskFile(this, this.files, this.names, this.files.find(path, 'open'), path)
      },
    })
  }

  readFile(path: string): Promise<Buffer> {
    return this.perform({
      kind: 'read',
      subject: path,
      apply: () => {
        this.names.checkName(path, 'open')
        const inode = this.files.find(path, 'open')
        const bytes = Buffer.alloc(inode.length)
        inode.read(bytes, 0)
        return bytes
      },
    })
  }

  list(directory: string): Promise<string[]> {
    return this.perform({
      kind: 'scandir',
      subject: directory,
      apply: () => this.names.withDeleted(directory, this.files.list(directory)),
    })
  }

  makeDirectory(path: string): Promise<void> {
    return this.perform({
      kind: 'mkdir',
      subject: path,
      apply: () => this.files.makeDirectory(path),
    })
  }

  rename(from: string, to: string): Promise<void> {
    return this.perform({
      kind: 'rename',
      subject: from,
      detail: hashText(to),
      apply: () => {
        this.names.checkName(from, 'rename')
        this.names.checkReplaceable(to)
        this.files.rename(from, to)
      },
    })
  }

  link(from: string, to: string): Promise<void> {
    return this.perform({
      kind: 'link',
      subject: from,
      detail: hashText(to),
      apply: () => {
        for (const path of [from, to]) this.names.checkName(path, 'link')
        this.files.link(from, to)
      },
    })
  }

  unlink(path: string): Promise<void> {
    return this.perform({
      kind: 'unlink',
      subject: path,
      apply: () => {
        this.names.deleting(path)
        this.files.unlink(path)
      },
    })
  }

  syncDirectory(directory: string): Promise<void> {
    const { changeSequence } = this.files
    return this.perform({
      kind: 'fsync',
      subject: directory,
      apply: () => this.files.syncDirectory(directory, changeSequence),
    })
  }

  freeBytes(path: string): Promise<number> {
    return this.perform({
      kind: 'statfs',
      subject: path,
      apply: () => {
        this.files.checkExists(path, 'statfs')
        return this.files.freeBytes()
      },
    })
  }

  lock(path: string): Promise<DiskLock> {
    return this.perform({
      kind: 'lock',
      subject: path,
      apply: () => {
        if (this.locks.has(path)) throw lockedError(path, this.incarnation.name)
        // Only one process uses this file system, so an existing lock file is from a dead
        // incarnation.
        const inode = this.files.has(path)
          ? this.files.find(path, 'lock')
          : this.files.create(path, 'lock')
        inode.truncate(0)
        inode.append(Buffer.from(`${this.incarnation.name}\n`))
        this.locks.add(path)
        return { release: () => this.unlock(path) }
      },
    })
  }

  private async unlock(path: string): Promise<void> {
    if (!this.locks.delete(path)) return
    await this.perform({ kind: 'unlink', subject: path, apply: () => this.files.unlink(path) })
  }

  /**
   * Counts a disk call, waits for its latency, and then carries it out or fails it. Once the
   * incarnation has ended, nothing happens and the promise never settles.
   */
  perform<T>(operation: Operation<T>): Promise<T> {
    const turn = operation.kind === 'read' ? this.threads.enter(1) : undefined
    return turn === undefined ? this.begin(operation) : turn.then(() => this.begin(operation))
  }

  private begin<T>(operation: Operation<T>): Promise<T> {
    if (!this.incarnation.alive) return new Promise(() => {})
    const { kind, subject, detail = 0 } = operation
    const fault = this.nextFault(kind)
    return new Promise((resolve, reject) => {
      const abandon: Abandon = (random) => this.abandon(operation, random)
      this.underway.add(abandon)
      const finish = () => {
        this.underway.delete(abandon)
        // The times are 0: `ThreadShare` uses them only to raise a small pool's limit. Ours is
        // large.
        if (kind === 'read') this.threads.leave(1, 0, 0)
        try {
          if (fault === undefined) return resolve(operation.apply())
          operation.fail?.()
          if (fault === 'short-write') operation.breakOff?.(this.random)
          reject(faultError(fault, kind, subject))
        } catch (error) {
          reject(error)
        }
      }
      this.scheduler.after(this.latencyMs(kind), `disk:${kind}`, finish, {
        owner: this.incarnation,
        detail: hashText(subject) ^ detail,
      })
    })
  }

  /**
   * Like `perform`, but within the current event. After the incarnation's end it throws, because a
   * synchronous call cannot hang.
   */
  performSync<T>({ kind, subject, apply, breakOff, fail }: Operation<T>): T {
    if (!this.incarnation.alive) throw faultError('EIO', kind, subject)
    const fault = this.nextFault(kind)
    if (fault === undefined) return apply()
    fail?.()
    if (fault === 'short-write') breakOff?.(this.random)
    throw faultError(fault, kind, subject)
  }

  private nextFault(kind: string): DiskFault | undefined {
    this.files.ioCalls += 1
    return this.files.faults.next(this.files.ioCalls, kind)
  }

  /** The process has died. Each operation in progress is completed, partly done, or not begun. */
  abandonAll(random: KeyedRandom): void {
    for (const abandon of this.underway) abandon(random)
    this.underway.clear()
  }

  private abandon(operation: Operation<unknown>, random: KeyedRandom): void {
    const fate = random.below(3)
    try {
      if (fate === 0) operation.apply()
      else if (fate === 1) operation.breakOff?.(random)
    } catch {
      // The process that would get the error is dead.
    }
  }

  private latencyMs(kind: string): number {
    const { random, files } = this
    const mean = kind.endsWith('sync')
      ? latencyMeanMs.sync
      : kind === 'read' || kind === 'write'
        ? latencyMeanMs[kind]
        : latencyMeanMs.other
    const { slowFactor, readDelayMs, stallProbability } = files.faults
    const drawn = random.chance(stallProbability) ? random.between(0, stallMaxMs) : 0
    const stall = Math.min(drawn, slowStallMaxMs / slowFactor)
    const delay = kind === 'read' ? readDelayMs : 0
    return (-Math.log(1 - random.unit()) * mean + stall) * slowFactor + 0.001 + delay
  }
}

class SimDiskFile implements DiskFile {
  private closed = false
  private appending = false
  /** The offset of the next append. There may be zeros after it. */
  private end: number

  constructor(
    private readonly disk: SimDisk,
    private readonly files: SimFileSystem,
    private readonly names: OpenNames,
    private readonly inode: SimInode,
    private readonly path: string,
  ) {
    this.end = inode.length
    names.opened(inode)
  }

  size(): Promise<number> {
    return this.perform({ kind: 'fstat', apply: () => this.inode.length })
  }

  async append(buffers: readonly Buffer[]): Promise<void> {
    // This is a bug in the caller. On a real disk the bytes would be mixed up.
    if (this.appending) throw new Error(`two appends at once to ${this.path}`)
    this.appending = true
    try {
      const bytes = Buffer.concat(buffers)
      await this.perform({
        kind: 'write',
        detail: hashBytes(bytes),
        apply: () => this.appendWithinQuota(bytes),
        breakOff: (random) => this.appendPart(bytes, random),
      })
    } finally {
      this.appending = false
    }
  }

  appendSync(buffers: readonly Buffer[]): void {
    if (this.closed) throw systemError('EBADF', 'write', this.path)
    // This is a bug in the caller. On a real disk the bytes would be mixed up.
    if (this.appending) throw new Error(`two appends at once to ${this.path}`)
    const bytes = Buffer.concat(buffers)
    this.disk.performSync({
      kind: 'write',
      subject: this.path,
      detail: hashBytes(bytes),
      apply: () => this.appendWithinQuota(bytes),
      breakOff: (random) => this.appendPart(bytes, random),
    })
  }

  preallocate(length: number): Promise<void> {
    if (this.appending) throw new Error(`preallocating during an append to ${this.path}`)
    const grow = (bytes: number) => this.inode.appendZeros(bytes)
    const missing = () => Math.max(0, length - this.inode.length)
    return this.perform({
      kind: 'write',
      detail: length,
      apply: () => {
        const wanted = missing()
        const free = this.files.freeBytes()
        grow(Math.min(wanted, free))
        if (wanted > free) throw systemError('ENOSPC', 'write', this.path)
      },
      breakOff: (random) => grow(random.below(missing() + 1)),
    })
  }

  read(target: Buffer, position: number): Promise<number> {
    return this.perform({
      kind: 'read',
      detail: target.length,
      apply: () => this.inode.read(target, position),
    })
  }

  readSync(target: Buffer, position: number): number {
    if (this.closed) throw systemError('EBADF', 'read', this.path)
    return this.disk.performSync({
      kind: 'read',
      subject: this.path,
      apply: () => this.inode.read(target, position),
    })
  }

  sync(): Promise<void> {
    return this.perform(this.beginSync())
  }

  /** A synchronous call has no latency, so it would hide a slow disk. */
  get maySyncNow(): boolean {
    return this.disk.maySyncNow && this.files.faults.slowFactor <= 1
  }

  syncNow(): void {
    if (this.closed) throw systemError('EBADF', 'fdatasync', this.path)
    this.disk.performSync(this.beginSync())
  }

  private beginSync(): Operation<void> {
    const part = this.inode.beginSync(this.end)
    return {
      subject: this.path,
      kind: 'fdatasync',
      apply: () => this.inode.sync(part),
      fail: () => this.inode.syncFailed(part),
    }
  }

  truncate(length: number): Promise<void> {
    return this.perform({
      kind: 'ftruncate',
      apply: () => {
        this.inode.truncate(length)
        this.end = length
      },
    })
  }

  close(): Promise<void> {
    if (this.closed) return Promise.resolve()
    this.closed = true
    // A descriptor is released even if `close` reports an error.
    const release = () => this.names.closed(this.inode)
    return this.disk.perform({ kind: 'close', subject: this.path, apply: release, fail: release })
  }

  private perform<T>(operation: Omit<Operation<T>, 'subject'>): Promise<T> {
    if (this.closed) return Promise.reject(systemError('EBADF', operation.kind, this.path))
    return this.disk.perform({ ...operation, subject: this.path })
  }

  private appendWithinQuota(bytes: Buffer): void {
    const fitting = this.inode.length - this.end + this.files.freeBytes()
    this.write(bytes.subarray(0, Math.min(fitting, bytes.length)))
    if (bytes.length > fitting) throw systemError('ENOSPC', 'write', this.path)
  }

  private appendPart(bytes: Buffer, random: KeyedRandom): void {
    this.write(bytes.subarray(0, random.below(bytes.length + 1)))
  }

  private write(bytes: Buffer): void {
    this.inode.write(this.end, bytes)
    this.end += bytes.length
  }
}

function faultError(fault: DiskFault, kind: string, subject: string): Error {
  return systemError(fault === 'short-write' ? 'EIO' : fault, kind, subject)
}

function lockedError(path: string, owner: string): Error {
  return Object.assign(new Error(`ELOCKED: '${path}' is locked by ${owner}`), { code: 'ELOCKED' })
}
