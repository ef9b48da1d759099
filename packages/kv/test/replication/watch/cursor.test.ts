import { KeyedRandom } from '@cassiopeia/env'
import { chooseSeed } from '../../../../../test/seed'
import {
  decodeCursor,
  encodeCursor,
  UNANSWERED,
  type WatchCursor,
  withWholeIds,
} from '../../../src/replication/watch/cursor'
import { longCursor } from './long-cursor'

/** `CASSIO_TEST_SEED=7 npx jest packages/kv/test/replication/watch/cursor` repeats one. */
const SEED = chooseSeed()

function drawCursor(random: KeyedRandom, count: number): WatchCursor {
  const id = () => {
    const hex = random.bytes(16).toString('hex')
    return hex.replace(/^(.{8})(.{4})(.{4})(.{4})/, '$1-$2-$3-$4-')
  }
  const nodes = Array.from({ length: count }, () => {
    const number = Math.floor(2 ** (random.below(53_000) / 1_000)) - 1
    return [id(), { journal: random.bytes(8).toString('hex'), number }] as const
  })
  return { sinceMs: 1_798_000_000_000.25, nodes: new Map(nodes) }
}

describe('watch: cursors', () => {
  test(`either form: names the same nodes, journals and numbers: CASSIO_TEST_SEED=${SEED}`, () => {
    const random = new KeyedRandom(SEED, 'cursors')
    for (let i = 0; i < 300; i += 1) {
      const cursor = drawCursor(random, random.below(20))
      const ids = [...cursor.nodes.keys()]
      expect(withWholeIds(decodeCursor(longCursor(cursor)), ids)).toEqual(cursor)
      const short = withWholeIds(decodeCursor(encodeCursor(cursor)), [...ids, 'another'])
      expect(short.sinceMs).toBe(cursor.sinceMs)
      expect([...short.nodes.keys()]).toEqual(ids)
      for (const [id, { journal, number }] of short.nodes) {
        const known = cursor.nodes.get(id)!
        expect([known.journal.startsWith(journal), number]).toEqual([true, known.number])
      }
    }
  })

  test('hundreds of nodes: the id of an event fits into a header', () => {
    const random = new KeyedRandom(1, 'large')
    const { sinceMs, nodes } = drawCursor(random, 500)
    const busy = [...nodes].map(([id, cursor]) => [id, { ...cursor, number: 1_000_000 }] as const)
    const cursor = { sinceMs, nodes: new Map(busy) }
    expect(encodeCursor(cursor).length).toBeLessThan(8_192)
  })

  test(`sparse: lists only journals that differ, and loses nothing: CASSIO_TEST_SEED=${SEED}`, () => {
    const random = new KeyedRandom(SEED, 'sparse')
    const unchanged = { journal: '0011223344556677', number: 0 }
    const shortened = ({ nodes }: WatchCursor) =>
      [...nodes].map(([id, { journal, number }]) => [id, journal.slice(0, 8), number])
    for (let i = 0; i < 300; i += 1) {
      const { sinceMs, nodes: drawn } = drawCursor(random, random.below(60))
      const share = random.unit()
      const nodes = new Map(drawn)
      for (const [id, { journal, number }] of drawn) {
        const others = [UNANSWERED, { journal, number: 0 }, { ...unchanged, number }]
        nodes.set(id, random.chance(share) ? unchanged : others[random.below(3)]!)
      }
      const membership = i % 2 ? { departed: random.below(70_000), epoch: i * 999 } : undefined
      const cursor = { sinceMs, nodes, scope: 'all', membership } as const
      const text = encodeCursor(cursor)
      const listed = [...nodes.values()].filter((each) => each !== unchanged).length
      expect(text.length).toBeLessThanOrEqual(28 + 23 * listed)
      expect(decodeCursor(text).membership).toEqual(membership)
      expect(shortened(withWholeIds(decodeCursor(text), [...nodes.keys()]))).toEqual(
        shortened(cursor),
      )
    }
  })

  test.each([
    ['long', undefined, longCursor],
    ['short', undefined, encodeCursor],
    ['of a key', 'key', encodeCursor],
  ] as const)('%s: has its membership', (_, scope, encode) => {
    const membership = { departed: 300, epoch: 2 ** 32 - 1 }
    for (const count of [1, 3]) {
      const cursor = { ...drawCursor(new KeyedRandom(count, 'membership'), count), scope }
      const plain = decodeCursor(encode(cursor))
      const dated = decodeCursor(encode({ ...cursor, membership }))
      expect(dated).toEqual({ ...plain, membership })
    }
  })

  test('of a key: keeps a replica that has left the cluster', () => {
    const cursor = { ...drawCursor(new KeyedRandom(1, 'key'), 3), scope: 'key' } as const
    const [left, ...ids] = cursor.nodes.keys()
    const { scope, nodes } = withWholeIds(decodeCursor(encodeCursor(cursor)), ids)
    expect([scope, ...nodes.keys()]).toEqual(['key', left!.replace('-', '').slice(0, 10), ...ids])
  })

  test('two node ids with the same prefix: are not confused', () => {
    const journal = { journal: '0011223344556677', number: 1 }
    const ids = ['00112233-4455-a', '00112233-4455-b', '99112233-4455-c']
    const cursor = { sinceMs: 1, nodes: new Map([['0011223344', journal]]) }
    expect([...withWholeIds(cursor, ids).nodes]).toEqual([])
  })

  test.each(['', 'nowhere', 'AgAA', 'BEJ5QfKXwlAAQw', `${'Ag'}${'A'.repeat(20)}`])(
    '%j: refused',
    (text) => {
      expect(() => decodeCursor(text)).toThrow('does not come from a watch')
    },
  )
})
