import { cellSize, invariant, isSerial, WriteMode } from '@cassiopeia/protocol'
import type { WriteSink } from '@cassiopeia/storage'

/** The share of the store's `pendingBytesMax` that large cells of atomic operations may fill. */
const SHARE = 3 / 4
/** Smaller cells are not counted: the limit on requests in progress keeps them few enough. */
const LARGE_BYTES = 4 * 1024

/**
 * Limits the store's buffer space that large cells of atomic operations take. A refused Paxos round
 * retries much sooner than a plain write, so rounds would otherwise take all freed space.
 */
export class AtomicShare {
  private bytes = 0

  constructor(readonly pendingBytesMax: number) {}

  /** How many bytes a cell counts against the share: 0 unless it is large and atomic. */
  static bytesOf(mode: WriteMode, cell: Buffer, at: number): number {
    if (mode !== WriteMode.write || !isSerial(cell, at)) return 0
    const size = cellSize(cell, at)
    return size < LARGE_BYTES ? 0 : size
  }

  /** Whether the share has space for `bytes`. An empty share accepts a cell of any size. */
  fits(bytes: number): boolean {
    return bytes === 0 || this.bytes === 0 || this.bytes + bytes <= this.pendingBytesMax * SHARE
  }

  /** Counts a cell until the store answers. @returns the sink to call instead of `sink`. */
  counting(bytes: number, sink: WriteSink): WriteSink {
    if (bytes === 0) return sink
    this.bytes += bytes
    const release = () => {
      this.bytes -= bytes
      invariant(this.bytes >= 0, 'a cell leaves the share once')
    }
    return {
      ignoresNewer: sink.ignoresNewer === true,
      onWritten: (token, newest, newestAt) => {
        release()
        sink.onWritten(token, newest, newestAt)
      },
      onWriteFailed: (token, error) => {
        release()
        sink.onWriteFailed(token, error)
      },
    }
  }
}
