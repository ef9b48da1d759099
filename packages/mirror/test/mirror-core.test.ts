import { CELL_STAMP_AT, cellBytes, writeCell, writeStamp } from '@cassiopeia/protocol'
import { MirrorCore } from '../src/mirror-core'

const WALL_MS = 1e12
const NOTHING = Buffer.alloc(0)

function cellAt(ms: number): Buffer {
  const cell = Buffer.alloc(cellBytes(1, 0))
  writeCell(cell, 0, Buffer.from('k'), NOTHING, 0, 0)
  writeStamp(cell, CELL_STAMP_AT, WALL_MS + ms, 0, Buffer.alloc(8, 1))
  return cell
}

test('mirror: a periodic scan finds a key deleted: a lagging watch does not bring it back', () => {
  const changes: string[] = []
  const core = new MirrorCore({
    put: () => changes.push('put'),
    remove: () => changes.push('remove'),
  })
  const watch = (nowMs: number, currentMs: number, cells: Buffer = NOTHING) =>
    core.onChanges({ cells, currentMs, time: { wallMs: WALL_MS + nowMs, sinceMs: nowMs } }, nowMs)
  watch(0, 0)
  core.beginScan(1)
  core.onPage(cellAt(-5), 2)
  core.endScan(3)
  watch(599_000, 599_000)
  core.beginScan(600_000)
  core.endScan(600_010)
  for (const read of core.takeReads(10, 600_011)) core.onRead(read, undefined, 600_020)
  watch(600_030, 599_400, cellAt(599_500))
  expect(changes).toEqual(['put', 'remove'])
})
