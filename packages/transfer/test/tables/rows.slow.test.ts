import { Readable } from 'node:stream'
import { type CqlType, NATIVE, toLiteral, type Value } from '@cassiopeia/cql'
import { KeyedRandom } from '@cassiopeia/env'
import { parse } from 'csv-parse/sync'
import { testSeeds } from '../../../../test/seed'
import { randomType, randomValue } from '../../../cql/test/random-values'
import { InputWarnings } from '../../src/formats/input-warnings'
import type { RowReading } from '../../src/tables/csv-rows'
import type { FileColumn } from '../../src/tables/find-table'
import { readRows } from '../../src/tables/read-rows'
import { csvHeader, csvLine, jsonLine } from '../../src/tables/write-rows'

type Options = Partial<RowReading>

const TEXTS = [
  '=1+1',
  "'=1",
  "'tis",
  '-',
  ' @a',
  '\0=1',
  'null',
  '',
  ' ',
  'a\r\nb\r',
  '\\n',
  '# //',
]
const TYPES = {
  ...NATIVE,
  map: { kind: 'map', key: NATIVE.time, value: NATIVE.text, isFrozen: false },
  tuple: { kind: 'tuple', parts: [NATIVE.int, NATIVE.date] },
  vector: { kind: 'vector', element: NATIVE.float, dimensions: 2 },
} satisfies Record<string, CqlType>

function columnsOf(types: Record<string, CqlType>): FileColumn[] {
  const others = Object.entries(types).map(([name, type]) => ({
    name,
    type,
    kind: 'regular' as const,
  }))
  return [{ name: 'id', type: NATIVE.int, kind: 'partition_key' }, ...others]
}

function literals(columns: FileColumn[], row: readonly (Value | undefined)[]): string {
  return row
    .map((value, at) => (value === undefined ? '-' : toLiteral(columns[at]!.type, value)))
    .join()
}

/** Returns the rows as literals, or else the error. */
async function read(file: string | Buffer, columns: FileColumn[], options: Options = {}) {
  const bytes = Buffer.from(file)
  const chunks = [bytes.subarray(0, 2), bytes.subarray(2, 70_001), bytes.subarray(70_001)]
  const reading = { ...options, warnings: new InputWarnings() }
  const rows: string[] = []
  let place = ''
  try {
    for await (const row of readRows(Readable.from(chunks), columns, reading)) {
      place = `${row.place}: `
      rows.push(literals(columns, row.values()))
      place = ''
    }
    return rows.join(' | ')
  } catch (error) {
    return place + (error as Error).message
  }
}

testSeeds(
  'table files: random rows are written and read: same values, no formula',
  40,
  async (seed) => {
    const random = new KeyedRandom(seed, 'table files')
    const types = ['a', 'A', '=b', 'c, "d"', 'é'].map((name) => [name, randomType(random, 3)])
    const columns = columnsOf({ t: NATIVE.text, d: NATIVE.duration, ...Object.fromEntries(types) })
    const rows = TEXTS.map((text) =>
      columns.map(({ type }, at) => {
        if (at === 1) return Buffer.from(text)
        return at > 0 && random.chance(0.15) ? null : randomValue(random, type)
      }),
    )
    const expected = rows.map((row) => literals(columns, row)).join(' | ')
    const lines = rows.map((row) => jsonLine(columns, row))
    for (const line of lines) JSON.parse(line)
    expect(await read(lines.join(''), columns)).toBe(expected)
    const delimiter = ',;\t|'[seed % 4]!
    const csv =
      csvHeader(columns, delimiter) + rows.map((row) => csvLine(columns, row, delimiter)).join('')
    expect(await read(csv, columns)).toBe(expected)
    const cells = parse(csv, { delimiter, bom: true }).flat()
    expect(cells.filter((cell) => /^[\s\0]*[=+@-](?![\d.,]+(E[+-]?\d+)?$)/.test(cell))).toEqual([])
  },
)

test('table files: a partition key lacks the last field of its type: it keeps its bytes', async () => {
  const type = {
    kind: 'user',
    isFrozen: true,
    fieldNames: ['a', 'b'],
    parts: [NATIVE.int, NATIVE.int],
  }
  const columns = [{ name: 'id', type, kind: 'partition_key' }] as unknown as FileColumn[]
  const key = [Buffer.from('0000000400000007', 'hex')]
  for (const file of [
    jsonLine(columns, key),
    csvHeader(columns, ',') + csvLine(columns, key, ','),
  ]) {
    const rows = readRows(Readable.from([Buffer.from(file)]), columns, {
      warnings: new InputWarnings(),
    })
    const found = []
    for await (const row of rows) found.push(row.values())
    expect(found).toEqual([key])
  }
})

test.each<[keyof typeof TYPES, string, string | RegExp, Options?]>([
  ['boolean', 'TRUE', 'true'],
  ['boolean', 'FALSCH', 'false'],
  ['boolean', '2', /Unable to make boolean/],
  ['int', '""', 'null'],
  ['int', ' 5.00', '5'],
  ['int', '\u22125', '-5'],
  ['int', '5.5', /Unable to make int/],
  ['int', '1.000', /separator of thousands/],
  ['int', '1.000', '1000', { decimal: 'comma' }],
  ['int', '"1,234,567"', '1234567'],
  ['int', '2147483648', /Unable to make int/],
  ['bigint', '1.23E+15', /lost digits/],
  ['decimal', '"1.234,50"', '1234.50'],
  ['decimal', '"1,234"', /separator of thousands/],
  ['decimal', '1,234', '1.234', { separator: ';' }],
  ['decimal', '1.234', /separator of thousands/, { separator: ';' }],
  ['decimal', '1.5', /decimal comma/, { decimal: 'comma' }],
  ['double', '"1,23E+15"', '1.23E15'],
  ['double', '.', /Unable to make double/],
  ['float', '1e39', /out of the range/],
  ['date', '1.2.2026', "'2026-02-01'"],
  ['date', '1/2/2026', /day or the month/],
  ['date', '1/2/2026', "'2026-01-02'", { dates: 'mdy' }],
  ['date', '31.12.26', /not a date/],
  ['date', '46000', /not a date/],
  ['date', '2026-01-01 10:00', /Unable to make date/],
  ['timestamp', '12/31/2026 12:05 AM', "'2026-12-31T00:05:00.000Z'"],
  ['timestamp', '2026-02-30 10:00', /not a date/],
  ['timestamp', '1767225600', /not a date/],
  ['time', '1:30 PM', "'13:30:00.000000000'"],
  ['inet', '10.1', /not an IP address/],
  ['blob', 'cafe', /not a blob/],
  ['blob', 'cafe', '0x71a7de', { format: 'dsbulk' }],
  ['blob', '0xab', '0xd3169b', { format: 'dsbulk' }],
  ['text', "'tis", "'''tis'"],
  ['text', 'a\\\\b', /backslash may be an escape/],
  ['text', 'a\\\\b', "'a\\\\b'", { format: 'csv' }],
  ['text', '"a\\\\b\\""', `'a\\b"'`, { format: 'dsbulk' }],
  ['text', '\\"a\\\\\\\\n\\\\n', `'"a\\n\n'`, { format: 'cqlsh' }],
  ['text', '"a\\\\n\\n"', "'a\\n\n'", { format: 'cqlsh' }],
  ['text', '"5" nail"', /follows a closing quote/],
  ['text', 'a,b', /3 values for 2/],
  ['map', "{10:00:00.5: 'it''s'}", "{'10:00:00.500000000': 'it''s'}"],
  ['map', '{} x', /expected the end/],
  ['tuple', '"(, 2026-01-02)"', "(null, '2026-01-02')"],
  ['vector', '"[1,5, 2]"', /expected 2 elements/],
])('table files: the %s in the cell %s: %s', async (...[type, cell, expected, options]) => {
  const file = 'id,v\n1,'.replaceAll(',', options?.separator ?? ',') + cell
  const found = await read(file, columnsOf({ v: TYPES[type] }), options)
  if (typeof expected === 'string') expect(found).toBe(`1,${expected}`)
  else expect(found).toMatch(new RegExp(`^line 2: .*${expected.source}`))
})

test.each<[string, string | Buffer, string, Options?]>([
  ['a title and empty rows', 'Stock;\r\n;\r\nFull Name;ID;\r\n;;\r\n\r\n"";1;\r\n', "1,''"],
  ['UTF-16', Buffer.from('\ufeffid\tfull_name\r\n1\té', 'utf16le'), "1,'é'"],
  ['another encoding', Buffer.from('id,full_name\n1,é', 'latin1'), 'the file is not UTF-8 text'],
  ['spaces', 'id, full_name\n1, "a" \n2, ', "1,'a' | 2,null", { trim: true }],
  ['a column left out', 'id,x\n1,a', '1,-', { columns: ['id', '-'] }],
  ['no header', '1,a', 'line 1: "1" is not one of the columns'],
  ['no header, from cqlsh', '1,a;b;c', "1,'a;b;c'", { format: 'cqlsh' }],
  ['a column twice', 'id,ID\n1,2', 'line 1: id is given twice'],
  ['lines within a cell', 'id,full_name\r\n1,"a\r\nb"\r\nx,c', 'line 4: id: Unable'],
  ['an array', '[\n{"ID": 1,\n"full_name": "}"}, // x\n{"id": "2"}]', "1,'}' | 2,-"],
  ['a cut last line', 'id,full_name\n1\n2', 'line 3: the last line lacks'],
  ['other names', 'id,name\n1,a', 'line 1 has only some', { columns: ['id', 'full_name'] }],
  ['a bare word', '[{"id":1},{"full_name":NaN}]', 'line 1, element 2: full_name: "NaN" has no'],
  ['cut JSON', '{"id":1}\n\n{"id":2', 'line 3: a bracket is not closed'],
  ['a member without a value', '{"id":}', 'line 1: id: expected a value'],
  ['an unknown member', '{"id":1,"x":1}', 'line 1: "x" is not one of'],
])(
  'table files: a file with %s: its rows, or line and cause',
  async (...[, file, expected, options]) => {
    const found = await read(file, columnsOf({ full_name: NATIVE.text }), options)
    expect(found.startsWith('line') ? found.slice(0, expected.length) : found).toBe(expected)
  },
)

test('table files: 1.234 beside a decimal comma: refused in either order', async () => {
  for (const rows of ['1\t19,9\n2\t1.234', '1\t1.234\n2\t19,9']) {
    const found = await read(`id\tv\n${rows}`, columnsOf({ v: NATIVE.decimal }))
    expect(found).toMatch(/^line 3: v: .*different decimal marks/)
  }
})

test('table files: a key that Excel has rounded: refused, unless an export wrote it', async () => {
  const columns: FileColumn[] = [{ name: 'id', type: NATIVE.text, kind: 'partition_key' }]
  expect(await read('id\n4.1E+12', columns)).toMatch(/^line 2: id: .*lost digits/)
  const line = csvLine(columns, [Buffer.from('4.1E+12')], ',')
  expect(await read(`id\n${line}`, columns)).toBe("'4.1E+12'")
})

const NUMBERS: CqlType = { kind: 'list', element: NATIVE.int, isFrozen: true }
const numbers = (count: number) => `[${'1,'.repeat(count - 1)}1]`

test.each([
  ['CSV', `id,v\n1,"[${numbers(131_072)},x"\n`],
  ['JSON, in strings', `{"id":1,"v":["${numbers(70_000)}","${numbers(70_000)}",x]}`],
])('table files: too many elements in %s: refused before the rest is read', async (_, file) => {
  const columns = columnsOf({ v: { kind: 'list', element: NUMBERS, isFrozen: false } })
  expect(await read(file, columns)).toMatch(/^line \d: v: .*at most 131072 elements/)
})

test('table files: two columns of the most elements: each is counted on its own', async () => {
  const file = `{"id":1,"a":${numbers(131_072)},"b":${numbers(131_072)}}`
  expect((await read(file, columnsOf({ a: NUMBERS, b: NUMBERS }))).slice(0, 7)).toBe('1,[1, 1')
})

test('table files: an endless row of separators: refused, and the line is named', async () => {
  const file = `id,v\n1,2\n${','.repeat(300_000)}`
  expect(await read(file, columnsOf({ v: NATIVE.int }))).toMatch(/^line 3: .*more than 65536/)
})
