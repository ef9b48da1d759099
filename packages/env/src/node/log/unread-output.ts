import { constants, fstatSync, openSync, writeSync } from 'node:fs'
import { IS_WINDOWS } from '../platform'

const STANDARD_ERROR = 2

/** How many bytes of lines to queue for a slow reader. Further lines are dropped. */
const QUEUED_BYTES_MAX = 256 * 1024
/** How often to try again to write the queued lines. */
const RETRY_MS = 100
/** How long a write may block before its line is queued. The reader may just be short of CPU. */
const PATIENCE_MS = 5
/** How long the process waits at its end for the queued lines to be read. */
const EXIT_WAIT_MS = 200

/**
 * Writes lines to a descriptor synchronously, but does not wait for its reader. Lines that the
 * reader does not take are queued. Once the queue is full, lines are dropped and counted.
 */
export class UnreadOutput {
  private queue: Buffer[] = []
  private queuedBytes = 0
  private dropped = 0

  /**
   * @param file A descriptor in non-blocking mode.
   * @param reportOf Returns the line that reports how many lines were dropped.
   */
  constructor(
    private readonly file: number,
    private readonly reportOf: (dropped: number) => string,
  ) {}

  write(line: string): void {
    const bytes = Buffer.from(line)
    if (this.queuedBytes > 0) {
      this.enqueue(bytes)
      return
    }
    const rest = this.writeFor(PATIENCE_MS, bytes)
    if (rest.length === 0) return
    this.enqueue(rest)
    process.on('exit', this.writeAtExit)
    this.tryAgainLater()
  }

  private enqueue(bytes: Buffer): void {
    // The rest of a line that was partly written is always kept.
    if (this.queuedBytes > 0 && this.queuedBytes + bytes.length > QUEUED_BYTES_MAX) {
      this.dropped += 1
      return
    }
    this.queue.push(bytes)
    this.queuedBytes += bytes.length
  }

  private tryAgainLater(): void {
    setTimeout(() => {
      this.writeQueued(0)
      if (this.queuedBytes > 0) this.tryAgainLater()
      else process.off('exit', this.writeAtExit)
    }, RETRY_MS).unref()
  }

  private readonly writeAtExit = (): void => this.writeQueued(EXIT_WAIT_MS)

  private writeQueued(patienceMs: number): void {
    if (this.queuedBytes === 0) return
    const rest = this.writeFor(patienceMs, Buffer.concat(this.queue))
    this.queue = rest.length === 0 ? [] : [rest]
    this.queuedBytes = rest.length
    if (rest.length > 0 || this.dropped === 0) return
    const report = this.reportOf(this.dropped)
    this.dropped = 0
    const restOfReport = this.writeFor(patienceMs, Buffer.from(report))
    if (restOfReport.length > 0) this.enqueue(restOfReport)
  }

  /** @returns the bytes that did not fit; none if the file cannot be written at all. */
  private writeFor(patienceMs: number, bytes: Buffer): Buffer {
    for (let waitedMs = 0; bytes.length > 0; ) {
      try {
        bytes = bytes.subarray(writeSync(this.file, bytes))
      } catch (error) {
        // After any other error the reader is gone, or the disk is full. Discard the lines.
        if ((error as NodeJS.ErrnoException).code !== 'EAGAIN') return bytes.subarray(bytes.length)
        if (waitedMs >= patienceMs) return bytes
        waitedMs += 1
        Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1)
      }
    }
    return bytes
  }
}

/** Returns a descriptor for standard error, in non-blocking mode if the system supports that. */
export function nonBlockingStandardError(): number {
  // A regular file never blocks. Opened again, it would be overwritten from its start.
  if (fstatSync(STANDARD_ERROR).isFile()) return STANDARD_ERROR
  // On Windows the path below would name a file on the current drive.
  if (IS_WINDOWS) return process.stderr.fd
  try {
    // Open it again, so that non-blocking mode does not affect other processes that share the
    // descriptor. This works only on Linux, and not for sockets.
    const { O_WRONLY, O_NONBLOCK, O_NOCTTY } = constants
    return openSync(`/proc/self/fd/${STANDARD_ERROR}`, O_WRONLY | O_NONBLOCK | O_NOCTTY)
  } catch {
    // Node.js sets non-blocking mode for pipes and sockets when it creates this stream.
    return process.stderr.fd
  }
}
