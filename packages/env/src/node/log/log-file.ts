import {
  closeSync,
  copyFileSync,
  openSync,
  renameSync,
  statSync,
  truncateSync,
  writeSync,
} from 'node:fs'
import { dirname } from 'node:path'
import { makePrivateDirectory, PRIVATE_FILE } from '../disk/private-files'

export interface LogBounds {
  readonly bytesMax: number
  /** How many rotated files to keep, as PATH.1 (the newest), PATH.2 and so on. */
  readonly partsMax: number
}

export const LOG_BOUNDS: LogBounds = Object.freeze({ bytesMax: 8 * 1024 * 1024, partsMax: 3 })

const STREAMS: ReadonlyMap<string, number> = new Map([
  ['/dev/stdout', 1],
  ['/dev/stderr', 2],
])

/**
 * A log file of limited size, written synchronously. Rotation copies the file and then empties it.
 * Renaming would not work: Node.js reports a crash through a descriptor of its own, which would
 * still point to the renamed file.
 *
 * A line that cannot be written, for example because the disk is full, is lost without an error.
 */
export class LogFile {
  private descriptor: number
  private rotateAtBytes: number
  /** Whether the last line is incomplete, so that the next one must begin on a new line. */
  private isTorn = false

  /**
   * Creates the file and its folders if they are missing.
   * @throws the system's error.
   */
  constructor(
    private readonly path: string,
    private readonly bounds: LogBounds = LOG_BOUNDS,
  ) {
    makePrivateDirectory(dirname(path))
    this.descriptor = this.open()
    this.rotateAtBytes = bounds.bytesMax
    this.rotateIfFull()
  }

  write(line: string): void {
    let rest = Buffer.from(this.isTorn ? `\n${line}` : line)
    const { length } = rest
    try {
      while (rest.length > 0) rest = rest.subarray(writeSync(this.descriptor, rest))
      this.isTorn = false
    } catch {
      this.isTorn ||= rest.length < length
      return
    }
    this.rotateIfFull()
  }

  /**
   * Continues in a new file after this one was moved away, as logrotate does.
   * @throws the system's error.
   */
  reopen(): void {
    const earlier = this.descriptor
    this.descriptor = this.open()
    this.isTorn = false
    if (earlier !== STREAMS.get(this.path)) closeSync(earlier)
  }

  private open(): number {
    try {
      return openSync(this.path, 'a', PRIVATE_FILE)
    } catch (error) {
      // Under systemd these streams are sockets, which cannot be opened by their names.
      const stream = STREAMS.get(this.path)
      if (stream === undefined) throw error
      return stream
    }
  }

  private rotateIfFull(): void {
    if (STREAMS.has(this.path)) return
    let size = 0
    try {
      // The file may have been moved away, or its folder may have become inaccessible.
      size = statSync(this.path, { throwIfNoEntry: false })?.size ?? 0
      if (size < this.rotateAtBytes) return
      this.rotate()
      this.rotateAtBytes = this.bounds.bytesMax
    } catch {
      // The disk may be full. An attempt takes milliseconds, so do not retry with every line.
      this.rotateAtBytes = size + this.bounds.bytesMax
    }
  }

  private rotate(): void {
    const { path } = this
    for (let part = this.bounds.partsMax; part > 1; part -= 1) {
      const newer = `${path}.${part - 1}`
      if (statSync(newer, { throwIfNoEntry: false })) renameSync(newer, `${path}.${part}`)
    }
    copyFileSync(path, `${path}.1`)
    truncateSync(path)
  }
}
