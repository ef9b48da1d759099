import { execFileSync } from 'node:child_process'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { deepTest } from '../tiers'
import { Cluster, ROOT } from './processes'
import { Cleanup, DEADLINE_MS, PATIENCE_MS, until } from './world'

const cleanup = new Cleanup()
afterEach(() => cleanup.run())

deepTest('tls: a cluster begins to require TLS, and loses a node: no write fails', async () => {
  const secret = {
    text: 'known to all nodes and clients',
    file: join(await cleanup.directory(), 'secret'),
  }
  await writeFile(secret.file, secret.text, { mode: 0o600 })
  const cluster = await Cluster.start(cleanup, {}, secret)
  const client = await cluster.client()
  let isDone = false
  const load = (async () => {
    for (let count = 0; !isDone; count += 1) {
      await client.set('count', count)
      expect(await client.get('count')).toBe(count)
    }
  })()
  load.catch(() => {})
  cleanup.add(() => {
    isDone = true
  })
  const plain = await cluster.client({ tls: false })
  expect((await client.status()).tls!.plain).toMatchObject({ sdk: 1, peers: 0 })
  await plain.disconnect()

  await client.access.setTlsMode('required')
  await expect(cluster.client({ tls: false })).rejects.toMatchObject({
    code: 'CASSIO_TLS_REQUIRED',
    message: expect.stringContaining('only connections with TLS'),
  })
  await cluster.nodes[0]!.kill()
  cluster.nodes[0]!.start()
  await cluster.untilWhole()
  const { tls } = await until('the client is back', () => client.status(cluster.addresses[0]))
  expect(tls).toMatchObject({
    mode: 'required',
    plainAccepted: 0,
  })
  isDone = true
  await load
})

test('tls: a node and a client without a secret: node:tls is not loaded', () => {
  const script = `
    const { startCluster } = require('./packages/server')
    const { CassioClient } = require('./packages/client')
    const isLoaded = () => process.moduleLoadList.includes('NativeModule tls')
    async function use(secret) {
      const cluster = await startCluster({ nodes: 1, node: { secret, partitionBits: 10 } })
      const { contactPoints } = cluster
      const client = new CassioClient({ contactPoints, secret, connectTimeoutMs: ${DEADLINE_MS} })
      await client.connect()
      await client.disconnect()
      await cluster.close()
      process.stdout.write(isLoaded() + ' ')
    }
    use(undefined).then(() => use('sesame'))`
  // A script that is given by -e has all of Node's modules as globals, but loads none.
  const output = execFileSync(process.execPath, ['-e', script], { cwd: ROOT, timeout: PATIENCE_MS })
  expect(String(output)).toBe('false true ')
})
