import {
  CODECS,
  type CqlRequest,
  type CqlResult,
  loadClient,
  type QueryParameters,
} from '@cassiopeia/cql'
import { InputShare } from '../../../kv/src/base/transport/input-budget'
import { SECRET } from '../../../kv/test/cluster/access/support'
import { withCluster } from '../../../kv/test/node/support'
import { CompressionBudget } from '../../src/cql/compression-budget'
import { withTables } from './cluster'
import { parametersOf, query, RawDriver, STARTUP } from './raw-driver'

const { objectsOf } = loadClient()
const ONE_NODE = { nodes: 1, schema: ['CREATE TABLE t (k int PRIMARY KEY, v text)'] }
const COMPRESSED = [
  [3, 'snappy'],
  [4, 'lz4'],
  [5, 'lz4'],
] as const
const LARGE = 'a line of text. '.repeat(20_000)

function queryWith(text: string, given: Partial<QueryParameters>): CqlRequest {
  return { kind: 'query', text, parameters: parametersOf(given) }
}

const INSERT = queryWith('INSERT INTO ks.t (k, v) VALUES (1, ?)', { values: [Buffer.from(LARGE)] })

afterEach(() => jest.restoreAllMocks())

test('CQL framing: each version and compression: a login, large values, and events', () =>
  withTables({ ...ONE_NODE, node: { secret: SECRET } }, async (world, cluster) => {
    const drivers: RawDriver[] = []
    for (const [version, compression] of [...COMPRESSED, [5, '']] as const) {
      const [driver, stranger] = [new RawDriver(cluster, version), new RawDriver(cluster, version)]
      expect(await stranger.startUp(compression)).toBe('authenticate')
      expect(await stranger.ask(query(' '.repeat(40_000)))).toMatch(/Request is too big/)
      await cluster.simulation.runUntil(() => stranger.closed, 1_000)

      expect(await driver.ask({ kind: 'options' })).toBe('supported')
      expect(await driver.startUp('zstd')).toMatch(/^protocol: .*lz4/)
      if (version === 5) expect(await driver.startUp('snappy')).toMatch(/Snappy.*greatest is 4$/)
      expect(await driver.startUp(compression)).toBe('authenticate')
      const token = Buffer.from(`\0default\0${SECRET}`)
      expect(await driver.ask({ kind: 'authResponse', token })).toBe('authSuccess')
      expect(await driver.ask(STARTUP)).toMatch(/already initialized/)
      expect(await driver.ask(INSERT)).toBe('void')
      const found = await driver.answerTo(query('SELECT v FROM ks.t'))
      expect(objectsOf(found as CqlResult)).toEqual([{ v: LARGE }])
      expect(driver.receivedBytes < LARGE.length / 10).toBe(compression !== '')
      expect(await driver.ask({ kind: 'register', events: ['SCHEMA_CHANGE'] })).toBe('ready')
      drivers.push(driver)
    }
    await world.run('DROP TABLE t')
    await cluster.advance(100)
    for (const { answers } of drivers) expect(answers).toMatchObject([{ event: { name: 't' } }])
  }))

test('CQL framing: a faulty body fails alone, and a faulty segment ends the connection', () =>
  withTables(ONE_NODE, async (_, cluster) => {
    const [driver, modern] = [new RawDriver(cluster), new RawDriver(cluster, 5)]
    await driver.startUp('lz4')
    const expand = jest.spyOn(CODECS.get('lz4')!, 'expand')
    const lying = (size: number) => {
      const frame = driver.encode(INSERT)
      frame.writeUInt32BE(size, 9)
      return driver.ask(frame)
    }
    expect(await lying(2 ** 24 + 1)).toMatch(/^invalid: Request is too big/)
    expect(expand).not.toHaveBeenCalled()
    expect(await lying(100_000)).toMatch(/^protocol: .*no valid LZ4/)
    expect(await driver.ask(INSERT)).toBe('void')

    await modern.startUp()
    modern.send(Buffer.concat([modern.encode(INSERT), modern.encode(INSERT).fill(0, 50, 60)]))
    await cluster.simulation.runUntil(() => modern.closed, 1_000)
    expect([1, -1].map((stream) => modern.byStream.get(stream)?.kind)).toEqual(['void', 'error'])
    expect(cluster.node(0).context.budgets.input.bytes).toBe(0)
  }))

test.each(COMPRESSED)(
  'CQL framing: no memory in version %i with %s: requests wait',
  (version, name) =>
    withTables(ONE_NODE, async (_, cluster) => {
      const { input } = cluster.node(0).context.budgets
      const others = new InputShare(input, { onInputAllowed() {}, onInputRefused() {} })
      const expand = jest.spyOn(CODECS.get(name)!, 'expand')
      const flood = async () => {
        const driver = new RawDriver(cluster, version)
        await driver.startUp(name)
        driver.send(Buffer.concat([INSERT, INSERT, INSERT].map((each) => driver.encode(each))))
        return driver
      }
      others.count(0, input.bytesMax + 1)
      const refused = await flood()
      await cluster.simulation.runUntil(() => refused.closed, 10_000)
      const drivers = [await flood(), await flood()]
      await cluster.advance(1_000)
      expect([drivers.flatMap(({ answers }) => answers), expand.mock.calls.length]).toEqual([[], 0])
      expect(input.bytes - input.bytesMax).toBeLessThan(3 * LARGE.length)

      // Now one request at a time may exceed the budget.
      others.count(0, input.bytesMax - 1)
      await cluster.advance(1_000)
      for (const { answers } of drivers)
        expect(answers).toMatchObject(Array(3).fill({ kind: 'void' }))
      others.count(0, 0)
      expect(input.bytes).toBe(0)
    }),
)

test('CQL framing: many large answers in one turn: only the first are compressed', () =>
  withCluster({ nodes: 1 }, async (cluster) => {
    const { take } = new CompressionBudget(cluster.clientPorts().timers)
    expect([take(3e6), take(3e6)]).toEqual([true, false])
    await cluster.advance(1)
    expect(take(3e6)).toBe(true)
  }))

test("CQL version 5: a request's keyspace and time: count for that request only", () =>
  withTables(ONE_NODE, async (_, cluster) => {
    const driver = new RawDriver(cluster, 5)
    await driver.startUp()
    const items = [{ statement: "UPDATE t USING TTL 60 SET v = 'a' WHERE k = 1", values: [] }]
    const at = (seconds: number) => parametersOf({ keyspace: 'ks', nowSeconds: 2 ** 31 + seconds })
    expect(await driver.ask({ kind: 'batch', type: 'logged', items, parameters: at(0) })).toBe(
      'void',
    )
    for (const where of ['', 'WHERE k = 1']) {
      const text = `SELECT ttl(v) AS left FROM t ${where}`
      const rowsAt = async (seconds: number) =>
        objectsOf((await driver.answerTo(queryWith(text, at(seconds)))) as CqlResult)
      expect([await rowsAt(59), await rowsAt(60)]).toEqual([[{ left: 1 }], []])
    }
    expect(await driver.ask(query('SELECT * FROM t'))).toMatch(/^invalid: No keyspace/)
    const forged = { kind: 'prepare', text: 'TRUNCATE t', keyspace: '\0ks' } as const
    expect(await driver.ask(forged)).toMatch(/^invalid: .*NUL/)
    const conditional = queryWith('DELETE FROM t WHERE k = 1 IF EXISTS', at(0))
    expect(await driver.ask(conditional)).toMatch(/^invalid: .*now_in_seconds/)
  }))

test('CQL version 5: an outdated id of metadata: the result has the new id and columns', () =>
  withTables(ONE_NODE, async (world, cluster) => {
    const driver = new RawDriver(cluster, 5)
    await driver.startUp()
    driver.knownColumns = [{ keyspace: '', table: '', name: 'skipped', type: { kind: 'text' } }]
    const prepare = async (text: string) => {
      const answer = await driver.answerTo({ kind: 'prepare', text, keyspace: 'ks' })
      if (answer?.kind !== 'prepared') throw new Error(`${text} is not prepared`)
      return answer.prepared
    }
    const execute = async (ids: { id: Buffer; metadataId?: Buffer }) => {
      const parameters = parametersOf({ skipsMetadata: true })
      const result = (await driver.answerTo({ kind: 'execute', ...ids, parameters })) as CqlResult
      return [result.columns.map(({ name }) => name).join(), result.metadataId]
    }
    const [before, one] = [await prepare('SELECT * FROM t'), await prepare('SELECT v FROM t')]
    await world.run('ALTER TABLE t ADD d duration')
    const after = await prepare('SELECT * FROM t')
    expect(await execute(before)).toEqual(['k,d,v', after.metadataId])
    expect(await execute(after)).toEqual(['k,d,v', undefined])
    expect(await execute(one)).toEqual(['skipped', undefined])
    expect(await execute({ id: one.id })).toEqual(['v', one.metadataId])
    const conditional = await prepare('DELETE FROM t WHERE k = 1 IF EXISTS')
    expect(await execute(conditional)).toEqual(['[applied]', undefined])
  }))
