import { Contention } from '../../../src/replication/coordinator/contention'

test.each([
  ['many conflicts', 10, 1, true],
  ['a small share of the writes', 200, 1, false],
  ['few conflicts a second', 1, 100, false],
])('contention: %s', (_, writesEach, msEach, expected) => {
  const contention = new Contention()
  for (let n = 1; n <= 1_000; n += 1) contention.onConflict(n * writesEach, n * msEach)
  expect(contention.isHigh(1_000 * msEach)).toBe(expected)
  expect(contention.isHigh(1_000 * msEach + 30_000)).toBe(false)
})
