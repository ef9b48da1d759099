/**
 * What the frozen clusters hold. A release writes each part that it can store, and the part returns
 * a record, which is frozen with the files. This version must then find what the record says.
 *
 * Frozen records never change, so a part may write more later, but must still check old records.
 */
import { createHash } from 'node:crypto'
import { buffer } from 'node:stream/consumers'
import type { CassioClient, ClientOptions } from '@cassiopeia/client'
import type { HttpAnswer, HttpCall } from '../../sim/files/http-call'
import { READS, WRITES } from '../collections-data'

type Command = readonly (string | number)[]

/** A cluster of a release, with that release's programs. */
export interface Writer {
  readonly client: CassioClient
  /** Whether the release is this version or a later one. */
  isAtLeast(version: string): boolean
  redis(command: Command): Promise<unknown>
  /** Returns the first column of each row. */
  cql(statement: string): Promise<unknown[]>
  /** Runs the command, and returns its output. */
  cassio(...args: string[]): Promise<string>
}

/** A cluster of this version. */
export interface Reader {
  /** Logged in as root. */
  readonly client: CassioClient
  /** Returns another client, which is connected. */
  logIn(login: ClientOptions): Promise<CassioClient>
  redis(command: Command): Promise<unknown>
  http(call: HttpCall): Promise<HttpAnswer | undefined>
  sleep(ms: number): Promise<void>
}

/**
 * How far a part's data travels. Each of these implies the ones after it:
 * - `export`: an export has it;
 * - `backup`: a backup has it;
 * - `directory`: the data directories have it for ever;
 * - `moment`: the data directories have it for a short time after they were frozen.
 */
export const REACHES = ['export', 'backup', 'directory', 'moment'] as const
export type Reach = (typeof REACHES)[number]

export interface Part<Saved = unknown> {
  /** The first release that can write it. */
  readonly since: string
  readonly reach: Reach
  /** Whether it is written last, after the export and the backup, and while a node is down. */
  readonly isLate?: boolean
  /** The result must survive JSON. */
  write(writer: Writer): Promise<Saved>
  /** Also changes the data, so it can run only once in a cluster. */
  check(reader: Reader, saved: Saved): Promise<void>
}

const part = <Saved>(described: Part<Saved>) => described as Part

const DAY_MS = 86_400_000
/** The tests with real processes run on the real date, so their keys must outlast the project. */
const DECADES_MS = 20 * 365 * DAY_MS
/** How long the dead program's lock and lease outlast it. */
const HOLD_MS = 20_000
const FORBIDDEN = { code: 'CASSIO_FORBIDDEN' }

const numbers = (count: number) => Array.from({ length: count }, (_, i) => i)
const sha256 = (bytes: Buffer) => createHash('sha256').update(bytes).digest('hex')

async function valuesIn(client: Pick<CassioClient, 'scan'>, prefix = '') {
  const found: Record<string, unknown> = {}
  for await (const { key, value } of client.scan({ prefix })) found[key] = value
  return found
}

/** Asks each question, and returns it with its answer. */
async function answersTo<Question>(
  questions: readonly Question[],
  ask: (question: Question) => Promise<unknown>,
): Promise<[Question, unknown][]> {
  const answers: [Question, unknown][] = []
  for (const question of questions) answers.push([question, await ask(question)])
  return answers
}

async function expectAnswers<Question>(
  saved: readonly [Question, unknown][],
  ask: (question: Question) => Promise<unknown>,
): Promise<void> {
  const questions = saved.map(([question]) => question)
  expect(await answersTo(questions, ask)).toEqual(saved)
}

/** One value of each kind. The last is large enough for a value file. */
const KINDS: Readonly<Record<string, unknown>> = {
  'kind/text': 'jiāng',
  'kind/empty': '',
  'kind/bytes': Buffer.from([0, 255, 1]),
  'kind/nothing': null,
  'kind/number': 1.5,
  'kind/bigint': 2n ** 60n,
  'kind/date': new Date(1_700_000_000_123),
  'kind/nested': { list: [1, 'two', [true, null]], map: new Map([['a', new Set([1])]]) },
  'kind/large': Buffer.alloc(20_000, 'large'),
}

/** The keys fill several memtables, so versions of one key lie in different SSTables. */
const keys = part({
  since: '0.1.0',
  reach: 'export',
  async write({ client }) {
    await client.setMany(Object.entries(KINDS))
    const values: Record<string, string> = {}
    for (const step of [1, 3]) {
      for (let i = 0; i < 300; i += step) {
        values[`key/${i}`] = `${i} by ${step} `.repeat(20)
        await client.set(`key/${i}`, values[`key/${i}`])
      }
    }
    for (let i = 0; i < 300; i += 10) {
      await client.del(`key/${i}`)
      delete values[`key/${i}`]
    }
    await client.set('key/expired', 'gone', { ttlMs: 1 })
    await client.set('expires', 'later', { ttlMs: DECADES_MS })
    return { values, expiresAtMs: (await client.getEntry('expires'))!.expiresAtMs }
  },
  async check({ client }, { values, expiresAtMs }) {
    expect(await valuesIn(client, 'key/')).toEqual(values)
    expect(await client.getMany(Object.keys(values))).toEqual(Object.values(values))
    expect(await valuesIn(client, 'kind/')).toEqual(KINDS)
    expect(await client.getEntry('expires')).toMatchObject({ value: 'later', expiresAtMs })
  },
})

const atomic = part({
  since: '0.1.1',
  reach: 'export',
  async write({ client }) {
    for (const by of [3, 4]) await client.increment('atomic/counter', by)
    for (const name of ['first', 'second']) {
      await client.set('atomic/claim', name, { ifAbsent: true })
    }
    await client.set('atomic/deleted', 'soon', { ifAbsent: true })
    await client.transaction(async (transaction) => {
      transaction.set('atomic/from', 60)
      transaction.set('atomic/to', 40)
      transaction.del('atomic/deleted')
    })
    await client.coordination.once('once', () => 'first')
    await client.coordination.gate('gate').open()
    return valuesIn(client, 'atomic/')
  },
  async check({ client }, values) {
    expect(await valuesIn(client, 'atomic/')).toEqual(values)
    expect(await client.increment('atomic/counter')).toBe(8)
    const claim = (key: string) => client.set(key, 'third', { ifAbsent: true })
    expect(await claim('atomic/claim')).toMatchObject({ applied: false })
    expect(await claim('atomic/deleted')).toMatchObject({ applied: true })
    await client.transaction(async (transaction) => {
      transaction.set('atomic/to', (await transaction.get<number>('atomic/from'))! + 1)
    })
    expect(await client.get('atomic/to')).toBe(61)
    expect(await client.coordination.once('once', () => 'second')).toBe('first')
    expect(await client.coordination.gate('gate').isOpen()).toBe(true)
  },
})

const fences = part({
  since: '0.1.1',
  reach: 'backup',
  async write({ client }) {
    const given: string[] = []
    for (const holder of ['former', 'latest']) {
      const held = await client.coordination.lock('released')
      await client.set('guarded', holder, { fence: held.fence })
      given.push(String(held.fence))
      await held.release()
    }
    return given
  },
  async check({ client }, [former]) {
    const late = client.set('guarded', 'former', { fence: BigInt(former!) })
    await expect(late).rejects.toMatchObject({ code: 'CASSIO_FENCED' })
    expect(await client.get('guarded')).toBe('latest')
    const held = await client.coordination.lock('released')
    await client.set('guarded', 'next', { fence: held.fence })
    await held.release()
  },
})

/** Returns Redis' answer as a list of texts, sorted if its order means nothing. */
async function askRedis(from: Pick<Reader, 'redis'>, command: Command): Promise<string[]> {
  const texts = [await from.redis(command)].flat(9).map(String)
  if (command[0] === 'SMEMBERS') return texts.sort()
  if (command[0] !== 'HGETALL') return texts
  return texts.flatMap((field, i) => (i % 2 === 0 ? `${field}=${texts[i + 1]}` : [])).sort()
}

/** Before 0.4.0 a large collection is one value. The first change splits it into elements. */
const collections = part({
  since: '0.1.1',
  reach: 'export',
  async write(writer) {
    const hasGroups = writer.isAtLeast('0.2.0')
    const isKnown = ([name]: Command) => hasGroups || !/GROUP|XACK|XPENDING/.test(`${name}`)
    for (const command of WRITES.filter(isKnown)) await writer.redis(command)
    await writer.redis(['HSET', 'small hash', 'a', 1, 'b', 2])
    await writer.redis(['RPUSH', 'small list', 'a', 'b'])
    const small = [
      ['HGETALL', 'small hash'],
      ['LRANGE', 'small list', 0, -1],
    ]
    return answersTo([...READS.filter(isKnown), ...small], (read) => askRedis(writer, read))
  },
  async check(reader, answers) {
    await expectAnswers(answers, (read) => askRedis(reader, read))
    const changes = [
      ['HSET', 'hash', 'new', 1],
      ['HDEL', 'hash', 'new'],
      ['SADD', 'set', 'new'],
      ['SREM', 'set', 'new'],
      ['ZADD', 'ranks', 1.5, 'new'],
      ['ZREM', 'ranks', 'new'],
      ['RPUSH', 'list', 'new'],
      ['LREM', 'list', 1, 'new'],
      ['XADD', 'stream', '1000-0', 'new', 1],
      ['XDEL', 'stream', '1000-0'],
    ]
    for (const change of changes) await reader.redis(change)
    await expectAnswers(answers, (read) => askRedis(reader, read))
  },
})

const files = part({
  since: '0.1.1',
  reach: 'backup',
  async write({ client }) {
    const content = Buffer.alloc(300_000, 'the content of a file ')
    const { key } = await client.files.put(content, { name: 'film.bin' })
    return { key, digest: sha256(content) }
  },
  async check({ client }, { key, digest }) {
    expect(sha256(await buffer((await client.files.get(key))!.content))).toBe(digest)
    expect(await client.files.info(key)).toMatchObject({ name: 'film.bin' })
  },
})

const sql = part({
  since: '0.2.0',
  reach: 'backup',
  async write({ client, isAtLeast }) {
    const hasUnique = isAtLeast('0.3.0')
    await client.sql.applySchema(`
      CREATE TABLE people (
        id INTEGER PRIMARY KEY, email TEXT ${hasUnique ? 'UNIQUE' : ''}, age INTEGER DEFAULT 1
      ) STRICT;
      CREATE INDEX by_age ON people (age)`)
    await client.sql.write("INSERT INTO people VALUES (1, 'ann@shop', 40), (2, 'bo@shop', 9)")
    await client.sql.write("INSERT INTO people (id, email) VALUES (3, 'cy@shop'), (4, 'di@shop')")
    const { seen } = await client.sql.write('DELETE FROM people WHERE id = 4')
    const rows = await client.sql.query('SELECT * FROM people ORDER BY id', [], { after: seen })
    return { rows, hasUnique }
  },
  async check({ client }, { rows, hasUnique }) {
    expect(await client.sql.query('SELECT * FROM people ORDER BY id')).toEqual(rows)
    const insert = (values: string) => client.sql.write(`INSERT INTO people VALUES (${values})`)
    await expect(insert("1, 'ed@shop', 30")).rejects.toThrow(/UNIQUE/)
    if (hasUnique) await expect(insert("5, 'bo@shop', 30")).rejects.toThrow(/UNIQUE/)
    await insert("4, 'di@shop', 30")
  },
})

async function expectOnlyReads(reader: Reader, login: ClientOptions): Promise<void> {
  const client = await reader.logIn(login)
  expect(await client.get('kind/text')).toBe(KINDS['kind/text'])
  await expect(client.set('kind/text', 'no')).rejects.toMatchObject(FORBIDDEN)
  await expect(client.get('guarded')).rejects.toMatchObject(FORBIDDEN)
}

const users = part({
  since: '0.2.0',
  reach: 'backup',
  async write({ client: { access }, isAtLeast }) {
    const { password } = await access.addUser('ann', {
      grants: [{ kind: 'read', prefix: 'kind/' }],
    })
    const limits = isAtLeast('0.3.0') ? { connections: 50 } : undefined
    if (limits !== undefined) await access.setLimits('ann', limits)
    return { password, limits }
  },
  async check(reader, { password, limits }) {
    await expectOnlyReads(reader, { user: 'ann', password })
    const { users: listed } = await reader.client.access.users()
    expect(listed.find(({ name }) => name === 'ann')!.limits).toEqual(limits)
  },
})

const tokens = part({
  since: '0.2.0',
  reach: 'moment',
  async write({ client: { access } }) {
    const issue = async () => (await access.issueToken({ user: 'ann', ttlMs: DAY_MS })).token
    const [token, revoked] = [await issue(), await issue()]
    await access.revokeToken(revoked)
    return { token, revoked }
  },
  async check(reader, { token, revoked }) {
    await expectOnlyReads(reader, { token })
    const refused = reader.logIn({ token: revoked })
    await expect(refused).rejects.toMatchObject({ code: 'CASSIO_UNAUTHORIZED' })
  },
})

/** These tokens are for HTTP. They are derived from the secret, and belong to no user. */
const secretTokens = part({
  since: '0.1.1',
  reach: 'moment',
  async write({ cassio }) {
    return (await cassio('token', '--read-only')).trim()
  },
  async check({ http }, token) {
    const call = { path: '/v1/keys/kind/text', headers: { Authorization: `Bearer ${token}` } }
    expect(await http({ method: 'GET', ...call })).toMatchObject({ status: 200 })
    expect(await http({ method: 'DELETE', ...call })).toMatchObject({ status: 403 })
  },
})

const keyspaces = part({
  since: '0.4.0',
  reach: 'backup',
  async write({ client }) {
    const values = Object.fromEntries(numbers(30).map((i) => [`{cart ${i % 3}}${i}`, i]))
    await client.keyspaces.create('carts', { hashTags: true, quotaBytes: 2 ** 30 })
    await client.keyspaces.create('sessions', { ttlMs: DAY_MS })
    await client.keyspaces.create('dropped')
    for (const name of ['carts', 'dropped']) {
      await client.keyspace(name).setMany(Object.entries(values))
    }
    await client.keyspaces.drop('dropped')
    return values
  },
  async check({ client }, values) {
    const carts = client.keyspace('carts')
    expect(await valuesIn(carts)).toEqual(values)
    expect(await carts.getMany(Object.keys(values))).toEqual(Object.values(values))
    await client.keyspace('sessions').set('new', 1)
    expect(await client.keyspace('sessions').ttl('new')).toBeGreaterThan(DAY_MS / 2)
    const dropped = client.keyspace('dropped').get('any')
    await expect(dropped).rejects.toMatchObject({ code: 'CASSIO_NO_KEYSPACE' })
  },
})

async function askCql({ client }: Reader, statement: string): Promise<unknown[]> {
  const { rows } = await client.cql.execute<object>(statement)
  return rows.map((row) => Object.values(row)[0]).sort()
}

/** 0.5.0 accepts indexes, but stores no postings. */
const tables = part({
  since: '0.5.0',
  reach: 'backup',
  async write({ cql, isAtLeast }) {
    await cql(`CREATE KEYSPACE shop
      WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}`)
    await cql(`CREATE TABLE shop.items (
      k int, c int, a int, owner text static, l list<int>, s set<int>, m map<text, int>,
      PRIMARY KEY (k, c))`)
    await cql('CREATE TABLE shop.hits (k int PRIMARY KEY, n counter)')
    await cql("CREATE INDEX ON shop.items (a) USING 'sai'")
    await cql('CREATE INDEX ON shop.items (s)')
    const reads = ['items', 'hits', 'items WHERE a >= 3', 'items WHERE s CONTAINS 2']
    if (isAtLeast('0.6.0')) {
      await cql(`CREATE MATERIALIZED VIEW shop.low AS SELECT k, c, a, l FROM shop.items
        WHERE c < 3 AND k IS NOT NULL AND a IS NOT NULL PRIMARY KEY (a, k, c)`)
      reads.push('low WHERE a = 2')
    }
    for (const k of numbers(6)) {
      const insert = (c: number) => `INSERT INTO shop.items (k, c, a, l, s, m)
        VALUES (${k}, ${c}, ${c}, [${k}], {${c}, 9}, {'k': ${k}});`
      await cql(`BEGIN BATCH ${numbers(5).map(insert).join(' ')} APPLY BATCH`)
      await cql(`UPDATE shop.items SET l = l + [7], s = s - {9}, owner = 'ann'
        WHERE k = ${k} AND c = 2`)
      await cql(`UPDATE shop.items SET a = 8 WHERE k = ${k} AND c = 1 IF a = 1`)
      await cql(`UPDATE shop.hits SET n = n + ${k} WHERE k = ${k % 2}`)
    }
    await cql('DELETE FROM shop.items WHERE k = 0')
    await cql('DELETE FROM shop.items WHERE k = 1 AND c < 3')
    await cql('DELETE m FROM shop.items WHERE k = 2 AND c = 4')
    const selects = reads.map((from) => `SELECT JSON * FROM shop.${from}`)
    return answersTo(selects, async (select) => (await cql(select)).sort())
  },
  async check(reader, answers) {
    const { client } = reader
    await expectAnswers(answers, (select) => askCql(reader, select))
    const isBuilt = async () => {
      const { indexes = [] } = await client.status()
      return indexes.filter((each) => each.isBuilt && each.membersMissing === 0).length >= 2
    }
    while (!(await isBuilt())) await reader.sleep(200)
    await expectAnswers(answers, (select) => askCql(reader, select))
    await client.cql.execute('UPDATE shop.items SET a = 77 WHERE k = 3 AND c = 1 IF a = 8')
    expect(await askCql(reader, 'SELECT k FROM shop.items WHERE a = 77')).toEqual([3])
    await client.cql.execute('UPDATE shop.hits SET n = n + 1 WHERE k = 1')
    expect(await askCql(reader, 'SELECT JSON n FROM shop.hits WHERE k = 1')).toEqual(['{"n": 10}'])
  },
})

/** A user has its grants through two roles, and has lost those of a third. */
const roles = part({
  since: '0.6.0',
  reach: 'backup',
  async write({ cql, cassio }) {
    const password = 'the password of the clerk'
    for (const role of ['readers', 'staff', 'writers']) await cql(`CREATE ROLE ${role}`)
    await cql(`CREATE ROLE clerk WITH LOGIN = true AND PASSWORD = '${password}'`)
    await cassio('grant', 'readers', 'read', 'kind/')
    await cassio('grant', 'writers', 'write', 'kind/')
    for (const grant of ['readers TO staff', 'staff TO clerk', 'writers TO clerk']) {
      await cql(`GRANT ${grant}`)
    }
    await cql('REVOKE writers FROM clerk')
    return password
  },
  check: (reader, password) => expectOnlyReads(reader, { user: 'clerk', password }),
})

/** Nodes keep their changes only in memory, so a watch goes on with a gap. */
const cursor = part({
  since: '0.1.1',
  reach: 'directory',
  async write({ client }) {
    const watch = client.watch({ prefix: 'watched/' })
    await watch.started
    await client.set('watched/old', 1)
    const { value: event } = await watch.next()
    await watch.return()
    return event!.cursor
  },
  async check({ client }, from) {
    const watch = client.watch({ prefix: 'watched/', from })
    expect((await watch.next()).value).toMatchObject({ type: 'gap' })
    await client.set('watched/new', 2)
    for await (const event of watch) if (event.type === 'set' && event.key === 'watched/new') break
  },
})

/** Two nodes have these writes in their commit logs, and as hints for the third. */
const missed = part({
  since: '0.1.0',
  reach: 'directory',
  isLate: true,
  async write({ client }) {
    const values = Object.fromEntries(numbers(20).map((i) => [`missed/${i}`, i]))
    await client.setMany(Object.entries(values), { consistency: 'QUORUM' })
    await client.del('missed/deleted', { consistency: 'QUORUM' })
    return values
  },
  async check({ client }, values) {
    expect(await valuesIn(client, 'missed/')).toEqual(values)
  },
})

/** A program has died with a lease. Before 0.5.0, the lease's record names no owner. */
const lease = part({
  since: '0.2.0',
  reach: 'moment',
  isLate: true,
  async write({ client }) {
    await (await client.lease('web', { ttlMs: HOLD_MS })).set('leased', 'up')
    return 'up'
  },
  async check({ client, sleep }, value) {
    expect(await client.get('leased')).toBe(value)
    while (await client.has('leased')) await sleep(1_000)
  },
})

/** The same program held a lock. */
const lock = part({
  since: '0.1.1',
  reach: 'moment',
  isLate: true,
  async write({ client }) {
    return String((await client.coordination.lock('held', { ttlMs: HOLD_MS })).fence)
  },
  async check({ client }, fence) {
    const held = await client.coordination.lock('held')
    expect(held.fence).toBeGreaterThan(BigInt(fence))
    await held.release()
  },
})

/** In the order in which they are written. */
export const PARTS: Readonly<Record<string, Part>> = {
  ...{ keys, atomic, fences, collections, files, sql, users, tokens, secretTokens },
  ...{ keyspaces, tables, roles, cursor, missed, lease, lock },
}

/** Checks each part that the cluster's release has written, and that reaches this far. */
export async function expectContents(
  reader: Reader,
  records: Readonly<Record<string, unknown>>,
  reach: Reach,
): Promise<void> {
  // The lease ends soon after the start, so it comes first.
  const names = Object.keys(records).sort((a, b) => Number(b === 'lease') - Number(a === 'lease'))
  for (const name of names) {
    const { check, reach: own } = PARTS[name]!
    if (REACHES.indexOf(own) <= REACHES.indexOf(reach)) await check(reader, records[name])
  }
}
