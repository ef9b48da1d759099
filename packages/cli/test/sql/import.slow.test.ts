import { execFileSync, spawnSync } from 'node:child_process'
import { existsSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { gzipSync } from 'node:zlib'
import { CassioClient } from '@cassiopeia/client'
import { CassioError } from '@cassiopeia/protocol'
import { type LoopbackCluster, startCluster } from '@cassiopeia/server'
import { CLIENT_DEADLINES } from '../../../../test/integration/world'
import { byTier, deepOnly, deepTest } from '../../../../test/tiers'
import { plainStyle } from '../../src/output/style'
import { parseArguments } from '../../src/shell/arguments'
import { splitWords } from '../../src/shell/parse'
import { findVerb } from '../../src/verbs'
import { runVerb } from '../../src/verbs/run'

const hasSqlite = spawnSync('sqlite3', ['-version']).error === undefined
if (!hasSqlite) process.stderr.write('left out, since sqlite3 is not installed\n')
const testWithSqlite = hasSqlite ? test : test.skip

const ITEMS = 'CREATE TABLE items (id INTEGER PRIMARY KEY, name TEXT, price REAL) STRICT'
const SHOP = `
  CREATE TABLE "order lines" (id INTEGER PRIMARY KEY AUTOINCREMENT, code VARCHAR(9) UNIQUE, any,
    twice INT AS (id * 2));
  INSERT INTO "order lines" (code, any) VALUES ('a;b', 1.0), ('it''s' || char(10), 1), (NULL, x'00ff'),
    ('big', 9007199254740993), ('ß', '1'), ('gone', 0);
  DELETE FROM "order lines" WHERE code = 'gone';
  CREATE TABLE pairs (a TEXT, b INT, PRIMARY KEY (b, a)) WITHOUT ROWID;
  WITH RECURSIVE n (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 1100)
    INSERT INTO pairs SELECT 'k/' || i, i % 7 FROM n;
  CREATE TABLE log (line TEXT, CHECK (line <> ''));
  INSERT INTO log VALUES ('same'), ('same');
  CREATE INDEX by_a ON pairs (a);
  CREATE TRIGGER logs AFTER DELETE ON pairs BEGIN INSERT INTO log VALUES ('x'); END;
  CREATE VIRTUAL TABLE search USING fts5(text);
  INSERT INTO search VALUES ('lamp');
  ANALYZE;`
const SHOP_QUERIES = [
  'SELECT id, quote(code), quote(any), twice FROM "order lines" ORDER BY id',
  'SELECT a, b FROM pairs ORDER BY a',
  'SELECT rowid, line FROM log ORDER BY 1',
]

let cluster: LoopbackCluster
let client: CassioClient
let folder: string
let notes: string[]
let standardInput: Buffer

beforeAll(async () => {
  cluster = await startCluster({ nodes: 1, node: byTier({ partitionBits: 10, sync: 'none' }, {}) })
  client = new CassioClient({ contactPoints: cluster.contactPoints, ...CLIENT_DEADLINES })
  await client.connect()
  folder = mkdtempSync(join(tmpdir(), 'cassio-import-'))
})
afterAll(async () => {
  await client.disconnect()
  await cluster.close()
  rmSync(folder, { recursive: true })
})
beforeEach(() => client.sql.applySchema('', { drop: true }))
afterEach(() => jest.restoreAllMocks())

function file(name: string, content: string | Buffer): string {
  writeFileSync(join(folder, name), content)
  return join(folder, name)
}

async function run(line: string, signal = new AbortController().signal): Promise<string> {
  let out = ''
  notes = []
  const host = {
    client,
    connected: Promise.resolve(),
    style: plainStyle,
    progress: { show: () => {}, clear: () => {} },
    note: (text: string) => void notes.push(text),
    write: async (bytes: string | Buffer) => {
      out += bytes.toString()
    },
    readFile: async (path: string) => readFileSync(path),
    standardInput: () => Readable.from([standardInput]),
  }
  const [name, ...words] = splitWords(line)
  await runVerb(parseArguments(findVerb(String(name!.value))!, words), host, signal)
  return out
}

const rowsOf = async (query: string) => (await client.sql.queryValues(query)).rows
const numbered = (count: number, line: (i: number) => string) =>
  Array.from({ length: count }, (_, i) => `${line(i)}\n`).join('')

/** Lets the writes with these numbers take effect, and then fail as if their answers were lost. */
function loseAnswers(isLost: (count: number) => boolean, error: CassioError): void {
  const write = client.sql.write.bind(client.sql)
  let count = 0
  jest.spyOn(client.sql, 'write').mockImplementation(async (...given) => {
    const answer = await write(...given)
    if (isLost(++count)) throw error
    return answer
  })
}

describe('cassio sql --import: SQLite', () => {
  let shop: string
  beforeAll(() => {
    shop = join(folder, 'shop.db')
    if (hasSqlite) execFileSync('sqlite3', [shop, `PRAGMA journal_mode = WAL; ${SHOP}`])
  })
  const dump = () => execFileSync('sqlite3', [shop, '.dump'], { encoding: 'utf8' })

  testWithSqlite.each<[string, () => string]>([
    ['its file', () => shop],
    ...deepOnly<[string, () => string]>(
      ['its file, compressed', () => file('shop.gz', gzipSync(readFileSync(shop)))],
      ['its dump', () => file('dump', dump())],
    ),
    [
      'the script that made it, saved by Windows',
      () => {
        return file('SHOP.SQL', Buffer.from(`\ufeff${SHOP.replaceAll('\n', '\r\n')}`, 'utf16le'))
      },
    ],
  ])('%s: gives the answers of sqlite3, also when it is imported again', async (_, make) => {
    const path = make()
    expect(await run(`sql --import ${path}`)).toMatch(
      /^pairs +1100 +created$.*imported 1,107 rows/ms,
    )
    expect(notes.join('\n')).toMatch(/column rowid: log.*left out.*: logs.*left out.*: search\./s)
    expect(await run(`sql --import ${path}`)).toMatch(/imported 0 rows.*already there: 1,107 rows/)
    for (const query of SHOP_QUERIES) {
      const theirs = execFileSync('sqlite3', ['-json', shop, query], { encoding: 'utf8' })
      expect(await rowsOf(query)).toEqual(JSON.parse(theirs).map(Object.values))
    }
    const { results } = await client.sql.write(
      'INSERT INTO "order lines" (any) VALUES (0) RETURNING id',
    )
    expect(results[0]!.rows).toEqual([[7]])
    expect(existsSync(`${path}.import.json`)).toBe(false)
  })

  testWithSqlite(
    'a file that is cut off or in use: is refused, and nothing is written',
    async () => {
      const bytes = readFileSync(shop)
      const half = file('half.db', bytes.subarray(0, bytes.length / 2))
      await expect(run(`sql --import ${half}`)).rejects.toThrow('damaged or cut off')
      const cut = file('cut.sql', dump().replace(/COMMIT;\s*$/, ''))
      await expect(run(`sql --import ${cut}`)).rejects.toThrow('the dump is cut off')
      file('live.db-wal', Buffer.from([0x37, 0x7f]))
      await expect(run(`sql --import ${file('live.db', bytes)}`)).rejects.toThrow('live.db-wal')
      symlinkSync('live.db', join(folder, 'link.db'))
      await expect(run(`sql --import ${join(folder, 'link.db')}`)).rejects.toThrow('live.db-wal')
      expect(await run(`sql --import ${shop} --plan`)).toContain('would import 1,107 rows')
      expect((await client.sql.schema()).tables).toEqual([])
    },
  )

  deepTest('a dump of rows alone, through a pipe: fills the tables that exist', async () => {
    await client.sql.applySchema(`${ITEMS} -- the last line`)
    standardInput = Buffer.from(
      "INSERT INTO ITEMS VALUES (1, 'lamp', 9.5);\nCREATE TABLE u (a PRIMARY KEY)",
    )
    expect(JSON.parse(await run('sql --import - --json'))).toMatchObject({ imported: 1 })
    expect((await client.sql.schema()).tables.map(({ name }) => name)).toEqual(['items', 'u'])
    for (const [text, message] of [
      ["\n\nINSERT INTO items VALUES (2, 'desk', 'dear')", 'line 3: cannot store TEXT'],
      ['INSERT INTO other VALUES (1)', 'line 1: no such table: other'],
      ['INSERT INTO items (id) VALUES (3);\nDELETE FROM items', 'line 2 reads or changes a table'],
      ["INSERT INTO items (name) VALUES ('desk')", 'line 1: the row has no value for id'],
      [
        'INSERT INTO items VALUES (-1, 1, 1);\nINSERT INTO u SELECT id FROM items',
        'line 2 reads or',
      ],
      ['CREATE TABLE items (id PRIMARY KEY, colour)', 'lacks the column colour'],
      [
        'CREATE TABLE b (id PRIMARY KEY); INSERT INTO b VALUES (zeroblob(2e6))',
        'row 1 of the table b',
      ],
    ]) {
      await expect(run(`sql --import ${file('bad.sql', text!)}`)).rejects.toThrow(message!)
    }
    expect(await rowsOf('SELECT * FROM items')).toEqual([[1, 'lamp', 9.5]])
  })

  test.each([
    ...deepOnly('UPDATE OR IGNORE items SET price = 0', 'DELETE FROM main.items'),
    'CREATE TABLE u AS SELECT name FROM (SELECT 1), items',
  ])('%s: is refused, as it would miss the rows of the cluster', async (text) => {
    await client.sql.applySchema(ITEMS)
    await expect(run(`sql --import ${file('bad.sql', text)}`)).rejects.toThrow('reads or changes')
  })

  test("tables that are named like a virtual table's own: are imported", async () => {
    const text = `CREATE TABLE docs_content (id INTEGER PRIMARY KEY, body);
      CREATE TABLE docs_stat (id INTEGER PRIMARY KEY);
      CREATE VIRTUAL TABLE docs USING fts5(body, content = docs_content)`
    const { tables } = JSON.parse(await run(`sql --import ${file('a.sql', text)} --plan --json`))
    expect(tables).toMatchObject([{ name: 'docs_content' }, { name: 'docs_stat' }])
  })

  deepTest.each([
    ['LF', (text: string) => text],
    ['CRLF', (text: string) => text.replaceAll('\n', '\r\n')],
  ])('a dump with %s, as Python writes it: values keep their line ends', async (_, saved) => {
    const text = "CREATE TABLE t (a PRIMARY KEY);\nINSERT INTO t VALUES ('a\r\nb\nc');\n"
    await run(`sql --import ${file('a.sql', saved(text))}`)
    expect(await rowsOf('SELECT a FROM t')).toEqual([['a\r\nb\nc']])
  })

  test.each<[string, string]>([
    ['a.sql', "CREATE TABLE items (id, name); INSERT INTO items VALUES (1, 'a'), ('01', 'b')"],
    ...deepOnly<[string, string]>([
      'a.sql',
      "INSERT INTO items (id, name) VALUES (1, 'a'), (2, 'a')",
    ]),
    ['items.csv', 'id,name\n1,a\n2,a\n'],
  ])('%s, %j: rows that would replace each other are refused', async (name, text) => {
    await client.sql.applySchema(`${ITEMS}; CREATE UNIQUE INDEX names ON items (name)`)
    await expect(run(`sql --import ${file(name, text)} --replace`)).rejects.toThrow('UNIQUE')
    expect(await rowsOf('SELECT * FROM items')).toEqual([])
  })

  test('a table that exists: AUTOINCREMENT continues, and missing indexes are named', async () => {
    const table = 'CREATE TABLE t (id INTEGER PRIMARY KEY AUTOINCREMENT, n);'
    await client.sql.applySchema(table)
    const rows = 'INSERT INTO t VALUES (1, 0), (9, 0); DELETE FROM t WHERE id = 9;'
    await run(`sql --import ${file('a.sql', `${table} ${rows} CREATE INDEX by_n ON t (n)`)}`)
    expect(notes).toEqual([expect.stringMatching(/indexes were left out.*: by_n/)])
    await client.sql.write('INSERT INTO t (n) VALUES (1)')
    expect(await rowsOf('SELECT id FROM t')).toEqual([[1], [10]])
  })

  test('a table is emptied before --resume: its rows are imported again', async () => {
    const text = `CREATE TABLE a (id PRIMARY KEY); INSERT INTO a VALUES (1), (2);
      CREATE TABLE b (id PRIMARY KEY); INSERT INTO b VALUES (1);`
    const path = file('two.sql', text)
    loseAnswers((count) => count === 2, new CassioError('CASSIO_FORBIDDEN', 'no'))
    await expect(run(`sql --import ${path}`)).rejects.toThrow('no')
    jest.restoreAllMocks()
    const state = JSON.parse(readFileSync(`${path}.import.json`, 'utf8'))
    file('two.sql.import.json', JSON.stringify({ ...state, done: 2 }))
    await client.sql.write('DELETE FROM a')
    await run(`sql --import ${path} --resume`)
    expect(await rowsOf('SELECT id FROM a')).toEqual([[1], [2]])
  })
})

describe('cassio sql --import: CSV', () => {
  const TABLE = 'id,name,price\n1,"lamp, red",9.5\n2,Stühle,\n'

  test.each<[string, string | Buffer, string]>([
    ...deepOnly<[string, string, string]>(['as RFC 4180 has it', TABLE, '']),
    [
      'from Excel, with a title',
      '\ufeffPrices;;\r\nPrice;ID;Name\r\n9.5;1;lamp, red\r\n;2;Stühle\r\n',
      '',
    ],
    ['in UTF-16', Buffer.from(`\ufeff${TABLE}`, 'utf16le'), ''],
    ['in Windows-1252', Buffer.from(TABLE, 'latin1'), '--encoding windows-1252'],
    ['without names', TABLE.replace(/.*\n/, ''), '--columns id,name,price'],
    ['without the key', TABLE.replace(/^\w+,/gm, ''), ''],
  ])('%s: gives rows with the types of their columns', async (_, content, flags) => {
    await client.sql.applySchema(ITEMS)
    await run(`sql --import ${file('Items.CSV', content)} ${flags}`)
    expect(await rowsOf('SELECT * FROM items')).toEqual([
      [1, 'lamp, red', 9.5],
      [2, 'Stühle', null],
    ])
  })

  test('the output of --csv: restores empty text, and text that looks like a formula', async () => {
    await client.sql.applySchema('CREATE TABLE t (a TEXT PRIMARY KEY, b TEXT, c TEXT)')
    await client.sql.write(
      `INSERT INTO t VALUES ('', NULL, ''), ('+49 30', '', NULL), ('''tis', '",', ''), ('x', ',', NULL)`,
    )
    const rows = await rowsOf('SELECT * FROM t ORDER BY a')
    const path = file('t.csv', await run('sql --csv "SELECT * FROM t"'))
    await client.sql.write('DELETE FROM t')
    await run(`sql --import ${path}`)
    expect(await rowsOf('SELECT * FROM t ORDER BY a')).toEqual(rows)
    await run(`sql --import ${file('t.csv', "a,b\ny,'-'\n")}`)
    expect(await rowsOf("SELECT b FROM t WHERE a = 'y'")).toEqual([["'-'"]])
  })

  test('mistakes: are named, and nothing is written', async () => {
    await client.sql.applySchema(ITEMS)
    const fails = (content: string, flags = '--into items') =>
      expect(run(`sql --import ${file('a.csv', content)} ${flags}`)).rejects
    await fails(TABLE, '--into item').toMatchObject({
      advice: expect.stringContaining('--into items'),
    })
    await fails('id,name,colour\n1,a,b\n').toThrow('has a column "colour"')
    await fails(`${TABLE}3,desk,"1,50"\n`).toThrow('line 4: cannot store TEXT value in REAL')
    await fails(`${TABLE}1,desk,1\n`).toThrow('line 4: UNIQUE')
    await expect(run('sql --resume')).rejects.toThrow('--resume needs --import FILE')
    expect(await rowsOf('SELECT * FROM items')).toEqual([])
  })

  deepTest(
    'rows without a key follow those before; all that is added or dropped is named',
    async () => {
      await client.sql.applySchema(ITEMS)
      const path = file(
        'items.csv',
        ',id,price\nx,1,9007199254740993\ny,,1\nz,7,1\nw,,1\nv,9.000,1\n',
      )
      await run(`sql --import ${path}`)
      expect(await rowsOf('SELECT id FROM items')).toEqual([[1], [2], [7], [8], [9]])
      expect(notes.join('\n')).toMatch(/line 2.*digits.*without a name.*line 6.*thousands.*2 to 8/s)
    },
  )

  deepTest(
    'a row that the table has with other values: is named, or replaced if asked',
    async () => {
      await client.sql.applySchema(ITEMS)
      await client.sql.write("INSERT INTO items VALUES (2, 'stühle', NULL)")
      const path = file('items.csv', TABLE)
      await expect(run(`sql --import ${path}`)).rejects.toMatchObject({
        message: expect.stringContaining('the row of items with id = 2'),
        advice: expect.stringContaining('--replace'),
      })
      await run(`sql --import ${path} --replace --resume`)
      expect(await rowsOf('SELECT name FROM items')).toEqual([['lamp, red'], ['Stühle']])
    },
  )

  deepTest.each([
    ['numbers', 'id INTEGER PRIMARY KEY AUTOINCREMENT', '--resume'],
    ['random keys', 'id TEXT PRIMARY KEY DEFAULT (hex(randomblob(8)))', ''],
  ])(
    'equal rows that get %s; answers are lost, then it stops: each is there once',
    async (_, id, flags) => {
      await client.sql.applySchema(`CREATE TABLE votes (${id}, choice TEXT)`)
      await client.sql.write("INSERT INTO votes (choice) VALUES ('earlier')")
      const path = file('votes.csv', `choice\n${numbered(3_500, () => 'yes')}`)
      const aborter = new AbortController()
      const isLost = (count: number) => {
        if (count === 4) aborter.abort()
        return count > 1
      }
      loseAnswers(isLost, new CassioError('CASSIO_CONNECTION', 'lost', { applied: 'unknown' }))
      await expect(run(`sql --import ${path}`, aborter.signal)).rejects.toMatchObject({
        code: 'CASSIO_ABORTED',
      })
      expect(notes.at(-1)).toContain('--resume')
      jest.restoreAllMocks()
      loseAnswers(
        (count) => count === 1,
        new CassioError('CASSIO_TIMEOUT', 'lost', { applied: 'unknown' }),
      )
      await run(`sql --import ${path} ${flags}`)
      expect(await rowsOf('SELECT count(*) FROM votes')).toEqual([[3_501]])
    },
  )

  deepTest(
    'cassio import into the keys of a table: is refused, as they would not be rows',
    async () => {
      await client.sql.applySchema(ITEMS)
      const path = file('items.csv', TABLE)
      await expect(run(`import ${path} --key id --prefix sql/items/`)).rejects.toMatchObject({
        advice: expect.stringContaining('cassio sql --import'),
      })
      expect(await run(`import ${path} --key id --prefix sql/other/`)).toContain('imported 2 keys')
    },
  )
})

describe('cassio sql --batches', () => {
  async function fillTable(): Promise<void> {
    await client.sql.applySchema(
      'CREATE TABLE t (a INT, b TEXT, n INT, pad TEXT, PRIMARY KEY (a, b))',
    )
    const rows = numbered(2_400, (i) => `${i % 3},k${i},${i}`)
    await run(`sql --import ${file('t.csv', `a,b,n\n${rows}`)}`)
  }

  deepTest('more rows than one write takes: each is changed once', async () => {
    await fillTable()
    const update = '"UPDATE t AS x SET n = n + ? WHERE x.n >= ? OR n = 0" 10000 200'
    await expect(run(`sql ${update}`)).rejects.toMatchObject({
      advice: expect.stringContaining('--batches'),
    })
    expect(await run(`sql --batches ${update}`)).toBe('2,201 rows changed\n')
    expect(await rowsOf('SELECT n / 10000, count(*) FROM t GROUP BY 1')).toEqual([
      [0, 199],
      [1, 2_201],
    ])
    // A thousand of these rows exceed a write's bytes.
    const large = await client.sql.writeInBatches(
      "UPDATE t SET pad = printf('%.2000c', 'x') WHERE a = 1",
    )
    expect(large.rowsAffected).toBe(800)
    expect(large.batches).toBeGreaterThan(1)
    expect(await run('sql --batches "DELETE FROM t"')).toBe('2,400 rows changed\n')
    await expect(client.sql.writeInBatches('UPDATE t SET m = 1')).rejects.toThrow('no such column')
  })

  deepTest(
    'keys that their column takes for equal, in two batches: each is changed once',
    async () => {
      const table = 'CREATE TABLE c (a TEXT COLLATE NOCASE, n, PRIMARY KEY (a COLLATE BINARY))'
      await client.sql.applySchema(table, { drop: true })
      await client.sql.write("INSERT INTO c VALUES ('a', 0), ('A', 0)")
      const write = client.sql.write.bind(client.sql)
      jest.spyOn(client.sql, 'write').mockImplementation(async (...given) => {
        if (!JSON.stringify(given).includes('(?),(?)')) return write(...given)
        throw new CassioError('CASSIO_REFUSED', 'too large')
      })
      await client.sql.writeInBatches('UPDATE c SET n = n + 1')
      expect(await rowsOf('SELECT n FROM c')).toEqual([[1], [1]])
    },
  )

  deepTest(
    'a row stops matching meanwhile: it stays; an answer is lost: nothing is repeated',
    async () => {
      await fillTable()
      const write = client.sql.write.bind(client.sql)
      let changes = 0
      jest.spyOn(client.sql, 'write').mockImplementation(async (...given) => {
        const answer = await write(...given)
        if (answer.results[0]!.rowsAffected === 0) return answer
        changes += 1
        if (changes === 2)
          throw new CassioError('CASSIO_CONNECTION', 'lost', { applied: 'unknown' })
        await write("UPDATE t SET n = -1 WHERE a = 2 AND b = 'k1001'")
        return answer
      })
      await expect(client.sql.writeInBatches('DELETE FROM t WHERE n >= 0')).rejects.toMatchObject({
        message: expect.stringContaining('earlier batches have changed 1000 rows'),
        applied: 'unknown',
      })
      expect(await rowsOf('SELECT count(*), min(n) FROM t')).toEqual([[401, -1]])
    },
  )
})
