import { STAMP_TIME_MS_MAX, StampTime } from '../../../src/base/clock/stamp-time'

describe('stamp time', () => {
  test('stamp time: follows the wall clock, forwards and back', () => {
    const time = new StampTime()
    expect([time.at(5_000, 0), time.at(3_000, 10), time.isAhead]).toEqual([5_000, 3_000, false])
  })

  test('stamp time: ahead: runs at half speed until the wall clock has caught up', () => {
    const time = new StampTime()
    time.advance(10_000, 4_000, 100)
    expect(time.at(4_000, 100)).toBe(10_000)
    expect(time.at(7_001, 3_101)).toBe(11_500)
    time.rejoin(7_001, 3_101)
    expect(time.isAhead).toBe(true)
    expect(time.at(16_000, 12_100)).toBe(16_000)
    time.rejoin(16_000, 12_100)
    expect(time.isAhead).toBe(false)
  })

  test('stamp time: advance: never back', () => {
    const time = new StampTime()
    time.advance(10_000, 4_000, 0)
    time.advance(9_000, 4_000, 0)
    expect(time.at(0, 0)).toBe(10_000)
    const other = new StampTime()
    other.advance(4_000, 4_000, 0)
    expect(other.isAhead).toBe(false)
  })

  test('stamp time: however far a clock is ahead: there are stamps left', () => {
    const time = new StampTime()
    expect(time.at(Number.MAX_SAFE_INTEGER, 0)).toBe(STAMP_TIME_MS_MAX)
  })
})
