import { execFileSync } from 'node:child_process'
import {
  lstatSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  symlinkSync,
  truncateSync,
  writeFileSync,
} from 'node:fs'
import { readFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { gunzipSync } from 'node:zlib'
import { CassioClient, StoredValue } from '@cassiopeia/client'
import { CassioError } from '@cassiopeia/protocol'
import { CheckpointFile } from '../../../../transfer/src/import/checkpoint'
import { plainStyle } from '../../../src/output/style'
import { parseArguments } from '../../../src/shell/arguments'
import { splitWords } from '../../../src/shell/parse'
import { findVerb } from '../../../src/verbs'
import type { VerbClient } from '../../../src/verbs/client'
import { runVerb } from '../../../src/verbs/run'
import { MemoryClient, NO_CUT } from './memory-client'
import { runLine } from './run-line'

const DAY_MS = 86_400_000

describe('transfer: export, import and verify', () => {
  let directory: string
  let client: MemoryClient
  beforeEach(() => {
    directory = mkdtempSync(join(tmpdir(), 'cassio-transfer-'))
    client = new MemoryClient()
  })
  afterEach(() => rmSync(directory, { recursive: true }))

  const path = (name: string) => join(directory, name)
  const text = (name: string) => readFileSync(path(name), 'utf8')

  /** A line of the shell, in which @ stands for the directory. */
  async function run(line: string, target = client, signal = new AbortController().signal) {
    const [first, ...words] = splitWords(line.replaceAll('@', `${directory}/`))
    const input = parseArguments(findVerb(String(first!.value))!, words)
    let out = ''
    const said: string[] = []
    const host = {
      client: target as unknown as VerbClient,
      connected: Promise.resolve(),
      style: plainStyle,
      progress: { show: () => {}, clear: () => {} },
      note: (each: string) => said.push(each),
      write: async (bytes: string | Buffer) => {
        out += bytes.toString()
      },
      readFile: () => Promise.reject(new Error('not used')),
    }
    const finding = await runVerb(input, host, signal)
    return { finding, out, said }
  }

  async function fill(count: number): Promise<void> {
    for (let i = 0; i < count; i += 1) await client.set(`k${1_000 + i}`, { i }, {})
  }

  test('a copy has every value, kind, expiry and stamp', async () => {
    const expiresAtMs = Date.now() + DAY_MS
    await client.set('text', 'jiang', {})
    await client.set('session', Buffer.from([0, 255]), { expiresAtMs })
    await client.set('redis', new StoredValue('untyped', Buffer.from('42')), {})
    await client.set(Buffer.from([200]), { a: 1n }, {})
    expect((await run('export @a.jsonl.gz --stamps')).out).toMatch(/^exported 4 keys/)
    expect(readdirSync(directory)).toEqual(['a.jsonl.gz'])
    expect(gunzipSync(readFileSync(path('a.jsonl.gz'))).toString()).toContain('{"$untyped":"42"}')
    const copy = new MemoryClient()
    expect((await run('import @a.jsonl.gz --stamps', copy)).out).toMatch(/^imported 4 keys/)
    expect(copy.cells()).toEqual(client.cells())
    const same = await run('import @a.jsonl.gz --stamps --verify --extra', copy)
    expect(same).toMatchObject({ finding: 'found', out: 'compared 4 keys: all equal\n' })
    expect(readdirSync(directory)).toEqual(['a.jsonl.gz'])
  })

  test('without a file: the lines go to standard output, totals only when asked for', async () => {
    await client.set('user:1', 'Ada', {})
    await client.set('other', 'x', {})
    const { out, said } = await run('export --prefix user:')
    expect(out.split('\n').slice(1, 2)).toEqual(['{"key":"user:1","value":"Ada"}'])
    expect(said).toEqual([NO_CUT])
    const json = await run('export --json')
    expect(JSON.parse(json.said[0]!)).toMatchObject({ exported: 2, file: null, snapshot: false })
  })

  test('a link stays a link, a pipe a pipe', async () => {
    await client.set('a', '1', {})
    writeFileSync(path('real'), '')
    symlinkSync(path('real'), path('link'))
    await run('export @link')
    expect(text('real')).toContain('{"key":"a","value":"1"}')
    expect(lstatSync(path('link')).isSymbolicLink()).toBe(true)
    execFileSync('mkfifo', [path('pipe')])
    const [piped] = await Promise.all([readFile(path('pipe'), 'utf8'), run('export @pipe')])
    expect(piped.split('\n').slice(1)).toEqual(
      text('real').split('\n').slice(1, 2).concat(expect.any(String), ''),
    )
    expect(lstatSync(path('pipe')).isFIFO()).toBe(true)
  })

  test('--verify: lists the differences, and exits with 1', async () => {
    await client.set('same', '1', {})
    await client.set('gone', '1', {})
    await client.set('value', '1', {})
    await client.set('type', '1', {})
    await client.set('expiry', '1', { expiresAtMs: Date.now() + DAY_MS })
    await run('export @a')
    client.kept.delete('gone')
    await client.set('value', '12', {})
    await client.set('type', new StoredValue('untyped', Buffer.from('1')), {})
    await client.set('expiry', '1', {})
    await client.set('new', '1', {})
    const { finding, out } = await run('import @a --verify --extra')
    expect(finding).toBe('missing')
    expect(out.split('\n').sort()).toEqual([
      '',
      'compared 5 keys: 5 differ',
      expect.stringMatching(/^expiry {3}"expiry" {2}file: 20.*Z; cluster: never$/),
      'extra    "new"',
      'missing  "gone"',
      'value    "type"  file: text, 1 bytes; cluster: untyped, 1 bytes',
      'value    "value"  file: text, 1 bytes; cluster: text, 2 bytes',
    ])
  })

  test('an interrupted export: --resume gives the same file', async () => {
    await fill(3_000)
    await run('export @whole')
    const stop = new AbortController()
    let count = 0
    const scan = client.scan.bind(client)
    client.scan = async function* (options) {
      for await (const entry of scan(options)) {
        count += 1
        if (count === 2_000) stop.abort()
        yield entry
      }
    }
    const broken = run('export @a', client, stop.signal)
    await expect(broken).rejects.toThrow(
      '2,000 keys were exported; to continue, repeat the command with --resume',
    )
    expect(readdirSync(directory).sort()).toEqual(['a.part', 'a.part.json', 'whole'])
    // What a crash leaves behind the last sound place is cut.
    writeFileSync(path('a.part'), '{"key":"torn', { flag: 'a' })
    await expect(run('export @a --resume --prefix k')).rejects.toThrow('with other options')
    expect((await run('export @a --resume')).out).toMatch(/^exported 3,000 keys/)
    const [own, whole] = [text('a'), text('whole')].map((each) => each.split('\n'))
    expect(own!.slice(1, -2)).toEqual(whole!.slice(1, -2))
    expect(readdirSync(directory).sort()).toEqual(['a', 'whole'])
    expect((await run('import @a --verify')).finding).toBe('found')
  })

  test('an interrupted import: --resume continues after the checkpoint', async () => {
    await fill(3_000)
    await run('export @a')
    const copy = new MemoryClient()
    copy.failures.length = 2_000
    copy.failures.fill(undefined as never)
    copy.failures.push(new CassioError('CASSIO_VALUE_TOO_LARGE', 'no'))
    await expect(run('import @a', copy)).rejects.toMatchObject({
      code: 'CASSIO_VALUE_TOO_LARGE',
      message: expect.stringMatching(/^line \d+: no; [\d,]+ keys were already imported$/),
    })
    expect(readdirSync(directory).sort()).toEqual(['a', 'a.import.json'])
    const written = copy.writes.length
    await expect(run('import @a --resume --prefix x', copy)).rejects.toThrow('other options')
    const { out } = await run('import @a --resume', copy)
    expect(out).toMatch(/already imported: [\d,]+ keys/)
    expect(copy.writes.length - written).toBeLessThan(1_600)
    expect(copy.kept.size).toBe(3_000)
    expect(readdirSync(directory)).toEqual(['a'])
  })

  test('a restarted import fails early: --resume skips nothing', async () => {
    await fill(3_000)
    await run('export @a')
    const copy = new MemoryClient()
    const refuse = () => new CassioError('CASSIO_VALUE_TOO_LARGE', 'no')
    copy.failures.push(...Array<never>(2_000).fill(undefined as never), refuse())
    await expect(run('import @a', copy)).rejects.toThrow('already imported')
    copy.kept.clear()
    copy.failures.splice(0, copy.failures.length, refuse())
    await expect(run('import @a', copy)).rejects.toThrow('no')
    await run('import @a --resume', copy)
    expect(copy.kept.size).toBe(3_000)
  })

  test('transient errors: are retried by export and import', async () => {
    await fill(50)
    const timeout = () => new CassioError('CASSIO_TIMEOUT', 'late', { applied: 'unknown' })
    client.failures.push(...Array.from({ length: 3 }, timeout))
    await run('export @a')
    const copy = new MemoryClient()
    copy.failures.push(...Array.from({ length: 20 }, timeout))
    await run('import @a', copy)
    expect(copy.kept.size).toBe(50)
  })

  test('rows with one key: the last one wins, however many are in flight', async () => {
    const rows = Array.from({ length: 2_000 }, (_, i) => `k${i % 3},${i}\n`)
    writeFileSync(path('t.csv'), `key,value\n${rows.join('')}`)
    await run('import @t.csv --prefix t: --ttl 60s')
    expect(client.values()).toEqual({
      't:k0': 'text:1998',
      't:k1': 'text:1999',
      't:k2': 'text:1997',
    })
    expect(client.writes[0]![1]).toEqual({ ttlMs: 60_000 })
    expect(client.most).toBeLessThanOrEqual(3)
    // Writes to one key wait for each other, so most of them are left out.
    expect(client.writes.length).toBeLessThanOrEqual(12)
    const same = await run('import @t.csv --prefix t: --ttl 60s --verify')
    expect(same.out).toBe('compared 3 keys: all equal\n')
  })

  test('rows with one key: they are counted once, reported, and equal to the cluster', async () => {
    writeFileSync(path('t.csv'), 'id,land\n7,DE\n8,DE\n7,FR\n')
    const { out, said } = await run('import @t.csv --key id')
    expect(out).toMatch(/^imported 2 keys /)
    expect(said[0]).toMatch(
      /^1 row of 3 had the same key as an earlier row .* first in line 4, "7"/,
    )
    const same = await run('import @t.csv --key id --verify')
    expect(same).toMatchObject({ finding: 'found', out: 'compared 2 keys: all equal\n' })
    client.kept.delete('7')
    const { out: missing } = await run('import @t.csv --key id --verify')
    expect(missing).toBe('missing  "7"\ncompared 2 keys: 1 differ\n')
  })

  test('an error in a table: reports the keys imported, and --resume works after a correction', async () => {
    const rows = Array.from({ length: 3_000 }, (_, i) => `k${i},${i}\n`)
    const table = (line: string) => `key,value\n${rows.join('')}${line}\nz,1\n`
    writeFileSync(path('t.csv'), table('y,1,2'))
    const failed = run('import @t.csv')
    await expect(failed).rejects.toMatchObject({
      message: expect.stringMatching(
        /^line 3002 has 3 values .*; 2,560 keys were already imported$/,
      ),
      advice: expect.stringMatching(/Then continue with --resume/),
      applied: 'unknown',
    })
    writeFileSync(path('t.csv'), table('y,12').replace('k5,5', 'k5,6'))
    const changed = run('import @t.csv --resume')
    await expect(changed).rejects.toThrow(/^the file was changed before line \d+, in the part/)
    writeFileSync(path('t.csv'), table('y,12'))
    const { out } = await run('import @t.csv --resume')
    expect(out).toMatch(/^imported 442 keys .*; already imported: 2,560 keys/)
    expect(client.kept.size).toBe(3_002)
    expect(readdirSync(directory)).toEqual(['t.csv'])
  })

  test('a read-only directory: the checkpoint is saved elsewhere, or not at all', async () => {
    // Root may write everywhere, but not to a file in the place of which there is a directory.
    const [blocked, free] = [path('blocked'), path('free')]
    mkdirSync(`${blocked}.new`)
    for (const [paths, canResume] of [
      [[blocked, free], true],
      [[blocked], false],
    ] as const) {
      const state = new CheckpointFile(paths, 'terms', '', () => 0)
      await state.save({ done: 64, crc: 7 })
      expect(state.canResume).toBe(canResume)
      const next = new CheckpointFile(paths, 'terms', '', () => 0)
      expect(await next.load()).toEqual(
        canResume ? expect.objectContaining({ done: 64, crc: 7 }) : undefined,
      )
      await next.remove()
    }
  })

  test('a checkpoint of an earlier version: is resumed', async () => {
    writeFileSync(path('t.csv'), 'key,value\na,1\nb,2\n')
    const { size, mtimeMs } = statSync(path('t.csv'))
    // The progress file of an earlier version.
    const how = [null, null, null, null, null, null]
    const terms = JSON.stringify([size, mtimeMs, JSON.stringify(['c', '', false, null, how])])
    writeFileSync(path('t.csv.import.json'), JSON.stringify({ version: 1, terms, done: 1 }))
    expect((await run('import @t.csv --resume')).out).toMatch(
      /^imported 1 key .*already imported: 1 key/,
    )
    expect(Object.keys(client.values())).toEqual(['b'])
  })

  test('--dry-run reads all of it and writes nothing; what has expired is left out', async () => {
    await client.set('old', '1', { expiresAtMs: 1 })
    await client.set('new', '1', {})
    await run('export @a')
    const copy = new MemoryClient()
    expect((await run('import @a --dry-run', copy)).out).toMatch(
      /^read 1 key .*expired and skipped: 1 key\n/,
    )
    expect(copy.writes).toEqual([])
  })

  test('--dry-run of a file that begins with a large collection needs no connection', async () => {
    const standardInput = readFileSync(
      join(__dirname, '../../../../../test/formats/export-2.jsonl'),
    )
    const unconnected = new CassioClient({ contactPoints: ['127.0.0.1:1'] })
    const { out } = await runLine(unconnected, 'import - --dry-run', { standardInput })
    expect(String(out)).toMatch(/^read 6 keys/)
  })

  test('a file that is cut off is refused before anything is written', async () => {
    await fill(100)
    await run('export @a')
    truncateSync(path('a'), 2_000)
    const copy = new MemoryClient()
    await expect(run('import @a', copy)).rejects.toThrow('a is cut off: its last line is missing')
    expect(copy.writes).toEqual([])
    await run('export @b.gz')
    truncateSync(path('b.gz'), 300)
    await expect(run('import @b.gz', copy)).rejects.toThrow('b.gz is damaged or cut off')
  })

  test.each([
    ['import @none', /no such file/],
    ['import @', /is a directory/],
    ['export @no/such/place', /no such file or directory/],
    ['export --resume', /needs a FILE/],
    ['import @x.xlsx', /workbook or an archive/],
    ['import @t.csv --verify --dry-run', /cannot be used together/],
    ['import @t.csv --separator ab', /one character, or one of comma/],
    ['import @t.csv --stamps --format export', /does not begin like an export/],
    ['import -', /standard input contains the commands/],
  ])('%s: is refused', async (line, message) => {
    writeFileSync(path('x.xlsx'), 'PK\u0003\u0004 and more')
    writeFileSync(path('t.csv'), 'key,value\na,1\n')
    await expect(run(line)).rejects.toThrow(message)
  })
})
