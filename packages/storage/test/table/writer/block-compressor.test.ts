import { KeyedRandom } from '@cassiopeia/env'
import { FIRST_LOCAL_PARTITION, inflateBlock } from '@cassiopeia/protocol'
import { BlockCompressor } from '../../../src/table/writer/block-compressor'

const NOISE = Buffer.from(new KeyedRandom(1, 'blocks').bytes(4_096))
const TEXT = Buffer.alloc(4_096, 'some text')

/** How many blocks of text are stored as they are, before one is compressed. */
function skipped(compressor: BlockCompressor): number {
  let count = 0
  while (compressor.compress(TEXT, 0) === undefined) count += 1
  return count
}

describe('block compressor', () => {
  test.each([
    ['sampled', 3, 0],
    ['sampled', 4, 1],
    // The samples were 75 of these blocks.
    ['sampled', 4_298, 64],
    ['deflate', 100, 0],
  ] as const)('block compressor: %s, after %i blocks of noise: skips %i', (mode, noisy, skips) => {
    const compressor = new BlockCompressor(mode)
    for (let i = 0; i < noisy; i += 1) expect(compressor.compress(NOISE, 0)).toBeUndefined()
    expect([skipped(compressor), skipped(compressor)]).toEqual([skips, 0])
  })

  test('block compressor: a small saving, or a large block: only deflate compresses it', () => {
    const mostlyNoise = Buffer.from(NOISE).fill(0, 0, 1_200)
    for (const block of [mostlyNoise, Buffer.alloc(100_000)]) {
      expect(new BlockCompressor('sampled').compress(block, 0)).toBeUndefined()
      const stored = new BlockCompressor('deflate').compress(block, 0)!
      expect(inflateBlock(stored, block.length)?.equals(block)).toBe(true)
    }
  })
})

test('block compressor: a block shrinks to 0.6, like some of objects: it is compressed', () => {
  const block = Buffer.from(NOISE).fill(0, 0, 1_700)
  expect(new BlockCompressor('sampled').compress(block, 0)).toBeDefined()
})

test('block compressor: a local partition: is compressed only on request', () => {
  const block = Buffer.alloc(4_096)
  expect(new BlockCompressor('sampled').compress(block, FIRST_LOCAL_PARTITION)).toBeUndefined()
  expect(new BlockCompressor('deflate').compress(block, FIRST_LOCAL_PARTITION)).toBeDefined()
})
