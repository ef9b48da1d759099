import { cellKey } from '@cassiopeia/protocol'
import { TimeSlice } from '../../../src/engine/scan/time-slice'
import { Visit } from '../../../src/store'
import { makeCell, openClient, PARTITIONS, simulate } from '../../support'

afterEach(() => jest.restoreAllMocks())

describe('scanner', () => {
  test('scanner: tables change while it searches a memtable: reads the retained ones', async () => {
    const { sim, node } = simulate(1)
    await sim.run(async () => {
      const options = { sync: 'none', memtableBytes: 1024 * 1024, valueFileBytesMin: 50 } as const
      const client = await openClient(node.ports, options)
      const value = 'v'.repeat(10_000)
      await client.write(makeCell({ key: 'wanted:old', ms: 1, value }))
      await client.store.flush()
      // The search of this many keys takes more than one turn.
      const others = Array.from({ length: 4_200 }, (_, i) => makeCell({ key: `${i}`, ms: 2 }))
      await Promise.all(others.map((cell) => client.write(cell)))
      const pause = jest.spyOn(TimeSlice.prototype, 'next').mockImplementationOnce(async () => {
        await client.store.flush()
        await client.write(makeCell({ key: 'wanted:new', ms: 3, value }))
        await client.store.flush()
      })
      const partitions = Array.from({ length: PARTITIONS }, (_, partition) => partition)
      const range = { partitions, lower: Buffer.from('wanted:'), upper: Buffer.from('wanted;') }
      const found: string[] = []
      await client.store.scanRange(range, (cell, at) => {
        found.push(cellKey(cell, at).toString())
        return Visit.next
      })
      expect(pause).toHaveBeenCalled()
      expect(found).toEqual(['wanted:old'])
      await client.store.close()
    })
  })
})
