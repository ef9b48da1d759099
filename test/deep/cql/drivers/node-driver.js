/** The steps of `../drivers.js` with Node's driver. */
const assert = require('node:assert/strict')
const { once } = require('node:events')
const { readFileSync } = require('node:fs')
const { Client, types } = require('cassandra-driver')
const { until } = require('../servers')

const [port, caFile] = process.argv.slice(2)
const OPTIONS = { prepare: true, isIdempotent: true, consistency: types.consistencies.quorum }

async function endStep(what) {
  console.log(`passed: ${what}\nwaiting`)
  await once(process.stdin, 'data')
}

function newClient(protocolOptions) {
  return new Client({
    contactPoints: ['127.0.0.1'],
    localDataCenter: 'dc1',
    protocolOptions: { port: Number(port), ...protocolOptions },
    credentials: { username: 'app', password: process.env.PASSWORD },
    sslOptions: { ca: readFileSync(caFile) },
  })
}

/** The driver has neither version 5 nor compression. */
async function checkFraming(maxVersion) {
  const client = newClient({ maxVersion })
  const writeAndRead = async (line, i) => {
    const [key, value] = [9000 + i, `node${maxVersion}${line}`]
    await client.execute('INSERT INTO safe.keys (key, value) VALUES (?, ?)', [key, value], OPTIONS)
    const found = await client.execute('SELECT value FROM safe.keys WHERE key = ?', [key], OPTIONS)
    assert.ok(found.first().value === value)
  }
  await Promise.all(readFileSync('values.txt', 'utf8').split('\n').map(writeAndRead))
  assert.equal(client.controlConnection.protocolVersion, maxVersion)
  await client.shutdown()
  console.log(`passed: version ${maxVersion}, compression none`)
}

async function main() {
  for (const version of [3, 4]) await checkFraming(version)
  const client = newClient()
  const write = async (keyspace, key) => {
    const text = `INSERT INTO ${keyspace}.keys (key, value) VALUES (?, 'node')`
    const { info } = await client.execute(text, [key], OPTIONS)
    return info.queriedHost.split(':')[0]
  }
  await client.connect()
  for (let key = 0; key < 60; key += 1) console.log(`route ${key} ${await write('spread', key)}`)
  const table = await client.metadata.getTable('safe', 'keys')
  assert.deepEqual(table.partitionKeys[0].name, 'key')
  await endStep('a login with TLS, and metadata')

  for (let key = 1000; key < 1060; key += 1) {
    await write('safe', key)
    const found = await client.execute('SELECT value FROM safe.keys WHERE key = ?', [key], OPTIONS)
    assert.equal(found.first().value, 'node')
  }
  await endStep('writes and reads while a node is killed')

  await until('the node is used again', async () => (await write('safe', 1000)) === '127.0.0.3')
  await endStep('the restarted node is used again')
}

main().catch((error) => {
  console.error(error)
  process.exit(1)
})
