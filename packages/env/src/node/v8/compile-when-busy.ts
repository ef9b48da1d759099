import { performance } from 'node:perf_hooks'
import { holdCompilers } from './hold-compilers'
import { letSmallHeapGrow } from './let-small-heap-grow'

/**
 * Keeps V8's optimising compilers off while the process is idle. The first function that they
 * compile costs 5 to 9 MiB of memory, which the process never gives back.
 *
 * Meanwhile code runs as bytecode, and V8 counts its calls as usual. So V8 compiles the hot code as
 * soon as the compilers are enabled. Any of these signs of work enables them for good:
 *
 * - READS_BUSY socket reads, or BYTES_BUSY bytes, within READS_WITHIN_MS: there are clients;
 * - FILE_BYTES_BUSY read from files at startup, or within CHECK_EVERY_MS: there is data to recover;
 * - the first Lua script: scripts arrive in few reads, but each runs dozens of commands;
 * - START_BUSY_MS of processor time at startup;
 * - later, BUSY_SHARE of a processor during CHECK_EVERY_MS.
 *
 * From then on the process also trades memory for fewer garbage collections (`letSmallHeapGrow`).
 *
 * Rejected: `--max-optimized-bytecode-size=0`, because V8 never retries a function that it has once
 * declined to compile.
 */

/** This many socket reads mean work. A busy client causes them in about 10 ms. */
const READS_BUSY = 20
/** This many bytes mean work too. A busy replica may get many keys' changes in few reads. */
const BYTES_BUSY = 256 * 1024
const READS_WITHIN_MS = 100
const FILE_BYTES_BUSY = 4 * 1024 * 1024
/** More processor time than this at startup means work. An empty node needs 200 to 400 ms. */
const START_BUSY_MS = 700
const CHECK_AT_START_MS = 100
const CHECKS_AT_START = 20
const CHECK_EVERY_MS = 1_000
/** Using more than this share of a processor means work. An idle node needs a hundredth. */
const BUSY_SHARE = 0.3

class Compilers {
  /** Whether the compilers are off. Read on the hot path. */
  isHeld = false
  private reads = 0
  private bytes = 0
  private windowStartMs = 0
  private fileBytes = 0
  private checks = 0
  private usedMs = 0
  private timer: NodeJS.Timeout | undefined

  hold(): void {
    if (this.isHeld) return
    this.isHeld = true
    holdCompilers(true)
    this.timer = setInterval(() => this.checkAtStart(), CHECK_AT_START_MS).unref()
  }

  noteSocket(bytes: number): void {
    this.reads += 1
    this.bytes += bytes
    if (this.reads < READS_BUSY && this.bytes < BYTES_BUSY) return
    const nowMs = performance.now()
    if (nowMs - this.windowStartMs < READS_WITHIN_MS) this.release()
    this.reads = 0
    this.bytes = 0
    this.windowStartMs = nowMs
  }

  noteFile(bytes: number): void {
    this.fileBytes += bytes
    if (this.fileBytes >= FILE_BYTES_BUSY) this.release()
  }

  private checkAtStart(): void {
    this.checks += 1
    this.usedMs = processorMs()
    if (this.usedMs > START_BUSY_MS) {
      this.release()
    } else if (this.checks === CHECKS_AT_START) {
      clearInterval(this.timer)
      this.timer = setInterval(() => this.check(), CHECK_EVERY_MS).unref()
    }
  }

  private check(): void {
    const usedMs = processorMs()
    if (usedMs - this.usedMs > CHECK_EVERY_MS * BUSY_SHARE) this.release()
    this.usedMs = usedMs
    this.fileBytes = 0
  }

  release(): void {
    clearInterval(this.timer)
    this.isHeld = false
    holdCompilers(false)
    letSmallHeapGrow()
  }
}

/** V8's compilers are shared by the whole process. */
const compilers = new Compilers()

/** Call it before the process does anything that V8 may find hot. */
export function compileWhenBusy(): void {
  compilers.hold()
}

export function noteSocketRead(bytes: number): void {
  if (compilers.isHeld) compilers.noteSocket(bytes)
}

export function noteFileRead(bytes: number): void {
  if (compilers.isHeld) compilers.noteFile(bytes)
}

export function noteScripts(): void {
  if (compilers.isHeld) compilers.release()
}

/** Processor time of all threads since the start of the process. */
function processorMs(): number {
  const { user, system } = process.cpuUsage()
  return (user + system) / 1_000
}
