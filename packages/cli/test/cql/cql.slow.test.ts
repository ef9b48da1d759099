import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { PassThrough } from 'node:stream'
import { type LoopbackCluster, startCluster } from '@cassiopeia/server'
import { deepTest } from '../../../../test/tiers'
import { main } from '../../src/main'
import { makeIo } from '../../src/process/io'

const SECRET = 'a secret that is long enough for a cluster'

let cluster: LoopbackCluster
let folder: string

/** Runs the command with this standard input. With `isTTY`, all streams are a terminal. */
async function run(args: string[], { input = '', isTTY = false, environment = {} } = {}) {
  const [stdin, output, errors] = [0, 1, 2].map(() => Object.assign(new PassThrough(), { isTTY }))
  const texts = ['', '']
  for (const [at, stream] of [output!, errors!].entries()) {
    stream.on('data', (chunk) => {
      texts[at] += chunk
    })
  }
  stdin!.write(input)
  if (!isTTY) stdin!.end()
  const all = {
    CASSIO_SECRET: SECRET,
    HOME: folder,
    CASSIO_HISTORY: 'off',
    NO_COLOR: '1',
    ...environment,
  }
  const io = makeIo({ input: stdin!, output: output!, errors: errors!, environment: all })
  const code = await main([...args, '--contact', cluster.contactPoints[0]!], io)
  return { code, out: texts[0]!, err: texts[1]! }
}

function fileOf(name: string, content: string | Buffer): string {
  writeFileSync(join(folder, name), content)
  return join(folder, name)
}

beforeAll(async () => {
  cluster = await startCluster({
    nodes: 1,
    node: { partitionBits: 10, sync: 'none', secret: SECRET },
  })
  folder = mkdtempSync(join(tmpdir(), 'cassio-cql-'))
  const script = `\ufeff-- a shop; with a comment
    CREATE KEYSPACE shop WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1};
    USE shop;
    CONSISTENCY one
    CREATE TABLE items (k int, c int, name text, big bigint, tags set<text>, PRIMARY KEY (k, c));
    BEGIN BATCH
      INSERT INTO items (k, c, name, big) VALUES (1, 1, '=a;\u001b[2J', 9007199254740993);
      INSERT INTO items (k, c, big, tags) VALUES (1, 2, -5, {'ü'});
    APPLY BATCH`
  const path = fileOf('shop.cql', Buffer.from(script.replaceAll('\n', '\r\n'), 'utf16le'))
  expect(await run(['cql', '--file', path])).toEqual({ code: 0, out: '', err: '' })
})
afterAll(async () => {
  await cluster.close()
  rmSync(folder, { recursive: true })
})

test('cassio cql: a table, JSON and CSV, in pages', async () => {
  const input = 'PAGING 1\nSELECT name, big, tags FROM items'
  const outOf = async (...flags: string[]) =>
    (await run(['cql', '--keyspace', 'shop', ...flags], { input })).out
  expect(await outOf('--json')).toBe(
    '{"name":"=a;\\u001B[2J","big":9007199254740993,"tags":null}\n{"name":null,"big":-5,"tags":["ü"]}\n',
  )
  expect(await outOf('--csv')).toMatch(/^\ufeffname,big,tags\r\n.*'=a.*993,\r\n,-5,\{'ü'\}\r\n$/)
  const table = await outOf()
  expect(table).toContain("name  big  tags\nNULL   -5  {'ü'}\n")
  expect(table).not.toContain('\u001b')
  expect((await run(['cql', 'DESCRIBE shop.items'])).out).toMatch(/^CREATE TABLE shop.items \(\n/)
})

test('cassio cql: --keyspace default: selects that keyspace', async () => {
  const input = 'CREATE TABLE own (k int PRIMARY KEY); DROP TABLE "default".own;'
  expect(await run(['cql', '--keyspace', 'default'], { input })).toMatchObject({ code: 0 })
  // The parser of arguments reads the variables of the process.
  const variables = jest.replaceProperty(process, 'env', { CASSIO_KEYSPACE: 'default' })
  expect(await run(['cql'], { input }).finally(variables.restore)).toMatchObject({ code: 0 })
})

test('cassio cql: errors name the file and the line, and end the script', async () => {
  const inner = fileOf('inner.cql', 'USE shop;\n\nSELECT *\nFORM items;')
  const input = `\nSOURCE '${inner}'\nTRUNCATE shop.items;`
  expect(await run(['cql'], { input })).toEqual({
    code: 2,
    out: '',
    err: expect.stringContaining(`CASSIO_INVALID: standard input:2: ${inner}:4: `),
  })
  const insert = 'INSERT INTO shop.items (k, c) VALUES (1, 1) IF NOT EXISTS'
  expect((await run(['cql', insert])).code).toBe(1)
  expect((await run(['cql', '--file', join(folder, 'none')])).err).toContain('cannot be read')
  const loop = fileOf('loop.cql', `SOURCE '${join(folder, 'loop.cql')}';`)
  expect((await run(['cql', '--file', loop])).err).toContain('SOURCE is nested')
})

test('cassio cql: a prompt takes statements of several lines', async () => {
  const input = 'use shop\rSELECT big FROM items\rWHERE k = 1 AND c = 2;\rCONSISTENCY\rexit\r'
  const { code, out } = await run(['cql'], { input, isTTY: true })
  expect([code, out]).toEqual([0, expect.stringMatching(/big\n -5\nLOCAL_QUORUM\n/)])
})

test('cassio cql: a password: reaches neither the history nor an error', async () => {
  const environment = { CASSIO_HISTORY: join(folder, 'history') }
  const lines = ['CREATE', 'ROLE r WITH PASSWORD =', "'hunter'", ';', 'LIST ROLES;']
  // The arrow key skips the line with the password, and repeats the list.
  lines.push("ALTER USER r WITH PASSWORD 'hunter';", '\u001b[A', 'exit', '')
  await run(['cql'], { input: lines.join('\r'), isTTY: true, environment })
  const saved = readFileSync(join(folder, 'history_cql'), 'utf8')
  expect(saved).toBe('CREATE\nLIST ROLES;\nLIST ROLES;\nexit\n')

  const text = "ALTER ROLE r WITH PASSWORD 'hunter'"
  for (const line of [`cql "${text}"`, `cql "${text}`, `cql ${text}`, text]) {
    expect((await run(['shell'], { input: line })).err).toMatch(/^(?!.*hunter).*error/s)
  }
  await run(['shell'], { input: `cql "${text}"\rLOGIN r hunter\rexit\r`, isTTY: true, environment })
  expect(readFileSync(environment.CASSIO_HISTORY, 'utf8')).toBe('exit\n')
})

deepTest('cassio import: from CQL with TLS and a password, which no message shows', async () => {
  const ca = fileOf('ca.crt', await cluster.ca())
  const from = (password: string) => [
    ...['import', '--from', `cassandras://default:${password}@${cluster.contactPoints[0]}/shop`],
    ...['--source-ca', ca, '--into', 'copy'],
  ]
  const refused = await run(from('hush'))
  expect(refused).toMatchObject({
    code: 2,
    err: expect.stringMatching(/^(?!.*hush)error CASSIO_UNAUTH/s),
  })
  const args = from(encodeURIComponent(SECRET))
  expect((await run([...args, '--dry-run'])).out).toContain('CREATE TABLE IF NOT EXISTS copy.items')
  expect(await run([...args, '--replication', '3'])).toMatchObject({ code: 1 })
  expect(JSON.parse((await run([...args, '--json'])).out)).toMatchObject({ imported: 2 })
  expect(await run([...args, '--verify'])).toMatchObject({
    code: 0,
    out: expect.stringContaining('all equal'),
  })

  // After the switch, the same command would set lists and counters back, from any machine.
  const environment = { HOME: join(folder, 'other') }
  const repeated = { code: 1, out: expect.stringMatching(/imported before.*--accept again\n$/s) }
  expect(await run(args, { environment })).toMatchObject(repeated)
  expect(await run([...args, '--resume'])).toMatchObject(repeated)
  expect(await run([...args, '--accept', 'again'])).toMatchObject({ code: 0 })
  expect(await run([...args, '--verify', '--overwrite'])).toMatchObject({
    code: 2,
    err: expect.stringContaining('--overwrite needs --verify --repair'),
  })
  await run(['cql', 'DROP TABLE copy.items; CREATE TABLE shop.seen (k int PRIMARY KEY)'])
  expect(await run([...args, '--schema-only'])).toMatchObject({ code: 0 })
  expect((await run(args)).out).toMatch(/they never expire.*--accept key-only\n$/s)
})
