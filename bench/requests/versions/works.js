/**
 * The works of `versions/main.js`. `open(nodes, repository, size)` returns a load, whose `turn()`
 * resolves to its number of requests.
 */
const { execFile } = require('node:child_process')
const { resolve } = require('node:path')
const { promisify } = require('node:util')
const { connectionTo } = require('../../redis/queues/bullmq')
const { callFor } = require('./call-for')

const VALUE = Buffer.alloc(100, 'v')
const IMPORT_ROWS = 1_000

/**
 * A command from `redis-benchmark`, with 50 connections.
 * @param share The requests of a turn, as a multiple of the keys.
 * @param options `depth` of the pipelines, and a command to run `before` each turn.
 */
function redis(command, share, { depth = 16, before } = {}) {
  const open = async ([{ address }], _, { keys }) => {
    const at = `-h 127.0.0.1 -p ${address.split(':')[1]}`
    const run = (program, words) => promisify(execFile)(program, `${at} ${words}`.split(' '))
    const load = (words) =>
      run('redis-benchmark', `-c 50 -d ${VALUE.length} -q -r ${keys} ${words}`)
    if (command === 'get') await load(`-t set -P 16 -n ${5 * keys}`)
    const turn = async () => {
      if (before !== undefined) await run('redis-cli', before)
      await load(`-t ${command} -P ${depth} -n ${share * keys}`)
      return share * keys
    }
    return { turn, close() {} }
  }
  const kind = depth === 1 ? 'no pipelines' : `pipelines of ${depth}`
  return { name: `${kind}: ${command}`, nodes: 1, open }
}

const SDK_CALLS = {
  set: (client, n) => client.set(`key:${n}`, VALUE),
  'set at ONE': (client, n) => client.set(`one:${n}`, VALUE, { consistency: 'ONE' }),
  get: (client, n) => client.get(`key:${n}`),
  'get at ONE': (client, n) => client.get(`key:${n}`, { consistency: 'ONE' }),
  increment: (client, n) => client.increment(`counter:${n}`),
  transaction: (client, n) =>
    client.transaction(async (keys) => {
      const names = [`from:${n}`, `to:${n}`]
      const [from = 0, to = 0] = await Promise.all(names.map((name) => keys.get(name)))
      keys.set(names[0], from - 1)
      keys.set(names[1], to + 1)
    }),
}

function sdk(command, inFlight) {
  const open = async (nodes, repository, { keys, turnMs }) => {
    const { CassioClient } = require(resolve(repository, 'packages/client'))
    const contactPoints = nodes.map(({ address }) => address)
    const client = new CassioClient({ contactPoints, timeoutMs: 30_000 })
    await client.connect()
    if (command.startsWith('get')) {
      await client.setMany(Array.from({ length: keys }, (_, n) => [`key:${n}`, VALUE]))
    }
    let next = 0
    const call = () => SDK_CALLS[command](client, next++ % keys)
    return { turn: () => callFor(turnMs, inFlight, call), close: () => client.disconnect() }
  }
  return { name: `sdk: ${command}${inFlight === 1 ? ', one at a time' : ''}`, nodes: 3, open }
}

async function bullmq([{ address }], _, { turnMs }) {
  const { Queue, Worker } = require('bullmq')
  const connection = connectionTo(address)
  const queue = new Queue('versions', { connection })
  const waiting = new Map()
  const worker = new Worker('versions', async () => {}, { connection, concurrency: 10 })
  worker.on('completed', ({ data }) => waiting.get(data.n)())
  let next = 0
  const job = async () => {
    const n = next++
    const done = new Promise((resolve) => waiting.set(n, resolve))
    await Promise.all([queue.add('job', { n }, { removeOnComplete: true }), done])
    waiting.delete(n)
  }
  return {
    turn: () => callFor(turnMs, 20, job),
    close: () => Promise.all([worker.close(true), queue.close()]),
  }
}

/** Inserts rows as `cassio sql --import` does: a thousand in each write, four writes in flight. */
async function sqlImport([{ address }], repository, { turnMs }) {
  const { CassioClient } = require(resolve(repository, 'packages/client'))
  const client = new CassioClient({ contactPoints: [address], timeoutMs: 60_000 })
  await client.connect()
  await client.sql.applySchema('CREATE TABLE items (id INTEGER PRIMARY KEY, name TEXT, price REAL)')
  let next = 0
  const insert = () => ['INSERT INTO items VALUES (?, ?, ?)', [++next, `item ${next}`, next / 4]]
  const write = () => client.sql.write(...Array.from({ length: IMPORT_ROWS }, insert))
  return {
    turn: async () => IMPORT_ROWS * (await callFor(turnMs, 4, write)),
    close: () => client.disconnect(),
  }
}

const WORKS = [
  redis('set', 0.3, { depth: 1 }),
  redis('get', 0.3, { depth: 1 }),
  redis('set', 2),
  redis('get', 2),
  redis('get', 3, { depth: 64 }),
  redis('incr', 0.5),
  redis('lpush', 0.1, { before: 'del mylist' }),
  sdk('set', 256),
  sdk('get', 256),
  sdk('set at ONE', 256),
  sdk('get at ONE', 256),
  sdk('increment', 64),
  sdk('increment', 1),
  sdk('transaction', 64),
  sdk('transaction', 1),
  { name: 'bullmq: job', nodes: 3, open: bullmq },
  { name: 'sql: row of an import', nodes: 3, open: sqlImport },
]

module.exports = { WORKS }
