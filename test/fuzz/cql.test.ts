/** Sends CQL statements with changed words and values, and frames with changed bytes. */
import {
  type BoundValue,
  CqlError,
  CqlErrorCode,
  CqlFrameReader,
  CqlLevel,
  CqlOpcode,
  type CqlRequest,
  loadClient,
  serialize,
} from '@cassiopeia/cql'
import { WireClient } from '../../packages/kv/test/node/wire-client'
import { TableWorld } from '../../packages/tables/test/cql/cluster'
import { testSeeds } from '../seed'
import { byTier } from '../tiers'
import { fuzzNode } from './fuzzed-node'
import type { Mutator } from './mutator'

const { decodeResponse, encodeRequest } = loadClient()

const MUTANTS_PER_STATEMENT = byTier(8, 40)
const CONNECTIONS = byTier(30, 100)

const SCHEMA = [
  "CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}",
  'CREATE TYPE ks.u (a int, b text)',
  `CREATE TABLE ks.t (k int, c text, d timeuuid, s int static, v varint, x decimal, f double,
    b blob, i inet, w timestamp, y date, z duration, l list<int>, m map<text, int>, e set<uuid>,
    u u, p tuple<int, frozen<set<text>>>, PRIMARY KEY (k, c, d))
    WITH CLUSTERING ORDER BY (c DESC, d ASC) AND default_time_to_live = 900`,
  'CREATE TABLE ks.n (a text, b bigint, n counter, PRIMARY KEY ((a, b)))',
  'CREATE INDEX ON ks.t (keys(m))',
]
const UUID = '50554d6e-29bb-11e5-b345-feff819cdc9f'
const ROW = `k = 1 AND c = 'a' AND d = ${UUID}`

/** Each is valid, and so are its values. */
const SAMPLES: readonly (readonly [text: string, ...values: unknown[]])[] = [
  [
    `INSERT INTO ks.t (k, c, d, v, x, f, b, i, w, y, z) VALUES (1, 'a', ${UUID}, 7, 1.5, NaN,
      0x01, '::1', '2020-01-01 10:00+0100', '2020-01-01', 1h30m) USING TTL 60 AND TIMESTAMP 5`,
  ],
  [
    `UPDATE ks.t SET l = [1] + l, m['a'] = 1, e = e + {uuid()}, u.a = 2, p = (1, {'a'}) WHERE ${ROW}`,
  ],
  [
    `UPDATE ks.t SET l = ?, m = m + ?, v = ?, b = ? WHERE ${ROW}`,
    [1],
    new Map([['a', 1]]),
    7n,
    null,
  ],
  ['INSERT INTO ks.t (k, c, d, u, p) VALUES (?, ?, ?, ?, ?)', 1, 'a', UUID, { a: 1 }, [1, ['a']]],
  [`UPDATE ks.t SET l[0] = 2, s = 1 WHERE ${ROW} IF v IN (7, null) AND m['a'] > 0 AND u.a != 3`],
  [`INSERT INTO ks.t JSON '{"k": 2, "c": "b", "d": "${UUID}", "u": {"a": 1}}' DEFAULT UNSET`],
  ["UPDATE ks.n SET n = n + ? WHERE a = 'a' AND b IN (1, 2)", 5n],
  [
    `BEGIN BATCH INSERT INTO ks.t (k, s) VALUES (3, 1) IF NOT EXISTS;
      DELETE m['a'], l FROM ks.t WHERE k = 3 AND c = 'a' AND d = now(); APPLY BATCH`,
  ],
  [`DELETE FROM ks.t WHERE k IN (4, 5) AND (c, d) > ('a', ${UUID})`],
  ['SELECT * FROM ks.t WHERE k IN ? AND c >= ? PER PARTITION LIMIT ? LIMIT ?', [1, 2], 'a', 2, 9],
  ["SELECT JSON k, u.b, m['a'..'b'], ttl(v), writetime(l) AS w FROM ks.t WHERE m CONTAINS KEY 'a'"],
  ['SELECT k, count(*), avg(x), sum(v), max(f) FROM ks.t WHERE token(k) > -5 GROUP BY k, c'],
  [
    `SELECT cast(v AS text), to_json(p), v * 2 % -x / 3, f / 0, w + 1d, to_date(d), text_as_blob(c),
      abs(v), map_keys(m) FROM ks.t WHERE k = 1 AND d > min_timeuuid(0) AND x < 9
      ORDER BY c ASC ALLOW FILTERING`,
  ],
  ['SELECT DISTINCT k, s FROM ks.t'],
  ["SELECT * FROM system.table_estimates WHERE keyspace_name = 'ks' AND table_name >= 'n'"],
  ['DESCRIBE KEYSPACE ks WITH INTERNALS'],
  [
    `CREATE TABLE IF NOT EXISTS ks.o (k frozen<list<date>> PRIMARY KEY, v map<int, time>)
      WITH compaction = {'class': 'LeveledCompactionStrategy'} AND gc_grace_seconds = 10`,
  ],
  ['ALTER TABLE ks.o ADD IF NOT EXISTS (a set<ascii>, b smallint)'],
  ['ALTER TYPE ks.u ADD IF NOT EXISTS c float'],
]

function wordsOf(text: string): string[] {
  return text.match(/'[^']*'|[\w-]{36}|\w+|[<>!]=|\.\.|\S/g)!
}

const WORDS = [...SCHEMA, ...SAMPLES.map(([text]) => text)].flatMap(wordsOf)

function changedText(text: string, mutator: Mutator): string {
  if (mutator.random.chance(0.1)) return `${mutator.bytes(Buffer.from(text))}`
  // A word of the same class mostly gets past the parser.
  const classOf = (word: string) => /^[a-z]|^[A-Z]|^['\d]/.exec(word)?.[0].replace(/[a-z]/, 'a')
  const change = (word: string) => {
    if (word.startsWith("'") && mutator.random.chance(0.5)) {
      return `'${mutator.text(word.slice(1, -1)).replaceAll("'", "''")}'`
    }
    if (/^\d/.test(word) && mutator.random.chance(0.5)) return mutator.text(word)
    return mutator.pick(WORDS.filter((each) => classOf(each) === classOf(word)))
  }
  const words = mutator.changeParts(wordsOf(text), () => mutator.pick(WORDS), change)
  return words.join(' ').replace(/(?<=\d) \. (?=\d)/g, '.')
}

function changedValues(values: readonly BoundValue[], mutator: Mutator): BoundValue[] {
  const draw = () => mutator.pick([null, undefined, Buffer.alloc(0), ...values])
  const change = (value: BoundValue) =>
    value && mutator.random.chance(0.8) ? mutator.bytes(value) : draw()
  return mutator.changeParts(values, draw, change)
}

function requestsOf(text: string, id: Buffer, values: readonly BoundValue[]): CqlRequest[] {
  const parameters = {
    ...{ level: CqlLevel.ONE, serialLevel: CqlLevel.LOCAL_SERIAL, values, names: undefined },
    ...{ skipsMetadata: true, pageSize: 1, pagingState: undefined, timestamp: 7n },
  }
  const items = [text, id].map((statement) => ({ statement, values }))
  return [
    { kind: 'query', text, parameters },
    { kind: 'execute', id, parameters },
    { kind: 'batch', type: 'logged', items, parameters: { ...parameters, values: [] } },
    { kind: 'prepare', text },
    { kind: 'register', events: ['SCHEMA_CHANGE'] },
    { kind: 'authResponse', token: Buffer.from('\0a\0b') },
  ]
}

/** A SERVER_ERROR counts as an accident, whatever its text is. */
function textOf(error: CqlError): string {
  return `${error.code === CqlErrorCode.server ? 'CASSIO_INTERNAL ' : ''}${error.message}`
}

testSeeds('fuzz: CQL: no accident, and the node goes on', 1, (seed) =>
  fuzzNode(seed, {}, async ({ cluster, address, mutator, judge }) => {
    const { random } = mutator
    const world = new TableWorld(cluster)
    for (const text of SCHEMA) await world.run(text)
    const driver = await world.connect()
    const requests: CqlRequest[] = []
    const bound: (readonly BoundValue[])[] = []
    for (const [text, ...given] of SAMPLES) {
      const { id, variables } = await cluster.run(driver.prepare(text))
      const values = variables.map(({ type }, at) => serialize(type, given[at]))
      await cluster.run(driver.query(text, values))
      bound.push(values)
      requests.push(...requestsOf(text, id, values))
    }

    for (const [at, [sample]] of SAMPLES.entries()) {
      let pagingState: Buffer | undefined
      for (let i = 0; i < MUTANTS_PER_STATEMENT; i += 1) {
        const keepsText = random.chance(bound[at]!.length > 0 ? 0.6 : 0.1)
        const text = keepsText ? sample : changedText(sample, mutator)
        const values = keepsText ? changedValues(bound[at]!, mutator) : bound[at]!
        const options = {
          level: random.chance(0.2) ? mutator.pick(Object.values(CqlLevel)) : CqlLevel.ONE,
          pageSize: mutator.pick([0, 1, 2 ** 31 - 1]),
          pagingState: pagingState && mutator.pick([pagingState, mutator.bytes(pagingState)]),
        }
        const sending = random.chance(0.5) ? driver.query : driver.execute
        const answer = await cluster.run(sending.call(driver, text, values, options)).then(
          (result) => {
            pagingState = result.pagingState
            return ''
          },
          (error: unknown) => (error instanceof CqlError ? textOf(error) : Promise.reject(error)),
        )
        judge(() => `${text.replace(/\s+|(?<=x)x{99,}/g, ' ')} ${JSON.stringify(values)}`, answer)
      }
    }
    world.close()

    const startup = { kind: 'startup', options: new Map([['CQL_VERSION', '3.0.0']]) } as const
    for (let i = 0; i < CONNECTIONS; i += 1) {
      const payload = random.chance(0.2) ? new Map([['traceparent', Buffer.from('00')]]) : undefined
      const drawn = Array.from({ length: 10 }, () => mutator.pick(requests))
      const frames = [startup, ...drawn].map((request, stream) => {
        const frame = encodeRequest({ version: 4, stream, payload }, request)
        if (stream === 0 && random.chance(0.9)) return frame
        if (random.chance(0.05)) return mutator.bytes(frame)
        // With the right length, the following frames are still understood.
        const changed = Buffer.concat([frame.subarray(0, 9), mutator.bytes(frame.subarray(9))])
        changed.writeUInt32BE(changed.length - 9, 5)
        return changed
      })
      const wire = await WireClient.dial(cluster.simulation, address)
      wire.write(Buffer.concat(frames))
      wire.end()
      await wire.untilClosed(500).catch(() => wire.destroy())
      const onFrame = (frame: Parameters<typeof decodeResponse>[0]) => {
        if (frame.opcode !== CqlOpcode.error) return
        const { error } = decodeResponse(frame) as { error: CqlError }
        judge(() => `${frames[frame.stream]?.toString('hex')}`, textOf(error))
      }
      const reader = new CqlFrameReader({ onFrame, onRefusal() {} }, { readsResponses: true })
      reader.push(Buffer.from(wire.text, 'latin1'))
    }
  }),
)
