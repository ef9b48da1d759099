import { KeyedRandom } from '@cassiopeia/env'
import { testSeeds } from '../../../../../test/seed'
import { SeatCounters } from '../../../src/cluster/gossip/seat-counters'
import { parseSeatHeartbeat, usesSeat } from '../../../src/cluster/gossip/seat-heartbeat'

const SEATS = ['a', 'b', 'c']

function encode(...counters: number[]): Buffer {
  return Buffer.from(counters.flatMap((counter) => [counter >> 8, counter & 0xff]))
}

/** The counters of node a. */
function countersAt(...values: number[]): SeatCounters {
  const counters = new SeatCounters()
  counters.setSeats(SEATS, 0)
  counters.encoded.set(encode(...values))
  return counters
}

function risesOf(counters: SeatCounters, theirs: Buffer): [string, number][] {
  const rises: [string, number][] = []
  counters.merge(theirs, (id, beats) => rises.push([id, beats]))
  return rises
}

describe('seat counters', () => {
  test.each<[string, number, number, number | undefined]>([
    ['a later one', 7, 9, 2],
    ['the same', 7, 7, undefined],
    ['an earlier one', 7, 6, undefined],
    ['one after the wrap', 0xfffe, 1, 3],
    ['one before the wrap', 1, 0xfffe, undefined],
    ['the first one', 0, 0xfffe, 0xfffe],
    ['an unknown one', 0xfffe, 0, undefined],
  ])('seat counters: %s arrives: it counts only if it is ahead', (_, known, theirs, beats) => {
    const rises = risesOf(countersAt(1, known, 1), encode(1, theirs, 1))
    expect(rises).toEqual(beats === undefined ? [] : [['b', beats]])
  })

  test('seat counters: the own one wraps: it skips the value for unknown', () => {
    const counters = countersAt(0xffff, 0, 0)
    counters.beat()
    expect(counters.encoded).toEqual(encode(1, 0, 0))
  })

  test('seat counters: others know a later own one: the node continues from there', () => {
    const counters = countersAt(1, 0, 0)
    expect(risesOf(counters, encode(500, 0, 0))).toEqual([])
    counters.beat()
    expect(counters.encoded).toEqual(encode(501, 0, 0))
  })

  test('seat counters: maps with fewer and more seats: the common ones count', () => {
    const counters = countersAt(1, 1, 1)
    expect(risesOf(counters, encode(1, 2))).toEqual([['b', 1]])
    expect(risesOf(counters, encode(1, 2, 2, 9))).toEqual([['c', 1]])
  })

  test('seat counters: a new map gives a seat to another node: its counter is unknown', () => {
    const counters = countersAt(1, 2, 3)
    counters.setSeats(['a', 'b', 'x', 'y'], 0)
    expect(counters.encoded).toEqual(encode(1, 2, 0, 0))
  })

  testSeeds(
    'seat counters: any bytes as a heartbeat: nothing throws or grows',
    200,
    async (seed) => {
      const random = new KeyedRandom(seed, 'seat heartbeat')
      const junk = () => [null, 1.5, 'x', {}, [null, -1, 2 ** 40, 'x', {}]][random.below(5)]
      const message = { counters: random.bytes(random.below(12)), unused: junk(), states: junk() }
      const heartbeat = parseSeatHeartbeat(message)!
      const counters = countersAt(1, 1, 1)
      counters.merge(heartbeat.counters, (id) => expect(['b', 'c']).toContain(id))
      expect([counters.encoded.length, heartbeat.states]).toEqual([6, []])
      expect(usesSeat(heartbeat)(2)).toBe(message.counters.length >= 6)
      expect(parseSeatHeartbeat({ counters: junk() }).counters).toHaveLength(0)
    },
  )
})
