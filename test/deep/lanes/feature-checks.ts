/** The features that the data and the loads of the upgrade's test leave out. */
import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { laneAddress, parseAddress } from '@cassiopeia/protocol'
import { Redis } from 'ioredis'
import { until } from '../../lanes/machines'
import type { Site } from '../upgrade/site'

const KEYS = Array.from({ length: 20 }, (_, n) => `pool:${n}`)

/** Connects to the first machine, or to one of its lanes. */
function redisAt(site: Site, lane?: number, options: object = {}): Redis {
  const [machine = ''] = site.cluster.addresses
  const address = parseAddress(lane === undefined ? machine : laneAddress(machine, lane))
  const redis = new Redis({ ...site.redisOptions(0), ...address, retryStrategy: null, ...options })
  site.cleanup.add(() => redis.disconnect())
  return redis.on('error', () => {})
}

async function redisPool(site: Site): Promise<void> {
  const pool = [1, 2, 3, 4].map(() => redisAt(site))
  const script = "for _, key in ipairs(KEYS) do redis.call('INCR', key) end"
  const sha = (await pool[0]!.script('LOAD', script)) as string
  for (const redis of pool) await redis.evalsha(sha, KEYS.length, ...KEYS)
  assert.deepEqual(new Set(await pool[0]!.mget(KEYS)), new Set(['4']))
  assert.match(await pool[0]!.info(), new RegExp(`tcp_port:${site.redisOptions(0).port}\r`))
}

async function redisAcrossLanes(site: Site): Promise<void> {
  const lanes = [redisAt(site, 0), redisAt(site, 1)] as const
  const [first, second] = lanes
  const found = new Set<string>()
  for (let cursor = '', turn = 0; cursor !== '0'; turn += 1) {
    const [next, keys] = await lanes[turn % 2]!.scan(cursor || '0', 'MATCH', 'pool:*', 'COUNT', 5)
    for (const key of keys) found.add(key)
    cursor = next
  }
  assert.deepEqual(found, new Set(KEYS))
  const popped = first.blpop('pushed', 60)
  await second.rpush('pushed', 'job')
  assert.deepEqual(await popped, ['pushed', 'job'])
  const messages: string[] = []
  await first.on('message', (_, message) => messages.push(message)).subscribe('news')
  await second.publish('news', 'hello')
  await until('the message arrives', () => messages.includes('hello'))
}

async function clientCertificates(site: Site, directory: string): Promise<void> {
  await site.cassio('users', 'add', 'billing', '--certificate')
  await site.cassio('grant', 'billing', 'write', 'audited/')
  const read = (ending: string) =>
    readFileSync(join(directory, `certs/client-billing.${ending}`), 'utf8')
  const tls = { ca: site.ca, cert: read('crt'), key: read('key') }
  const client = site.newClient({ tls })
  await client.connect()
  for (const key of KEYS) await client.set(`audited/${key}`, 'paid')
  await assert.rejects(client.get('other'), { code: 'CASSIO_FORBIDDEN' })
  await client.disconnect()
  for (const lane of [undefined, 0, 1]) {
    const redis = redisAt(site, lane, { tls, password: '', enableReadyCheck: false })
    assert.equal(await redis.acl('WHOAMI'), 'billing')
  }
}

async function rolesAndLimits(site: Site): Promise<void> {
  await site.cassio(
    'cql',
    `CREATE ROLE auditors; GRANT SELECT ON carts.notes TO auditors;
     CREATE ROLE bo WITH LOGIN = true AND PASSWORD = 'the password of bo'; GRANT auditors TO bo`,
  )
  const login = { user: 'bo', password: 'the password of bo' }
  const client = site.newClient(login)
  await client.connect()
  await client.cql.execute('SELECT id FROM carts.notes WHERE id = 1')
  const refused = client.cql.execute('DELETE FROM carts.notes WHERE id = 1')
  await assert.rejects(refused, { code: 'CASSIO_FORBIDDEN' })
  await client.disconnect()
  await site.cassio('users', 'limit', 'bo', '--connections', '1')
  const logIn = () => redisAt(site).auth(login.user, login.password)
  await logIn()
  await assert.rejects(logIn(), /limit of 1 connection/)
}

async function sqlOfLaneOne(site: Site): Promise<void> {
  const password = (await site.cassio('users', 'add', 'cy')).trim()
  await site.cassio('grant', 'cy', 'read', 'sql/people/')
  const client = site.newClient({
    user: 'cy',
    password,
    contactPoints: [laneAddress(site.cluster.addresses[0]!, 1)],
  })
  await client.connect()
  const events = client.sql.subscribe('SELECT id FROM people')[Symbol.asyncIterator]()
  assert.equal((await events.next()).value.type, 'rows')
  await site.http('POST', '/v1/transactions', "INSERT INTO people VALUES (5, 'cy@shop', 5)")
  assert.deepEqual((await events.next()).value.row, { id: 5 })
  await assert.rejects(client.sql.write('DELETE FROM people'), { code: 'CASSIO_FORBIDDEN' })
  await site.cassio('revoke', 'cy', 'read', 'sql/people/')
  await assert.rejects(events.next(), { code: 'CASSIO_FORBIDDEN' })
  await client.disconnect()
}

async function audit(_: Site, directory: string): Promise<void> {
  const files = readdirSync(directory).filter((name) => name.startsWith('audit'))
  assert.equal(files.length, 6)
  await until('the audit logs have the writes, and the reads by SQL', () => {
    const text = files.map((name) => readFileSync(join(directory, name), 'utf8')).join('')
    const hasWrites = KEYS.every((key) => text.includes(`"audited/${key}"`))
    return hasWrites && /"user":"cy".*"remote":"127\..*"sql-subscribe"/.test(text)
  })
}

async function quotas({ client }: Site): Promise<void> {
  await client.keyspaces.create('small', { quotaBytes: 2 ** 20 })
  const small = client.keyspace('small')
  let bytes = 0
  await until('the quota refuses a write', async () => {
    const value = randomBytes(bytes < 1.5 * 2 ** 20 ? 30_000 : 1)
    bytes += value.length
    return (await small.set(`${bytes}`, value).catch(({ code }) => code)) === 'CASSIO_QUOTA'
  })
  assert(bytes > 0.75 * 2 ** 20, `refused after ${bytes} bytes`)
}

async function racks(site: Site): Promise<void> {
  const client = site.newClient({ secret: site.cluster.secret! })
  await client.connect()
  const rows = Array.from({ length: 5_000 }, (_, n) => client.where(`${n}`).replicas)
  assert(rows.every((replicas) => new Set(replicas.map(({ rack }) => rack)).size === 3))
  assert.equal(new Set(rows.flat().map(({ id }) => id)).size, 6)
  await client.disconnect()
}

/** Later checks use what earlier ones have written. */
export const FEATURES: Record<string, (site: Site, directory: string) => Promise<void>> = {
  'Redis: a pool, SCRIPT LOAD, a script on keys of all lanes, INFO': redisPool,
  'Redis: SCAN, BLPOP and pub/sub across lanes': redisAcrossLanes,
  'TLS with client certificates': clientCertificates,
  "roles, and a user's limit": rolesAndLimits,
  "SQL through lane 1, with the caller's permissions": sqlOfLaneOne,
  'the audit log': audit,
  quotas,
  racks,
}
