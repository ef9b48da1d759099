import { KeyedRandom } from '@cassiopeia/env'
import { chooseSeed } from '../../../../test/seed'
import { encodeInSlices, isLong, SLICE_ITEMS } from '../../src/protocol/long-reply'
import { Double, encodeReply, Pairs, REPLY_BYTES_MAX, type Reply } from '../../src/protocol/reply'

const seed = chooseSeed()

function sliced(reply: Reply, version: 2 | 3, bytesMax = REPLY_BYTES_MAX) {
  const slices = encodeInSlices(reply, version, bytesMax)
  for (let pauses = 0; ; pauses += 1) {
    const { done, value } = slices.next()
    if (done) return { bytes: value, pauses }
  }
}

describe('long replies', () => {
  const random = new KeyedRandom(seed, 'long')
  const count = 2 * SLICE_ITEMS + random.below(100)
  const items = Array.from({ length: count }, (_, i) => Buffer.from(`${i}`))
  const entries = items.map((item) => [item, [item, null]])

  test.each<[string, Reply]>([
    ['a list', items],
    ['a set', new Set(items)],
    ['a map', new Map(items.map((item) => [item, item]))],
    ['pairs', new Pairs(items.map((item, i) => [item, new Double(i / 4)]))],
    ['a page of a scan', ['0', items]],
    [
      'entries of streams',
      new Map<string, Reply>([
        ['a', entries],
        ['b', []],
      ]),
    ],
  ])(
    `long replies: %s: the same bytes as at once, in slices: CASSIO_TEST_SEED=${seed}`,
    (_, reply) => {
      expect(isLong(reply)).toBe(true)
      for (const version of [2, 3] as const) {
        const { bytes, pauses } = sliced(reply, version)
        expect(bytes.equals(encodeReply(reply, version))).toBe(true)
        expect(pauses).toBeGreaterThanOrEqual(2)
      }
    },
  )

  test('long replies: few items: not long, however large they are', () => {
    const replies = [null, undefined, 1, 'OK', Buffer.alloc(1 << 20), items.slice(0, 1_000)]
    expect(replies.filter(isLong)).toEqual([])
  })

  test('long replies: above the limit: refused', () => {
    expect(() => sliced(items, 2, 100_000)).toThrow('ask for less')
  })
})
