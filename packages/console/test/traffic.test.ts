import type { MemberTraffic } from '@cassiopeia/protocol'
import { momentOf, ratesOf, type Traffic } from '../src/charts/traffic'

const NONE = {
  ...{ uptimeMs: null, requests: null, reads: null, writes: null, failures: null },
  ...{ readMs: null, writeMs: null, keys: null, dataBytes: null, memoryBytes: null },
}

function member(id: string, fields: Partial<MemberTraffic> = {}): MemberTraffic {
  return { ...NONE, address: `${id}:9000`, ...fields, id }
}

function at(atMs: number, ...members: MemberTraffic[]): Traffic {
  return { atMs, members }
}

const NO_WRITES = { writeMs: { p50: null, p99: null } }
const counters = (uptimeMs: number, reads: number, writes: number, failures = 0) => ({
  ...{ uptimeMs, reads, writes, failures },
})

describe('console: traffic', () => {
  test('traffic: rates: the difference between two answers, per second', () => {
    const before = at(10_000, member('a', counters(5_000, 100, 10, 1)))
    const after = at(12_000, member('a', counters(7_000, 300, 10, 2)))
    expect(ratesOf(before, after, 'a')).toEqual({ reads: 100, writes: 0, failures: 0.5 })
  })

  test.each([
    ['was not there before', at(0), at(1_000, member('a', counters(1, 5, 5)))],
    ['has left', at(0, member('a', counters(1, 5, 5))), at(1_000)],
    ['did not answer', at(0, member('a')), at(1_000, member('a', counters(1, 5, 5)))],
    [
      'has been started since, and counted further already',
      at(0, member('a', counters(9_000, 5, 5))),
      at(1_000, member('a', counters(500, 50, 50))),
    ],
    [
      'was asked twice at once',
      at(7, member('a', counters(1, 5, 5))),
      at(7, member('a', counters(1, 5, 5))),
    ],
  ])('traffic: rates of a member that %s: none', (_, before, after) => {
    expect(ratesOf(before, after, 'a')).toBeUndefined()
  })

  test("traffic: a sample: the sum of the known rates, and the slowest member's latency", () => {
    const before = at(
      0,
      member('a', counters(1, 0, 0)),
      member('b', counters(1, 0, 0)),
      member('c'),
    )
    const after = at(
      1_000,
      member('a', { ...counters(1_001, 10, 1), readMs: { p50: 1, p99: 4 } }),
      member('b', { ...counters(1_001, 20, 2), readMs: { p50: 1, p99: 9 }, ...NO_WRITES }),
      member('c'),
    )
    expect(momentOf(before, after)).toEqual({
      atMs: 1_000,
      rates: { reads: 30, writes: 3, failures: 0 },
      readP99Ms: 9,
      writeP99Ms: null,
    })
    expect(momentOf(at(0), after).rates).toBeNull()
  })
})
