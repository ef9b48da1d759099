import { FenceRules } from '../../src/leases/fence-rules'
import { heldRun, keysOf, withKeys, withNewRun } from '../../src/leases/lease-record'
import { Silences } from '../../src/leases/silences'

/** Reads the beats of `silent` dead and `alive` live runs ten times a second. @returns when the first ends. */
function endMs(
  ttlMs: number,
  silent: number,
  alive: number,
  isOwnBeatLost = (_ms: number) => false,
) {
  const silences = new Silences()
  const runs = Array.from({ length: silent + alive }, () => silences.add(ttlMs, 0))
  for (let ms = 0; ; ms += 100) {
    if (!isOwnBeatLost(ms)) silences.onOwnBeat(ms)
    if (runs.some((run, i) => silences.onRead(run, i < silent ? 'last' : `${ms}`, ms, ms)))
      return ms
  }
}

describe('leases: silences', () => {
  test.each([
    ['one of many', 3_000, 1, 20, 3_000],
    ['all of nine', 3_000, 9, 0, 3_000],
    ['half of ten', 3_000, 5, 5, 3_000],
    ['six of ten', 3_000, 6, 4, 6_000],
    ['all of ten, with a long time to live', 60_000, 10, 0, 65_000],
  ])('leases: silent: %s', (_what, ttlMs, silent, alive, expectedMs) => {
    expect(endMs(ttlMs, silent, alive)).toBe(expectedMs)
  })

  test("leases: the keeper's own beats stop for a while: the silence counts from their return", () => {
    expect(endMs(5_000, 1, 0, (ms) => ms > 1_000 && ms < 20_000)).toBe(25_000)
  })

  test('leases: slow reads: only the time between the end of one and the start of the next counts', () => {
    const silences = new Silences()
    silences.onOwnBeat(0)
    const run = silences.add(1_000, 0)
    silences.onRead(run, 'last', 0, 500)
    expect(silences.onRead(run, 'last', 1_499, 2_000)).toBe(false)
    expect(silences.onRead(run, 'last', 1_500, 2_000)).toBe(true)
  })
})

describe('leases: records and fences', () => {
  test('leases: a new run in the same millisecond, or by a slower clock: above the last fence + 1', () => {
    const stamp = `000000000100${'f'.repeat(20)}`
    expect(FenceRules.next(stamp, 0x12345, undefined)).toBe('0000000001002344')
    expect(FenceRules.next(stamp, 0, '000000000100fffe')).toBe('0000000001010000')
  })

  test('leases: a request to forget a key arrives after a later one: the key stays listed', () => {
    const keys = [Buffer.from('a')]
    const run = heldRun(withNewRun([], { id: '', fence: '', ttlMs: 1_000, user: '' }))!
    const listed = withKeys(run, keys, { sequence: 2, keys: [] })
    expect(keysOf(withKeys(listed, [], { sequence: 1, keys }))).toEqual(keys)
    expect(keysOf(withKeys(listed, [], { sequence: 3, keys }))).toEqual([])
  })
})
