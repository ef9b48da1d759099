import { CELL_HEADER_BYTES, STAMP_BYTES } from '@cassiopeia/protocol'
import { paxosTuning } from '../../../../src/replication/paxos/common/paxos-tuning'
import { LastCells } from '../../../../src/replication/paxos/proposer/last-cells'

test('last cells: a small cell in a large buffer: only its bytes stay in memory', () => {
  const memory = Buffer.alloc(8_192, 1)
  const cell = memory.subarray(0, CELL_HEADER_BYTES + 10)
  const next = memory.subarray(1_000, 1_000 + STAMP_BYTES).fill(2)
  const cells = new LastCells(1_000)
  cells.put('key', { cell, next, version: 3 })
  const kept = cells.take('key', 3)!
  expect(kept).toEqual({ cell, next, version: 3 })
  for (const { buffer } of [kept.cell, kept.next]) {
    expect(buffer.byteLength).toBeLessThanOrEqual(cell.length + next.length)
  }
})

test('last cells: a cell is larger than the cache of a small node: the others stay', () => {
  const cells = new LastCells(paxosTuning({}, 384 * 2 ** 20).lastCellsBytes)
  const next = Buffer.alloc(STAMP_BYTES, 2)
  cells.put('small', { cell: Buffer.alloc(100, 1), next, version: 3 })
  cells.put('large', { cell: Buffer.alloc(4 * 2 ** 20, 1), next, version: 3 })
  expect([cells.has('small'), cells.has('large')]).toEqual([true, false])
})
