import { CassioClient } from '@cassiopeia/client'
import {
  BATCH_ID_BYTES,
  batchRecordCell,
  batchRecordKey,
  type CqlConnection,
  CqlErrorCode,
  cellsOfBatchRecord,
  contentBytes,
  contentOfCell,
  decodeHeader,
  decodeSchema,
  encodeHeader,
  encodeSchema,
  isBatchRecordKey,
  KeyPart,
  loadClient,
  microsOfCell,
  parseRowKey,
  recordKeysOf,
  stampAsRecent,
  WriteSplitter,
  writeContent,
} from '@cassiopeia/cql'
import { Simulation } from '@cassiopeia/env'
import {
  cellKey,
  cellValue,
  isTombstone,
  KEYSPACE_ID_AT,
  parseAddress,
  ROOT_USER,
} from '@cassiopeia/protocol'
import { type Node, startNode } from '../../packages/server/src'
import { frozen, putFiles, thaw } from './frozen'
import {
  cellsOf,
  FLUSHED,
  GRANTS,
  LOGGED,
  makeTables,
  NODE,
  PASSWORD,
  readRows,
  repeatableWrites,
  SORTED,
  storedBy,
} from './make-tables'

let fixture: Awaited<ReturnType<typeof makeTables>>
beforeAll(async () => {
  fixture = await frozen('tables-1', makeTables)
}, 300_000)

const listen = '1.invalid:9000'

interface Opened {
  readonly simulation: Simulation
  readonly node: Node
  readonly cql: CqlConnection
  logIn(username: string, password: string): Promise<CqlConnection>
}

/** Starts a node on the fixture's directory, a second after the crash. */
async function withFixture(body: (opened: Opened) => Promise<void>): Promise<void> {
  const simulation = new Simulation({ seed: 'later' })
  const machine = simulation.process('node', { host: '1.invalid' })
  putFiles(machine, fixture.files)
  await simulation.advance(fixture.nowMs + 1_000)
  const logIn = (username: string, password: string) => {
    const { ports } = simulation.process(username)
    const options = { username, password, keyspace: 'shop' }
    return loadClient().CqlConnection.open(ports, parseAddress(listen), options)
  }
  await simulation.run(async () => {
    const place = { listen, members: [listen], dataDirectory: '/data' }
    const node = await startNode({ ...NODE, ...place, ports: machine.ports })
    await node.formed
    await body({ simulation, node, cql: await logIn(ROOT_USER, NODE.secret), logIn })
    await node.close()
  })
}

async function objectsOf(cql: CqlConnection, statement: string) {
  return loadClient().objectsOf(await cql.query(statement))
}

/** Names what a cell shows of the format. */
function kindsOf(cell: Buffer): string[] {
  if (isTombstone(cell, 0)) return ['tombstone']
  if (isBatchRecordKey(cellKey(cell, 0))) return ['record']
  const { part, isDated } = parseRowKey(cellKey(cell, 0))!
  if (part === KeyPart.header) return ['header']
  const { entries, clustering, isSwept } = contentOfCell(cell)
  return [
    `${isDated ? 'dated' : 'recent'} ${Object.keys(KeyPart)[part]}`,
    ...entries.map(({ kind }) => kind),
    ...entries.flatMap((entry) => ('value' in entry && entry.value === null ? ['null'] : [])),
    ...entries.flatMap((entry) => ('expiry' in entry && entry.expiry > 0 ? ['expiry'] : [])),
    ...(clustering === undefined ? [] : ['clustering']),
    ...(isSwept ? ['swept'] : []),
  ]
}

/** Decodes a live cell's value, and encodes it again. */
function encodedAgain(cell: Buffer): Buffer {
  const key = cellKey(cell, 0)
  if (isBatchRecordKey(key)) {
    const id = key.subarray(-BATCH_ID_BYTES)
    const record = batchRecordCell(
      batchRecordKey(key.readUInt32BE(KEYSPACE_ID_AT), id),
      cellsOfBatchRecord(cell)!,
    )
    expect(cellKey(record, 0)).toEqual(key)
    // The fixture's records have version 1, which differs only in its number.
    return cellValue(record, 0).fill(1, 0, 1)
  }
  if (parseRowKey(key)!.part === KeyPart.header)
    return encodeHeader(decodeHeader(cellValue(cell, 0)))
  const content = contentOfCell(cell)
  const value = Buffer.alloc(contentBytes(content))
  writeContent(value, 0, content)
  return value
}

afterEach(() => jest.restoreAllMocks())

describe('formats: CQL tables, version 1', () => {
  test('formats: the fixture: has each kind of cell, flushed and in the commit log', async () => {
    await withFixture(async ({ node }) => {
      const logs = thaw(fixture.files).filter(([path]) => path.includes('/commit-log/'))
      const isLogged = (cell: Buffer) => logs.some(([, bytes]) => bytes.includes(cellKey(cell, 0)))
      const cells = await cellsOf(node)
      const kinds = [
        ...['statics', 'ranges', 'rows'].flatMap((part) => [`recent ${part}`, `dated ${part}`]),
        ...['delete', 'marker', 'value', 'clear', 'element', 'null', 'expiry', 'clustering'],
        'header',
      ]
      expect(new Set(cells.filter(isLogged).flatMap(kindsOf))).toEqual(
        new Set([...kinds, 'record']),
      )
      expect(new Set(cells.filter((cell) => !isLogged(cell)).flatMap(kindsOf))).toEqual(
        new Set([...kinds, 'swept', 'tombstone']),
      )
    })
  })

  test('formats: a header that has replaced another one: has the lowest timestamp of that', () => {
    const bytes = Buffer.from('0200000000000001020000000000000003', 'hex')
    expect(decodeHeader(bytes)).toEqual({ timestamp: 258n, cells: [], replacedLowest: 3n })
    expect(encodeHeader(decodeHeader(bytes))).toEqual(bytes)
  })

  test.each(['050000000000000102', '0600000000000001020000000000000003'])(
    'formats: the header %s: is lasting',
    (hex) => {
      const header = decodeHeader(Buffer.from(hex, 'hex'))
      expect(header).toMatchObject({ timestamp: 258n, cells: [], isLasting: true })
      expect(encodeHeader(header).toString('hex')).toBe(hex)
    },
  )

  test('formats: the record of a batch across keyspaces: lies early in keyspace 0', async () => {
    await withFixture(async ({ node }) => {
      const all = await cellsOf(node)
      const cells = [all[0]!, all.at(-1)!]
      const record = batchRecordCell(recordKeysOf(cells)(Buffer.alloc(BATCH_ID_BYTES, 0xaa)), cells)
      const key = `ff0063617373696f706569612d6700000000ffffffff02${'aa'.repeat(15)}`
      expect(cellKey(record, 0).toString('hex')).toBe(key)
      expect(cellValue(record, 0)).toEqual(Buffer.concat([Buffer.of(2), ...cells]))
      expect(cellsOfBatchRecord(record)).toEqual(cells)
    })
  })

  test('formats: rows of each type: have the same values and order', async () => {
    await withFixture(async ({ cql }) => {
      expect(await readRows(cql)).toEqual(fixture.rows)
      for (const p of [FLUSHED, LOGGED]) {
        for (const [i, [type, ...literals]] of SORTED.entries()) {
          const rows = await objectsOf(cql, `SELECT n FROM sorted_${i} WHERE p = ${p}`)
          expect([type, rows]).toEqual([type, literals.map((_, n) => ({ n }))])
        }
        const rows = await objectsOf(cql, `SELECT JSON * FROM kinds WHERE p = ${p}`)
        const empty = { p, d: 1, s: 2, b: null, span: null, l: null, e: null, m: null, u: null }
        const dated = { span: '1mo2d3ns', e: [1, 2], m: { k: 1 }, u: { city: 'Ulm', zip: null } }
        expect(rows.map((row) => JSON.parse(row['[json]'] as string))).toEqual([
          { ...empty, c: 1, a: 'dated', ...dated },
          { ...empty, c: 3, a: 'beside a dated range', d: 6 },
          { ...empty, c: 4, a: 'recent', l: [1, 2, 3], e: [2], u: { city: null, zip: 1 } },
          { ...empty, c: 5, a: 'expires' },
          { ...empty, c: 6, a: 'by a condition' },
        ])
        const [ttl] = await objectsOf(cql, `SELECT ttl(a) AS s FROM kinds WHERE p = ${p} AND c = 5`)
        expect(ttl!.s).toBeGreaterThan(86_390)
        expect(ttl!.s).toBeLessThan(86_400)
      }
    })
  })

  test('formats: the same statements: store the same bytes', async () => {
    // The fixture's release stored each write as one cell, as this one does with large writes.
    jest.spyOn(WriteSplitter.prototype, 'split').mockImplementation((writes) => writes)
    await withFixture(async ({ node, cql }) => {
      const live = (await cellsOf(node)).filter((cell) => !isTombstone(cell, 0))
      expect(live.filter((cell) => !encodedAgain(cell).equals(cellValue(cell, 0)))).toEqual([])
      // An `INSERT` with a time to live has written these recent cells.
      const recent = live.filter((cell) => kindsOf(cell).includes('expiry'))
      const stamped = recent.map((cell) => Buffer.from(cell))
      for (const cell of stamped) stampAsRecent(cell, microsOfCell(cell))
      expect([stamped.length, stamped]).toEqual([2, recent])
      const { content } = node.coordinator.shared.view!.map.cqlSchema!
      expect(encodeSchema(decodeSchema(content))).toEqual(content)
      expect(await storedBy(node, cql, repeatableWrites(FLUSHED))).toEqual(fixture.written)
    })
  })

  test('formats: conditions, counters, a batch, the schema and grants: go on', async () => {
    await withFixture(async ({ simulation, cql, logIn }) => {
      expect(await objectsOf(cql, 'SELECT * FROM batched')).toEqual([])
      const ann = await logIn('ann', PASSWORD)
      for (const p of [FLUSHED, LOGGED]) {
        const update = `UPDATE kinds SET a = 'later' WHERE p = ${p} AND c = 6 AND d = 1`
        expect(await objectsOf(cql, `${update} IF a = 'by a condition'`)).toEqual([
          { '[applied]': true },
        ])
        await ann.query(`UPDATE hits SET n = n + 1 WHERE p = ${p}`)
        expect(await objectsOf(cql, `SELECT n FROM hits WHERE p = ${p}`)).toEqual([{ n: 6n }])
      }
      await simulation.sleep(16_000)
      expect(await objectsOf(cql, 'SELECT v FROM batched')).toEqual([{ v: 'one' }, { v: 'two' }])

      const [table, index] = await objectsOf(cql, 'DESCRIBE TABLE kinds')
      expect(table!.create_statement).toMatch(/each kind of cell.*LeveledCompactionStrategy/s)
      expect(index!.create_statement).toContain('by_key ON shop.kinds (keys(m))')
      await expect(cql.query('ALTER TABLE kinds ADD gone text')).rejects.toThrow(/dropped/)
      await cql.query('ALTER TABLE kinds ADD gone int')
      expect(await objectsOf(ann, 'SELECT count(gone) AS n FROM kinds')).toEqual([{ n: 0n }])

      await expect(ann.query('SELECT * FROM hits')).rejects.toMatchObject({
        code: CqlErrorCode.unauthorized,
      })
      const { ports } = simulation.process('client')
      const client = new CassioClient({ contactPoints: [listen], secret: NODE.secret, ports })
      await client.connect()
      const { grants } = (await client.access.users()).users[0]!
      expect(grants.map((each) => ({ ...each, prefix: String(each.prefix) }))).toMatchObject(GRANTS)
      await client.disconnect()
    })
  })
})
