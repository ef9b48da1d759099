import { WorkShare } from '../../src/sweep/work-share'

const INTERVAL_MS = 600_000

function setUp() {
  const node = { nowMs: 0, activeMs: 0 }
  const [store, counters] = [{ isDiskLow: false }, { sweepMs: 0 }]
  const usage = {
    archBits: 64,
    loopActiveMs: () => node.activeMs,
    processorMs: () => ({ user: 0, system: 0 }),
    residentBytes: () => 0,
    diskReads: () => 0,
  } as const
  const settings = { repairIntervalMs: INTERVAL_MS }
  const monotonicMs = () => node.nowMs
  const share = new WorkShare({ ports: { usage }, settings, store, counters, monotonicMs })
  share.of(0)
  /** Passes a second, and returns the share of work that has waited for `waitedMs`. */
  const after = (requestsMs: number, sweepMs: number, waitedMs = 0) => {
    node.nowMs += 1_000
    node.activeMs += requestsMs + sweepMs
    counters.sweepMs += sweepMs
    return share.of(node.nowMs - waitedMs)
  }
  return { store, after }
}

test('sweep: the node becomes busy, and quiet again: the share follows', () => {
  const { after } = setUp()
  expect([after(100, 0), after(600, 250), after(600, 50), after(100, 50)]).toEqual([
    1 / 4,
    1 / 20,
    1 / 20,
    1 / 4,
  ])
})

test('sweep: its own work fills the event loop: the node does not count as busy', () => {
  expect(setUp().after(200, 500)).toBe(1 / 4)
})

test('sweep: a busy node with overdue work or a low disk: the sweep catches up', () => {
  const { store, after } = setUp()
  expect(after(900, 50, 2 * INTERVAL_MS - 1)).toBe(1 / 20)
  expect(after(900, 50, 2 * INTERVAL_MS)).toBe(1 / 4)
  store.isDiskLow = true
  expect(after(900, 50)).toBe(1 / 4)
})
