import { Simulation } from '@cassiopeia/env'
import { InlineSyncs } from '../../src/commit-log/inline-syncs'
import { makeCell, openClient } from '../support'

describe('inline syncs: the rule', () => {
  function after(syncs: number, cells: number, tookMs: number, activeMs = 0) {
    const rule = new InlineSyncs(() => activeMs)
    for (let i = 0; i < syncs; i += 1) rule.note(cells, 0, tookMs, false)
    return rule
  }

  test.each([
    ['lone writes on a quick disk', after(50, 1, 0.3), 100, true],
    ['a disk that has not proved quick yet', after(3, 1, 0.3), 100, false],
    ['a slow disk', after(50, 1, 2), 100, false],
    ['many writers', after(50, 8, 0.3), 100, false],
    ['a large value', after(50, 1, 0.3), 100_000, false],
    ['an event loop that is busy with reads', after(50, 1, 0.3, 600), 100, false],
  ])('%s', (_, rule, bytes, takes) => expect(rule.takes(bytes, 1_000)).toBe(takes))

  test.each([
    [30, true],
    [300, false],
  ])('syncs on threads took %i ms during a peak: the loop syncs after it: %s', (tookMs, takes) => {
    const rule = after(20, 1, tookMs)
    for (let i = 0; i < 100; i += 1) rule.note(1, 500, 500.3, false)
    expect(rule.takes(100, 1_000)).toBe(takes)
  })

  test('stalls: after the second, threads take over until enough is forgiven', () => {
    const rule = after(50, 1, 0.1)
    rule.note(1, 0, 40, true)
    expect(rule.takes(100, 40)).toBe(true)
    rule.note(1, 40, 80, true)
    for (let i = 0; i < 20; i += 1) rule.note(1, 80, 80.1, false)
    expect([3_000, 3_100].map((nowMs) => rule.takes(100, nowMs))).toEqual([false, true])
  })
})

describe('inline syncs: a store', () => {
  /** Writes until the event loop syncs, and then calls `more`. */
  async function whenInline(more: (scene: Awaited<ReturnType<typeof open>>) => Promise<void>) {
    const sim = new Simulation({ seed: 1, tuning: { 'disk.syncs-on-threads': 0 } })
    await sim.run(async () => more(await open(sim)))
  }

  async function open(sim: Simulation) {
    const node = sim.process('node')
    const runBlocking = jest.fn((work: () => void) => work())
    const onFatal = jest.fn()
    const options = { inlineWriteBytesMax: 1_024, onFatal }
    const client = await openClient({ ...node.ports, runBlocking }, options)
    const write = (key: string) => client.write(makeCell({ key, ms: 1 }))
    for (let i = 0; i < 40; i += 1) await write(`early ${i}`)
    runBlocking.mockClear()
    return { node, client, write, runBlocking, onFatal }
  }

  test('a power cut: an answered write is there', () =>
    whenInline(async ({ node, write, runBlocking }) => {
      await write('last')
      expect(runBlocking).toHaveBeenCalledTimes(1)
      node.powerCut('drop')
      node.restart()
      expect((await openClient(node.ports)).read('last')).toBeDefined()
    }))

  test('the sync fails: the outcome is unknown, and the store fails for good', () =>
    whenInline(async ({ node, client, write, runBlocking, onFatal }) => {
      node.disk.faults.syncFailProbability = 1
      await expect(write('a')).rejects.toMatchObject({ code: 'CASSIO_STORAGE', applied: 'unknown' })
      node.disk.faults.clear()
      await expect(write('b')).rejects.toMatchObject({ code: 'CASSIO_STORAGE', applied: 'none' })
      await client.store.close()
      expect([runBlocking, onFatal].map(({ mock }) => mock.calls.length)).toEqual([1, 1])
    }))
})
