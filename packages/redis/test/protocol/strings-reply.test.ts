import { StringsReply, unpacked } from '@cassiopeia/collections'
import { PackedStrings } from '@cassiopeia/protocol'
import { bytesIn, encodeReply } from '../../src/protocol/reply'

describe('replies of many strings', () => {
  test.each([0, 1_024, 1_026, 2_048])(
    'replies of strings: %i: the bytes and objects of a plain reply',
    (count) => {
      const strings = Array.from({ length: count }, (_, i) => Buffer.from('\r\n$'.repeat(i % 7)))
      const entries = strings.flatMap((key, i) =>
        i % 2 === 0 ? [[key, strings[i + 1]!] as const] : [],
      )
      const plain = { array: strings, set: new Set(strings), map: new Map(entries) }
      for (const shape of ['array', 'set', 'map'] as const) {
        const collected = new StringsReply(shape)
        for (const string of strings) collected.add(string)
        const reply = collected.finish()
        expect(reply instanceof PackedStrings).toBe(count > 1_024)
        expect(unpacked(reply)).toBeInstanceOf(plain[shape].constructor)
        for (const version of [2, 3] as const) {
          const expected = encodeReply(plain[shape], version)
          expect(encodeReply(reply, version).equals(expected)).toBe(true)
          expect(encodeReply(unpacked(reply), version).equals(expected)).toBe(true)
          expect(bytesIn(reply)).toBeGreaterThan(expected.length - 16)
        }
      }
    },
  )
})
