import {
  batchRecordCell,
  batchRecordKey,
  CellList,
  cellsOfWrites,
  contentOfCell,
  datedCell,
  type Entry,
  encodeHeader,
  headerKeyOf,
  readPartitionPage,
  schemaFromStatements,
  stampAsRecent,
  type Table,
  tombstoneOfKey,
} from '@cassiopeia/cql'
import { cellBytes, cellKey, cellValue, writeCell } from '@cassiopeia/protocol'
import { MemoryCells } from '../../src'
import { readRows } from '../../src/tables/point-rows'

const NOW_MS = 1_800_000_000_000
const KEY = Buffer.from('key')
const COLUMNS = '(p text, c text, a text, b text, s set<text>, PRIMARY KEY (p, c))'
const SAVED = schemaFromStatements([
  `CREATE TABLE ks.t ${COLUMNS}`,
  `CREATE TABLE far.u ${COLUMNS}`,
])
const TABLE = SAVED.table('ks', 't')
const FAR = SAVED.table('far', 'u')
/** The columns a and b have each other's numbers. */
const RESTORED = schemaFromStatements([
  'CREATE TABLE ks.t (p text, c text, b text, a text, s set<text>, PRIMARY KEY (p, c))',
]).table('ks', 't')

const numberOf = (table: Table, name: string) => table.columnsByName.get(name)!.number

function cellOf(table: Table, row: string, entries: readonly Entry[], ageMs = 0): Buffer {
  const micros = (NOW_MS - ageMs) * 1000
  const target = { kind: 'row', clustering: [Buffer.from(row)] } as const
  const [cell] = cellsOfWrites([
    { table, partitionKey: KEY, target, timestamp: BigInt(micros), entries },
  ])
  return stamped(cell!, ageMs)
}

function stamped(cell: Buffer, ageMs: number): Buffer {
  stampAsRecent(cell, (NOW_MS - ageMs) * 1000)
  return cell
}

function set(row: string, name: string, text: string, ageMs = 0, table = TABLE): Buffer {
  const value = Buffer.from(text)
  const column = numberOf(table, name)
  return cellOf(table, row, [{ kind: 'value', column, value, expiry: 0 }], ageMs)
}

function headerOf(cells: readonly Buffer[]): Buffer {
  const [key, value] = [headerKeyOf(TABLE, KEY), encodeHeader({ timestamp: 1n, cells })]
  const cell = Buffer.alloc(cellBytes(key.length, value.length))
  writeCell(cell, 0, key, value, 0, 0)
  return stamped(cell, 0)
}

/** Returns the cells that a restore of `TABLE` writes. Each saved cell has a page of its own. */
async function restored(saved: readonly Buffer[], names = ['a', 'b', 's']): Promise<Buffer[]> {
  const cqlSchemas = [TABLE, FAR].map(({ keyspaceId }) => ({
    keyspaceId,
    tables: [],
    content: KEY,
  }))
  const moment = { clusterId: '', takenAtMs: NOW_MS, featureLevel: 7, cqlSchemas }
  const point = Object.assign(MemoryCells.of(saved, 10, 1), moment)
  const columns = new Map(names.map((name) => [numberOf(TABLE, name), numberOf(RESTORED, name)]))
  const route = {
    savedKeyspaceId: TABLE.keyspaceId,
    saved: { options: [['gc_grace_seconds', '600']] as const },
    to: RESTORED,
    columns,
  }
  const cells: Buffer[] = []
  for await (const page of readRows(point, new Map([[TABLE.number, route]]), 0)) {
    cells.push(...page.cells.map((cell) => datedCell(cell)))
  }
  return cells
}

/** Each row as "c: a b". */
async function rowsOf(cells: readonly Buffer[]): Promise<string[]> {
  const all = { start: [], end: [], includesStart: true, includesEnd: true }
  const read = { table: RESTORED, partitionKey: KEY, ranges: [all], isReverse: false }
  const { partitions } = await readPartitionPage(
    new CellList(cells),
    { ...read, after: undefined, rowsMax: 100 },
    { wallMs: NOW_MS },
  )
  return (partitions[0]?.rows ?? []).map(({ clustering, content }) => {
    const [a, b] = content.slice(2).map((each) => (each && 'value' in each ? each.value : '-'))
    return `${clustering[0]}: ${a} ${b}`
  })
}

test('point rows: a cell gets the shape of the columns under their new numbers', async () => {
  expect(numberOf(RESTORED, 'b')).toBe(numberOf(TABLE, 'a'))
  const cells = await restored([set('1', 'a', 'saved', 9)])
  expect(cells).toEqual([datedCell(set('1', 'a', 'saved', 9, RESTORED))])
  expect(await rowsOf([...cells, set('1', 'b', 'later', 0, RESTORED)])).toEqual(['1: saved later'])
})

test('point rows: dropped columns, tombstones and other tables are left out', async () => {
  const gone = stamped(tombstoneOfKey(cellKey(set('3', 'a', ''), 0)), 0)
  const saved = [set('1', 'a', 'x'), set('2', 'b', 'y'), gone, set('4', 'a', 'z', 0, FAR)]
  expect(await rowsOf(await restored(saved, ['a']))).toEqual(['1: x -'])
})

test('point rows: a large collection is split, and keeps all its entries', async () => {
  const column = numberOf(TABLE, 's')
  const elements = Array.from({ length: 50 }, (_, i): Entry => {
    const path = Buffer.alloc(50_000, 48 + i)
    return { kind: 'element', column, path, value: Buffer.alloc(0), expiry: 0 }
  })
  const entries = [{ kind: 'clear', column, isReplaced: true } as const, ...elements]
  const cells = await restored([cellOf(TABLE, '1', entries)])
  expect(cells.length).toBe(4)
  expect(cells.flatMap((cell) => contentOfCell(cell).entries).length).toBe(51)
})

const LISTED = [set('1', 'a', 'x', 9), set('2', 'a', 'y', 9), set('3', 'a', 'z', 9)]
const SWEPT = stamped(tombstoneOfKey(cellKey(LISTED[2]!, 0)), 1)

test.each([
  ['none of its cells', [set('2', 'a', 'old', 20)], ['2: old -']],
  ['only a later write to a listed key', [set('2', 'a', 'new')], ['2: new -']],
  ['one cell', [set('1', 'a', 'old', 20), LISTED[1]!], ['1: x -', '2: y -', '3: z -']],
  ['one cell, and the tombstone of another', [LISTED[0]!, SWEPT], ['1: x -', '2: y -']],
])("point rows: a header's list, of which the point has %s", async (_, saved, rows) => {
  expect(await rowsOf(await restored([headerOf(LISTED), ...saved]))).toEqual(rows)
})

test.each([
  [1, 299_000, ['1: x -']],
  [1, 300_000, []],
  [2, 300_000, ['1: x -']],
])(
  "point rows: a batch's record of version %i and %i ms, elsewhere",
  async (version, ageMs, rows) => {
    const cells = [set('9', 'a', 'far', ageMs, FAR), set('1', 'a', 'x', ageMs)]
    const record = stamped(
      batchRecordCell(batchRecordKey(FAR.keyspaceId, Buffer.alloc(16, 7)), cells),
      ageMs,
    )
    cellValue(record, 0)[0] = version
    expect(await rowsOf(await restored([record]))).toEqual(rows)
  },
)
