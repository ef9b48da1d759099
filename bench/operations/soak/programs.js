/**
 * The programs of the soak. Each keeps a bounded amount of data, so all growth is the database's.
 *
 * A program has `perSecond`, `call(n)`, and `finish()`, which returns what is wrong at the end.
 * A call that reads wrong data throws an AssertionError. Any other error is a failed call.
 */
const { execFile } = require('node:child_process')
const { join } = require('node:path')
const { setTimeout: sleep } = require('node:timers/promises')
const { inspect, isDeepStrictEqual, promisify } = require('node:util')
const { Queue, Worker } = require('bullmq')
const { Client, types } = require('cassandra-driver')
const { connectionTo } = require('../../redis/queues/bullmq')
const { expiring, TTL_MS } = require('./expiring')

const ROWS_PER_PARTITION = 100
/** One in this many rows is written with a condition. */
const ROWS_PER_CONDITION = 10
/** One in this many rows is read by the index. */
const ROWS_PER_INDEXED_READ = 7
const MIRRORED_KEYS = 1_000
const ACCOUNTS = 100
/** BullMQ gives the jobs of a lost connection to another worker within a minute. */
const SETTLE_MS = 90_000

async function settles(isDone) {
  for (let waited = 0; waited < SETTLE_MS; waited += 200) {
    if (await isDone()) return true
    await sleep(200)
  }
  return false
}

async function bullmq({ nodes }) {
  const queue = new Queue('soak', { connection: connectionTo(nodes[0].address) })
  const waiting = new Set()
  const work = async ({ data }) => void waiting.delete(data.n)
  // One worker uses the node that never restarts, so that a leak of blocked commands shows.
  const workers = [nodes[1], nodes[2]].map(
    ({ address }) =>
      new Worker('soak', work, { connection: connectionTo(address), concurrency: 5 }),
  )
  // All connect again by themselves.
  for (const each of [queue, ...workers]) each.on('error', () => {})
  return {
    perSecond: 4,
    async call(n) {
      waiting.add(n)
      await queue.add('job', { n }, { removeOnComplete: 1_000 }).catch((error) => {
        waiting.delete(n)
        throw error
      })
    },
    async finish() {
      const isDone = await settles(() => waiting.size === 0)
      await Promise.all([...workers.map((worker) => worker.close(true)), queue.close()])
      return isDone ? [] : [`${waiting.size} jobs were added and never done`]
    },
  }
}

async function expiringKeys({ client }) {
  return expiring({
    perSecond: 40,
    write: (n, value) => client.set(`session/${n}`, value, { ttlMs: TTL_MS }),
    read: (n) => client.get(`session/${n}`),
  })
}

async function expiringRows({ nodes }) {
  const driver = new Client({
    contactPoints: nodes.map(({ address }) => address.split(':')[0]),
    protocolOptions: { port: Number(nodes[0].address.split(':')[1]) },
    localDataCenter: 'dc1',
    queryOptions: { consistency: types.consistencies.quorum, isIdempotent: true },
  })
  const replication = "{'class': 'SimpleStrategy', 'replication_factor': 3}"
  await driver.execute(`CREATE KEYSPACE soak WITH replication = ${replication}`)
  await driver.execute(`
    CREATE TABLE soak.events (part int, n int, name text, body blob, PRIMARY KEY (part, n))
    WITH default_time_to_live = ${TTL_MS / 1_000} AND gc_grace_seconds = 0`)
  await driver.execute('CREATE INDEX ON soak.events (name)')
  const execute = (text, ...values) => driver.execute(text, values, { prepare: true })
  const keyOf = (n) => [Math.floor(n / ROWS_PER_PARTITION), n]
  const insert = 'INSERT INTO soak.events (part, n, name, body) VALUES (?, ?, ?, ?)'
  const select = (n) =>
    n % ROWS_PER_INDEXED_READ === 0
      ? execute('SELECT body FROM soak.events WHERE name = ?', `event ${n}`)
      : execute('SELECT body FROM soak.events WHERE part = ? AND n = ?', ...keyOf(n))
  return expiring({
    perSecond: 20,
    write(n, value) {
      const text = n % ROWS_PER_CONDITION === 0 ? `${insert} IF NOT EXISTS` : insert
      return execute(text, ...keyOf(n), `event ${n}`, value)
    },
    read: async (n) => (await select(n)).first()?.body,
    close: () => driver.shutdown(),
  })
}

async function mirror({ client }) {
  const copy = client.mirror('config/')
  await copy.ready
  /** For each key: its last acknowledged value, and those of the writes that have begun since. */
  const possible = new Map()
  const scan = async () => {
    const stored = new Map()
    for await (const { key, value } of client.scan({ prefix: 'config/' })) stored.set(key, value)
    return stored
  }
  return {
    perSecond: 10,
    async call(n) {
      const [key, value] = [`config/${n % MIRRORED_KEYS}`, n % 7 === 0 ? undefined : n]
      possible.set(key, [...(possible.get(key) ?? [undefined]), value])
      await (value === undefined ? client.del(key) : client.set(key, value))
      possible.set(key, [value])
    },
    async finish() {
      const isEqual = async () => isDeepStrictEqual(new Map(copy.entries()), await scan())
      const stored = await scan()
      return [
        ...[...possible]
          .filter(([key, values]) => !values.includes(stored.get(key)))
          .map(([key, values]) => `${key} is ${stored.get(key)}, and not one of [${values}]`),
        ...((await settles(isEqual)) ? [] : ['the mirror differs from a scan']),
      ]
    },
  }
}

/** Each call moves an amount from one account to another, and counts the change in both. */
async function sql({ client }) {
  const columns = 'id INTEGER PRIMARY KEY, balance INTEGER, changes INTEGER'
  await client.sql.applySchema(`CREATE TABLE accounts (${columns})`)
  const rows = Array.from({ length: ACCOUNTS }, (_, id) => `(${id}, 0, 0)`)
  await client.sql.write(`INSERT INTO accounts VALUES ${rows.join()}`)
  const change = 'UPDATE accounts SET balance = balance + ?, changes = changes + 1 WHERE id = ?'
  const totals = 'SELECT sum(balance) AS balance, sum(changes) / 2.0 AS moves FROM accounts'
  let [begun, acknowledged] = [0, 0]
  return {
    perSecond: 2,
    async call(n) {
      begun += 1
      await client.sql.write([change, [n, n % ACCOUNTS]], [change, [-n, (n * 7 + 1) % ACCOUNTS]])
      acknowledged += 1
    },
    async finish() {
      let found
      const isRight = async () => {
        found = (await client.sql.query(totals))[0]
        return found.balance === 0 && found.moves >= acknowledged && found.moves <= begun
      }
      if (await settles(isRight)) return []
      return [`${acknowledged} of ${begun} transfers succeeded, but SQL has ${inspect(found)}`]
    },
  }
}

async function backups({ nodes, directory }) {
  const env = { ...process.env, CASSIO_CONTACT: nodes.map(({ address }) => address).join() }
  const cassio = (...words) =>
    promisify(execFile)(process.execPath, [nodes[0].launcher, ...words], { env })
  const place = [join(directory, 'backups'), '--unencrypted']
  return {
    perSecond: 1 / 60,
    call: () => cassio('backup', ...place),
    async finish() {
      const wrong = []
      for (const flag of ['--verify', '--test']) {
        await cassio('backups', ...place, flag).catch(({ message, stdout }) => {
          wrong.push(`${message}${stdout}`)
        })
      }
      return wrong
    },
  }
}

const PROGRAMS = {
  bullmq,
  'expiring keys': expiringKeys,
  'expiring rows': expiringRows,
  mirror,
  sql,
  backups,
}

module.exports = { PROGRAMS }
