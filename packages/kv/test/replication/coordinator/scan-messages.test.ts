import { CassioError, cellBytes, writeCell } from '@cassiopeia/protocol'
import { parsePageAnswer } from '../../../src/replication/coordinator/scans/scan-messages'
import { encodeEnds } from '../../../src/replication/replica/page-reader'

const CELL_BYTES = cellBytes(1, 1)

function cellOf(key: string): Buffer {
  const cell = Buffer.alloc(CELL_BYTES)
  writeCell(cell, 0, Buffer.from(key), Buffer.from('v'), 0, 0)
  return cell
}

describe('scan messages', () => {
  const cells = Buffer.concat([...'acb'].map(cellOf))
  const ends = encodeEnds([3, 2 * CELL_BYTES, 9, 3 * CELL_BYTES])

  it('scan messages: a valid page: is returned as it is', () => {
    const page = { cells, ends, until: { partition: 9, afterKey: Buffer.from('b') } }
    expect(parsePageAnswer(page)).toBe(page)
  })

  it.each<[string, unknown]>([
    ['null', null],
    ['cells of text', { cells: 'cells', ends }],
    ['a cell that is cut off', { cells: cells.subarray(0, -1), ends }],
    ['cells without a partition', { cells, ends: ends.subarray(0, 8) }],
    ['ends within a cell', { cells, ends: Buffer.from('0000000300000005', 'hex') }],
    ['a place of text', { cells, ends, until: { partition: 1, afterKey: 'b' } }],
    ['a damaged cell', { cells: Buffer.alloc(40), ends: encodeEnds([1, 40]) }],
  ])('scan messages: %s: CASSIO_PROTOCOL', (_, page) => {
    expect(() => parsePageAnswer(page)).toThrow(CassioError)
  })
})
