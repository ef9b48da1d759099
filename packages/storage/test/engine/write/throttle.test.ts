import { type Backlog, Throttle, type WriteLoad } from '../../../src/engine/write/throttle'
import { makeCell, openClient, simulate } from '../../support'

const MEMTABLE_BYTES = 1_000_000
const NOTHING: Backlog = { runs: 0, bottomBytes: 0, upperBytes: 0 }

function throttle(): Throttle {
  return new Throttle(MEMTABLE_BYTES)
}

function load(bytes: number, waiting: number, fill: number, backlog = NOTHING): WriteLoad {
  return { bytes, waiting, fill, backlog }
}

/**
 * Checks that no pause is shorter than the one before, and that the last one is longer than the
 * first.
 */
function expectRising(pauses: readonly number[]): void {
  expect(pauses).toEqual([...pauses].sort((a, b) => a - b))
  expect(pauses.at(-1)).toBeGreaterThan(pauses[0]!)
}

describe('throttle', () => {
  test('throttle: no backlog: no pause, however much is written', () => {
    const busy = { runs: 12, bottomBytes: 100 * MEMTABLE_BYTES, upperBytes: 34 * MEMTABLE_BYTES }
    for (const backlog of [NOTHING, busy, { ...NOTHING, upperBytes: 2 * MEMTABLE_BYTES }]) {
      for (const waiting of [0, 0.5]) {
        expect(throttle().pauseMs(load(1_000_000_000, waiting, 0.99, backlog))).toBe(0)
      }
    }
  })

  test('throttle: all other memtables wait: slower and slower as the last one fills', () => {
    const fills = [0, 0.05, 0.1, 0.3, 0.5, 0.7, 0.9, 0.99, 1, 1.5]
    const pauses = fills.map((fill) => throttle().pauseMs(load(20_000, 1, fill, NOTHING)))
    expect(pauses.slice(0, 2)).toEqual([0, 0])
    expectRising(pauses)
  })

  test('throttle: half full: as fast as flushes have been', () => {
    const slow = throttle()
    for (let i = 0; i < 50; i += 1) slow.flushed(1_000_000, 1_000)
    expect(slow.pauseMs(load(10_000, 1, 0.5, NOTHING))).toBeCloseTo(10, 1)
    const quick = throttle()
    // A flush of 0 ms on this clock counts as 1 ms.
    for (let i = 0; i < 50; i += 1) quick.flushed(1_000_000, 0)
    expect(quick.pauseMs(load(10_000, 1, 0.5, NOTHING))).toBeLessThan(0.02)
  })

  test('throttle: flushes of nearly empty memtables: they hardly lengthen later pauses', () => {
    const flushedOften = throttle()
    for (let i = 0; i < 30; i += 1) flushedOften.flushed(100, 10)
    const behind = load(1_000, 0, 0, { ...NOTHING, runs: 16 })
    expect(flushedOften.pauseMs(behind)).toBeCloseTo(throttle().pauseMs(behind))
  })

  test('throttle: too many runs: each further one slows writes more', () => {
    const runs = [0, 12, 13, 16, 20, 26, 32, 100]
    const pauses = runs.map((count) =>
      throttle().pauseMs(load(10_000, 0, 0, { ...NOTHING, runs: count })),
    )
    expect(pauses.slice(0, 2)).toEqual([0, 0])
    expectRising(pauses)
    expect(pauses.at(-1)).toBe(pauses.at(-2))
  })

  test('throttle: overwritten bytes beyond their share: slower, in small stores and large ones', () => {
    for (const bottomBytes of [0, 100 * MEMTABLE_BYTES]) {
      const limit = Math.max(2.5 * MEMTABLE_BYTES, bottomBytes * 0.34)
      const pauses = [0, 1, 1.01, 1.1, 1.2, 1.3, 5].map((share) =>
        throttle().pauseMs(load(10_000, 0, 0, { runs: 2, bottomBytes, upperBytes: limit * share })),
      )
      expect(pauses.slice(0, 2)).toEqual([0, 0])
      expectRising(pauses)
    }
  })

  test('throttle: any backlog: no pause exceeds its limit', () => {
    const late = { runs: 1_000, bottomBytes: 1, upperBytes: 1_000 * MEMTABLE_BYTES }
    const slow = throttle()
    for (let i = 0; i < 50; i += 1) slow.flushed(1, 1_000_000)
    for (const each of [throttle(), slow]) {
      expect(each.pauseMs(load(1_000_000_000, 1, 2, late))).toBe(50)
    }
  })

  test('throttle: a query charges nothing: a batch is charged when it is written, and small ones accumulate', () => {
    const slow = throttle()
    // Each of these writes takes 0.4 ms.
    const small = load((50_000 * 4) / 10, 1, 0.5)
    const times = Array.from({ length: 5 }, () => {
      const asked = Array.from({ length: 10 }, () => slow.dueMs(small))
      expect(new Set(asked).size).toBe(1)
      slow.passed(small)
      return asked[0]!
    })
    expect(times.slice(0, 2)).toEqual([0, 0])
    expect(times[2]).toBeCloseTo(1.2)
    expect(times[3]).toBeCloseTo(1.6)
  })

  test('throttle: a batch is delayed once for pacing, but as often as needed for memory', () => {
    const slow = throttle()
    const late = load(500_000, 1, 0.5)
    expect(slow.dueMs(late)).toBeCloseTo(10)
    slow.heldBack(late, 11)
    expect(slow.dueMs(late)).toBe(0)
    slow.passed(late)
    expect(slow.dueMs(late)).toBeCloseTo(10)
    const full = load(1, 1, 1)
    slow.heldBack(full, 50)
    expect(slow.dueMs(full)).toBe(50)
    expect(slow.throttledMs).toBe(61)
    slow.passed(undefined)
    expect(slow.dueMs(load(1, 0, 0))).toBe(0)
  })

  for (const inlineWriteBytesMax of [0, 64 * 1024]) {
    test(`throttle: a store's batches wait once each, inline up to ${inlineWriteBytesMax} bytes`, async () => {
      const pauseMs = jest.spyOn(Throttle.prototype, 'pauseMs').mockReturnValue(10)
      const { sim, node } = simulate(1)
      try {
        await sim.run(async () => {
          const client = await openClient(node.ports, { sync: 'none', inlineWriteBytesMax })
          for (let i = 0; i < 20; i += 1) {
            await client.write(makeCell({ key: `key-${i}`, ms: i }))
            // Waits until the log is idle.
            await sim.sleep(1)
          }
          expect(client.store.stats().throttledMs).toBe(200)
          await client.store.close()
        })
      } finally {
        pauseMs.mockRestore()
      }
    })
  }
})
