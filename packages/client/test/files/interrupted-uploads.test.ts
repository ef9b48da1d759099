import type { SimulatedCluster } from '@cassiopeia/server'
import { collect, connectClient, failure, withCluster } from '../../../kv/test/node/support'
import { ask } from '../../../server/test/protocols/http/http-client'
import type { CassioClient } from '../../src'

const SMALL_CHUNKS = { nodes: 1, seed: 'interrupted uploads', node: { valueBytesMax: 4_096 } }
const upload = 'a'.repeat(32)
const BYTES = Buffer.alloc(20_000, 1)

async function withClient(
  body: (cluster: SimulatedCluster, client: CassioClient) => Promise<void>,
): Promise<void> {
  await withCluster(SMALL_CHUNKS, async (cluster) => body(cluster, await connectClient(cluster)))
}

/** A source that stalls after 10,000 bytes, until `goOn` is called. */
function stalling(bytes: Buffer) {
  let goOn = () => {}
  const stall = new Promise<void>((resolve) => {
    goOn = resolve
  })
  async function* parts() {
    yield bytes.subarray(0, 10_000)
    await stall
    yield bytes.subarray(10_000)
  }
  return { source: parts(), goOn }
}

async function contentOf(client: CassioClient, key: string): Promise<Buffer> {
  return Buffer.concat(await collect((await client.files.get(key))!.content))
}

test('a put that was overtaken under its upload name does not damage the stored file', async () => {
  await withClient(async (cluster, client) => {
    const { source, goOn } = stalling(Buffer.alloc(20_000, 2))
    const first = failure(client.files.put(source, { upload }))
    await cluster.advance(100)
    const { key } = await cluster.run(client.files.put(BYTES, { upload }))
    goOn()
    expect((await cluster.run(first)).code).toBe('CASSIO_REFUSED')
    expect((await cluster.run(contentOf(client, key))).equals(BYTES)).toBe(true)
  })
})

test('a put is aborted while its source stalls, and can be continued', async () => {
  await withClient(async (cluster, client) => {
    const aborter = new AbortController()
    let code = 'pending'
    const put = client.files.put(stalling(BYTES).source, { upload, signal: aborter.signal })
    void failure(put).then((error) => {
      code = error.code
    })
    await cluster.advance(100)
    aborter.abort()
    await cluster.advance(1_000)
    expect(code).toBe('CASSIO_ABORTED')
    expect((await ask(cluster, 'HEAD', `/v1/uploads/${upload}`)).headers).toMatchObject({
      'upload-offset': '10000',
    })
  })
})

test('a put of one large buffer is aborted, and stores no file', async () => {
  await withClient(async (cluster, client) => {
    const aborter = new AbortController()
    const options = { signal: aborter.signal, onProgress: () => aborter.abort() }
    const put = failure(client.files.put(Buffer.alloc(600_000), options))
    expect(await cluster.run(put)).toMatchObject({ code: 'CASSIO_ABORTED', applied: 'none' })
    expect(await cluster.run(collect(client.files.list()))).toEqual([])
  })
})
