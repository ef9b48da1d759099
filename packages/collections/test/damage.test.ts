import { KeyedRandom } from '@cassiopeia/env'
import { amount, chooseSeed } from '../../../test/seed'
import { hset } from '../src/hash'
import { rpush } from '../src/list'
import { sadd, scard, smembers } from '../src/set'
import { zcard } from '../src/sorted-set'
import { Operations, TYPES } from './operations'

const DAMAGED = amount(1_500)
const seed = chooseSeed()

function damaged(value: Buffer, random: KeyedRandom): Buffer {
  const cut = random.chance(0.2) ? random.below(value.length + 1) : value.length
  const bytes = Buffer.concat([value.subarray(0, cut), random.bytes(random.chance(0.1) ? 3 : 0)])
  if (bytes.length === 0) return bytes
  for (let i = random.below(4); i >= 0; i -= 1) {
    // Most of the table is at the beginning.
    const at = random.below(random.chance(0.5) ? Math.min(24, bytes.length) : bytes.length)
    bytes[at]! ^= 1 << random.below(8)
  }
  return bytes
}

describe('data types: damage', () => {
  test.each(TYPES)(
    `data types: damaged bytes of a %s: a RangeError or an answer, and never more than the bytes have: CASSIO_TEST_SEED=${seed}`,
    (type) => {
      const random = new KeyedRandom(seed, 'damage', type)
      const operations = new Operations(random, ['0.5', '3'])
      let value: Buffer | undefined
      let refused = 0
      for (let i = 0; i < DAMAGED; i += 1) {
        value = operations.next(type).run(value).value
        // Long names make it slow, and find nothing more.
        if (value === undefined || value.length > 10_000) {
          value = undefined
          continue
        }
        const bytes = damaged(value, random)
        const { words, run } = operations.next(type)
        try {
          const { value: after = bytes } = run(bytes)
          const given = words.reduce((sum, word) => sum + Buffer.byteLength(word) + 16, 0)
          // The table may become wider: two more bytes for each item.
          if (after.length > 2 * bytes.length + given)
            throw new Error(`${words} has made it too long`)
        } catch (error) {
          if (!(error instanceof RangeError)) throw error
          expect(error.message).toMatch(/^stored data type: /)
          refused += 1
        }
      }
      expect(refused).toBeGreaterThan(DAMAGED / 10)
    },
  )

  const set = sadd(undefined, [Buffer.from('a'), Buffer.from('bcdefgh')]).next!
  const changed = (at: number, byte: number) => {
    const bytes = Buffer.from(set)
    bytes[at] = byte
    return bytes
  }
  test.each<[string, Buffer]>([
    ['shorter than its header', set.subarray(0, 7)],
    ['unknown version 2', changed(0, 2)],
    ['unknown type 9', changed(1, 9)],
    ['wrong width of the table', changed(2, 4)],
    ['reserved byte is not zero', changed(3, 1)],
    ['table is longer than the value', changed(4, 255)],
    ['no items', changed(7, 0)],
    ['item ends behind the value', changed(9, 200)],
    ['items do not fill the value', Buffer.concat([set, set])],
  ])('data types: damaged bytes: the error names the fault: %s', (text, bytes) => {
    expect(() => smembers(bytes)).toThrow(new RangeError(`stored data type: ${text}`))
  })

  test('data types: a value of another type: refused as by Redis', () => {
    const text = 'WRONGTYPE Operation against a key holding the wrong kind of value'
    expect(() => scard(rpush(undefined, [Buffer.from('a')]).next!)).toThrow(text)
    expect(() => zcard(hset(undefined, [Buffer.from('a'), Buffer.from('b')]).next!)).toThrow(text)
  })
})
