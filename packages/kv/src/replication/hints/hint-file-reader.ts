import type { Disk, DiskFile } from '@cassiopeia/env'
import { BatchReader } from '@cassiopeia/storage'
import {
  BATCH_HEADER_BYTES,
  FILE_HEADER_BYTES,
  HINT_FRAMING,
  type HintBatchHeader,
} from './hint-format'
import type { HintLedger } from './hint-ledger'
import type { HintFile } from './hint-log'

/** Bytes in one read, unless a batch is larger. */
const READ_BYTES = 256 * 1024

/** An intact batch in memory. Its hints are `buffer[from..to)`. */
export interface HintBatch {
  readonly file: HintFile
  readonly position: number
  readonly keptMs: number
  readonly buffer: Buffer
  readonly from: number
  readonly to: number
}

/**
 * Reads the batches of one hint file in order, as far as the file is known to be written. Each
 * damaged section is reported once. Reading continues at the next intact batch.
 */
export class HintFileReader {
  private readonly batches: BatchReader<HintBatchHeader>
  /** How many bytes from `position` on must be in memory for `take` to get further. */
  private wanted = BATCH_HEADER_BYTES
  /** Whether `position` is within a damaged section. */
  private isSearching = false
  private cutAt = Number.POSITIVE_INFINITY
  private handle: DiskFile | undefined
  private isClosed = false

  /** @param position The offset of a batch. */
  constructor(
    private readonly disk: Disk,
    readonly file: HintFile,
    private readonly ledger: HintLedger,
    private position = FILE_HEADER_BYTES,
  ) {
    this.batches = new BatchReader(HINT_FRAMING, file.seed)
  }

  get nextPosition(): number {
    return this.position
  }

  /** Whether everything that is written has been read. */
  get isAtEnd(): boolean {
    return this.position >= this.end
  }

  /** Returns the next intact batch if it is in memory. Otherwise call `fill`, unless `isAtEnd`. */
  take(): HintBatch | undefined {
    while (!this.isAtEnd) {
      const found = this.batches.examine(this.position, this.end)
      if (typeof found === 'object') return this.accept(found)
      if (typeof found === 'number') {
        this.wanted = found
        break
      }
      this.passOver(found)
    }
    return undefined
  }

  /** Reads more of the file. Only one call at a time. After a rejection it may be repeated. */
  async fill(): Promise<void> {
    const { position } = this
    const size = Math.min(Math.max(READ_BYTES, this.wanted), this.end - position)
    if (size <= 0) return
    const handle = await this.opened()
    // Hints that are being sent still refer to the previous buffer, so that one is not reused.
    const target = Buffer.allocUnsafeSlow(size)
    const got = await handle.read(target, position)
    this.batches.setWindow(position, target.subarray(0, got))
    if (got === size) return
    this.cutAt = position + got
    this.reportFault('the file is shorter than it was')
  }

  /** Skips all that has been written to the file so far. Call it if the file is unreadable. */
  giveUp(reason: string): void {
    this.position = this.end
    this.batches.clear()
    this.isSearching = false
    this.reportFault(reason)
  }

  /** Never rejects. */
  async close(): Promise<void> {
    this.isClosed = true
    this.batches.clear()
    const { handle } = this
    this.handle = undefined
    await handle?.close().catch(() => {})
  }

  private get end(): number {
    return Math.min(this.file.bytes, this.cutAt)
  }

  private async opened(): Promise<DiskFile> {
    if (this.handle !== undefined) return this.handle
    const handle = await this.disk.open(this.file.path, 'read')
    if (this.isClosed) await handle.close()
    else this.handle = handle
    return handle
  }

  private accept({ hintBytes, keptMs }: HintBatchHeader): HintBatch {
    const { file, position, batches } = this
    const from = position - batches.offset + BATCH_HEADER_BYTES
    this.isSearching = false
    this.position += BATCH_HEADER_BYTES + hintBytes
    return { file, position, keptMs, buffer: batches.bytes, from, to: from + hintBytes }
  }

  /** Moves to the next offset at which a batch may begin. */
  private passOver(fault: string): void {
    if (!this.isSearching) this.reportFault(fault)
    this.isSearching = true
    this.position = Math.min(this.batches.search(this.position), this.end)
  }

  private reportFault(fault: string): void {
    this.ledger.onLost(this.file.path, `at byte ${this.position}: ${fault}`)
  }
}
