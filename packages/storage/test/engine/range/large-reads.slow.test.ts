import { cellKey } from '@cassiopeia/protocol'
import { RangeMerge } from '../../../src/engine/range/range-merge'
import { makeCell, simulate } from '../../support'
import { openFewPartitions, readPage, UNLIMITED } from './range-support'

afterEach(() => jest.restoreAllMocks())

test('short ranges: many large reads wait for the disk: some begin again, once', async () => {
  const { sim, node } = simulate(1)
  await sim.run(async () => {
    const { store, write } = await openFewPartitions(node.ports, [])
    await write(['a', 'b', 'c'].map((key) => makeCell({ key, ms: 1, value: 'v'.repeat(300_000) })))
    await store.flush()
    const rewind = jest.spyOn(RangeMerge.prototype, 'rewind')
    const range = { partition: 0, lower: Buffer.from('b'), ...UNLIMITED }
    const pages = await Promise.all(Array.from({ length: 40 }, () => readPage(store, range)))
    for (const { cells } of pages) expect(cells.map((cell) => cellKey(cell, 0)).join()).toBe('b,c')
    expect(rewind.mock.calls.length).toBeGreaterThan(10)
    expect(rewind.mock.calls.length).toBeLessThan(40)
    await store.close()
  })
})
