import { CassioError, cellBytes, cellKey, unpackCells, writeCell } from '@cassiopeia/protocol'
import { parsePageAnswer } from '../../../src/replication/coordinator/scans/scan-messages'
import { unpackPage } from '../../../src/replication/replica/page-reader'

function cellOf(key: string): Buffer {
  const cell = Buffer.alloc(cellBytes(key.length, 1))
  writeCell(cell, 0, Buffer.from(key), Buffer.from('v'), 0, 0)
  return cell
}

const plain = {
  cells: [
    [3, cellOf('a')],
    [3, cellOf('c')],
    [9, cellOf('b')],
  ] as [number, Buffer][],
  until: { partition: 9, afterKey: Buffer.from('b') },
}

describe('scan messages', () => {
  it('scan messages: the plain page of an earlier node: the same as packed, and back', () => {
    const packed = parsePageAnswer(plain, {})
    expect(unpackCells(packed.cells).map((cell) => cellKey(cell, 0).toString())).toEqual([...'acb'])
    expect(unpackPage(packed)).toEqual(plain)
    expect(parsePageAnswer(packed, {})).toBe(packed)
  })

  it('scan messages: a plain page with keys out of the range: its sender does not know ranges', () => {
    const { cells } = parsePageAnswer(plain, { from: Buffer.from('b'), to: Buffer.from('c') })
    expect(unpackCells(cells)).toEqual([cellOf('b')])
  })

  const { cells, ends } = parsePageAnswer(plain, {})
  it.each<[string, unknown]>([
    ['null', null],
    ['cells of text', { cells: 'cells', ends }],
    ['a cell that is cut off', { cells: cells.subarray(0, -1), ends }],
    ['cells without a partition', { cells, ends: ends.subarray(0, 8) }],
    ['ends within a cell', { cells, ends: Buffer.from('0000000300000005', 'hex') }],
    ['a place of text', { cells, ends, until: { partition: 1, afterKey: 'b' } }],
    ['a damaged cell', { cells: [[1, Buffer.alloc(40)]] }],
  ])('scan messages: %s: CASSIO_PROTOCOL', (_, page) => {
    expect(() => parsePageAnswer(page, {})).toThrow(CassioError)
  })
})
