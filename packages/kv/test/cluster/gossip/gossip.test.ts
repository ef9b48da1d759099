import { GossipCore } from '../../../src/cluster/gossip/gossip-core'
import { PhiAccrual } from '../../../src/cluster/gossip/phi-accrual'
import { SeatCounters } from '../../../src/cluster/gossip/seat-counters'
import { parseSeatHeartbeat, takeSeatHeartbeat } from '../../../src/cluster/gossip/seat-heartbeat'

const SIZES = { keys: 1, cellBytes: 2, memoryBytes: 3, logBytes: 4 }
const LOAD = { ...SIZES, requests: 5, hintBytes: 6, unverifiedMs: 7 }
const OPTIONS = { phiThreshold: 8, phiWindow: 100, gapMaxMs: 400, gapMinMs: 200 }

/** A state as it would come from the wire. */
function state(id: string, generation: number, version: number, changes: object = {}) {
  return { id, generation, version, load: LOAD, ...changes }
}

/** Passes a message from the node `n` to a core, as `GossipService` does. */
function receive(core: GossipCore, message: unknown, nowMs: number, from = 'n'): void {
  const heartbeat = parseSeatHeartbeat(message)
  takeSeatHeartbeat({ core, counters: new SeatCounters() }, from, heartbeat, nowMs)
}

describe('gossip core', () => {
  it('gossip core: one falls silent: suspected within 5 s, never forgotten, trusted when it returns', () => {
    const core = new GossipCore('me', 1, OPTIONS)
    for (let i = 1; i <= 50; i += 1) receive(core, { states: [state('n', 1, i)] }, i * 200)
    expect([core.suspects('n', 11_000), core.suspects('n', 15_000)]).toEqual([false, true])
    expect([core.suspects('n', 1e6), core.stateOf('n')!.version]).toEqual([true, 50])
    receive(core, {}, 1e6)
    expect(core.suspects('n', 1e6)).toBe(false)
  })

  it('gossip core: a restart, version 1 of a higher generation: trusted at once', () => {
    const core = new GossipCore('me', 1, OPTIONS)
    for (let i = 1; i <= 20; i += 1) {
      receive(core, { states: [state('n', 1, i)] }, i * 200)
    }
    const laterMs = 100_000
    expect(core.suspects('n', laterMs)).toBe(true)
    receive(core, { states: [state('n', 2, 1)] }, laterMs)
    expect([core.suspects('n', laterMs), core.stateOf('n')!.generation]).toEqual([false, 2])
    receive(core, { states: [state('n', 1, 9_999)] }, laterMs + 1)
    expect(core.stateOf('n')!.generation).toBe(2)
  })

  it('gossip core: a member without any heartbeat: suspected until its first one', () => {
    const core = new GossipCore('me', 1, OPTIONS)
    core.expect('n', 0)
    core.expect('n', 9_000)
    core.expect('me', 0)
    expect([core.suspects('n', 1_000), core.suspects('n', 10_000)]).toEqual([false, true])
    expect([core.suspects('me', 10_000), core.stateOf('n')]).toEqual([false, undefined])
    receive(core, { states: [state('n', 1, 1)] }, 10_000)
    expect(core.suspects('n', 10_000)).toBe(false)
  })

  it('gossip core: states that another node relays: do not count as heartbeats', () => {
    const core = new GossipCore('me', 1, OPTIONS)
    for (const ms of [0, 200, 400]) receive(core, { states: [state('n', 1, ms + 1)] }, ms)
    for (let ms = 400; ms < 10_000; ms += 200)
      receive(core, { states: [state('n', 1, ms)] }, ms, 'other')
    expect(core.suspects('n', 10_000)).toBe(true)
  })

  it('gossip core: gossip about this node itself: is ignored', () => {
    const core = new GossipCore('me', 3, OPTIONS)
    receive(core, { states: [state('me', 99, 99)] }, 0)
    expect(core.stateOf('me')!.generation).toBe(3)
  })

  it.each<[string, unknown]>([
    ['nothing', null],
    ['a number', 5],
    ['text', 'hello'],
    ['counters that are no bytes', { counters: 'x', unused: 5 }],
    ['states that are no list', { states: { length: 1 } }],
    [
      'malformed states',
      {
        states: [
          null,
          {},
          state('n', 1.5, 1),
          state('n', 1, Number.NaN),
          state('n', 1, 1, { load: null }),
        ],
      },
    ],
    ['a load with text', { states: [state('n', 1, 1, { load: { ...LOAD, keys: '5' } })] }],
  ])('gossip core: %s: ignored', (_what, message) => {
    const core = new GossipCore('me', 1, OPTIONS)
    expect(() => receive(core, message, 0)).not.toThrow()
    expect(core.stateOf('n')).toBeUndefined()
  })

  it('gossip core: a rumour of 100,000 nodes: bounded memory', () => {
    const core = new GossipCore('me', 1, OPTIONS)
    const states = Array.from({ length: 100_000 }, (_, i) => state(`n${i}`, 1, 1))
    receive(core, { states }, 0)
    expect(states.filter(({ id }) => core.stateOf(id)).length).toBeLessThanOrEqual(1_000)
    expect(core.stateOf('n0')).toBeDefined()
  })
})

describe('phi accrual', () => {
  it('phi accrual: by the formula: silence / (mean gap · ln 10)', () => {
    const detector = new PhiAccrual(100, 1_000)
    expect([detector.hasHeartbeat, detector.phi(5)]).toEqual([false, 0])
    for (const ms of [0, 100, 300]) detector.heartbeat(ms)
    expect(detector.phi(300)).toBe(0)
    expect(detector.phi(300 + 150 * Math.LN10 * 8)).toBeCloseTo(8)
  })

  it('phi accrual: one heartbeat, then silence: suspected all the same', () => {
    const detector = new PhiAccrual(100, 1_000)
    detector.heartbeat(0)
    expect(detector.phi(0)).toBe(0)
    expect(detector.phi(500 * Math.LN10 * 8)).toBeCloseTo(8)
  })

  it('phi accrual: an outage: does not change the mean gap', () => {
    const detector = new PhiAccrual(3, 1_000)
    for (const ms of [0, 300, 600, 50_000, 50_300]) detector.heartbeat(ms)
    expect(detector.phi(50_300 + 300 * Math.LN10)).toBeCloseTo(1)
  })

  it('phi accrual: old gaps: leave the window', () => {
    const detector = new PhiAccrual(3, 1_000)
    for (const ms of [0, 900, 1_800, 2_700, 3_000, 3_300, 3_600]) detector.heartbeat(ms)
    expect(detector.phi(3_600 + 300 * Math.LN10)).toBeCloseTo(1)
  })

  it('phi accrual: heartbeats in one burst: a millisecond of silence is not suspicious', () => {
    const detector = new PhiAccrual(100, 1_000, 250)
    for (let i = 0; i < 50; i += 1) detector.heartbeat(5)
    expect(detector.phi(6)).toBeLessThan(1)
    expect(detector.phi(255)).toBeLessThan(1)
    expect(detector.phi(4)).toBe(0)
  })

  it.each([0, -1, 1.5, 10_001, Number.NaN])('phi accrual: a window of %d: RangeError', (size) => {
    expect(() => new PhiAccrual(size, 1)).toThrow(RangeError)
  })
})
