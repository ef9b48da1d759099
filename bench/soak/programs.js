/**
 * The programs of the soak. Each keeps a bounded amount of data, so all growth is the database's.
 * A program has `perSecond`, `call(n)`, and `finish()`, which returns what is wrong at the end.
 */
const { execFile } = require('node:child_process')
const { randomBytes } = require('node:crypto')
const { join } = require('node:path')
const { setTimeout: sleep } = require('node:timers/promises')
const { isDeepStrictEqual, promisify } = require('node:util')
const { Queue, Worker } = require('bullmq')
const { connectionTo } = require('../queues/bullmq')

const VALUE_BYTES = 1_000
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
  const connection = connectionTo(nodes[1].address)
  const worker = new Worker('soak', work, { connection, concurrency: 10 })
  // Both connect again by themselves.
  for (const each of [queue, worker]) each.on('error', () => {})
  return {
    perSecond: 10,
    async call(n) {
      waiting.add(n)
      await queue.add('job', { n }, { removeOnComplete: 1_000 }).catch((error) => {
        waiting.delete(n)
        throw error
      })
    },
    async finish() {
      const isDone = await settles(() => waiting.size === 0)
      await Promise.all([worker.close(true), queue.close()])
      return isDone ? [] : [`${waiting.size} jobs were added and never done`]
    },
  }
}

async function expiringKeys({ client }) {
  return {
    perSecond: 100,
    async call(n) {
      const value = randomBytes(VALUE_BYTES)
      await client.set(`session/${n}`, value, { ttlMs: 60_000 })
      if (!value.equals(await client.get(`session/${n}`))) throw new Error('a wrong value was read')
    },
    finish: async () => [],
  }
}

async function mirror({ client }) {
  const copy = client.mirror('config/')
  await copy.ready
  const isEqual = async () => {
    const stored = new Map()
    for await (const { key, value } of client.scan({ prefix: 'config/' })) stored.set(key, value)
    return isDeepStrictEqual(new Map(copy.entries()), stored)
  }
  return {
    perSecond: 20,
    call(n) {
      const key = `config/${n % MIRRORED_KEYS}`
      return n % 7 === 0 ? client.del(key) : client.set(key, n)
    },
    finish: async () => ((await settles(isEqual)) ? [] : ['the mirror differs from a scan']),
  }
}

async function sql({ client }) {
  await client.sql.applySchema('CREATE TABLE accounts (id INTEGER PRIMARY KEY, balance INTEGER)')
  const rows = Array.from({ length: ACCOUNTS }, (_, id) => `(${id}, 0)`)
  await client.sql.write(`INSERT INTO accounts VALUES ${rows.join()}`)
  const change = 'UPDATE accounts SET balance = balance + ? WHERE id = ?'
  return {
    perSecond: 5,
    call: (n) =>
      client.sql.write([change, [n, n % ACCOUNTS]], [change, [-n, (n * 7 + 1) % ACCOUNTS]]),
    async finish() {
      const isEven = async () =>
        (await client.sql.query('SELECT sum(balance) AS total FROM accounts'))[0].total === 0
      return (await settles(isEven)) ? [] : ['the balances do not add up to 0']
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
    finish: () =>
      cassio('backups', ...place, '--verify').then(
        () => [],
        ({ message }) => [message],
      ),
  }
}

module.exports = { PROGRAMS: { bullmq, 'expiring keys': expiringKeys, mirror, sql, backups } }
