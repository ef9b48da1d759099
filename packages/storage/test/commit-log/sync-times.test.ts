import { SyncTimes } from '../../src/commit-log/writer'

test('sync times: a slow one is reported while it runs, and for 30 to 60 seconds after it', () => {
  const times = new SyncTimes()
  expect(times.slowestMs(100_000)).toBe(0)
  times.begin(100_000)
  expect(times.slowestMs(103_000)).toBe(3_000)
  times.end(100_000, 104_000)
  times.begin(105_000)
  times.end(105_000, 105_002)
  expect(times.slowestMs(129_999)).toBe(4_000)
  expect(times.slowestMs(134_000)).toBe(4_000)
  times.begin(140_000)
  times.end(140_000, 140_005)
  expect(times.slowestMs(164_000)).toBe(5)
})

test('sync times: quick syncs that always overlap: do not count as one slow sync', () => {
  const times = new SyncTimes()
  times.begin(0)
  for (let ms = 10; ms < 20_000; ms += 10) {
    times.begin(ms)
    times.end(ms - 10, ms + 5)
  }
  expect(times.slowestMs(20_000)).toBe(15)
})

test('sync times: the recent time is a moving average, or that of a running sync', () => {
  const times = new SyncTimes()
  times.note(5_000, 5_064)
  times.note(5_500, 5_524)
  expect(times.recentMs(6_100)).toBe(10)
  expect(times.recentMs(7_100)).toBe(0)
  times.begin(7_200)
  expect(times.recentMs(7_500)).toBe(300)
})
