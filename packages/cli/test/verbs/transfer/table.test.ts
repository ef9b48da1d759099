import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { gunzipSync } from 'node:zlib'
import { type CassioClient, StoredValue } from '@cassiopeia/client'
import { KeyedRandom } from '@cassiopeia/env'
import { parse } from 'csv-parse/sync'
import { chooseSeed } from '../../../../../test/seed'
import type { ExportTarget } from '../../../../transfer/src/export/export-file'
import { writeTable } from '../../../../transfer/src/export/write-table'
import type { TransferRecord } from '../../../../transfer/src/formats/lines'
import { isSameValue, stored, toNotation } from '../../../../transfer/src/formats/notation'
import { defaultReadOptions, readRecords } from '../../../../transfer/src/formats/read-records'
import { randomText, randomValue } from '../../../../transfer/test/random-values'
import { MemoryClient, NO_CUT } from './memory-client'
import { runLine } from './run-line'

const EXPIRY_MS = 4_102_444_799_123

async function tableOf(
  entries: readonly { key: string; value: StoredValue; expiresAtMs?: number | undefined }[],
  separator: string,
) {
  const noted = entries.map((entry) => ({ ...entry, value: toNotation(entry.value) }))
  const blocks: Buffer[] = []
  const target: ExportTarget = {
    write: async (block) => void blocks.push(block),
    finish: async () => {},
    suspend: async () => {},
  }
  const read = async function* () {
    yield noted
  }
  const { signal } = new AbortController()
  await writeTable(read, target, { separator, signal, onProgress: () => {} })
  return Buffer.concat(blocks).toString()
}

async function readTable(table: string): Promise<TransferRecord[]> {
  const chunks = async function* () {
    yield Buffer.from(table)
  }
  const records: TransferRecord[] = []
  for await (const batch of readRecords(chunks(), defaultReadOptions())) records.push(...batch)
  return records
}

describe('transfer: tables for spreadsheets', () => {
  let directory: string
  let client: MemoryClient
  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), 'cassio-table-'))
    client = new MemoryClient()
  })
  afterEach(() => rmSync(directory, { recursive: true }))

  const text = (name: string) => readFileSync(join(directory, name), 'utf8')

  /** A line of the shell, in which @ stands for the directory. */
  async function run(line: string, target = client, signal?: AbortSignal) {
    const words = line.replaceAll('@', `${directory}/`)
    const { finding, out, notes } = await runLine(target as unknown as CassioClient, words, {
      signal,
    })
    return { finding, out: out.toString(), notes }
  }

  test('a table that was imported comes back as it was', async () => {
    const table = 'key,name,price,note\r\n7,Ada,1.50,"a ""b"", c"\r\n8,Jürgen,007,\r\n'
    writeFileSync(join(directory, 'a.csv'), table)
    await run('import @a.csv')
    await run('export @b.csv --format csv')
    expect(text('b.csv')).toBe(`\ufeff${table}`)
    expect(readdirSync(directory)).toEqual(['a.csv', 'b.csv'])
    await run('export @c.csv.gz --format csv --separator semicolon')
    const packed = gunzipSync(readFileSync(join(directory, 'c.csv.gz'))).toString()
    expect(packed).toBe(
      `\ufeff${table.replace('"a ""b"", c"', '"a ""b""\0 c"').replaceAll(',', ';').replace('\0', ',')}`,
    )
  })

  test('text that looks like a formula stays text, and other values keep their types', async () => {
    await client.set('a', { name: '=1+1', age: 36, city: '' }, {})
    await client.set('b', { name: "'", tags: ['x'] }, { expiresAtMs: EXPIRY_MS })
    await client.set('-c', new StoredValue('untyped', Buffer.from('+42')), {})
    const { notes } = await run('export @t.csv --format csv')
    expect(text('t.csv').slice(1).split('\r\n')).toEqual([
      'key,name,age,city,tags,$value,$types,$expires',
      "'-c,,,,,'+42,$untyped,",
      "a,'=1+1,36,',,,age,",
      `b,'',,,"[""x""]",,tags,2099-12-31T23:59:59.123Z`,
      '',
    ])
    expect(notes).toEqual([
      NO_CUT,
      expect.stringMatching(/^4 texts begin with an added apostrophe/),
    ])
    const same = await run('import @t.csv --verify --extra')
    expect(same).toMatchObject({ finding: 'found', out: 'compared 3 keys: all equal\n' })
  })

  test('dates are written as people read them, and come back as dates', async () => {
    await client.set('a', { at: new Date('2026-12-23T18:00:00.629Z'), name: 'Ada' }, {})
    await client.set('b', { at: new Date('+012026-01-01T00:00:00.000Z'), name: '2026-12-23' }, {})
    await run('export @t.csv --format csv')
    expect(text('t.csv').slice(1).split('\r\n')).toEqual([
      'key,at,name,$types',
      'a,2026-12-23T18:00:00.629Z,Ada,at',
      `b,"{""$date"":""+012026-01-01T00:00:00.000Z""}",2026-12-23,at`,
      '',
    ])
    const same = await run('import @t.csv --verify --extra')
    expect(same.finding).toBe('found')
  })

  test("objects with a notation's name and further fields: keep all fields", async () => {
    await client.set('a', { $untyped: 'x', b: 1 }, {})
    await client.set('b', { at: { $date: '2026-12-23', b: 1 } }, {})
    await run('export @t.csv --format csv')
    const same = await run('import @t.csv --verify --extra')
    expect(same).toMatchObject({ finding: 'found', out: 'compared 2 keys: all equal\n' })
  })

  test('a date that was added in the spreadsheet may lack the time; a wrong one is named', async () => {
    writeFileSync(join(directory, 't.csv'), 'key,at,$types\r\na,2026-12-24,at\r\n')
    await run('import @t.csv')
    const copy = new MemoryClient()
    await copy.set('a', { at: new Date('2026-12-24T00:00:00.000Z') }, {})
    expect(client.values()).toEqual(copy.values())
    writeFileSync(join(directory, 't.csv'), 'key,at,$types\r\na,2026-13-24,at\r\n')
    await expect(run('import @t.csv')).rejects.toThrow(/^line 2: .*2026-13-24/)
  })

  test('other separators: numbers have the decimal comma that goes with semicolons', async () => {
    await client.set('a:b', { price: 1.5, n: -2 }, {})
    for (const [separator, row] of [
      ['semicolon', 'a:b;"1,5";-2;price, n'],
      [':', '"a:b":1.5:-2:"price, n"'],
    ]) {
      await run(`export @t.csv --format csv --separator ${separator}`)
      expect(text('t.csv').split('\r\n')[1]).toBe(row!.replace(';price, n', ';"price, n"'))
      const same = await run(`import @t.csv --verify --separator ${separator}`)
      expect(same.finding).toBe('found')
    }
  })

  test('a row that was added in the spreadsheet needs no types; a wrong cell is named', async () => {
    const head = 'key;name;age;$value;$types\r\n'
    writeFileSync(join(directory, 't.csv'), `${head}a;'=1;TRUE;;age\r\nb;Bo;3;;\r\n`)
    await run('import @t.csv')
    const copy = new MemoryClient()
    await copy.set('a', { name: '=1', age: true }, {})
    await copy.set('b', { name: 'Bo', age: '3' }, {})
    expect(client.values()).toEqual(copy.values())
    writeFileSync(join(directory, 't.csv'), `${head}a;x;old;;age\r\n`)
    await expect(run('import @t.csv')).rejects.toThrow(
      'line 2: "old" in the column "age" should be JSON according to $types, but is not',
    )
  })

  const seed = chooseSeed()

  test(`all values come back whole, and none is a formula: CASSIO_TEST_SEED=${seed}`, async () => {
    const random = new KeyedRandom(seed, 'tables')
    const begins = ['', '=', '+', '-', '@', '\t', ' =', "'", "'=", '＝', '"', ' ', '$', '\r']
    const someText = () => begins[random.below(begins.length)]! + randomText(random, 4)
    const flat = () => {
      const names = ['name', 'Value', 'value', 'age', 'e mail', '=x', '1']
      const fields = Array.from({ length: 1 + random.below(3) }, () => [
        names[random.below(random.below(2) === 0 ? 2 : names.length)]!,
        random.below(3) === 0 ? randomValue(random, 1) : someText(),
      ])
      return Object.fromEntries(fields) as unknown
    }
    const makes = [someText, flat, flat, () => randomValue(random)]
    for (let round = 0; round < 100; round += 1) {
      const kinds = 1 + random.below(makes.length)
      const entries = Array.from({ length: 1 + random.below(6) }, (_, i) => ({
        key: `${someText()}${i}`,
        value: stored(makes[random.below(kinds)]!()),
        expiresAtMs: random.below(8) === 0 ? EXPIRY_MS + i : undefined,
      }))
      const separator = [',', ';', '\t', '|'][random.below(4)]!
      const table = await tableOf(entries, separator)
      const found = await readTable(table)
      for (const [i, { key, value, expiresAtMs }] of entries.entries()) {
        const same = found[i]!
        const isSame = same.key === key && isSameValue(stored(same.value), value)
        if (!isSame || same.expiresAtMs !== expiresAtMs) {
          throw new Error(`${JSON.stringify(key)} is different in:\n${table}`)
        }
      }
      const cells = (parse(table, { bom: true, delimiter: separator }) as string[][]).flat()
      const isNumber = (cell: string) => /^-?\d[\d.,e+-]*$/.test(cell)
      expect(cells.filter((cell) => /^\s*[=+\-@＝]/.test(cell) && !isNumber(cell))).toEqual([])
    }
  })

  test('an interrupted export: continues with --resume', async () => {
    for (let i = 0; i < 300; i += 1) await client.set(`k${i}`, `v${i}`, {})
    const stop = new AbortController()
    const scan = client.scan.bind(client)
    let count = 0
    client.scan = async function* (options) {
      for await (const entry of scan(options)) {
        count += 1
        if (count === 200) stop.abort()
        yield entry
      }
    }
    await expect(run('export @t.csv --format csv', client, stop.signal)).rejects.toThrow(
      '200 keys were exported; to continue, repeat the command with --resume',
    )
    expect((await run('export @t.csv --format csv --resume')).out).toMatch(/^exported 300 keys/)
    expect(count).toBe(300)
    expect(readdirSync(directory)).toEqual(['t.csv'])
    expect((await run('import @t.csv --verify --extra')).finding).toBe('found')
  })

  test('to standard output: works; a .csv name without --format csv: gets a hint', async () => {
    await client.set('a', '1', {})
    expect((await run('export --format csv')).out).toBe('\ufeffkey,value\r\na,1\r\n')
    const { notes } = await run('export @a.csv')
    expect(notes).toEqual([
      NO_CUT,
      expect.stringMatching(/contains lines of JSON.*To write a table, use --format csv/),
    ])
    expect(text('a.csv')).toContain('{"key":"a","value":"1"}\n')
    await expect(run('export @a.xlsx --format csv')).rejects.toThrow('cannot write the workbook')
    await expect(run('export @a --separator tab')).rejects.toThrow('needs --format csv')
  })
})
