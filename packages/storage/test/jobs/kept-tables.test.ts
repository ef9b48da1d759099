import type { JobResult, MergeJob, MergeProgress, TableRef } from '../../src/jobs/job'
import { comparePositions } from '../../src/table/position'
import type { TableSettings } from '../../src/table/table-info'
import { type CellFields, makeCell } from '../support'
import { described, entry, JobWorld, mergeModel, SETTINGS, TableKind } from './job-world'

const NOW_MS = 1_000

function cellOf(key: number, fields: Partial<CellFields> = {}) {
  return entry(makeCell({ key: `${key}`, ms: 1, value: 'x'.repeat(100), ...fields }), 0)
}

/** Ten keys from `first` on, ten apart. */
function cellsFrom(first: number, fields: Partial<CellFields> = {}) {
  return Array.from({ length: 10 }, (_, i) => cellOf(first + 10 * i, i === 9 ? fields : {}))
}

interface Case {
  readonly name: string
  readonly isKept: boolean
  /** A key of the upper run, or of a cover. The middle table has the keys 305 to 395. */
  readonly upper?: number
  readonly cover?: number
  readonly lastCell?: Partial<CellFields>
  readonly written?: Partial<TableSettings> & { format?: 1 }
  readonly wanted?: Partial<TableSettings>
  readonly ref?: Partial<TableRef>
}

const SAMPLED = { compression: 'sampled' } as const
const CASES: readonly Case[] = [
  { name: 'no other cell in its range', isKept: true },
  { name: 'a cell just above it', upper: 396, isKept: true },
  { name: 'a newer version of its first key', upper: 305, isKept: false },
  { name: 'a newer version of its last key', upper: 395, isKept: false },
  { name: 'a new key within it', upper: 351, isKept: false },
  { name: 'a tombstone of its first key', cover: 305, isKept: false },
  { name: 'a cell that has expired', lastCell: { expiryMs: NOW_MS }, isKept: false },
  { name: 'a cell that expires later', lastCell: { expiryMs: NOW_MS + 1 }, isKept: true },
  { name: 'format 1', written: { format: 1 }, isKept: false },
  { name: 'blocks that would shrink', wanted: SAMPLED, isKept: false },
  { name: 'compressed blocks', written: SAMPLED, wanted: SAMPLED, isKept: true },
  { name: 'a small share of an output', wanted: { tableBytes: 100_000 }, isKept: false },
  { name: 'merged in part', ref: { after: cellOf(300) }, isKept: false },
  { name: 'a dropped partition', ref: { hidden: Uint32Array.of(1) }, isKept: false },
]

describe('kept tables', () => {
  test.each(CASES)('kept tables: $name: kept is $isKept', async (given) => {
    const world = new JobWorld(1)
    await world.sim.run(async () => {
      const bottom = [cellsFrom(105), cellsFrom(305, given.lastCell), cellsFrom(505)]
      const upper = [111, 511, given.upper ?? 222].map((key) => cellOf(key, { ms: 2 }))
      const cover = [cellOf(given.cover ?? 999, { ms: 2, tombstone: true })]
      const inputs: TableRef[] = []
      for (const cells of [...bottom, upper]) {
        const settings = { ...SETTINGS, ...given.written }
        const ref = await world.writeTable(TableKind.data, cells, settings)
        inputs.push({ ...ref, ...(cells === bottom[1] && given.ref) })
      }
      const covers = [await world.writeTable(TableKind.tombstones, cover)]
      const job: MergeJob = {
        ...world.writing,
        type: 'merge',
        settings: { ...SETTINGS, tableBytes: 1_000, ...given.wanted },
        workShare: 1,
        inputs,
        covers,
        keepable: inputs.slice(0, 3).map(({ info }) => info.number),
        nowMs: NOW_MS,
        bytesPerSecondMax: 0,
      }
      const reports: (MergeProgress | JobResult)[] = []
      reports.push(await world.run(job, (report) => reports.push(report as MergeProgress)))
      const kept = given.isKept ? [inputs[1]!.info] : []
      for (const report of reports) expect(report.kept).toEqual(kept.map(({ number }) => number))
      const tables = [...kept, ...reports.flatMap((report) => report.tables)]
      tables.sort((a, b) => comparePositions(a.last, b.last))
      const expected = mergeModel([...bottom, upper], [cover], NOW_MS).data
      expect(described(await world.readAll(tables, TableKind.data))).toEqual(described(expected))
    })
  })
})
