import {
  CassioError,
  type CutNode,
  type CutSelection,
  cellKey,
  unpackCells,
} from '@cassiopeia/protocol'
import { KeyPart, keyWithin, partitionPrefix } from '../../../cql/src/rows/row-key'
import { encodeEnds } from '../../../kv/src/replication/replica/page-reader'
import { unstampedCell } from '../../../kv/test/replication/coordinator/partition-cells'
import { CutReader } from '../../src/cut/cut-reader'
import { LostCut, PinnedNodes } from '../../src/cut/pinned-nodes'

/** Three cells fill a page. The last byte of a key names its cell. */
function rowsOf(partition: number, table: number, names: string) {
  const prefix = partitionPrefix({ keyspaceId: 0, number: table }, Buffer.from('p'))
  return [...names].map((name) => {
    const key = keyWithin(prefix, KeyPart.rows, Buffer.from(name))
    return { partition, key, cell: unstampedCell(key, Buffer.alloc(300_000)) }
  })
}

test.each([0, 1])(
  'cut reader: a node fails within a batch that only node %d has: all or none is read',
  async (holder) => {
    const [before, batch, after] = [rowsOf(0, 1, 'ab'), rowsOf(1, 2, 'CDEFG'), rowsOf(1, 3, 'hi')]
    for (let failsAfter = 0; failsAfter < 9; failsAfter += 1) {
      let node = 0
      let calls = 0
      const nodes = { all: [{}, {}], choose: () => [node], onAnswer() {}, onFailure: () => ++node }
      const reader = new CutReader({
        nodes: nodes as unknown as PinnedNodes,
        pause: async () => {},
        fetch: async (_, { afterKey }) => {
          if (calls++ === failsAfter) throw new CassioError('CASSIO_TIMEOUT', 'the node is gone')
          const all = [...before, ...(node === holder ? batch : []), ...after]
          const [next, more] = all.filter(({ key }) => !afterKey || key.compare(afterKey) > 0)
          const { partition, key, cell } = next!
          const ends = encodeEnds([partition, cell.length])
          return { cells: cell, ends, ...(more && { until: { partition, afterKey: key } }) }
        },
      })
      let names = ''
      for await (const page of reader.read({} as CutSelection, { from: 0, to: 2 })) {
        for (const cell of unpackCells(page.cells)) names += cellKey(cell, 0).subarray(-1)
        expect(page.lastPartition).toBe(names.length > 2 ? 1 : 0)
      }
      expect(['abhi', 'abCDEFGhi']).toContain(names)
    }
  },
)

test.each([
  ['for a moment: the rest comes from it too', 1],
  ['for good: the cut is lost', Number.POSITIVE_INFINITY],
])('cut reader: a node fails late in a huge CQL partition, %s', async (_, failures) => {
  const rows = rowsOf(0, 1, 'ABCDEFGHIJKLMNOPQRSTUVWXYZabcdef')
  const all = [{ address: 'holder' }, { address: 'other' }] as CutNode[]
  let failed = 0
  const reader = new CutReader({
    nodes: new PinnedNodes(all, () => [{ nodes: [0, 1], needed: 1 }]),
    pause: async () => {},
    fetch: async (address, { afterKey }) => {
      if (address === 'other') return { cells: Buffer.alloc(0), ends: encodeEnds([]) }
      const [next, more] = rows.filter(({ key }) => !afterKey || key.compare(afterKey) > 0)
      if (!more && failed++ < failures) throw new CassioError('CASSIO_TIMEOUT', 'the node is gone')
      const { partition, key, cell } = next!
      const ends = encodeEnds([partition, cell.length])
      return { cells: cell, ends, ...(more && { until: { partition, afterKey: key } }) }
    },
  })
  const count = async () => {
    let cells = 0
    for await (const page of reader.read({} as CutSelection, { from: 0, to: 1 })) {
      cells += unpackCells(page.cells).length
    }
    return cells
  }
  if (failures === 1) expect(await count()).toBe(rows.length)
  else await expect(count()).rejects.toThrow(LostCut)
})
