import { CassioClient } from '@cassiopeia/client'
import { type LoopbackCluster, startCluster } from '@cassiopeia/server'
import { sqlite } from '@cassiopeia/sql'
import { CLIENT_DEADLINES } from '../../../../test/integration/world'
import { plainStyle } from '../../src/output/style'
import { parseArguments } from '../../src/shell/arguments'
import { splitWords } from '../../src/shell/parse'
import { runVerb } from '../../src/verbs/run'
import { sql } from '../../src/verbs/sql'

/** Names that JavaScript's objects, or libraries that encode them, give a meaning. */
const NAMES = ['constructor', 'toJSON', '__proto__', 'hasOwnProperty', 'toString', 'then', 'length']
const COLUMNS = NAMES.map((name) => `"${name}"`)
const PARAMETERS = NAMES.map((name, i) => `${':@$'[i % 3]}${name}`)
const SCHEMA = COLUMNS.map(
  (table) => `CREATE TABLE ${table} (id INTEGER PRIMARY KEY REFERENCES other, ${COLUMNS});`,
).join('\n')
const FIELDS = NAMES.map((name) => [name, `my ${name}`] as const)
const ROW_JSON = JSON.stringify(Object.fromEntries(FIELDS))

describe("sql: tables, columns and parameters with the names of an object's own parts", () => {
  let cluster: LoopbackCluster
  let client: CassioClient
  const notes: string[] = []

  beforeAll(async () => {
    cluster = await startCluster({ nodes: 1 })
    client = new CassioClient({ contactPoints: cluster.contactPoints, ...CLIENT_DEADLINES })
    await client.connect()
    await shell('--schema', 'schema.sql')
  })
  afterAll(async () => {
    await client.disconnect()
    await cluster.close()
  })

  async function shell(...words: string[]): Promise<string> {
    const line = words.map((word) => (word.includes(' ') ? JSON.stringify(word) : word)).join(' ')
    let out = ''
    const host = {
      client,
      connected: Promise.resolve(),
      style: plainStyle,
      progress: { show: () => {}, clear: () => {} },
      note: (text: string) => void notes.push(text),
      write: async (bytes: string | Buffer) => {
        out += bytes.toString()
      },
      readFile: async () => Buffer.from(SCHEMA),
    }
    await runVerb(parseArguments(sql, splitWords(line)), host, new AbortController().signal)
    return out
  }

  async function http(method: string, path: string, body: string): Promise<string> {
    return (await fetch(`http://${cluster.contactPoints[0]}/v1/${path}`, { method, body })).text()
  }

  test('sql: SDK: they are written, queried and followed, also by a view in the process', async () => {
    const view = await client.sql.view(sqlite)
    for (const table of COLUMNS) {
      const insert = `INSERT INTO ${table} VALUES (1, ${PARAMETERS})`
      const { seen } = await client.sql.write([insert, Object.fromEntries(FIELDS)])
      await view.write(`UPDATE ${table} SET id = 2 WHERE id = 1`, { after: seen })
      const query = `SELECT ${COLUMNS} FROM ${table} WHERE id = 2`
      await client.sql.write(`UPDATE ${table} SET id = 2 WHERE id = 2`)
      const events = client.sql.subscribe(query)
      const { rows } = (await events.next()).value
      events.close()
      for (const [row] of [await client.sql.query(query), view.query(query), rows]) {
        expect(Object.entries(row)).toEqual(FIELDS)
      }
    }
    await view.close()
  })

  test('sql: SDK: they name tables over keys, and the fields of their values', async () => {
    await client.set('user/1', { constructor: 'a', toJSON: 'b' })
    const tables = Object.fromEntries(NAMES.map((name) => [name, 'user/']))
    for (const table of COLUMNS) {
      const query = `SELECT constructor, toJSON FROM ${table}`
      expect((await client.sql.queryValues(query, [], { tables })).rows).toEqual([['a', 'b']])
    }
  })

  test('sql: HTTP: they are written and queried, also beside a number of 64 bits', async () => {
    const params = `${ROW_JSON.slice(0, -1)},"id":9007199254740993}`
    const insert = `INSERT INTO __proto__ VALUES (:id, ${PARAMETERS})`
    expect(await http('POST', 'transactions', `[["${insert}", ${params}]]`)).toMatch('affected":1')
    const answer = await http('POST', 'queries', 'SELECT * FROM __proto__ WHERE id > 9')
    expect(answer.split('\n').slice(0, 2)).toEqual([
      JSON.stringify({ columns: ['id', ...NAMES] }),
      `{"row":[1,[9007199254740993,${FIELDS.map(([, value]) => `"${value}"`)}]]}`,
    ])
    const { notices } = JSON.parse(await http('PUT', 'schema?plan', SCHEMA))
    expect(notices).toEqual([expect.stringMatching('foreign keys of constructor, toJSON')])
  })

  test('sql: shell: they are written, and printed as JSON and CSV', async () => {
    const values = FIELDS.map(([, value]) => value)
    await shell(`INSERT INTO toJSON VALUES (3, ${NAMES.map(() => '?')})`, ...values)
    const query = `SELECT ${COLUMNS} FROM toJSON WHERE id = 3`
    expect(await shell(query, '--json')).toBe(`${ROW_JSON}\n`)
    expect(await shell(query, '--csv')).toBe(`\ufeff${NAMES}\r\n${values}\r\n`)
    expect(notes).toEqual([expect.stringMatching('foreign keys of constructor, .* not enforced')])
  })
})
