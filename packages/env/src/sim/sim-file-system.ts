import { posix } from 'node:path'
import { systemError } from '../system-error'
import { DiskFaults } from './disk-faults'
import type { KeyedRandom } from './keyed-random'
import { type CrashMode, SimInode } from './sim-inode'

type Entries = Map<string, SimInode>

/** A change of a directory that was not synced. A power cut keeps or loses it as a whole. */
interface EntryChange {
  readonly sequence: number
  readonly removed?: { readonly name: string; readonly inode: SimInode }
  readonly added?: { readonly name: string; readonly inode: SimInode }
}

function applyChange(entries: Entries, { removed, added }: EntryChange): void {
  if (removed !== undefined && entries.get(removed.name) === removed.inode) {
    entries.delete(removed.name)
  }
  if (added !== undefined) entries.set(added.name, added.inode)
}

class Directory {
  readonly current: Entries = new Map()
  readonly children = new Set<string>()
  private durable: Entries = new Map()
  private pending: EntryChange[] = []

  change(change: EntryChange): void {
    applyChange(this.current, change)
    this.pending.push(change)
  }

  sync(upToSequence: number): void {
    for (const change of this.pending) {
      if (change.sequence <= upToSequence) applyChange(this.durable, change)
    }
    this.pending = this.pending.filter((change) => change.sequence > upToSequence)
  }

  crash(mode: CrashMode, random: KeyedRandom): void {
    for (const change of this.pending) {
      if (mode === 'keep' || (mode === 'mixed' && random.chance(0.5))) {
        applyChange(this.durable, change)
      }
    }
    this.pending = []
    this.current.clear()
    for (const [name, inode] of this.durable) this.current.set(name, inode)
  }
}

/**
 * The files of one simulated process, which survive its restarts. File contents and directory
 * entries each exist in two versions. Readers see the *current* version, which survives kill -9.
 * Only the *durable* version is sure to survive a power cut.
 */
export class SimFileSystem {
  /**
   * How many disk calls were made, over all restarts. The next one has the number `ioCalls` + 1.
   */
  ioCalls = 0
  /** Whether calls fail where Windows would refuse them because a file is open. */
  followsWindows = false
  /** Describes the first call that Windows would refuse. The program may have caught the error. */
  firstRefusal: string | undefined
  readonly faults: DiskFaults
  private readonly directories = new Map<string, Directory>([['/', new Directory()]])
  private sequence = 0

  constructor(faultRandom: KeyedRandom) {
    this.faults = new DiskFaults(faultRandom)
  }

  /** How many directory changes were made. A sync covers the changes made before it began. */
  get changeSequence(): number {
    return this.sequence
  }

  find(path: string, syscall: string): SimInode {
    const { directory, name } = this.locate(path, syscall)
    const inode = directory.current.get(name)
    if (inode !== undefined) return inode
    throw systemError(this.directories.has(normalise(path)) ? 'EISDIR' : 'ENOENT', syscall, path)
  }

  has(path: string): boolean {
    const { dir, base } = split(path)
    return this.directories.get(dir)?.current.has(base) ?? false
  }

  create(path: string, syscall: string): SimInode {
    const { directory, name } = this.locate(path, syscall)
    if (directory.current.has(name)) throw systemError('EEXIST', syscall, path)
    if (this.directories.has(normalise(path))) throw systemError('EISDIR', syscall, path)
    const inode = new SimInode()
    directory.change({ sequence: ++this.sequence, added: { name, inode } })
    return inode
  }

  rename(from: string, to: string): void {
    const inode = this.find(from, 'rename')
    const source = this.locate(from, 'rename')
    const target = this.locate(to, 'rename')
    if (this.directories.has(normalise(to))) throw systemError('EISDIR', 'rename', to)
    // As in POSIX: renaming one name of a file to another name of the same file does nothing, and
    // both stay.
    if (target.directory.current.get(target.name) === inode) return
    const removed = { name: source.name, inode }
    const added = { name: target.name, inode }
    if (source.directory === target.directory) {
      source.directory.change({ sequence: ++this.sequence, removed, added })
    } else {
      target.directory.change({ sequence: ++this.sequence, added })
      source.directory.change({ sequence: ++this.sequence, removed })
    }
  }

  link(from: string, to: string): void {
    const inode = this.find(from, 'link')
    const { directory, name } = this.locate(to, 'link')
    const exists = directory.current.has(name) || this.directories.has(normalise(to))
    if (exists) throw systemError('EEXIST', 'link', to)
    directory.change({ sequence: ++this.sequence, added: { name, inode } })
  }

  unlink(path: string): void {
    const inode = this.find(path, 'unlink')
    const { directory, name } = this.locate(path, 'unlink')
    directory.change({ sequence: ++this.sequence, removed: { name, inode } })
  }

  list(path: string): string[] {
    const directory = this.directory(path, 'scandir')
    const names = [...directory.current.keys(), ...directory.children]
    return names.sort((a, b) => Buffer.compare(Buffer.from(a), Buffer.from(b)))
  }

  /** The directory and its parents are durable at once, as `Disk.makeDirectory` promises. */
  makeDirectory(path: string): void {
    let parent = '/'
    for (const name of normalise(path).split('/').filter(Boolean)) {
      const directory = this.directory(parent, 'mkdir')
      if (directory.current.has(name)) throw systemError('EEXIST', 'mkdir', path)
      directory.children.add(name)
      parent = posix.join(parent, name)
      if (!this.directories.has(parent)) this.directories.set(parent, new Directory())
    }
  }

  syncDirectory(path: string, upToSequence: number): void {
    this.directory(path, 'fsync').sync(upToSequence)
  }

  directory(path: string, syscall: string): Directory {
    const directory = this.directories.get(normalise(path))
    if (directory !== undefined) return directory
    throw systemError(this.has(path) ? 'ENOTDIR' : 'ENOENT', syscall, path)
  }

  /** How many more bytes all files together may take before they reach `faults.quotaBytes`. */
  freeBytes(): number {
    if (this.faults.quotaBytes === Number.POSITIVE_INFINITY) return Number.POSITIVE_INFINITY
    return Math.max(0, this.faults.quotaBytes - this.usedBytes)
  }

  /** The size of all files together. */
  get usedBytes(): number {
    let used = 0
    for (const inode of this.inodes()) used += inode.length
    return used
  }

  /**
   * Simulates a power cut. Of the unsynced changes it keeps all (in 10 % of cases), none (20 %), or
   * a random part (70 %), unless `mode` decides.
   */
  powerCut(random: KeyedRandom, mode?: CrashMode): void {
    const draw = random.unit()
    const chosen = mode ?? (draw < 0.1 ? 'keep' : draw < 0.3 ? 'drop' : 'mixed')
    for (const directory of this.directories.values()) directory.crash(chosen, random)
    for (const inode of this.inodes()) inode.crash(chosen, random)
  }

  /** Deletes everything, as if the disk were new. */
  wipe(): void {
    this.directories.clear()
    this.directories.set('/', new Directory())
  }

  /** Flips one bit of a file. Bit 0 is the lowest of the first byte. */
  flipBit(path: string, bit: number): void {
    this.find(path, 'flipBit').flipBit(bit)
  }

  /**
   * Makes the sector of 512 bytes that contains `offset` unreadable: each read that touches it
   * fails with EIO, also after a power cut. As on a real disk, it heals when all its bytes are
   * written again or cut off. `peek` still returns them.
   */
  breakSector(path: string, offset: number): void {
    this.find(path, 'breakSector').breakSector(offset)
  }

  /** @throws ENOENT when there is neither a file nor a directory. */
  checkExists(path: string, syscall: string): void {
    if (!this.directories.has(normalise(path))) this.find(path, syscall)
  }

  /** A copy of a file's current content, without a disk call. For tests. */
  peek(path: string): Buffer {
    return Buffer.from(this.find(path, 'peek').view())
  }

  /** Creates a synced file with these bytes. For tests that restore what they copied. */
  put(path: string, bytes: Uint8Array): void {
    const directory = posix.dirname(normalise(path))
    this.makeDirectory(directory)
    const inode = this.create(path, 'put')
    inode.append(bytes)
    inode.sync(inode.beginSync(bytes.length))
    this.syncDirectory(directory, this.changeSequence)
  }

  /** The paths of all files, sorted. For tests that damage each in turn. */
  paths(): string[] {
    const paths: string[] = []
    for (const [path, { current }] of this.directories) {
      for (const name of current.keys()) paths.push(posix.join(path, name))
    }
    return paths.sort()
  }

  /** All files that have a name. A file with several names (hard links) is included once. */
  private inodes(): Set<SimInode> {
    const inodes = new Set<SimInode>()
    for (const { current } of this.directories.values()) {
      for (const inode of current.values()) inodes.add(inode)
    }
    return inodes
  }

  private locate(path: string, syscall: string): { directory: Directory; name: string } {
    const { dir, base } = split(path)
    const directory = this.directories.get(dir)
    if (directory === undefined) throw systemError('ENOENT', syscall, path)
    return { directory, name: base }
  }
}

/** Resolves a path. The current directory of the simulated process is '/'. */
function normalise(path: string): string {
  return posix.resolve('/', path)
}

function split(path: string): { dir: string; base: string } {
  const whole = normalise(path)
  return { dir: posix.dirname(whole), base: posix.basename(whole) }
}
