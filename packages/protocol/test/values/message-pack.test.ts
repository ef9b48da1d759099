import { pack, unpack } from '../../src'

test('pack: after a large message: a small one keeps little memory alive', () => {
  const large = pack(Buffer.alloc(1024 * 1024, 1))
  const small = pack({ epoch: 7 })
  expect(small.buffer.byteLength).toBeLessThanOrEqual(64 * 1024)
  pack(Buffer.alloc(1024 * 1024, 2))
  expect(unpack(small)).toEqual({ epoch: 7 })
  expect(Buffer.alloc(1024 * 1024, 1).equals(unpack(large) as Buffer)).toBe(true)
})

test('pack: many small messages after a large one: each keeps its bytes', () => {
  pack(Buffer.alloc(1024 * 1024))
  const values = Array.from({ length: 10_000 }, (_, at) => ({ at, text: 'x'.repeat(at % 1_000) }))
  expect(values.map(pack).map((bytes) => unpack(bytes))).toEqual(values)
})
