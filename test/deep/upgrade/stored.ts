/** Data that the release writes once, before the upgrade. It must read the same ever after. */
import assert from 'node:assert/strict'
import { createHash } from 'node:crypto'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { buffer } from 'node:stream/consumers'
import type { CreateKeyspaceOptions } from '@cassiopeia/client'
import { until } from '../../integration/world'
import { all, type Site } from './site'

const DAY_MS = 86_400_000
const KEYS = 2_000
/** Collections with this many elements are stored element by element. */
const ELEMENTS = 1_500
const SCHEMA = `
  CREATE TABLE events (id INTEGER PRIMARY KEY AUTOINCREMENT, n INTEGER UNIQUE);
  CREATE TABLE people (id INTEGER PRIMARY KEY, email TEXT UNIQUE, age INTEGER CHECK (age > 0));
  CREATE INDEX by_age ON people (age);
  CREATE VIEW adults AS SELECT email FROM people WHERE age >= 18`

const numbersTo = (count: number) => Array.from({ length: count }, (_, i) => i)
/** Returns bytes that cannot be compressed, and are the same for the same name. */
const bytesOf = (name: string, outputLength: number) =>
  createHash('shake256', { outputLength }).update(name).digest()

/** Checks a cluster, or one into which its backup was restored. */
export type Check = (site: Site, isRestored: boolean) => Promise<void>

/** Creates the keyspaces that the loads use too. `replicas` are those of the default keyspace. */
export async function keyspaces(site: Site, replicas: CreateKeyspaceOptions): Promise<Check> {
  const { client } = site
  await site.cassio('keyspace', 'sessions', '--create', '--ttl', '1d', '--quota', '1GiB')
  await client.keyspaces.create('carts', { hashTags: true, level: 'QUORUM' })
  await client.keyspaces.create('grown', { replicationFactor: 1 })
  await client.keyspaces.create('dropped')
  const entries = numbersTo(100).map((i): [string, number] => [`{7}${1_000 + i}`, i])
  for (const name of ['carts', 'grown', 'dropped']) await client.keyspace(name).setMany(entries)
  await client.keyspaces.drop('dropped')
  await client.keyspaces.change('grown', replicas)
  await site.cassio('members', '--wait')
  return async (from) => {
    for (const name of ['carts', 'grown']) {
      const found = await all(from.client.keyspace(name).scan({ prefix: '{7}', order: 'key' }))
      assert.deepEqual(
        found.map(({ key, value }) => [key, value]),
        entries,
      )
    }
    const sessions = (await from.client.keyspaces.list()).find(({ name }) => name === 'sessions')!
    assert.deepEqual([sessions.ttlMs, sessions.quotaBytes], [DAY_MS, 2 ** 30])
    await assert.rejects(from.client.keyspace('dropped').get('7'), { code: 'CASSIO_NO_KEYSPACE' })
  }
}

async function keys(site: Site): Promise<Check> {
  const { client } = site
  const values = new Map<string, unknown>([
    ['stored/object', { at: new Date(7), big: 2n ** 62n, tags: new Set(['a']), none: null }],
    ['stored/bytes', bytesOf('in a value file', 500_000)],
    ...numbersTo(KEYS).map((i): [string, Buffer] => [`stored/${i}`, bytesOf(`${i}`, 1_000)]),
  ])
  await client.setMany(values)
  const deleted = numbersTo(KEYS / 10).map((i) => `stored/${i * 10}`)
  await client.delMany(deleted)
  for (const key of deleted) values.delete(key)
  await site.cassio('set', 'stored/command', 'typed')
  values.set('stored/command', 'typed')
  const expiresAtMs = Date.now() + DAY_MS
  await client.set('expires/later', 'here', { expiresAtMs })
  await client.set('stored/expired', 'gone', { ttlMs: 1_000 })
  await until('a key has expired', async () => !(await client.has('stored/expired')))
  return async (from) => {
    const found = await all(from.client.scan({ prefix: 'stored/' }))
    assert.equal(found.length, values.size)
    for (const { key, value } of found) assert.deepEqual(value, values.get(key), key)
    assert.equal((await from.client.getEntry('expires/later'))?.expiresAtMs, expiresAtMs)
    assert.equal(await from.cassio('get', 'stored/command'), '"typed"\n')
  }
}

async function collections(site: Site): Promise<Check> {
  const redis = await site.redis()
  const sizes = [3, ELEMENTS].map((count) => numbersTo(count).map((i) => `element ${1_000 + i}`))
  const fieldsOf = (names: string[]) => Object.fromEntries(names.map((name) => [name, `${name}!`]))
  for (const names of sizes) {
    const size = names.length
    await redis.hset(`hash:${size}`, fieldsOf(names))
    await redis.rpush(`list:${size}`, ...names)
    await redis.sadd(`set:${size}`, ...names)
    await redis.zadd(`sorted:${size}`, ...names.flatMap((name, i) => [i, name]))
    const adds = names.map((name, i) => ['xadd', `stream:${size}`, i + 1, 'name', name])
    await redis.multi(adds).exec()
    await redis.xgroup('CREATE', `stream:${size}`, 'readers', '0')
    await redis.xreadgroup('GROUP', 'readers', 'ann', 'COUNT', 2, 'STREAMS', `stream:${size}`, '>')
  }
  // This list is above the 4 MiB that `get` returns.
  const huge = numbersTo(90).map((i) => bytesOf(`${i}`, 25_000).toString('hex'))
  for (let i = 0; i < huge.length; i += 10) await redis.rpush('huge', ...huge.slice(i, i + 10))
  return async (from) => {
    for (const names of sizes) {
      const [reader, size] = [await from.redis(), names.length]
      assert.deepEqual(await reader.hgetall(`hash:${size}`), fieldsOf(names))
      assert.deepEqual(await reader.lrange(`list:${size}`, 0, -1), names)
      assert.deepEqual((await reader.smembers(`set:${size}`)).sort(), names)
      assert.deepEqual(await reader.zrange(`sorted:${size}`, '0', '-1'), names)
      const entries = names.map((name, i) => [`${i + 1}-0`, ['name', name]])
      assert.deepEqual(await reader.xrange(`stream:${size}`, '-', '+'), entries)
      const pending = [2, '1-0', '2-0', [['ann', '2']]]
      assert.deepEqual(await reader.xpending(`stream:${size}`, 'readers'), pending)
    }
    assert((await all(from.client.items('huge'))).join() === huge.join(), 'the huge list differs')
  }
}

async function tables({ client }: Site): Promise<Check> {
  await client.sql.applySchema(SCHEMA)
  await client.sql.write("INSERT INTO people VALUES (1, 'ann@shop', 40), (2, 'bo@shop', 9)")
  return async ({ client: { sql } }) => {
    assert.deepEqual(await sql.query('SELECT email FROM adults'), [{ email: 'ann@shop' }])
    await assert.rejects(sql.write("INSERT INTO people VALUES (3, 'bo@shop', 30)"), /UNIQUE/)
  }
}

/** The file is large enough to move to the bucket, if the nodes have one. */
async function largeFile(site: Site): Promise<Check> {
  const [path, content] = [join(await site.cleanup.directory(), 'film.bin'), bytesOf('film', 3e6)]
  await writeFile(path, content)
  const key = (await site.cassio('put', path)).trim()
  return async ({ client }) => {
    const found = await client.files.get(key)
    assert(content.equals(await buffer(found!.content)), 'the large file differs')
    assert.equal((await client.files.info(key))?.name, 'film.bin')
  }
}

async function users(site: Site): Promise<Check> {
  const { access } = site.client
  const password = (await site.cassio('users', 'add', 'ann', '--connections', '50')).trim()
  await site.cassio('grant', 'ann', 'read', 'stored/')
  const issue = async () => (await access.issueToken({ user: 'ann', ttlMs: DAY_MS })).token
  const [token, revoked] = [await issue(), await issue()]
  await access.revokeToken(revoked)
  return async (from, isRestored) => {
    for (const login of [{ user: 'ann', password }, ...(isRestored ? [] : [{ token }])]) {
      const client = from.newClient(login)
      await client.connect()
      assert.equal(await client.get('stored/command'), 'typed')
      await assert.rejects(client.set('stored/command', 'no'), { code: 'CASSIO_FORBIDDEN' })
      await client.disconnect()
    }
    const refused = from.newClient({ token: revoked }).connect()
    await assert.rejects(refused, { code: 'CASSIO_UNAUTHORIZED' })
    const ann = (await from.client.access.users()).users.find(({ name }) => name === 'ann')
    assert.equal(ann?.limits?.connections, 50)
  }
}

/** A user has its grants through two roles, and has lost those of a third. */
async function roles(site: Site): Promise<Check> {
  const password = 'the password of the clerk'
  await site.cassio(
    'cql',
    `CREATE ROLE readers; CREATE ROLE staff; CREATE ROLE writers;
     CREATE ROLE clerk WITH LOGIN = true AND PASSWORD = '${password}';
     GRANT readers TO staff; GRANT staff TO clerk; GRANT writers TO clerk`,
  )
  await site.cassio('grant', 'readers', 'read', 'stored/')
  await site.cassio('grant', 'writers', 'write', 'stored/')
  await site.cassio('cql', 'REVOKE writers FROM clerk')
  return async (from) => {
    const client = from.newClient({ user: 'clerk', password })
    await client.connect()
    assert.equal(await client.get('stored/command'), 'typed')
    await assert.rejects(client.set('stored/command', 'no'), { code: 'CASSIO_FORBIDDEN' })
    await client.disconnect()
  }
}

async function coordination({ client }: Site): Promise<Check> {
  await client.coordination.once('once/report', () => 'first')
  await client.coordination.gate('gate/open').open()
  const fences: bigint[] = []
  for (const holder of ['former', 'latest']) {
    const held = await client.coordination.lock('lock/stored')
    await client.set('guarded', holder, { fence: held.fence })
    fences.push(held.fence)
    await held.release()
  }
  return async ({ client: reader }) => {
    assert.equal(await reader.coordination.once('once/report', () => 'second'), 'first')
    assert(await reader.coordination.gate('gate/open').isOpen())
    const late = reader.set('guarded', 'former', { fence: fences[0]! })
    await assert.rejects(late, { code: 'CASSIO_FENCED' })
    assert.equal(await reader.get('guarded'), 'latest')
  }
}

/** Each writes its data, and returns its check. */
export const STORED: readonly ((site: Site) => Promise<Check>)[] = [
  keys,
  collections,
  tables,
  largeFile,
  users,
  roles,
  coordination,
]
