import { CassioClient } from '@cassiopeia/client'
import { KeyedRandom } from '@cassiopeia/env'
import { type LoopbackCluster, startCluster } from '@cassiopeia/server'
import { CLIENT_DEADLINES } from '../../../../test/integration/world'
import { errorToJson } from '../../src/output/error'
import { plainStyle } from '../../src/output/style'
import { parseArguments } from '../../src/shell/arguments'
import { splitWords } from '../../src/shell/parse'
import { parameterOf, splitStatements } from '../../src/sql/statements'
import { runVerb } from '../../src/verbs/run'
import { sql } from '../../src/verbs/sql'

const SCHEMA =
  '-- für alle\r\nCREATE TABLE items (id INTEGER PRIMARY KEY,\r\n name TEXT) STRICT;\r\n'
const FILES: Readonly<Record<string, Buffer>> = {
  'utf8.sql': Buffer.from(`\ufeff${SCHEMA}`),
  'utf16.sql': Buffer.from(`\ufeff${SCHEMA}`, 'utf16le'),
  'other.sql': Buffer.from('CREATE TABLE other (id INTEGER PRIMARY KEY) STRICT'),
}

describe('cassio sql', () => {
  let cluster: LoopbackCluster
  let client: CassioClient

  beforeAll(async () => {
    cluster = await startCluster({ nodes: 1 })
    client = new CassioClient({ contactPoints: cluster.contactPoints, ...CLIENT_DEADLINES })
    await client.connect()
    expect(await run('--schema utf8.sql --plan')).toBe('would add table items\n')
    expect(await run('--schema utf8.sql')).toBe('added table items\n')
  })
  afterAll(async () => {
    await client.disconnect()
    await cluster.close()
  })
  beforeEach(() => run('"DELETE FROM items"'))

  /** @param onOutput Gets all output so far, and returns true to press Ctrl-C. */
  async function run(line: string, onOutput = (_: string) => false): Promise<string> {
    const aborter = new AbortController()
    let out = ''
    const host = {
      client,
      connected: Promise.resolve(),
      style: plainStyle,
      progress: { show: () => {}, clear: () => {} },
      note: () => {},
      write: async (bytes: string | Buffer) => {
        out += bytes.toString()
        if (onOutput(out)) aborter.abort()
      },
      readFile: async (path: string) => FILES[path]!,
    }
    await runVerb(parseArguments(sql, splitWords(line)), host, aborter.signal)
    return out
  }

  test('cassio sql: a violated constraint: the SDK and --json name it', async () => {
    const error = await run('"INSERT INTO items (id) VALUES (1), (1)"').catch((thrown) => thrown)
    const constraint = { kind: 'primary-key', table: 'items', columns: ['id'] }
    expect(error).toMatchObject({ code: 'CASSIO_INVALID', constraint })
    expect(JSON.parse(errorToJson(error))).toMatchObject({ error: { constraint } })
  })

  test('cassio sql: a schema file in UTF-16: is the same schema; dropping needs --drop', async () => {
    expect(await run('--schema utf16.sql')).toBe('no table, column or index changes\n')
    expect(await run('--schema other.sql --plan')).toContain('This needs --drop.')
    await expect(run('--schema other.sql')).rejects.toThrow('items')
    expect(await run('')).toContain('CREATE TABLE items')
    expect(await run('--state')).toMatch(/^items +0/m)
  })

  test('cassio sql: formulas and control characters: stay text in a table, in CSV and in JSON', async () => {
    expect(await run('"INSERT INTO items VALUES (?, ?)" 1 007')).toBe('1 row changed\n')
    const rows = "(-2, '=1+1'), (3, char(27) || '[2J'), (4, NULL)"
    await run(`"INSERT INTO items VALUES ${rows}; INSERT INTO items VALUES (10, 'a;b')"`)
    const query = '"SELECT * FROM items ORDER BY id"'
    expect(await run(query)).toBe(
      'id  name\n-2  =1+1\n 1  007\n 3  "\\u001b[2J"\n 4  NULL\n10  a;b\n',
    )
    expect(await run(`${query} --csv`)).toBe(
      '\ufeffid,name\r\n-2,\'=1+1\r\n1,007\r\n3,\u001b[2J\r\n4,\r\n10,"a;b"\r\n',
    )
    expect(await run('"SELECT id, id FROM items WHERE id = 1" --json')).toBe('{"id":1,"id:2":1}\n')
  })

  test('cassio sql: --table before the statement: reads existing keys', async () => {
    await client.set('user/1', { age: 36 })
    expect(await run('--table users=user/ "SELECT age FROM users WHERE age > ?" 7')).toBe(
      'age\n 36\n',
    )
  })

  test('cassio sql: --follow: prints changes until Ctrl-C', async () => {
    const out = await run('"SELECT * FROM items" --follow', (text) => {
      if (!text.includes('insert')) void client.sql.write("INSERT INTO items VALUES (7, 'lamp')")
      return text.includes('insert')
    })
    expect(out).toBe('change\trow\tid\tname\ninsert\t1\t7\tlamp\n')
  })

  test.each([
    ['"CREATE TABLE a (b)"', 'cannot change the schema'],
    ['"DELETE FROM items" --follow', 'needs one SELECT'],
    ['--drop', 'needs --schema'],
    ['--table users "SELECT 1"', 'NAME=PREFIX'],
    ['"-- nothing"', 'empty'],
  ])('cassio sql: %s: is refused', (line, words) => expect(run(line)).rejects.toThrow(words))

  test('cassio sql: an unknown table: the advice names CQL', async () => {
    expect(await run('"SELECT * FROM shop.books"').catch(errorToJson)).toContain('cassio cql')
  })

  test('cassio sql: words as parameters: numbers only if no digit is lost', () => {
    const words = ['7', '-1.5', '007', '1.10', '"7"', 'null', '9007199254740993', '9'.repeat(19)]
    const values = [7, -1.5, '007', '1.10', '7', null, 9007199254740993n, '9'.repeat(19)]
    expect(words.map(parameterOf)).toEqual(values)
  })

  test('cassio sql: statements, by seed: split only at their own semicolons', () => {
    const heads = [
      'SELECT',
      'delete',
      'WITH a AS (SELECT 1) UPDATE',
      'WITH a AS (VALUES (1)) SELECT',
    ]
    const parts = [
      "'a;''b'",
      '"c;"',
      '[d;]',
      '`e;`',
      '/* ; */ 1',
      '-- ; DELETE\n1',
      "replace(a, ';', b)",
    ]
    for (let seed = 0; seed < 300; seed += 1) {
      const random = new KeyedRandom(seed, 'statements')
      const pick = (all: string[]) => all[random.u32() % all.length]!
      const made = [0, 1, 2].map(() => `${pick(heads)} ${pick(parts)} ${pick(parts)}`)
      const found = splitStatements(made.join(pick([';', ' ;\r\n', ';;'])))
      expect([seed, found.map((each) => [each.sql, each.isWrite])]).toEqual([
        seed,
        made.map((each) => [each, /^delete|\) UPDATE/.test(each)]),
      ])
    }
  })
})
