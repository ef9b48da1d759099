import { PingPace } from '../../../src/base/transport/ping-pace'

/** A link that has begun a long pause at 1,000 ms. */
function slowPace(): PingPace {
  const pace = new PingPace(1_000)
  pace.maySlowDown = true
  expect(pace.onPing(0)).toBe(1_000)
  pace.onPong(0, 2)
  expect(pace.onPing(1_000)).toBe(5_000)
  return pace
}

describe('ping pace', () => {
  test('ping pace: a small cluster: an idle link keeps its pace', () => {
    const pace = new PingPace(1_000)
    pace.onPing(0)
    pace.onPong(0, 2)
    expect([pace.onPing(1_000), pace.onUse()]).toEqual([1_000, false])
  })

  test('ping pace: a request ends the long pause', () => {
    const pace = slowPace()
    pace.onPong(1_000, 1_002)
    expect([pace.onUse(), pace.onPing(3_000), pace.onUse()]).toEqual([true, 1_000, false])
  })

  test('ping pace: a late pong: the next ping follows soon', () => {
    const pace = slowPace()
    pace.onPong(1_000, 1_900)
    expect(pace.onPing(6_000)).toBe(1_000)
  })

  test('ping pace: silence counts from the first ping without an answer', () => {
    const pace = slowPace()
    pace.onPong(1_000, 1_002)
    expect(pace.silenceMs(1_002, 6_000)).toBe(1_000)
    expect(pace.onPing(6_000)).toBe(5_000)
    expect(pace.silenceMs(1_002, 11_000)).toBe(6_000)
    expect(pace.onPing(11_000)).toBe(1_000)
  })
})
