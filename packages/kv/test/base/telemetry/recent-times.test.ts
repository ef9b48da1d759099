import { RecentTimes } from '../../../src/base/telemetry/recent-times'
import { Verb } from '../../../src/base/telemetry/request-times'
import { bucketOf } from '../../../src/base/telemetry/time-buckets'

test('recent times: requests count for ten seconds, also when none come after them', () => {
  const counted: number[] = []
  let sums = 0
  const times = {
    get changes() {
      return counted.length
    },
    addWaits(_: readonly Verb[], to: Float64Array) {
      sums += 1
      for (const ms of counted) to[bucketOf(ms)]! += 1
    },
  }
  const recent = new RecentTimes(times, [Verb.read])
  const medianAfter = (seconds: number) => {
    recent.tick(seconds * 1_000)
    return recent.percentiles.p50
  }
  expect(medianAfter(0)).toBeNull()
  counted.push(8)
  const medians = [2, 4, 6, 8, 10, 12, 14].map(medianAfter)
  expect(medians.map((ms) => ms !== null)).toEqual([true, true, true, true, false, false, false])
  // One for each answer, and one beat that had something new.
  expect(sums).toBe(8 + 1)
})
