import { execFile } from 'node:child_process'
import { promises } from 'node:fs'
import { resolve } from 'node:path'
import { IS_WINDOWS } from '../platform'

/** The result of `fs.statfs`. It has `frsize` only in Node.js 26 and in backports. */
export interface FileSystemSize {
  /**
   * The number of free blocks for ordinary users. `bfree` also counts those reserved for the
   * superuser.
   */
  readonly bavail: number
  readonly blocks: number
  /**
   * The preferred size of a write in bytes. On most file systems, but not all, it equals the size
   * of a block.
   */
  readonly bsize: number
  /** The size of a block in bytes. */
  readonly frsize?: number | undefined
}

/**
 * A `bsize` up to this value is surely the block size. Some file systems put a buffer size into
 * `bsize` instead, but that is always 64 KiB or more.
 */
const TRUSTED_BSIZE_MAX = 4_096
const DF_MS_MAX = 5_000

/**
 * Computes free space in bytes. File systems count it in blocks of `frsize`, which Node.js does not
 * return before version 26. Using `bsize` instead would be wrong by a factor of 256 for folders
 * that Docker shares with its host through FUSE or virtiofs. So where the two sizes may differ,
 * this class runs `df` once, and derives the block size from its output.
 *
 * Without `df`, the class has to use `bsize`. The free space may then seem larger than it is, and a
 * full disk is noticed only when a write fails.
 */
export class FreeSpace {
  private readonly unitByPath = new Map<string, Promise<number>>()

  /**
   * @param statfs Tests replace it.
   * @param df Returns the output of `df -P -k`.
   */
  constructor(
    private readonly statfs: (path: string) => Promise<FileSystemSize> = promises.statfs,
    private readonly df: (path: string) => Promise<string> = runDf,
  ) {}

  /** How many bytes can still be written where `path` is. */
  async bytes(path: string): Promise<number> {
    const size = await this.statfs(path)
    return size.bavail * (await this.unitBytes(path, size))
  }

  private unitBytes(path: string, size: FileSystemSize): number | Promise<number> {
    const { bsize, frsize } = size
    if (frsize !== undefined && frsize > 0) return frsize
    if (bsize <= TRUSTED_BSIZE_MAX || IS_WINDOWS) return bsize
    let unit = this.unitByPath.get(path)
    if (unit === undefined) {
      unit = this.df(path).then(
        (text) => unitOf(text, size),
        () => bsize,
      )
      this.unitByPath.set(path, unit)
    }
    return unit
  }
}

/** Derives the block size from `df`'s columns: total KiB, used, free, percentage, path. */
function unitOf(text: string, { blocks, bsize }: FileSystemSize): number {
  const totalKib = /\s(\d+)\s+\d+\s+-?\d+\s+\S+\s+\//.exec(text)?.[1]
  // The total is rounded, but the size of a block is a power of two.
  const unit = 2 ** Math.round(Math.log2((Number(totalKib) * 1024) / blocks))
  return unit >= 512 && unit <= bsize ? unit : bsize
}

function runDf(path: string): Promise<string> {
  const options = { timeout: DF_MS_MAX, env: { ...process.env, LC_ALL: 'C' } }
  return new Promise((done, fail) => {
    execFile('df', ['-P', '-k', resolve(path)], options, (error, output) => {
      if (error === null) done(output)
      else fail(error)
    })
  })
}
