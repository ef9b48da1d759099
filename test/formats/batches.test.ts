/** The records of logged batches and the headers of conditions, as feature level 8 writes them. */
import {
  batchRecordCell,
  CqlLevel,
  cellsOfBatchRecord,
  decodeHeader,
  encodeHeader,
  isBatchRecordKey,
  KeyPart,
  parseRowKey,
} from '@cassiopeia/cql'
import { CassioError, cellKey, cellValue } from '@cassiopeia/protocol'
import { HeaderStore } from '../../packages/tables/src/conditions/header-store'
import { CellWriter } from '../../packages/tables/src/rows/cell-writer'
import { withTables } from '../../packages/tables/test/cql/cluster'
import { type FrozenFiles, filesOf, frozen, putFiles } from './frozen'
import { cellsOf } from './make-tables'

const OPTIONS = {
  nodes: 1,
  seed: 'formats',
  node: { segmentBytes: 4_096, repairIntervalMs: 20_000, repairLagMs: 6_000 },
}

/** Returns the directory of a node with an unfinished batch, and such a header of each form. */
async function make(): Promise<FrozenFiles> {
  const schema = ['CREATE TABLE t (k int, c int, PRIMARY KEY (k, c)) WITH gc_grace_seconds = 0']
  const timeout = new CassioError('CASSIO_TIMEOUT', 'lost', { applied: 'unknown' })
  const insert = (k: number, c: number) => `INSERT INTO t (k, c) VALUES (${k}, ${c})`
  let files: FrozenFiles = {}
  await withTables({ ...OPTIONS, schema }, async (world, cluster) => {
    await world.run(`${insert(2, 1)} IF NOT EXISTS`)
    jest.spyOn(HeaderStore.prototype, 'write').mockRejectedValue(timeout)
    await world.failure(`${insert(3, 1)} IF NOT EXISTS`)
    await cluster.advance(50_000)
    for (const k of [1, 2, 3]) await world.failure(`${insert(k, 2)} IF NOT EXISTS`)
    jest.spyOn(CellWriter.prototype, 'writeAll').mockRejectedValue(timeout)
    await world.failure(`BEGIN BATCH ${insert(4, 1)}; ${insert(4, 2)}; ${insert(5, 1)} APPLY BATCH`)
    jest.restoreAllMocks()
    await world.run('DELETE FROM t WHERE k = 4 AND c = 1')
    files = filesOf(cluster.machine(0))
  })
  return files
}

test('formats: lasting records and headers: are finished after the grace period', async () => {
  const files = await frozen('batches-2', make)
  await withTables(OPTIONS, async (world, cluster) => {
    cluster.kill(0)
    await cluster.advance(300_000)
    cluster.machine(0).disk.wipe()
    putFiles(cluster.machine(0), files)
    await cluster.run(cluster.restart(0))

    const cells = await cluster.run(cellsOf(cluster.node(0)))
    const record = cells.find((cell) => isBatchRecordKey(cellKey(cell, 0)))!
    const again = batchRecordCell(cellKey(record, 0), cellsOfBatchRecord(record)!)
    expect(cellValue(record, 0)[0]).toBe(2)
    expect(cellValue(again, 0)).toEqual(cellValue(record, 0))
    const headers = cells
      .filter((cell) => cell !== record && parseRowKey(cellKey(cell, 0))!.part === KeyPart.header)
      .map((cell) => cellValue(cell, 0))
      .sort(Buffer.compare)
    expect(headers.map(([form]) => form)).toEqual([5, 6, 7])
    expect(headers.map(decodeHeader).map(encodeHeader)).toEqual(headers)
    const { timestamp, replacedLowest, holdUntilMs } = decodeHeader(headers[2]!)
    expect(Number(timestamp - replacedLowest!) / 1e6).toBeCloseTo(50, 0)
    expect(holdUntilMs! / 1e3 - Number(timestamp) / 1e6).toBeCloseTo(60, 0)

    await cluster.advance(50_000)
    const found = []
    for (const k of [1, 2, 3, 4, 5]) {
      const rows = await world.run(`SELECT c FROM t WHERE k = ${k}`, [], { level: CqlLevel.SERIAL })
      found.push(rows.map(({ c }) => c))
    }
    expect(found).toEqual([[2], [1, 2], [1, 2], [2], [1]])
  })
})
