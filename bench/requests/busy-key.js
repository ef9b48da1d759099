/**
 * Simulated milliseconds for a burst of calls that one client makes on one key without awaiting
 * them. The time is virtual, so it counts round trips, and does not depend on the machine.
 *
 *   npm run bench -- busy-key [--repository DIRECTORY] [--calls 300] [--json]
 *
 * `--repository` names another checkout, which must be built, and adds its column.
 */
const { resolve } = require('node:path')
const { parseArgs } = require('node:util')
const { table } = require('../common/markdown')

/** @typedef {import('@cassiopeia/client').CassioClient} Client */
/** @typedef {(client: Client, key: string, index: number) => Promise<unknown>} Call */

const { values } = parseArgs({
  options: {
    repository: { type: 'string' },
    calls: { type: 'string', default: '300' },
    json: { type: 'boolean', default: false },
  },
})

/** @type {Record<string, Call>} */
const CALLS = {
  get: (client, key) => client.get(key),
  set: (client, key, index) => client.set(key, index),
  increment: (client, key) => client.increment(key),
  update: (client, key) => client.update(key, (count) => Number(count ?? 0) + 1),
  transaction: (client, key) =>
    client.transaction(async (t) => t.set(key, Number((await t.get(key)) ?? 0) + 1)),
  'set a field': (client, key, index) => client.hashAt(key).set(`f${(index * 11) % 53}`, 'v'),
  'get a field': (client, key, index) => client.hashAt(key).get(`f${(index * 7) % 50}`),
}

/** The calls of each burst take turns. */
const BURSTS = [
  ['set'],
  ['increment'],
  ['transaction'],
  ['increment', 'set'],
  ['set', 'get'],
  ['increment', 'get'],
  ['set a field', 'get a field'],
  ['update', 'get'],
  ['transaction', 'get'],
  ['transaction', 'increment'],
]

/** @param {string} repository @returns {Promise<Record<string, number>>} */
async function measure(repository) {
  /** @type {typeof import('@cassiopeia/client')} */
  const { CassioClient } = require(resolve(repository, 'packages/client'))
  /** @type {typeof import('@cassiopeia/server')} */
  const { startCluster } = require(resolve(repository, 'packages/server'))
  const cluster = await startCluster({ simulated: true, seed: 1, node: { partitionBits: 10 } })
  const ports = cluster.clientPorts()
  const { contactPoints } = cluster
  const client = new CassioClient({ contactPoints, ports, timeoutMs: 600_000 })
  /** @type {Record<string, number>} */
  const times = {}
  /** @param {string} name @param {() => Promise<unknown>} work */
  const time = async (name, work) => {
    await cluster.advance(2_000)
    const beganMs = ports.clock.monotonicMs()
    await cluster.run(work)
    times[name] = Math.round(ports.clock.monotonicMs() - beganMs)
  }
  await cluster.run(client.connect())
  await time('a single get', () => client.get('key'))
  for (const names of BURSTS) {
    const key = names.join(', ')
    /** @param {unknown} _ @param {number} index */
    const call = (_, index) => CALLS[names[index % names.length]](client, key, index)
    await time(key, () => Promise.all(Array.from({ length: Number(values.calls) }, call)))
  }
  await time('20 awaited transactions beside 4 loops of increments', async () => {
    let isOver = false
    const loops = Array.from({ length: 4 }, async () => {
      while (!isOver) await client.increment('beside')
    })
    for (let i = 0; i < 20; i += 1) await CALLS.transaction(client, 'beside', i)
    isOver = true
    await Promise.all(loops)
  })
  await cluster.run(client.disconnect())
  await cluster.close()
  return times
}

/** @returns {Promise<void>} */
async function main() {
  const own = await measure(resolve(__dirname, '../..'))
  const other = values.repository === undefined ? undefined : await measure(values.repository)
  const columns = other === undefined ? [own] : [own, other]
  const rows = Object.keys(own).map((name) => [name, ...columns.map((times) => `${times[name]}`)])
  const head = ['calls', 'ms', ...(other === undefined ? [] : ['ms of the other'])]
  console.log(values.json ? JSON.stringify({ own, other }) : table(head, rows))
}

void main()
