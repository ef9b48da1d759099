import type { Disk } from '@cassiopeia/env'
import { cellSize } from '@cassiopeia/protocol'
import { type HintBatch, HintFileReader } from './hint-file-reader'
import { HINT_HEADER_BYTES, restOfHint } from './hint-format'
import type { HintLedger } from './hint-ledger'
import type { HintFile, HintLog } from './hint-log'

/** Where a hint is: its file, the offset of its batch in the file, and its index in the batch. */
interface HintPosition {
  readonly file: HintFile
  readonly position: number
  readonly index: number
}

/**
 * Goes through the hints for one member in the order in which they were stored, over all files.
 * When `toHint` returns true, the cursor is at a hint of `batch`. `index` is the hint's index in
 * the batch, and `at` is its offset in the batch's buffer.
 */
export class HintCursor {
  batch: HintBatch | undefined
  at = 0
  index = 0
  private reader: HintFileReader | undefined
  /** The cursor is past all hints in the files whose number is at most this. */
  private doneNumber = 0
  /** The hint to which the cursor was rewound. Hints before it in its batch are skipped. */
  private origin: HintPosition | undefined
  /** A lower bound for the time at which the next hint was stored. */
  private knownMs: number | undefined

  constructor(
    private readonly log: HintLog,
    private readonly disk: Disk,
    private readonly ledger: HintLedger,
  ) {}

  /**
   * Makes the cursor point at the first hint that it has not passed, if that hint is in memory. If
   * this returns false, either there are no more hints (`isAtEnd`), or `load` must read them.
   */
  toHint(): boolean {
    for (;;) {
      if (this.isOnHint) return true
      this.batch = undefined
      const reader = this.currentReader()
      if (reader === undefined) return false
      const batch = reader.take()
      if (batch !== undefined) this.enter(batch)
      else if (!reader.isAtEnd || !reader.file.isSealed) return false
      else this.leaveFile()
    }
  }

  /** The cells that belong to the current hint, after its first one. */
  rest(): readonly Buffer[] {
    return restOfHint(this.batch!.buffer, this.at, this.batch!.to)
  }

  /** Moves past the current hint. @returns the number of its cells. */
  pass(rest: readonly Buffer[] = this.rest()): number {
    const cellAt = this.at + HINT_HEADER_BYTES
    this.at = cellAt + cellSize(this.batch!.buffer, cellAt)
    for (const { length } of rest) this.at += HINT_HEADER_BYTES + length
    this.index += 1
    return 1 + rest.length
  }

  /** Whether the cursor is past all hints that are written to the current file. */
  get isAtEnd(): boolean {
    return !this.isOnHint && (this.currentReader()?.isAtEnd ?? true)
  }

  private get isOnHint(): boolean {
    return this.batch !== undefined && this.at < this.batch.to
  }

  /**
   * Reads the next hints. Only one call at a time. Rejects with the disk's error, and may then be
   * repeated.
   */
  async load(): Promise<void> {
    const reader = this.currentReader()
    try {
      await reader?.fill()
    } catch (error) {
      // The error does not matter if the reader was closed meanwhile.
      if (this.reader === reader) throw error
    }
  }

  /** Skips everything that is written to the current file, because it cannot be read. */
  giveUp(reason: string): void {
    this.batch = undefined
    this.currentReader()?.giveUp(reason)
  }

  /** A lower bound for the time at which the next hint was stored; undefined if none is left. */
  oldestMs(): number | undefined {
    if (this.isOnHint) return this.batch!.keptMs
    const reader = this.currentReader()
    if (reader === undefined) return undefined
    if (!reader.isAtEnd) return this.knownMs
    return this.log.fileAfter(reader.file.number)?.createdMs
  }

  /** The number of the oldest file with hints still ahead; Infinity if there is none. */
  get fileNumber(): number {
    return this.currentReader()?.file.number ?? Number.POSITIVE_INFINITY
  }

  /** Returns to an earlier hint. */
  rewind({ file, position, keptMs }: HintBatch, index: number): void {
    this.goBack({ file, position, index }, keptMs)
  }

  /** Frees the memory and closes the file. The cursor reopens the file when it is used again. */
  release(): void {
    const { reader } = this
    if (reader === undefined) return
    const { file, nextPosition: position } = reader
    // If the cursor was rewound to `origin` and has not moved since, the hints before `origin` must
    // still be skipped.
    const index = this.origin?.position === position ? this.origin.index : 0
    if (this.isOnHint) this.rewind(this.batch!, this.index)
    else this.goBack({ file, position, index }, this.knownMs)
  }

  private goBack(target: HintPosition, keptMs: number | undefined): void {
    this.detach()
    this.origin = target
    this.doneNumber = target.file.number - 1
    this.knownMs = keptMs
  }

  private currentReader(): HintFileReader | undefined {
    if (this.reader !== undefined) return this.reader
    const file = this.log.fileAfter(this.doneNumber)
    if (file === undefined) return undefined
    const { origin } = this
    if (origin?.file !== file) {
      this.origin = undefined
      this.knownMs = file.createdMs
    }
    this.reader = new HintFileReader(this.disk, file, this.ledger, this.origin?.position)
    return this.reader
  }

  private enter(batch: HintBatch): void {
    const { origin } = this
    this.origin = undefined
    this.batch = batch
    this.at = batch.from
    this.index = 0
    this.knownMs = batch.keptMs
    if (origin?.position !== batch.position) return
    while (this.index < origin.index && this.at < batch.to) this.pass()
  }

  private leaveFile(): void {
    this.doneNumber = this.reader!.file.number
    this.detach()
  }

  private detach(): void {
    void this.reader?.close()
    this.reader = undefined
    this.batch = undefined
    this.origin = undefined
  }
}
