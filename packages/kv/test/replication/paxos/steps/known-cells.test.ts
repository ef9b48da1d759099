import {
  expiredTombstone,
  makeSerialCell,
  NEVER,
  NO_STAMP,
  STAMP_BYTES,
} from '@cassiopeia/protocol'
import { DEFAULT_TUNING } from '../../../../src/replication/paxos/common/paxos-tuning'
import { isNamedBy, KnownCells } from '../../../../src/replication/paxos/steps/known-cells'

function cellOf(key: Buffer, valueBytes: number, version: number): Buffer {
  const record = { changed: NO_STAMP, since: NEVER, fence: NEVER, done: [] }
  const stamp = Buffer.alloc(STAMP_BYTES, version)
  const value = Buffer.alloc(valueBytes)
  return makeSerialCell({ key, value, kind: 0, expiryMs: 0, stamp, record })
}

test.each(['keep', 'replace'] as const)(
  'known cells: %s gets a cell larger than the cache: only its key is forgotten',
  (method) => {
    const cells = new KnownCells({ ...DEFAULT_TUNING, largeCellBytes: 100, knownCellsBytes: 1_000 })
    const [growing, other] = [Buffer.from('growing'), Buffer.from('other')]
    const otherCell = cellOf(other, 200, 1)
    cells[method](otherCell)
    cells[method](cellOf(growing, 200, 2))
    expect(cells.toName(growing)).toBeDefined()

    cells[method](cellOf(growing, 1_000, 3))
    expect(cells.toName(growing)).toBeUndefined()
    expect(cells.toName(other)).toBe(otherCell)
  },
)

test('known cells: an expired cell has become a tombstone: the stamp names only the value', () => {
  const key = Buffer.from('k')
  const cell = cellOf(key, 200, 1)
  const tombstone = expiredTombstone(cell, 0)
  const stamp = Buffer.alloc(STAMP_BYTES, 1)
  expect([cell, tombstone].map((each) => isNamedBy(each, 0, stamp))).toEqual([true, false])
  const cells = new KnownCells({ ...DEFAULT_TUNING, largeCellBytes: 1 })
  cells.keep(tombstone)
  expect(cells.toName(key)).toBeUndefined()
})
