import { KeyedRandom } from '@cassiopeia/env'
import { amount, chooseSeed } from '../../../test/seed'
import { type BitFieldStep, bitfield } from '../src/bit-field'
import { bitcount, bitop, bitpos } from '../src/bitmap'

const CASES = amount(500)
const seed = chooseSeed()

/** All bits, as a text of 0 and 1. */
function bitsOf(text: Buffer): string {
  return [...text].map((byte) => byte.toString(2).padStart(8, '0')).join('')
}

function textOf(random: KeyedRandom): Buffer {
  const bytes = Buffer.alloc(random.below(6))
  // Long runs are what the quick paths are for.
  for (let i = 0; i < bytes.length; i += 1)
    bytes[i] = [0, 0xff, random.below(256)][random.below(3)]!
  return bytes
}

describe('bits of texts', () => {
  test(`bitmap: counts, places and operations: as a text of 0 and 1 says: CASSIO_TEST_SEED=${seed}`, () => {
    const random = new KeyedRandom(seed, 'bitmap')
    for (let i = 0; i < CASES; i += 1) {
      const text = textOf(random)
      const bits = bitsOf(text)
      const unit = random.chance(0.5) ? 'bit' : 'byte'
      const size = unit === 'bit' ? 1 : 8
      const [first, last] = [random.below(text.length + 1), random.below(text.length + 2)]
      const part = bits.slice(first * size, (last + 1) * size)
      const range = { first, last, unit } as const
      const bit = random.below(2)
      const place = part.indexOf(String(bit))
      const told = [bitcount(text, range), bitpos(text, bit, range)]
      const expected = [part.replaceAll('0', '').length, place < 0 ? -1 : place + first * size]
      expect([i, text, range, bit, told]).toEqual([i, text, range, bit, expected])

      const other = textOf(random)
      const longest = Math.max(text.length, other.length) * 8
      const [a, b] = [text, other].map((each) => bitsOf(each).padEnd(longest, '0'))
      const both = [...a!].map((each, at) => Number(each) + Number(b![at]))
      const all = { and: [0, 0, 1], or: [0, 1, 1], xor: [0, 1, 0] } as const
      for (const name of ['and', 'or', 'xor'] as const) {
        const wanted = both.map((sum) => all[name][sum]).join('')
        expect([i, name, bitsOf(bitop(name, [text, other]))]).toEqual([i, name, wanted])
      }
    }
  })

  test(`bit field: numbers of any width anywhere: others keep their bits: CASSIO_TEST_SEED=${seed}`, () => {
    const random = new KeyedRandom(seed, 'bit field')
    for (let i = 0; i < CASES; i += 1) {
      const isSigned = random.chance(0.5)
      const bits = 1 + random.below(isSigned ? 64 : 63)
      const offset = random.below(40)
      const text = random.bytes(14)
      const before = bitsOf(text)
      const given = random.bytes(8).readBigInt64BE()
      const step = { type: { isSigned, bits }, offset, value: given, overflow: 'wrap' } as const
      const found = BigInt(`0b${before.slice(offset, offset + bits)}`)
      const number = isSigned ? BigInt.asIntN(bits, found) : found
      const run = (name: BitFieldStep['do']) => bitfield(text, { ...step, do: name })
      expect([i, run('get')]).toEqual([i, number])
      expect([i, run('set')]).toEqual([i, number])
      const wanted = BigInt.asUintN(bits, given).toString(2).padStart(bits, '0')
      const after = before.slice(0, offset) + wanted + before.slice(offset + bits)
      expect([i, bitsOf(text)]).toEqual([i, after])
    }
  })
})
