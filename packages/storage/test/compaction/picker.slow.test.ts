import {
  type DataRun,
  type DeleteTable,
  PICKER_DEFAULTS,
  type PickerInput,
  pickCompaction,
} from '../../src/compaction/picker'
import { amplification, uniform, zipfian } from './amplification'

const MIB = 1024 * 1024

/** Runs are numbered from 1. The tables of run 2 are numbered 20, 21, and so on. */
function runs(...sizesMib: readonly (number | readonly number[])[]): DataRun[] {
  return sizesMib.map((size, i) => {
    const tables = [size].flat().map((each, j) => ({ info: info((i + 1) * 10 + j, each * MIB) }))
    return { run: i + 1, tables, damaged: false }
  })
}

function info(number: number, bytes: number, span = 'az', halfExpiredMs = 0) {
  const [first, last] = [...span].map((key) => ({ partition: 0, key: Buffer.from(key) }))
  const sizes = { bytes, cellBytes: bytes, cells: bytes / 100, format: 2 } as const
  const stamps = { minStamp: Buffer.alloc(16), maxStamp: Buffer.alloc(16) }
  return { number, ...sizes, ...stamps, first: first!, last: last!, halfExpiredMs }
}

function deletes(
  count: number,
  { bytes = 1000, ...fields }: Partial<DeleteTable> & { bytes?: number } = {},
): DeleteTable[] {
  return Array.from({ length: count }, (_, i) => {
    return { info: info(900 + i, bytes), applied: false, tried: false, damaged: false, ...fields }
  })
}

function appliedDelete(number: number, bytes: number): DeleteTable {
  return { info: info(number, bytes), applied: true, tried: true, damaged: false }
}

function expiring(run: DataRun, halfExpiredMs: number, table = 0): DataRun {
  const tables = run.tables.map((each, i) =>
    i === table ? { info: { ...each.info, halfExpiredMs } } : each,
  )
  return { ...run, tables }
}

/** The same run, whose tables refer to this many bytes in value files. */
function withValues(run: DataRun, valuesMib: number): DataRun {
  const values = [{ file: 1, bytes: valuesMib * MIB }]
  return { ...run, tables: run.tables.map((each) => ({ info: { ...each.info, values } })) }
}

/** The same run after partitions were dropped: `shares` says how much of each table is gone. */
function dropped(run: DataRun, ...shares: readonly number[]): DataRun {
  const tables = run.tables.map((each, i) => ({ ...each, droppedShare: shares[i] ?? 0 }))
  return { ...run, tables }
}

function input(fields: Partial<PickerInput>): PickerInput {
  const nothing = { runs: [], deletes: [], nowMs: 1_000, proofsPossible: true }
  return { ...nothing, options: PICKER_DEFAULTS, ...fields }
}

/** The same run, with a quarter of its bytes on disk. */
function compressed(run: DataRun): DataRun {
  const tables = run.tables.map(({ info }) => ({ info: { ...info, bytes: info.bytes / 4 } }))
  return { ...run, tables }
}

/** The same run, written from time 0 to `lastMs`. Half of it has expired at `halfExpiredMs`. */
function series(run: DataRun, lastMs: number, halfExpiredMs: number): DataRun {
  const maxStamp = Buffer.alloc(16)
  maxStamp.writeUIntBE(lastMs, 0, 6)
  const tables = run.tables.map(({ info }) => ({ info: { ...info, maxStamp, halfExpiredMs } }))
  return { ...run, tables }
}

/** Runs of these sizes, of which the first is changed. */
function withBottom(change: (run: DataRun) => DataRun, ...sizesMib: readonly number[]): DataRun[] {
  return runs(...sizesMib).map((run, i) => (i === 0 ? change(run) : run))
}

interface Case {
  readonly name: string
  readonly given: Partial<PickerInput>
  readonly picked: object | undefined
}

function merge(inputs: number[], outputRun: number | 'new', full: boolean): object {
  return { type: 'merge', inputs, outputRun, full }
}

/** The defaults, with a minimum that the garbage in these tests does not reach. */
const OPTIONS_FEW = { ...PICKER_DEFAULTS, spaceBytesMin: 33 * MIB }
const [first, second] = runs(100, 10) as [DataRun, DataRun]
const [wide] = runs([100, 100, 100]) as [DataRun]
const living = (run: DataRun) => series(run, 900, 1_400)
const CASES: readonly Case[] = [
  {
    name: 'a tier whose output would complete the next tier',
    given: { runs: runs(1_000, 30, 4, 4, 4, 1, 1, 1, 1) },
    picked: merge([60, 70, 80, 90, 30, 40, 50], 'new', false),
  },
  {
    name: 'a compressed run, smaller on disk than the one above it',
    given: { runs: withBottom(compressed, 100, 60) },
    picked: undefined,
  },
  {
    name: 'upper runs that take half of what compression has saved, and more',
    given: { runs: withBottom(compressed, 100, 63) },
    picked: merge([10, 20], 1, true),
  },
  {
    name: 'all runs compressed',
    given: { runs: runs(100, 26).map(compressed) },
    picked: merge([10, 20], 1, true),
  },
  {
    name: 'a quiet store in which compression would free a twentieth',
    given: { isQuiet: true, runs: withBottom(compressed, 100, 8) },
    picked: merge([10, 20], 1, true),
  },
  {
    name: 'a quiet store in which it would free less',
    given: { isQuiet: true, runs: withBottom(compressed, 100, 7) },
    picked: undefined,
  },
  {
    name: 'a quiet store whose data does not compress',
    given: { isQuiet: true, runs: runs(100, 24) },
    picked: undefined,
  },
  {
    name: 'a time series, with a tier above it, in a quiet store',
    given: { isQuiet: true, runs: withBottom((run) => compressed(living(run)), 100, 9, 9, 9, 9) },
    picked: undefined,
  },
  {
    name: 'a time series of which half has expired',
    given: { nowMs: 1_400, runs: withBottom(living, 100, 50) },
    picked: merge([10, 20], 1, true),
  },
  {
    name: 'keys with a long life that were all written lately',
    given: { runs: withBottom((run) => series(run, 900, 9_000), 100, 26) },
    picked: merge([10, 20], 1, true),
  },
  {
    name: 'a quarter dropped of a table, less of another',
    given: { runs: [dropped(wide, 0.24, 0.25)] },
    picked: merge([11], 1, false),
  },
  {
    name: 'dropped partitions of few bytes',
    given: { options: OPTIONS_FEW, runs: [dropped(wide, 0.32)] },
    picked: undefined,
  },
  {
    name: 'all dropped of a table, of few bytes',
    given: { options: { ...OPTIONS_FEW, spaceBytesMin: 200 * MIB }, runs: [dropped(wide, 0.5, 1)] },
    picked: merge([11], 1, false),
  },
  {
    name: 'something dropped on a full disk',
    given: { options: OPTIONS_FEW, needsSpace: true, runs: [dropped(wide, 0, 0.01)] },
    picked: merge([11], 1, false),
  },
  {
    name: 'all dropped of all tables',
    given: { runs: [dropped(wide, 1, 1, 1)] },
    picked: merge([10, 11, 12], 1, true),
  },
  {
    name: 'half dropped of delete tables: those that are alike and were not tried since',
    given: {
      proofsPossible: false,
      deletes: [
        { ...appliedDelete(901, 100), droppedShare: 0.5 },
        { ...appliedDelete(902, 100), droppedShare: 0.5, tried: false },
        { ...appliedDelete(903, 100), droppedShare: 0.5, tried: false, applied: false },
        { ...appliedDelete(904, 100), droppedShare: 0.5, tried: false },
      ],
    },
    picked: { type: 'purge', inputs: [902, 904] },
  },
  { name: 'nothing there', given: {}, picked: undefined },
  { name: 'one run', given: { runs: runs(100) }, picked: undefined },
  { name: 'upper runs within the share', given: { runs: runs(100, 25) }, picked: undefined },
  {
    name: 'upper runs over the share',
    given: { runs: runs(100, 16, 16) },
    picked: merge([10, 20, 30], 1, true),
  },
  {
    name: 'upper runs over the share, but of few bytes',
    given: { options: OPTIONS_FEW, runs: runs(100, 16, 16) },
    picked: undefined,
  },
  {
    name: 'upper runs over the share, and of enough bytes',
    given: { options: OPTIONS_FEW, runs: runs(100, 16, 17) },
    picked: merge([10, 20, 30], 1, true),
  },
  {
    name: 'the bottom is the largest, not the first',
    given: { runs: runs(20, [50, 50], 20) },
    picked: merge([20, 21, 10, 30], 2, true),
  },
  {
    name: 'a damaged run takes no part, nor counts',
    given: { runs: [...runs(100, 10), { ...runs(1, 1, 80)[2]!, damaged: true }] },
    picked: undefined,
  },
  {
    name: 'four upper runs of similar size',
    given: { runs: runs(1000, 10, 20, 10, 25, 90) },
    picked: merge([20, 40, 30, 50], 'new', false),
  },
  {
    name: 'smaller runs come along',
    given: { runs: runs(1000, 10, 20, 10, 25, 1) },
    picked: merge([60, 20, 40, 30, 50], 'new', false),
  },
  {
    name: 'three similar, the others far apart',
    given: { runs: runs(9000, 1, 4, 13, 14, 15, 50, 170, 600) },
    picked: undefined,
  },
  {
    name: 'more than eight upper runs, none similar',
    given: { runs: runs(90_000, 1, 4, 13, 40, 130, 400, 1300, 4000, 13_000) },
    picked: merge([20, 30, 40, 50], 'new', false),
  },
  {
    name: 'all is being merged: tiers among the others',
    given: {
      runs: runs(100, 90, 10, 10, 10, 10).map((run) => ({ ...run, busy: run.run < 3 })),
    },
    picked: merge([30, 40, 50, 60], 'new', false),
  },
  {
    name: 'all is being merged: nothing else',
    given: {
      runs: runs(100, 90, 10).map((run) => ({ ...run, busy: run.run < 3 })),
      deletes: deletes(9, { bytes: 50 * MIB, applied: true }),
    },
    picked: undefined,
  },
  {
    name: 'tombstones over a fifth of the cells',
    given: { runs: runs(100, 10), deletes: deletes(1, { bytes: 23 * MIB }) },
    picked: merge([10, 20], 1, true),
  },
  {
    name: 'tombstones under a fifth',
    given: { runs: runs(100, 10), deletes: deletes(1, { bytes: 21 * MIB }) },
    picked: undefined,
  },
  {
    name: 'fewer tombstones, where most of the data lies in files of values',
    given: { runs: [withValues(first, 900)], deletes: deletes(1, { bytes: 3 * MIB }) },
    picked: merge([10], 1, true),
  },
  {
    name: 'too few tombstones, wherever the data lies',
    given: { runs: [withValues(first, 99_000)], deletes: deletes(1, { bytes: 0.9 * MIB }) },
    picked: undefined,
  },
  {
    name: 'upper runs within the share, which take half of the spare space',
    given: { runs: runs(100, 10), spareBytes: 19 * MIB },
    picked: merge([10, 20], 1, true),
  },
  {
    name: 'upper runs within the share, which take less than half of the spare space',
    given: { runs: runs(100, 10), spareBytes: 21 * MIB },
    picked: undefined,
  },
  {
    name: 'upper runs within the share, on a full disk',
    given: { runs: runs(100, 10), needsSpace: true },
    picked: merge([10, 20], 1, true),
  },
  {
    name: 'an upper run that is small beside what a merge writes, on a full disk',
    given: { runs: runs(100, 2), needsSpace: true },
    picked: undefined,
  },
  {
    name: 'dropped partitions of a small table with large values',
    given: { options: OPTIONS_FEW, runs: [dropped(withValues(second, 100), 0.32)] },
    picked: merge([20], 2, true),
  },
  {
    name: 'many tombstones, but applied and tried',
    given: {
      runs: runs(100, 10),
      deletes: deletes(1, { bytes: 90 * MIB, applied: true, tried: true }),
    },
    picked: undefined,
  },
  {
    name: 'few tombstones, but all is small',
    given: { runs: runs(0.01), deletes: deletes(1, { bytes: 3_000 }) },
    picked: merge([10], 1, true),
  },
  {
    name: 'half expired in a table of the bottom',
    given: { runs: [expiring(runs([50, 50])[0]!, 1_000, 1), second] },
    picked: merge([11], 1, false),
  },
  {
    name: 'half expired in an upper run',
    given: { runs: [first, expiring(second, 999)] },
    picked: merge([20], 2, false),
  },
  { name: 'half expired later', given: { runs: [expiring(first, 1_001)] }, picked: undefined },
  {
    name: 'half expired in all there is',
    given: { runs: [expiring(first, 1)] },
    picked: merge([10], 1, true),
  },
  {
    name: 'an applied delete table',
    given: { runs: runs(100), deletes: [...deletes(1, { applied: true }), ...deletes(2)] },
    picked: { type: 'purge', inputs: [900] },
  },
  {
    name: 'an applied delete table, nothing provable',
    given: { runs: runs(100), deletes: deletes(1, { applied: true }), proofsPossible: false },
    picked: undefined,
  },
  {
    name: 'a delete table without any data',
    given: { deletes: deletes(1) },
    picked: { type: 'purge', inputs: [900] },
  },
  {
    name: 'a damaged delete table',
    given: { deletes: deletes(1, { damaged: true }) },
    picked: undefined,
  },
  {
    name: 'four delete tables',
    given: { runs: runs(100), deletes: deletes(4), proofsPossible: false },
    picked: { type: 'purge', inputs: [900, 901, 902, 903] },
  },
  {
    name: 'three delete tables and a large one',
    given: {
      runs: runs(100),
      deletes: [...deletes(3), { ...deletes(1)[0]!, info: info(800, 9_000) }],
    },
    picked: undefined,
  },
  {
    name: 'four delete tables, one of them applied',
    given: {
      runs: runs(100),
      deletes: [...deletes(3), appliedDelete(800, 1_000)],
      proofsPossible: false,
    },
    picked: undefined,
  },
  {
    name: 'five delete tables applied, four not, all of similar size',
    given: {
      runs: runs(100),
      deletes: [
        ...deletes(4, { bytes: 1_500 }),
        ...[1, 2, 3, 4, 5].map((i) => appliedDelete(i, 1_000)),
      ],
      proofsPossible: false,
    },
    picked: { type: 'purge', inputs: [1, 2, 3, 4, 5] },
  },
  {
    name: 'more than eight delete tables, none similar: the smallest of the more frequent kind',
    given: {
      runs: runs(100_000),
      deletes: [1, 4, 16, 64, 256, 1_024]
        .map((kilobytes, i) => appliedDelete(i, kilobytes * 1_000))
        .concat(
          [1, 4, 16].map((kilobytes, i) => ({
            ...appliedDelete(900 + i, kilobytes * 1_000),
            applied: false,
          })),
        ),
      proofsPossible: false,
    },
    picked: { type: 'purge', inputs: [0, 1, 2, 3] },
  },
  {
    name: 'four delete tables that do not overlap',
    given: {
      runs: runs(100),
      deletes: ['ad', 'eh', 'il', 'mp'].map((span, i) => {
        return { ...deletes(1)[0]!, info: info(900 + i, 1_000, span) }
      }),
    },
    picked: undefined,
  },
]

describe('picker', () => {
  test.each(CASES)('picker: $name', ({ given, picked }) => {
    const found = pickCompaction(input(given))
    if (picked === undefined) expect(found).toBeUndefined()
    else expect(found).toMatchObject(picked)
  })

  test('picker: what a purge job leaves: is not picked again at once', () => {
    const left = deletes(1, { applied: true, tried: true })
    expect(pickCompaction(input({ runs: runs(100), deletes: left }))).toBeUndefined()
    expect(pickCompaction(input({ runs: [], deletes: left }))).toBeUndefined()
  })

  // Compaction that can read and write 20 bytes for each byte written keeps up at every ratio.
  for (const ratio of [4, 10, 30, 100]) {
    for (const [name, workload] of [
      ['uniform', uniform(ratio * 1_000)],
      ['zipfian', zipfian(ratio * 1_000, 0.99)],
    ] as const) {
      test(`picker: ${name} overwrites, data/memtable ${ratio}: amplification is bounded`, () => {
        const flushes = Math.max(100, ratio * 5)
        const quick = amplification(workload, 1_000, flushes, 1e9)
        expect(quick.write).toBeLessThan(7)
        expect(quick.spaceMax).toBeLessThan(1.55)
        expect(quick.runsMax).toBeLessThanOrEqual(10)
        const slow = amplification(workload, 1_000, flushes, 20, 2)
        expect(slow.write).toBeLessThan(7)
        expect(slow.spaceMax).toBeLessThan(1.6)
        expect(slow.runsMax).toBeLessThanOrEqual(ratio > 30 ? 16 : 10)
      })
    }
  }
})
