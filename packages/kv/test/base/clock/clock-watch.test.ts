import { ClockWatch, parseClocks } from '../../../src/base/clock/clock-watch'

const TOLERANCE_MS = 10_000
const HOUR = 3_600_000

/** A node whose stamps go by its wall clock, or are ahead of it. */
function clocks(wallMs: number, aheadMs = 0) {
  return { wallMs, stampTimeMs: wallMs + aheadMs }
}

describe('clock watch', () => {
  test('lanes: each other machine has one vote, and the own machine none', () => {
    const watch = new ClockWatch(2, TOLERANCE_MS)
    const ids = ['a1', 'a2', 'a3', 'b0', 'b1', 'b2', 'c0']
    watch.expect(2, { own: 'a', machines: new Map(ids.map((id) => [id, id[0]!])) })
    const report = (id: string, ms: number) =>
      watch.observe(`${id}:1`, clocks(ms), clocks(0), 0, id)
    for (const id of ['a1', 'a2', 'a3']) report(id, 0)
    expect(watch.isAwaiting).toBe(true)
    for (const id of ['b0', 'b1', 'b2']) report(id, HOUR)
    report('c0', 0)
    expect(watch.verdict).toBeUndefined()
    report('c0', HOUR)
    expect(watch.verdict).toEqual({ aheadMs: -HOUR, isCertain: true })
  })

  test.each([
    ['nobody heard of', [], 0],
    ['one peer, behind', [7_000], 7_000],
    ['one peer, ahead', [-7_000], -7_000],
    ['two peers, both behind', [7_000, 9_000], 7_000],
    ['two peers, one behind: that one is wrong', [3_600_000, 5], 5],
    ['four peers, two behind', [60_000, 60_000, 0, 0], 0],
    ['four peers, three behind', [60_000, 60_000, 50_000, 0], 50_000],
  ])('clock watch: %s: the offset is that of the majority (%j)', (_, behindMs, expected) => {
    const watch = new ClockWatch(3, TOLERANCE_MS)
    behindMs.forEach((each, i) => {
      watch.observe(`peer-${i}`, clocks(1_000_000 - each), clocks(1_000_000))
    })
    expect(watch.aheadMs).toBe(expected)
  })

  test.each([
    ['nobody heard of', [], undefined],
    ['one peer, an hour ahead: that one may be wrong', [HOUR], undefined],
    ['one peer, an hour behind: who is ahead gives way', [-HOUR], [HOUR, false]],
    ['two peers, both ahead', [HOUR, 2 * HOUR], [-HOUR, true]],
    ['two peers, both behind', [-HOUR, -2 * HOUR], [HOUR, true]],
    ['two peers, one of them wrong', [HOUR, 5], undefined],
    ['two peers, off by less than half of the tolerance', [4_900, 4_900], undefined],
    ['three peers, two of them ahead', [HOUR, HOUR, 0], undefined],
    ['three peers, two of them behind', [-HOUR, -HOUR, 0], [HOUR, false]],
    ['four peers, three of them ahead', [HOUR, HOUR, HOUR, 0], [-HOUR, true]],
  ])('clock watch: %s: judged against the majority of clocks (%j)', (_, aheadMs, expected) => {
    const watch = new ClockWatch(4, TOLERANCE_MS)
    const own = clocks(10 * HOUR)
    aheadMs.forEach((each, i) => {
      watch.observe(`peer-${i}`, clocks(own.wallMs + each), own)
    })
    const { verdict } = watch
    expect(verdict && [verdict.aheadMs, verdict.isCertain]).toEqual(expected)
  })

  test('clock watch: clocks that were never set: are ignored, and not waited for', () => {
    const earliestMs = 100 * HOUR
    const watch = new ClockWatch(2, TOLERANCE_MS, earliestMs)
    const own = clocks(200 * HOUR)
    expect(watch.observe('a', clocks(5, 300 * HOUR), own)).toBeUndefined()
    expect([watch.isAwaiting, watch.verdict, watch.aheadMs]).toEqual([true, undefined, 0])
    watch.observe('b', clocks(10), own)
    expect([watch.isAwaiting, watch.verdict, watch.aheadMs]).toEqual([false, undefined, 0])
    expect([watch.isWrong('a'), watch.isWrong('unheard of')]).toEqual([true, false])
  })

  test('clock watch: its own clock was never set: it follows the stamps of one that was', () => {
    const watch = new ClockWatch(2, TOLERANCE_MS, 100 * HOUR)
    const right = clocks(200 * HOUR)
    expect(watch.observe('a', right, clocks(5))).toBe(right.stampTimeMs)
    expect(watch.verdict).toEqual({ aheadMs: 5 - right.wallMs, isCertain: true })
    expect(watch.observe('a', right, clocks(5, right.wallMs - 1_000))).toBeUndefined()
  })

  test('clock watch: needs readings from half of the peers, and again after a jump', () => {
    const watch = new ClockWatch(3, TOLERANCE_MS)
    expect([watch.isAwaiting, new ClockWatch(0, TOLERANCE_MS).isAwaiting]).toEqual([true, false])
    for (const peer of ['a', 'b', 'c']) watch.observe(peer, clocks(0), clocks(0))
    expect(watch.isAwaiting).toBe(false)
    watch.restart()
    expect([watch.isAwaiting, watch.aheadMs]).toEqual([true, 0])
    watch.observe('a', clocks(0), clocks(60_000))
    expect(watch.isAwaiting).toBe(true)
    watch.observe('b', clocks(0), clocks(60_000))
    expect([watch.isAwaiting, watch.aheadMs]).toEqual([false, 60_000])
  })

  test('clock watch: stamps of a clock that was ahead and is right now: followed', () => {
    const watch = new ClockWatch(2, TOLERANCE_MS)
    const own = clocks(1_000_000)
    expect(watch.observe('a', clocks(1_000_010, HOUR), own)).toBe(1_000_010 + HOUR)
    watch.moved(HOUR)
    expect(watch.aheadMs).toBe(-10)
    // It is there now, about.
    expect(watch.observe('a', clocks(1_000_010, HOUR), clocks(1_000_000, HOUR))).toBe(undefined)
  })

  test('clock watch: a clock that is ahead of most now: not followed, whatever its stamps say', () => {
    const own = clocks(1_000_000)
    for (const stampsAheadMs of [0, HOUR]) {
      const watch = new ClockWatch(2, TOLERANCE_MS)
      const wild = clocks(1_000_000 + HOUR, stampsAheadMs)
      expect(watch.observe('wild', wild, own)).toBeUndefined()
      watch.observe('right', own, own)
      expect(watch.observe('wild', wild, own)).toBeUndefined()
    }
  })

  test('clock watch: this clock is the one that is behind: most others are followed', () => {
    const watch = new ClockWatch(2, TOLERANCE_MS)
    const right = clocks(1_000_000 + HOUR, HOUR)
    watch.observe('a', right, clocks(1_000_000))
    expect(watch.observe('b', right, clocks(1_000_000))).toBe(right.stampTimeMs)
  })

  test('clock watch: what a request asks: is answered without a pass over the peers', () => {
    const machines = new Map([['a', 'other']])
    const watch = new ClockWatch(1, TOLERANCE_MS)
    watch.expect(1, { own: 'own', machines })
    watch.observe('a', clocks(1_000_000), clocks(1_000_000))
    const lookUp = jest.spyOn(machines, 'get')
    expect([watch.isAwaiting, watch.isWrong('a')]).toEqual([false, false])
    expect(lookUp).not.toHaveBeenCalled()
  })

  test("clock watch: a peer's clock readings: accepted whole or not at all; one may stand for both", () => {
    expect(parseClocks({ wallMs: 5 })).toEqual({ wallMs: 5, stampTimeMs: 5 })
    expect(parseClocks({ wallMs: 5, stampTimeMs: 9 })).toEqual({ wallMs: 5, stampTimeMs: 9 })
    const unsound = [null, 'x', {}, { wallMs: '5' }, { wallMs: Number.NaN }]
    for (const each of [...unsound, { wallMs: 5, stampTimeMs: Number.POSITIVE_INFINITY }]) {
      expect(parseClocks(each)).toBeUndefined()
    }
  })
})
