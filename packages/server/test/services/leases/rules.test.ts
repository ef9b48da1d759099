import { keysOfSession } from '@cassiopeia/protocol'
import { FenceRules } from '../../../src/services/leases/fence-rules'
import { KeyWaves, WAVE_KEYS } from '../../../src/services/leases/key-sweeper'
import { LeaseExpiry } from '../../../src/services/leases/lease-expiry'
import { heldSession, withKeys, withNewSession } from '../../../src/services/leases/lease-record'

/** Reads the heartbeats of `silent` dead and `alive` live sessions ten times a second. @returns when the first ends. */
function endMs(
  ttlMs: number,
  silent: number,
  alive: number,
  isOwnHeartbeatLost = (_ms: number) => false,
  keys = 0,
) {
  const expiry = new LeaseExpiry()
  const sessions = Array.from({ length: silent + alive }, () => expiry.add(ttlMs, 0))
  for (const session of sessions) expiry.setKeys(session, keys)
  for (let ms = 0; ; ms += 100) {
    if (!isOwnHeartbeatLost(ms)) expiry.onOwnHeartbeat(ms)
    if (
      sessions.some((session, i) => expiry.onRead(session, i < silent ? 'last' : `${ms}`, ms, ms))
    )
      return ms
  }
}

describe('leases: expiry', () => {
  test.each([
    ['one of many', 3_000, 1, 20, 3_000],
    ['all of nine', 3_000, 9, 0, 3_000],
    ['half of ten', 3_000, 5, 5, 3_000],
    ['six of ten', 3_000, 6, 4, 6_000],
    ['all of ten, with a long time to live', 60_000, 10, 0, 65_000],
  ])('leases: silent: %s', (_what, ttlMs, silent, alive, expectedMs) => {
    expect(endMs(ttlMs, silent, alive)).toBe(expectedMs)
  })

  test.each([
    [1_000, 18_000],
    [5_000, 15_000],
  ])('leases: ten silent leases with %d keys each: get less extra time', (keys, expectedMs) => {
    expect(endMs(15_000, 10, 0, undefined, keys)).toBe(expectedMs)
  })

  test("leases: the keeper's own heartbeats stop for a while: the silence counts from their return", () => {
    expect(endMs(5_000, 1, 0, (ms) => ms > 1_000 && ms < 20_000)).toBe(25_000)
  })

  test('leases: slow reads: only the time between the end of one and the start of the next counts', () => {
    const expiry = new LeaseExpiry()
    expiry.onOwnHeartbeat(0)
    const session = expiry.add(1_000, 0)
    expiry.onRead(session, 'last', 0, 500)
    expect(expiry.onRead(session, 'last', 1_499, 2_000)).toBe(false)
    expect(expiry.onRead(session, 'last', 1_500, 2_000)).toBe(true)
  })
})

describe('leases: waves of keys', () => {
  /** Runs passes of these sizes. Each wave ends after `waveMs`. @returns the passes of its keys. */
  async function wavesOf(sizes: readonly number[], waveMs: number, patient = -1) {
    let nowMs = 0
    const timers = { soon: queueMicrotask }
    const waves = new KeyWaves(() => nowMs, timers)
    const begun: { readonly pass: number; readonly end: () => void }[] = []
    const passes = sizes.map((length, pass) => {
      const work = () => new Promise<void>((end) => begun.push({ pass, end }))
      const keys = Array.from({ length }, () => Buffer.alloc(0))
      return waves.run({ keys, canWait: pass === patient, isOver: () => false, work })
    })
    const all: number[][] = []
    for (await new Promise(setImmediate); begun.length > 0; await new Promise(setImmediate)) {
      nowMs += waveMs
      all.push(begun.map(({ pass }) => pass))
      for (const { end } of begun.splice(0)) end()
    }
    await Promise.all(passes)
    expect(all.flat()).toHaveLength(sizes.reduce((sum, size) => sum + size))
    return all
  }

  test.each([
    [10, WAVE_KEYS.max],
    [1_000, WAVE_KEYS.min],
  ])('leases: waves that take %d ms: have at most %d keys', async (waveMs, most) => {
    const waves = await wavesOf([3_000], waveMs)
    expect(Math.max(...waves.map(({ length }) => length))).toBe(most)
  })

  test('leases: keys that end without a wait: each wave has a turn of its own', async () => {
    const soon = jest.fn((run: () => void) => void setImmediate(run))
    const keys = Array.from({ length: 4 * WAVE_KEYS.max }, () => Buffer.alloc(0))
    const pass = { keys, canWait: false, isOver: () => false, work: async () => {} }
    await new KeyWaves(() => 0, { soon }).run(pass)
    expect(soon.mock.calls.length).toBeGreaterThanOrEqual(4)
  })

  test('leases: a small pass is not delayed by a large one, and a second pass comes last', async () => {
    const order = (await wavesOf([3, 1_000, 0, 5], 10, 0)).flat()
    expect(order.lastIndexOf(3)).toBeLessThan(10)
    expect(order.slice(-3)).toEqual([0, 0, 0])
  })
})

describe('leases: records and fences', () => {
  test('leases: a new session in the same millisecond, or by a slower clock: above the last fence + 1', () => {
    const stamp = `000000000100${'f'.repeat(20)}`
    expect(FenceRules.next(stamp, 0x12345, undefined)).toBe('0000000001002344')
    expect(FenceRules.next(stamp, 0, '000000000100fffe')).toBe('0000000001010000')
  })

  test('leases: a request to forget a key arrives after a later one: the key stays listed', () => {
    const keys = [Buffer.from('a')]
    const session = heldSession(withNewSession([], { id: '', fence: '', ttlMs: 1_000, user: '' }))!
    const listed = withKeys(session, keys, { sequence: 2, keys: [] })
    expect(keysOfSession(withKeys(listed, [], { sequence: 1, keys }))).toEqual(keys)
    expect(keysOfSession(withKeys(listed, [], { sequence: 3, keys }))).toEqual([])
  })
})
