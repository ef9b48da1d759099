import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { PassThrough } from 'node:stream'
import { gzipSync } from 'node:zlib'
import { type LoopbackCluster, startCluster } from '@cassiopeia/server'
import { ExportFile } from '@cassiopeia/transfer'
import { main } from '../../src/main'
import { makeIo } from '../../src/process/io'

const COLUMNS = '(k text, c int, s int STATIC, t text, l list<double>, PRIMARY KEY (k, c))'

let cluster: LoopbackCluster
let folder: string
let tables = 0

/** Returns all that the command prints. */
async function run(args: string[], text = ''): Promise<string> {
  let printed = ''
  const output = new PassThrough().on('data', (chunk) => {
    printed += chunk
  })
  const environment = { HOME: folder }
  await main(
    [...args, '--contact', cluster.contactPoints[0]!],
    makeIo({ input: new PassThrough().end(text), output, errors: output, environment }),
  )
  return printed
}

const cql = (text: string) => run(['cql', '--json'], text)
const load = (table: string, text: string, ...flags: string[]) =>
  run(['import', '-', '--table', table, ...flags], text)
const csvOf = (length: number) =>
  `k,c,l\n${Array.from({ length }, (_, n) => `p${n % 7},${n},[${n}]\n`).join('')}`

async function newTable(columns = COLUMNS): Promise<string> {
  expect(await cql(`CREATE TABLE ks.t${++tables} ${columns}`)).toBe('')
  return `ks.t${tables}`
}

beforeAll(async () => {
  cluster = await startCluster({ nodes: 1, node: { partitionBits: 10, sync: 'none' } })
  folder = mkdtempSync(join(tmpdir(), 'cassio-table-files-'))
  await cql(
    "CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}",
  )
})
afterEach(() => jest.restoreAllMocks())
afterAll(async () => {
  await cluster.close()
  rmSync(folder, { recursive: true })
})

test.each(['a.csv', 'a.jsonl.gz'])(
  'table files: export to %s and import: the same rows',
  async (name) => {
    const [from, to, path] = [await newTable(), await newTable(), join(folder, name)]
    const copy = async () =>
      (await run(['export', path, '--table', from])) + (await run(['import', path, '--table', to]))
    expect(await copy()).toMatch(/^exported 0 rows.*\nimported 0 rows/)
    await cql(`INSERT INTO ${from} (k, s) VALUES ('only static', 1);
    INSERT INTO ${from} (k, c, t, l) VALUES ('=a', 1, '', [NaN, -0.0]);
    INSERT INTO ${from} (k, c) VALUES ('=a', 2);
    INSERT INTO ${to} (k, c, t) VALUES ('=a', 2, 'replaced by null')`)
    expect(await copy()).toMatch(/^exported 3 rows.*\nimported 3 rows/)
    const shown = (table: string) => run(['cql', `SELECT * FROM ${table}`])
    expect(await shown(to)).toBe(await shown(from))
  },
)

test('table files: two lines with one key: the last wins, and a later write beats it', async () => {
  const table = await newTable()
  const printed = await load(table, 'k,c,t,l\na,1,z,[9]\na,1,y,[1]', '--ttl', '1h')
  expect(printed).toMatch(/1 row had the primary key of an earlier row.*line 3/)
  expect(await cql(`SELECT t, l, ttl(t) AS s FROM ${table}`)).toMatch(/"y","l":\[1.0\],"s":3\d{3}/)
  expect(await cql(`DELETE FROM ${table} WHERE k = 'a'; SELECT * FROM ${table}`)).toBe('')
})

test('table files: a faulty line is corrected: the import resumes, unless earlier ones changed', async () => {
  const [table, path] = [await newTable(), join(folder, 'faulty.csv')]
  const attempt = (text: string, ...flags: string[]) => {
    writeFileSync(path, text)
    return run(['import', path, '--table', table, ...flags])
  }
  expect(await attempt(`${csvOf(600)}a,,[1]`)).toMatch(
    /line 602: c is a part .*512 rows.*--resume/s,
  )
  for (const changed of [csvOf(601).replace('[3]', '[4]'), csvOf(9)]) {
    expect(await attempt(changed, '--resume')).toContain('have changed')
  }
  const totals = JSON.parse(await attempt(csvOf(601), '--resume', '--dates', 'dmy', '--json'))
  expect(totals).toMatchObject({ imported: 89, skipped: 512 })
  expect(await cql(`SELECT count(l) AS n FROM ${table}`)).toContain('{"n":601}\n')
})

test('table files: an export fails partway: --resume completes the same file', async () => {
  const [table, path] = [await newTable(), join(folder, 'resumed.csv')]
  await load(table, csvOf(150))
  jest.spyOn(ExportFile.prototype, 'finish').mockRejectedValueOnce(new Error('no space'))
  const args = ['export', path, '--table', table, '--json', '--resume']
  expect(await run(args)).toContain('no space')
  expect(await run([...args, '--separator', ';'])).toContain('other options')
  expect(JSON.parse(await run(args))).toMatchObject({ exported: 150, skipped: 96 })
  expect(readFileSync(path, 'utf8')).toBe(
    await run(['export', '--table', table, '--format', 'csv']),
  )
})

test('table files: a directory of DSBulk: all files are read, and an error names its file', async () => {
  const [table, path] = [await newTable(), join(folder, 'unloaded')]
  mkdirSync(path)
  writeFileSync(join(path, 'output-000001.csv'), 'k,c,t\na,1,"\\""\n')
  writeFileSync(join(path, 'output-000002.csv.gz'), gzipSync('k,c,s,l\nb,,1,[]\n'))
  const args = ['import', path, '--table', table]
  expect(await run([...args, '--dry-run'])).toMatch(/^read 2 rows/)
  expect(await cql(`SELECT * FROM ${table}`)).toBe('')
  expect(await run(args)).toMatch(/^imported 2 rows/)
  writeFileSync(join(path, 'output-000003.csv'), 'k,c\nc\n')
  expect(await run(args)).toContain('output-000003.csv: line 2: ')
})

test('table files: a row above the size of a write is split; a refused row has its line', async () => {
  const table = await newTable('(k int, c text, a text, b text, PRIMARY KEY (k, c))')
  const large = 'x'.repeat(2_200_000)
  expect(await load(table, JSON.stringify({ k: 1, c: '', a: large, b: large }))).toMatch(
    /^imported/,
  )
  expect(await cql(`SELECT count(a) + count(b) AS n FROM ${table}`)).toContain('{"n":2}\n')
  expect(await load(table, `k,c\n2,a\n2,${large.slice(0, 40_000)}`)).toContain('line 3: ')
})

test('table files: counters and views: they are exported, but not imported', async () => {
  const [counts, table] = [
    await newTable('(k int PRIMARY KEY, n counter)'),
    await newTable('(k int PRIMARY KEY, n int)'),
  ]
  await cql(`UPDATE ${counts} SET n = n + 5 WHERE k = 1; CREATE MATERIALIZED VIEW ks.v AS
    SELECT * FROM ${table} WHERE k IS NOT NULL AND n IS NOT NULL PRIMARY KEY (n, k)`)
  const lines = await run(['export', '--table', counts])
  expect(await load(counts, lines)).toContain('has counters')
  expect(await load('ks.v', lines)).toMatch(/materialized view/i)
  expect(await load(table, lines, '--verify')).toContain('--verify is not for')
  await load(table, lines)
  expect(await run(['export', '--keyspace', 'ks', '--table', 'V'])).toBe('{"n":5,"k":1}\n')
})
