import { KeyedRandom } from '@cassiopeia/env'
import { chooseSeed } from '../../../../test/seed'
import { hexOf16, writeHex, writeLatin1 } from '../../src/common/byte-text'

const seed = chooseSeed()

test(`byte text: random bytes: are converted as by Buffer (CASSIO_TEST_SEED=${seed})`, () => {
  const random = new KeyedRandom(seed, 'byte-text')
  for (let length = 0; length < 100; length += 1) {
    const bytes = random.bytes(length)
    const framed = Buffer.concat([Buffer.of(1), bytes, Buffer.of(1)])
    const [fromHex, fromLatin1] = [Buffer.alloc(length + 2, 1), Buffer.alloc(length + 2, 1)]
    expect(writeHex(fromHex, 1, bytes.toString('hex'))).toBe(true)
    writeLatin1(fromLatin1, 1, bytes.toString('latin1'))
    expect([fromHex, fromLatin1]).toEqual([framed, framed])
    if (length >= 16) expect(hexOf16(framed, 1)).toBe(bytes.toString('hex', 0, 16))
  }
})

test.each(['0g', 'g0', 'abc', 'ü0', '00'.repeat(41), `${'00'.repeat(39)}zz`])(
  'byte text: %s is not hexadecimal, or does not fit: writeHex says so',
  (text) => expect(writeHex(Buffer.alloc(40), 0, text)).toBe(false),
)
