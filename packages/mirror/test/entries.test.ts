import { Entries } from '../src/entries'

test('entries: reports of the time are late: they move it forward, and never back', () => {
  const entries = new Entries({ put() {}, remove() {} })
  const afterLateReport = (wallMs: number) => {
    entries.setTime({ wallMs, sinceMs: 0 }, 3_000)
    return entries.wallMs(3_000)
  }
  expect([10_000, 12_000, 11_000].map(afterLateReport)).toEqual([10_000, 12_000, 12_000])
})
