import { gatheredFileBytes, pickScattered } from '../../src/compaction/scattered-values'
import type { ManifestTable } from '../../src/manifest/format'
import { type TableInfo, TableKind } from '../../src/table/table-info'

const MIB = 2 ** 20
const GIB = 2 ** 30
const SEGMENT = 64 * MIB

const range = (from: number, to: number) => Array.from({ length: to - from }, (_, i) => from + i)
const filesOf = (files: readonly number[], bytes = SEGMENT) =>
  files.map((file) => ({ file, bytes }))

function table(number: number, run: number, files: readonly number[], bytes = MIB): ManifestTable {
  const info = { number, kind: TableKind.data, bytes, values: filesOf(files) } as unknown
  return { info: info as TableInfo, run, after: undefined, applied: false }
}

describe('scattered values', () => {
  test.each([
    ['20 GB of values', 32, 320, 0],
    ['128 GB of values', 32, 2_049, GIB],
    ['1 TB of tables and 4 GB of values', 1_000, 64, 0],
    ['1 TB of tables and 5 GB of values', 1_000, 80, GIB],
    ['no values', 2_000, 0, 0],
  ])('scattered values: %s: gathered only in a large store', (_name, count, segments, bytes) => {
    const tables = [...range(0, count).map((number) => table(number, 1, [])), table(-1, 2, [])]
    expect(gatheredFileBytes({ tables, valueFiles: filesOf(range(0, segments)) }, SEGMENT)).toBe(
      bytes,
    )
  })

  const input = table(1, 1, range(0, 200))
  const valueFiles = [...filesOf(range(0, 10), GIB), ...filesOf(range(10, 300))]
  const pick = (otherBytes: number, headroomBytes: number) => {
    const tables = [input, table(2, 2, range(190, 300), otherBytes)]
    return pickScattered({ tables, valueFiles }, [input], GIB, headroomBytes)
  }

  test('scattered values: a merge: takes the small files that no other table needs', () => {
    expect(pick(1_000 * GIB, Number.POSITIVE_INFINITY)).toEqual(range(10, 190))
  })

  test('scattered values: little space or data: the oldest files, or none if they are few', () => {
    expect(pick(1_000 * GIB, 200 * SEGMENT)).toEqual(range(10, 110))
    expect(pick(495 * SEGMENT, Number.POSITIVE_INFINITY)).toEqual(range(10, 90))
    expect(pick(1_000 * GIB, 126 * SEGMENT)).toEqual([])
    expect(pick(1_000 * GIB, -1)).toEqual([])
  })
})
