import { CassioClient, CassioError } from '@cassiopeia/client'
import { startCluster, startNode } from '@cassiopeia/server'
import { openStore } from '@cassiopeia/storage'

/**
 * A program of somebody who has the packages from npm, with all of them together. `npm-packages.test.ts` puts it
 * into empty projects, and runs it there in every way in which programs are run.
 */
async function main(): Promise<void> {
  const answers = [await askRealCluster(), await askSimulatedCluster(), await failToStart()]
  console.log(JSON.stringify([...answers, await useStore()]))
}

async function askRealCluster(): Promise<unknown> {
  const cluster = await startCluster({ nodes: 1 })
  const client = new CassioClient({ contactPoints: cluster.contactPoints, timeoutMs: 120_000 })
  await client.connect()
  await client.set('ryan', 'jiang')
  const value = await client.get('ryan')
  await client.disconnect()
  await cluster.close()
  return value
}

async function askSimulatedCluster(): Promise<unknown> {
  const cluster = await startCluster({ simulated: true })
  const { contactPoints } = cluster
  const client = new CassioClient({ contactPoints, ports: cluster.clientPorts() })
  await cluster.run(client.connect())
  await cluster.run(client.set('ryan', 'simulated'))
  const value = await cluster.run(client.get('ryan'))
  await cluster.run(client.disconnect())
  await cluster.close()
  return value
}

/** The class comes from one package, the error from another. */
async function failToStart(): Promise<unknown> {
  const options = { listen: '127.0.0.1:1', members: [], dataDirectory: 'never-made' }
  const error = await startNode(options).then(
    () => undefined,
    (reason: unknown) => reason,
  )
  return error instanceof CassioError ? error.code : error
}

async function useStore(): Promise<unknown> {
  const store = await openStore({ directory: 'data' })
  for (const value of ['Ada', 'Grace']) {
    await store.set('user:1', value)
    await store.flush()
  }
  await store.compact()
  const value = await store.get('user:1')
  await store.close()
  // Buffers keep their methods, with and without types for Node.
  return value?.toString('hex')
}

void main()
