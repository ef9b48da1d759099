import { KeyedRandom } from '@cassiopeia/env'
import { ReplyBuffer, ReplyPages } from '../../src/protocol/reply-buffer'

describe('reply buffer', () => {
  test('reply buffer: many connections on shared pages: each gets its own bytes, in order', () => {
    const random = new KeyedRandom(1, 'replies')
    const pages = new ReplyPages()
    const writers = Array.from({ length: 5 }, () => ({
      buffer: new ReplyBuffer(pages),
      written: [] as Buffer[],
      taken: [] as Buffer[],
    }))
    for (let i = 0; i < 20_000; i += 1) {
      const { buffer, written, taken } = writers[random.below(writers.length)]!
      if (random.chance(0.2)) {
        taken.push(...buffer.take())
        expect([buffer.pendingBytes, buffer.buffer.length]).toEqual([0, 0])
      } else {
        const reply = random.bytes(random.chance(0.001) ? 100_000 : random.below(60))
        buffer.write(reply)
        written.push(reply)
      }
    }
    for (const { buffer, written, taken } of writers) {
      taken.push(...buffer.take())
      expect(Buffer.concat(taken).equals(Buffer.concat(written))).toBe(true)
    }
  })
})
