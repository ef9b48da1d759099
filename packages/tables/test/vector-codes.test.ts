import { createHash } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { checkedPoint, dotOf, scoreOf, vectorPostings } from '@cassiopeia/cql'
import { CodeMemory, PAGE_BYTES } from '../src/indexes/vectors/code-memory'
import { coderFor } from '../src/indexes/vectors/coders'

function vectorOf(seed: number, outputLength: number): Buffer {
  const bytes = createHash('shake128', { outputLength }).update(`${seed}`).digest()
  return Buffer.from(Float32Array.from(bytes, (byte) => byte - 127.5).buffer).swap32()
}

test('vector kernel: its binary: was compiled from the present source', () => {
  const read = (name: string) =>
    readFileSync(join(__dirname, '../src/indexes/vectors', name), 'utf8')
  const hash = createHash('sha256').update(read('kernel.wat')).digest('hex')
  expect(read('kernel-binary.ts')).toContain(hash)
})

test.each([1, 127, 128, 300, 8_192])(
  'vector codes: %i dimensions: scores are close',
  (dimensions) => {
    for (const similarity of ['dot_product', 'euclidean'] as const) {
      const space = { dimensions, similarity }
      const pointOf = (seed: number) => checkedPoint(space, vectorOf(seed, dimensions))
      const memory = new CodeMemory(PAGE_BYTES)
      const page = memory.allocate()!
      expect(memory.allocate()).toBeUndefined()
      const coder = coderFor(space, new Float64Array(dimensions).fill(9))
      const slots = Array.from({ length: 18 }, (_, at) => coder.slots - 1 - at)
      const query = pointOf(slots[5]!)
      for (const slot of slots) coder.write(memory, page, slot, pointOf(slot))
      const coded = coder.prepare(query)
      memory.score(coded, page, 0, coder.slots)
      const { scores } = memory
      const tolerance = dotOf(query, query) * (dimensions < 128 ? 1e-4 : 4 / Math.sqrt(dimensions))
      for (const slot of slots) {
        const error = scores[slot]! + coded.shift - scoreOf(space, query, pointOf(slot))
        expect(Math.abs(error)).toBeLessThan(tolerance)
      }
      memory.free(page)
      expect([memory.heldBytes, memory.bytes.length]).toEqual([0, 0])
    }
  },
)

test('vector postings: their stored format: never changes', () => {
  const stored = [2, 128].map((dimensions) => {
    const space = { dimensions, similarity: 'cosine' } as const
    const { term, value } = vectorPostings(space, vectorOf(1, dimensions), Buffer.of())[0]!
    return `${term.toString('hex')} ${value.toString('hex', 0, 12)} ${value.length}`
  })
  expect(stored).toEqual([
    '0161746c37 346a28e73f6a28e73eceee90 12',
    '017266751c 3aa22d206b2fdd4df0b8aa9e 132',
  ])
})
