import { execFileSync } from 'node:child_process'
import { createHash, randomBytes } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { buffer } from 'node:stream/consumers'
import { openBucket } from '@cassiopeia/bucket'
import { nodePortsWithHttp } from '@cassiopeia/env'
import { all } from '../../packages/bucket/test/model'
import { Cluster, cassio, ROOT } from '../integration/processes'
import { Cleanup, until } from '../integration/world'
import { startSeaweed, testWithSeaweed } from './seaweed'

const ADDRESS = 's3://acme/files'
const CHUNKS = Buffer.from('\xff\0cassiopeia-files\0c', 'latin1')
const CHUNK_BYTES = 65_536
const OBJECT_BYTES = 32 * CHUNK_BYTES
const cleanup = new Cleanup()
afterEach(() => cleanup.run())

const hashOf = (bytes: Buffer) => createHash('sha256').update(bytes).digest('hex')

test('files: a node without --files: loads no code for buckets, even for a missing key', () => {
  const script = `
    const { startCluster } = require('./packages/server')
    const { CassioClient } = require('./packages/client')
    startCluster({ nodes: 1, node: { partitionBits: 10 } }).then(async (cluster) => {
      const client = new CassioClient({ contactPoints: cluster.contactPoints, timeoutMs: 120_000 })
      await client.connect()
      const { key } = await client.files.put(Buffer.alloc(600_000))
      await (await client.files.get(key)).content.toArray()
      await client.get(Buffer.from([0xff, 1]))
      await client.status()
      await client.disconnect()
      await cluster.close()
      const late = /packages.bucket|services.bucket.(?!bucket-loader)|aws4|@aws-sdk/
      process.stdout.write(Object.keys(require.cache).filter((path) => late.test(path)).join())
    })`
  const output = execFileSync(process.execPath, ['-e', script], { cwd: ROOT, timeout: 240_000 })
  expect(String(output)).toBe('')
})

testWithSeaweed(
  'files in a real bucket: the SDK, HTTP and commands read them; then they move back',
  async () => {
    const { variables } = await startSeaweed(cleanup)
    Object.assign(process.env, variables)
    const flags = ['--partition-bits', '10', '--value-bytes-max', `${CHUNK_BYTES}`]
    const cluster = await Cluster.start(cleanup, { nodes: 1, rf: 1, flags })
    const client = await cluster.client()
    const restartWith = async (...more: string[]) => {
      await cluster.killAll()
      for (const node of cluster.nodes) node.flagsOfBuild = more
      await cluster.startAll()
    }
    const untilChunks = (count: number) =>
      until(
        `the replicas have ${count} chunks`,
        async () =>
          (await all(client.keys({ prefix: CHUNKS, keyEncoding: 'buffer' }))).length === count,
        90_000,
      )
    const bytes = randomBytes(OBJECT_BYTES + 2 * CHUNK_BYTES + 1)
    const { key } = await client.files.put(bytes, { references: 3 })
    await restartWith('--files', ADDRESS)
    await untilChunks(0)
    const bucket = openBucket(ADDRESS, nodePortsWithHttp(), { variables })
    const sizes = (await all(bucket.list(''))).map((object) => object.bytes).sort((a, b) => b - a)
    expect(sizes).toEqual([OBJECT_BYTES, 2 * CHUNK_BYTES + 1])

    // This rewrites the file's record.
    await client.files.delete(key)
    expect(hashOf(await buffer((await client.files.get(key))!.content))).toBe(key)
    const [start, end] = [OBJECT_BYTES - 10, OBJECT_BYTES + 10]
    const headers = { Range: `bytes=${start}-${end - 1}` }
    const answer = await fetch(`http://${cluster.addresses[0]}/v1/files/${key}`, { headers })
    expect(Buffer.from(await answer.arrayBuffer())).toEqual(bytes.subarray(start, end))
    const folder = await cleanup.directory()
    const run = (...args: string[]) =>
      cassio([...args, '--contact', cluster.addresses[0]!], cleanup)
    expect(await run('files', '--save', folder)).toMatchObject({ code: 0 })
    expect(hashOf(readFileSync(join(folder, key)))).toBe(key)
    await until('status counts the file', async () =>
      (await run('status')).stdout.includes(`large files in ${ADDRESS}: 1 (2`),
    )

    await restartWith('--files', 'local')
    await untilChunks(35)
    expect(hashOf(await buffer((await client.files.get(key))!.content))).toBe(key)
  },
)
