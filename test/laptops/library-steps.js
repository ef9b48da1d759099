/** The steps of the tour that run in its own process. */
const { deepStrictEqual: assertEqual, ok } = require('node:assert')
const { once } = require('node:events')
const { existsSync } = require('node:fs')
const { get } = require('node:http')
const { join } = require('node:path')
const { buffer } = require('node:stream/consumers')
const { CassioClient } = require('../../packages/client')
const { startCluster } = require('../../packages/server')
const { openStore } = require('../../packages/storage')

const DEADLINE_MS = 60_000

async function testClusterSteps(step, folder) {
  await step('simulated cluster: a counter survives a power cut', async () => {
    const cluster = await startCluster({ simulated: true, seed: 7 })
    const { contactPoints } = cluster
    const client = new CassioClient({ contactPoints, ports: cluster.clientPorts() })
    try {
      await cluster.run(client.connect())
      assertEqual(await cluster.run(client.increment('n')), 1)
      cluster.powerCut(0)
      await cluster.run(cluster.restart(0))
      assertEqual(await cluster.run(client.get('n', { consistency: 'ALL' })), 1)
    } finally {
      await cluster.close()
    }
  })

  let cluster
  let client
  await step('real cluster: start, set, get', async () => {
    cluster = await startCluster()
    const deadlines = { timeoutMs: DEADLINE_MS, connectTimeoutMs: DEADLINE_MS }
    client = new CassioClient({ contactPoints: cluster.contactPoints, ...deadlines })
    await client.connect()
    await client.set('a', 'one')
    assertEqual(await client.get('a'), 'one')
  })
  await step('real cluster: increment', async () => assertEqual(await client.increment('n'), 1))
  await step('real cluster: transaction', async () => {
    await client.transaction(async (t) => {
      t.set('b', await t.get('a'))
      t.set('c', 2)
    })
    assertEqual([await client.get('b'), await client.get('c')], ['one', 2])
  })
  await step('real cluster: lock', async () => {
    const lock = await client.coordination.lock('deploy', { waitMs: DEADLINE_MS })
    await client.set('deployed', true, { fence: lock.fence })
    await lock.release()
  })
  await step('real cluster: SQL', async () => {
    const schema = 'CREATE TABLE books (id INTEGER PRIMARY KEY, title TEXT)'
    await client.sql.applySchema(schema, { timeoutMs: DEADLINE_MS })
    await client.sql.write(['INSERT INTO books VALUES (?, ?)', [1, 'Momo']])
    assertEqual(await client.sql.query('SELECT title FROM books'), [{ title: 'Momo' }])
  })
  await step('real cluster: a file larger than a value', async () => {
    const bytes = Buffer.alloc(3_000_000, 'a pattern')
    const { key } = await client.files.put(bytes)
    // Under Wine 8, Node's `fetch` cannot connect to any server.
    const request = get(`http://${cluster.contactPoints[1]}/v1/files/${key}`, { agent: false })
    const [answer] = await once(request, 'response')
    ok(bytes.equals(await buffer(answer)))
  })
  await step('real cluster: restart a node with an audit log in a new folder', async () => {
    const auditLog = join(folder, 'logs', 'audit.log')
    await cluster.stop(0)
    await cluster.restart(0, { auditLog })
    assertEqual(await client.get('a', { consistency: 'ALL' }), 'one')
    ok(existsSync(auditLog))
  })
  await step('real cluster: close', async () => {
    await client?.disconnect()
    await cluster.close()
  })
}

function storeSteps(step, folder) {
  return step('store: merge while a reader has files open, snapshot, reopen', async () => {
    const store = await openStore({ directory: join(folder, 'store') })
    const keys = Array.from({ length: 200 }, (_, i) => `key/${i}`)
    const writeTable = async (round) => {
      // Large values go to files of their own.
      const value = (i) => Buffer.alloc(i % 100 === 0 ? 200_000 : 200, round)
      await store.batch(keys.map((key, i) => ({ type: 'set', key, value: value(i) })))
      await store.flush()
    }
    await writeTable(1)
    let count = 0
    for await (const _ of store.entries()) {
      count += 1
      if (count > 1) continue
      await writeTable(2)
      await store.compact()
    }
    assertEqual(count, keys.length)
    await store.snapshot(join(folder, 'snapshot'))
    await writeTable(3)
    await store.compact()
    await store.close()
    const copy = await openStore({ directory: join(folder, 'snapshot') })
    assertEqual([(await copy.get('key/0'))[0], (await copy.get('key/1'))[0]], [2, 2])
    await copy.verify()
    await copy.close()
  })
}

module.exports = { storeSteps, testClusterSteps }
