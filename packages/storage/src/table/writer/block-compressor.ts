import { deflateBlock, isLocalPartition } from '@cassiopeia/protocol'
import type { BlockCompression } from '../table-info'

/** In the mode 'deflate', a block is stored compressed if it shrinks to this share or less. */
const SHARE_MAX = 7 / 8
/**
 * Replaces `SHARE_MAX` in the mode 'sampled', which compresses only where that saves much, because
 * a cold read must inflate the block. Blocks of objects and of prose shrink to about half, so this
 * leaves them a margin. Base64 and vectors of floats keep 0.7 or more, and stay as they are.
 */
const SAMPLED_SHARE_MAX = 2 / 3
/** 'sampled' never compresses blocks above this size, as the event loop would inflate them. */
const SAMPLED_BYTES_MAX = 64 * 1024
/** 'sampled' begins to skip blocks after this many in a row have not shrunk enough. */
const FAILURES_MIN = 4
/** The most blocks that 'sampled' skips between two samples. */
const SKIPPED_MAX = 64

/**
 * Decides which data blocks of one table are stored compressed.
 *
 * Compressing a block takes several times as long as merging its cells, whether it shrinks or not.
 * So the mode 'sampled' skips blocks after several have failed to shrink. Each further failure
 * doubles the number of skipped blocks, and the first success ends the skipping: another partition
 * or prefix may hold other data. That mode leaves local partitions alone: their cells are small
 * entries of indexes, which each query reads at random.
 */
export class BlockCompressor {
  private failures = 0
  private toSkip = 0

  constructor(private readonly compression: BlockCompression) {}

  /** @returns the compressed payload; undefined if the block should be stored as it is. */
  compress(payload: Buffer, partition: number): Buffer | undefined {
    if (this.compression === 'none') return undefined
    if (this.compression === 'deflate') return deflateTo(payload, SHARE_MAX)
    if (payload.length > SAMPLED_BYTES_MAX || isLocalPartition(partition)) return undefined
    if (this.toSkip > 0) {
      this.toSkip -= 1
      return undefined
    }
    const stored = deflateTo(payload, SAMPLED_SHARE_MAX)
    this.failures = stored === undefined ? this.failures + 1 : 0
    if (this.failures >= FAILURES_MIN) {
      this.toSkip = Math.min(SKIPPED_MAX, 2 ** (this.failures - FAILURES_MIN))
    }
    return stored
  }
}

function deflateTo(payload: Buffer, shareMax: number): Buffer | undefined {
  const stored = deflateBlock(payload)
  return stored.length <= payload.length * shareMax ? stored : undefined
}
