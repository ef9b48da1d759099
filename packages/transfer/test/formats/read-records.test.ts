import { StoredValue } from '@cassiopeia/client'
import { KeyedRandom } from '@cassiopeia/env'
import { chooseSeed } from '../../../../test/seed'
import { FileLayout } from '../../src/formats/file-layout'
import { InputWarnings } from '../../src/formats/input-warnings'
import { formatEntry, LineSum } from '../../src/formats/lines'
import { stored } from '../../src/formats/notation'
import { defaultReadOptions, type ReadOptions, readRecords } from '../../src/formats/read-records'
import { randomText } from '../random-values'

/** The entries of a file that comes in pieces of `size` bytes, as [key, value]. */
async function read(
  file: string | Buffer,
  reading: Partial<ReadOptions> = {},
  size = 65_536,
): Promise<[string, unknown][]> {
  const bytes = Buffer.from(file as string)
  async function* chunks() {
    for (let at = 0; at < bytes.length; at += size) yield bytes.subarray(at, at + size)
  }
  const entries: [string, unknown][] = []
  for await (const batch of readRecords(chunks(), { ...defaultReadOptions(), ...reading })) {
    for (const { key, value } of batch) entries.push([String(key), value])
  }
  return entries
}

test.each([',', '\t'])(
  'transfer: cells with quotes and %j: a later cell is null only without quotes',
  async (separator) => {
    const list = `["a","b","c","d"]`.replaceAll(',', separator)
    const inQuotes = (text: string) => `"${text.replaceAll('"', '""')}"`
    const rows = [
      ['key', 'a', 'b', 'c', 'd'],
      ['1', inQuotes(list), '\\N', '"\\N"', '\\N'],
      ['2', '5" nail', '\\N', inQuotes('5" nail'), '"\\N"'],
      ['3', '"a 5" nail"', '', '"\\N"', '\\N'],
    ]
    const file = rows.map((row) => row.join(separator)).join('\r\n')
    expect(await read(file, { separator, layout: new FileLayout({ null: '\\N' }) })).toEqual([
      ['1', { a: list, b: null, c: '\\N', d: null }],
      ['2', { a: '5" nail', b: null, c: '5" nail', d: '\\N' }],
      ['3', { a: 'a 5" nail', b: '', c: '\\N', d: null }],
    ])
  },
)

describe('transfer: tables', () => {
  const TABLE = 'id,name,price\n7,"Ada, ""the"" first",1.50\n8,Jürgen,"2,75"\n'
  const ROWS = [
    ['7', { name: 'Ada, "the" first', price: '1.50' }],
    ['8', { name: 'Jürgen', price: '2,75' }],
  ]
  const bom = (text: string) => `\ufeff${text}`
  const semicolons = 'id;name;price\r\n7;"Ada, ""the"" first";1.50\r\n8;Jürgen;2,75\r\n'

  test.each<[string, string | Buffer, Partial<ReadOptions>]>([
    ['as RFC 4180 has it', TABLE, {}],
    ['from Windows', TABLE.replaceAll('\n', '\r\n'), {}],
    ['with a byte-order mark', bom(TABLE), {}],
    ['by a German Excel', bom(semicolons), {}],
    ['with a line sep=', `sep=;\r\n${semicolons}`, {}],
    ['as Unicode text of Excel', Buffer.from(bom(semicolons.replaceAll(';', '\t')), 'utf16le'), {}],
    ['with two ends of lines', TABLE.replace('\n', '\r\n'), {}],
    ['asked for as ID', TABLE, { keyColumn: 'ID' }],
    ['with empty rows', TABLE.replaceAll('\n', '\n\n,,\n'), {}],
    ['with an empty column behind', TABLE.replaceAll('\n', ',\n'), {}],
    ['in Windows-1252', Buffer.from(TABLE, 'latin1'), { encoding: 'windows-1252' }],
    ['without an end of the last line', TABLE.trimEnd(), {}],
  ])('the same rows: %s', async (_, file, reading) => {
    for (const size of [1, 7, 65_536]) {
      expect(await read(file, { keyColumn: 'id', ...reading }, size)).toEqual(ROWS)
    }
  })

  test.each<[string, string, string]>([
    ['a title', 'Prices\n', 'Line 1 was skipped ("Prices"), as the column names are in line 2.'],
    ['a title that Excel has padded', 'Prices;;\r\n;;\r\n', 'Lines 1 to 2 were skipped ("Prices")'],
    ['lines with other separators', 'Report, 2026\nBy: Jürgen, sales, east\n\n', 'Lines 1 to 3'],
    ['a quote that is not closed', '"Nails of 5" and more\n"Draft\n', 'Lines 1 to 2'],
    ['a title of two lines in one cell', '"Prices\nid";;\n', 'Lines 1 to 2'],
    ['as many cells as the table, then an empty line', 'from;May;June\n\n', 'Lines 1 to 2'],
    ['sep= and a title', 'sep=;\nPrices\n', 'Lines 1 to 2 were skipped ("Prices")'],
  ])('above the column names: %s: skipped, and named', async (_, above, remark) => {
    for (const size of [1, 65_536]) {
      const warnings = new InputWarnings()
      expect(await read(above + semicolons, { keyColumn: 'id', warnings }, size)).toEqual(ROWS)
      expect(warnings.remarks()).toEqual([expect.stringContaining(remark)])
    }
  })

  test('above the column names: errors name the lines of the file', async () => {
    const file = 'Prices\n\nid,name\n7,Ada\n,Jürgen\n'
    await expect(read(file, { keyColumn: 'id' })).rejects.toThrow('line 5: the key')
  })

  test('above the column names: rows of the table are never taken for a title', async () => {
    const typed = 'field,type\nname,text\nid,integer\nprice,real\n'
    await expect(read(typed, { keyColumn: 'id' })).rejects.toThrow('line 2 has no "id"')
    for (const table of [
      'code,name,note\nde,Germany,x\nid,Indonesia,\nfr,France,x\n',
      'code,name,note\nde,Germany,x\nid\nfr,France,x\n',
      ',code,name\n0,de,Germany\n1,id,Indonesia\n2,fr,France\n',
      'code,name\r\r\nde,Germany\r\r\nid,Indonesia\r\r\nfr,France\r\r\n',
      'code,name\nde,Germany\n\nit,Italy\nid,Indonesia\nfr,France\n',
    ]) {
      await expect(read(table, { keyColumn: 'id' })).rejects.toThrow('has no "id"')
    }
    const pages = `Page 1\n${TABLE}Page 2\n${TABLE}`
    await expect(read(pages, { keyColumn: 'id' })).rejects.toThrow('both line 2 and line 6')
  })

  test('columns: key and value are found by name, and others must be given', async () => {
    expect(await read('key,value\na,1\n')).toEqual([['a', '1']])
    expect(await read('value\tkey\n01\ta\n')).toEqual([['a', '01']])
    const named = { keyColumn: 'id', valueColumn: 'price' }
    expect(await read(TABLE, named)).toEqual([
      ['7', '1.50'],
      ['8', '2,75'],
    ])
    expect(await read('key,value\na,"{""b"":[1]}"\n', { parseValue: JSON.parse })).toEqual([
      ['a', { b: [1] }],
    ])
  })

  test('irregular tables: quotes within values, missing last cells, empty columns', async () => {
    const warnings = new InputWarnings()
    const file = 'id,size,note,\n1,5" nail,"the "best" one"\n2,"""big""",\n\n3\n4,"6 ""x"" 7",a\n'
    expect(await read(file, { keyColumn: 'id', warnings })).toEqual([
      ['1', { size: '5" nail', note: 'the "best" one' }],
      ['2', { size: '"big"', note: '' }],
      ['3', { size: '', note: '' }],
      ['4', { size: '6 "x" 7', note: 'a' }],
    ])
    expect(warnings.remarks()).toEqual([
      '1 row has fewer cells than there are columns, the first in line 5. The missing cells were read as empty.',
    ])
    expect(await read('key,,,a\nk,,,1\n')).toEqual([['k', { a: '1' }]])
    expect(await read(',key,a\n0,k,1\n')).toEqual([['k', { '': '0', a: '1' }]])
  })

  test('--columns: names the columns of a table without a header, and skips an equal header', async () => {
    for (const begin of ['', 'Key, A\n']) {
      const file = `${begin}k,1\nl,2\n`
      expect(await read(file, { columns: ['key', 'a'] })).toEqual([
        ['k', { a: '1' }],
        ['l', { a: '2' }],
      ])
    }
  })

  test('a key with spaces around it is reported, and --trim removes them', async () => {
    const warnings = new InputWarnings()
    const file = 'key,a,b\n7 , x,"y, z" \n8,1,2\n'
    expect((await read(file, { warnings }))[0]).toEqual(['7 ', { a: ' x', b: 'y, z' }])
    expect(warnings.remarks()[0]).toMatch(
      /^1 key begins or ends with a space, the first in line 2, "7 "\. /,
    )
    const trim = { trim: true, warnings: new InputWarnings() }
    expect(await read(file.replace('"y', ' "y'), trim)).toEqual([
      ['7', { a: 'x', b: 'y, z' }],
      ['8', { a: '1', b: '2' }],
    ])
    expect(trim.warnings.remarks()).toEqual([])
    expect(await read('[{"key":" 7","a":" x"}]', trim)).toEqual([['7', { a: 'x' }]])
  })

  test.each<[string, string | Buffer, RegExp]>([
    [
      'no such column',
      'Customers\nname,value\na,1\n',
      /line 2 has 2 values for 1 columns.*no column/,
    ],
    ['a name is missing', 'id,name\n7,Ada\n', /line 2 has no "key"; it has "id", "name"/],
    ['a quote is open', 'key,value\n"a\r\nb",1\r\nc,"1\r\nd,2\r\n', /line 4: the row has no end/],
    [
      'quotes that hide where a value ends',
      'key,a,b,c\nk,"5" nail, 7" pipe",1\n',
      /line 2 has quotes inside a quoted value/,
    ],
    ['a space before a quote', 'key,value\na, "1,2"\n', /line 2 has 3 values|line 2 has quotes/],
    ['a value without a column', 'key,,,a\nk,,x,1\n', /line 2: "x" is in column 3, which has no/],
    ['a key is empty', 'key,value\na,1\n,2\n', /line 3: the key, "key", is empty/],
    ['two columns of one name', 'key,a,a\n1,2,3\n', /line 1 has two columns named "a"/],
    [
      'Windows-1252 unnamed',
      Buffer.from('key,value\na,J\xfcrgen\n', 'latin1'),
      /is not UTF-8 text/,
    ],
    ['UTF-16 without a mark', Buffer.from('key,value\na,1\n', 'utf16le'), /UTF-16 without a/],
    ['nothing', '\n', /the file is empty/],
  ])('refused, with its cause: %s', async (_, file, message) => {
    await expect(read(file)).rejects.toThrow(message)
  })
})

test('transfer: Shift_JIS is named: its characters of two bytes are read', async () => {
  const file = Buffer.from('key,value\na,\x82\xa0\n', 'latin1')
  expect(await read(file, { encoding: 'shift_jis' })).toEqual(await read('key,value\na,あ\n'))
})

describe('transfer: JSON', () => {
  const objects = '{"id":7,"name":"Ada"}, {"id":8,"name":"J\\u00fcrgen"}'
  const rows = [
    ['7', { name: 'Ada' }],
    ['8', { name: 'Jürgen' }],
  ]

  test.each([
    ['an array', `[${objects}]`],
    ['an array, over many lines', `[\r\n${objects.replaceAll(',', ',\r\n')}\r\n]\r\n`],
    ['JSON lines', objects.replace(', ', '\n')],
    ['with a byte-order mark', `\ufeff [${objects}]`],
  ])('objects: %s', async (_, file) => {
    for (const size of [1, 5, 65_536]) {
      expect(await read(file, { keyColumn: 'id' }, size)).toEqual(rows)
    }
  })

  // Its fields became keys of their own.
  test.each([
    ['{"id":7,"name":"Ada"}', 'id', [['7', { name: 'Ada' }]]],
    ['{\r\n"id":7,\r\n"name":"Ada"}\r\n', 'id', [['7', { name: 'Ada' }]]],
    ['{"key":"a","value":1}\n', undefined, [['a', 1]]],
  ])('one object alone: %j', async (file, keyColumn, entries) => {
    expect(await read(file, { keyColumn })).toEqual(entries)
  })

  // They became keys named "key" and "value".
  test('objects: are read with a very long first line, or spread over many lines', async () => {
    const long = 'x'.repeat(70_000)
    const rows = [
      { key: 'a', value: long },
      { key: 'b', value: 2 },
    ]
    const entries = rows.map(({ key, value }) => [key, value])
    expect(await read(rows.map((row) => JSON.stringify(row)).join('\n'))).toEqual(entries)
    expect(await read(rows.map((row) => JSON.stringify(row, null, 2)).join('\n'))).toEqual(entries)
    expect(await read(JSON.stringify(rows[0], null, 2), {}, 1)).toEqual(entries.slice(0, 1))
    const objects = '{"id":1,"a":[{"key":"no"}]}\n{"id":2}'
    await expect(read(objects)).rejects.toThrow(/element 1 has no "key"; it has "id", "a"/)
  })

  test('lines of GET /v1/keys and of cassio scan --json: keep their meaning', async () => {
    const stamp = '1798000000000-0-1d7e98744203479c'
    const lines = [
      `{"key":"a","value":"x","stamp":"${stamp}"}`,
      `{"key":{"$bytes":"yA=="},"value":{"$untyped":"42"},"expiresAtMs":1797615165808,"stamp":"${stamp}"}`,
      '{"key":"c","value":{"$ref":"#/a"}}',
    ]
    expect(await read(lines.join('\n'))).toEqual([
      ['a', 'x'],
      [String(Buffer.from([200])), new StoredValue('untyped', Buffer.from('42'))],
      ['c', expect.anything()],
    ])
    await expect(read(`{"key":"a","stamp":"${stamp}"}`)).rejects.toThrow('a key without its value')
  })

  test('a line with only the size of a collection: is refused', async () => {
    const line = '{"key":"a","collection":{"type":"list","count":9,"bytes":5000000}}\n'
    await expect(read(line.repeat(2))).rejects.toThrow('only the size of a large collection')
  })

  test('comments: are ignored', async () => {
    const file =
      '# ours\n/* all * of ** them */\n{ // "a"\n"a": "http://x/#y\\"//", "b": 2 /**/ }//'
    for (const size of [1, 2, 7, 65_536]) {
      expect(await read(file, {}, size)).toEqual([
        ['a', 'http://x/#y"//'],
        ['b', 2],
      ])
    }
    await expect(read('// ours\n{"a": 1/2}')).rejects.toThrow(/after element/)
  })

  test('an object: its names are keys, its values keep their types', async () => {
    const file =
      '{"a":"1","b":2,"c":{"d":[null]},"e":9007199254740993,"f":1e300,"g":1.1805916207174113e+21}'
    const values = ['1', 2, { d: [null] }, 9007199254740993n, 1e300, 2 ** 70]
    for (const size of [1, 3, 65_536]) {
      expect(await read(file, {}, size)).toEqual(
        ['a', 'b', 'c', 'e', 'f', 'g'].map((k, i) => [k, values[i]]),
      )
    }
    expect(await read('{"a":{"x":1,"y":2}}', { valueColumn: 'y' })).toEqual([['a', 2]])
  })

  test.each([
    ['[{"key":"a","value":1}, 5]', /element 2 is not an object: 5/],
    ['[{"key":"a","value":1}, {"key":', /after element 1: /],
    ['[{"key":"a","value":1}, {"key" 3}]', /after element 1: /],
    ['[{"key":null,"value":1}]', /element 1: the key, "key", is null/],
    [
      '{"a":1234567890123456789.5}',
      /^element 1: the number 1234567890123456789.5 would lose digits$/,
    ],
    [
      '[{"key":"a","value":1}, {"key":"b","value":1e400}]',
      /^element 2: the number 1e400 is too large$/,
    ],
  ])('%s is refused', async (file, message) => {
    await expect(read(file)).rejects.toThrow(message)
  })
})

describe('transfer: exports', () => {
  const header = JSON.stringify({
    format: 'cassiopeia-export',
    version: 1,
    exportedAt: '2026-01-01T00:00:00.000Z',
    clusterId: 'c',
    stamps: false,
  })

  function exported(entries: readonly (readonly [string, string])[]): string {
    const lines = entries.map(([key, value]) =>
      formatEntry({ key: Buffer.from(key), value: stored(value) }, false),
    )
    const text = [`${header}\n`, ...lines].join('')
    const sum = new LineSum()
    sum.add(Buffer.from(text), entries.length)
    return `${text}${JSON.stringify(sum.end())}\n`
  }

  const seed = chooseSeed()
  const random = new KeyedRandom(seed, 'exports')
  const entries = Array.from(
    { length: 30 },
    (_, i) => [`${i}${randomText(random)}`, randomText(random)] as const,
  )
  const file = exported(entries)

  test(`saved anew by an editor it is the same: CASSIO_TEST_SEED=${seed}`, async () => {
    const windows = `\ufeff${file.replaceAll('\n', '\r\n')}`
    for (const each of [file, windows, Buffer.from(windows, 'utf16le'), file.trimEnd()]) {
      for (const size of [1, 100, 65_536]) expect(await read(each, {}, size)).toEqual(entries)
    }
  })

  test(`cut off anywhere: never taken as whole: CASSIO_TEST_SEED=${seed}`, async () => {
    const bytes = Buffer.from(file)
    for (let end = header.length + 1; end < bytes.length - 1; end += 1 + random.below(9)) {
      const cut = bytes.subarray(0, end)
      await expect(read(cut)).rejects.toThrow(/cut off|not UTF-8/)
    }
    const half = await read(bytes.subarray(0, bytes.indexOf('{"key":"20')), { unchecked: true })
    expect(half).toEqual(entries.slice(0, 20))
  })

  test('changed: the checksum fails, and a broken line is named', async () => {
    const changed = exported([['a', '1']]).replace('"1"', '"2"')
    await expect(read(changed)).rejects.toThrow(/changed or damaged: .* says 1 keys/)
    expect(await read(changed, { unchecked: true })).toEqual([['a', '2']])
    const broken = exported([['a', '1']]).replace('"value"', '"values"')
    await expect(read(broken)).rejects.toThrow('line 2: unknown field "values"')
    await expect(read(`${file}${file}`)).rejects.toThrow(
      /line 32 should be the last|follows the last/,
    )
    const later = file.replace('"version":1', '"version":2')
    await expect(read(later)).rejects.toThrow('export of version 2')
  })

  test('values that are not text keep their kinds', async () => {
    const untyped = '{"key":"a","value":{"$untyped":"1"}}'
    const text = `${header}\n${untyped}\n`
    const sum = new LineSum()
    sum.add(Buffer.from(text), 1)
    expect(await read(`${text}${JSON.stringify(sum.end())}\n`)).toEqual([
      ['a', new StoredValue('untyped', Buffer.from('1'))],
    ])
  })
})

test('transfer: JSON has U+FEFF in its strings: it is kept, as it is no byte-order mark', async () => {
  const file = '\ufeff{"id":"\ufeffa","v":"x\ufeffy"}\n{"id":"a","v":"\\ufeff"}\n'
  for (const size of [1, 65_536]) {
    expect(await read(file, { keyColumn: 'id' }, size)).toEqual([
      ['\ufeffa', { v: 'x\ufeffy' }],
      ['a', { v: '\ufeff' }],
    ])
  }
})
