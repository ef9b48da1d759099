import { fileBytesMax } from '@cassiopeia/files'
import { withCluster } from '../../../../kv/test/node/support'
import { WireClient } from '../../../../kv/test/node/wire-client'
import type { SimulatedCluster } from '../../../src'
import { type Answer, ask } from './http-client'

const three = { nodes: 3, seed: 'http uploads', node: { valueBytesMax: 4_096 } }
/** Has memory for two uploads and five downloads. */
const smallNode = { nodes: 1, seed: 'stalled', node: { totalMemoryBytes: 512 * 1024 * 1024 } }
const SIZE_MAX = fileBytesMax(4_096)

function begin(
  cluster: SimulatedCluster,
  headers: Readonly<Record<string, string>>,
): Promise<Answer> {
  return ask(cluster, 'POST', '/v1/uploads/', { headers })
}

function sendForm(
  cluster: SimulatedCluster,
  name: string,
  header: string,
  content: string,
): Promise<Answer> {
  const lines = [`Content-Disposition: form-data; name="file"; filename="${name}"`, header]
  const head = lines.filter((line) => line !== '').join('\r\n')
  return ask(cluster, 'POST', '/v1/files', {
    headers: { 'Content-Type': 'multipart/form-data; boundary=x' },
    body: `--x\r\n${head}\r\n\r\n${content}\r\n--x--\r\n`,
  })
}

function sendContent(cluster: SimulatedCluster, path: string, body: string): Promise<Answer> {
  const headers = { 'Upload-Offset': '0', 'Content-Type': 'application/offset+octet-stream' }
  return ask(cluster, 'PATCH', path, { headers, body })
}

/** Sends a PATCH that announces `length` bytes, with `body`, and does not wait for the answer. */
async function startPatch(
  cluster: SimulatedCluster,
  path: string,
  { node = 0, offset = 0, length = 1_000, body = '' },
): Promise<WireClient> {
  const address = cluster.contactPoints[node]!
  const wire = await WireClient.dial(cluster.simulation, address)
  const head = [
    `PATCH ${path} HTTP/1.1`,
    `Host: ${address}`,
    'Connection: close',
    'Content-Type: application/offset+octet-stream',
    `Content-Length: ${length}`,
    `Upload-Offset: ${offset}`,
  ]
  wire.write(Buffer.from(`${head.join('\r\n')}\r\n\r\n${body}`))
  return wire
}

describe('http: uploads', () => {
  test('http uploads: paths with a slash at the end, as clients of tus send them', async () => {
    await withCluster(three, async (cluster) => {
      const abilities = await ask(cluster, 'OPTIONS', '/v1/uploads/')
      expect([abilities.status, abilities.headers]).toMatchObject([
        204,
        { 'tus-version': '1.0.0', 'tus-max-size': String(SIZE_MAX) },
      ])
      const { status, headers } = await begin(cluster, { 'Upload-Length': '1' })
      expect(status).toBe(201)
      expect((await ask(cluster, 'HEAD', `${headers.location}/`, { node: 1 })).status).toBe(200)
      // The end of a key is a part of it.
      await ask(cluster, 'PUT', '/v1/keys/a/', { body: 'x' })
      expect((await ask(cluster, 'GET', '/v1/keys/a')).status).toBe(404)
    })
  })

  test('http uploads: larger than a file may be: refused before anything is sent', async () => {
    await withCluster(three, async (cluster) => {
      const sizes = [SIZE_MAX, SIZE_MAX + 1, '9'.repeat(20)]
      const answers = await Promise.all(
        sizes.map((size) => begin(cluster, { 'Upload-Length': String(size) })),
      )
      expect(answers.map(({ status }) => status)).toEqual([201, 413, 413])
      expect(answers[1]!.headers).toMatchObject({
        'tus-resumable': '1.0.0',
        'tus-max-size': String(SIZE_MAX),
      })
      const headers = { 'Content-Length': String(SIZE_MAX + 1) }
      expect((await ask(cluster, 'POST', '/v1/files', { headers })).status).toBe(413)
    })
  })

  test('http uploads: refused by a read-only node: the answer names the protocol', async () => {
    await withCluster(
      { nodes: 1, seed: 'read-only', node: { readOnly: true } },
      async (cluster) => {
        const { status, headers } = await begin(cluster, { 'Upload-Length': '1' })
        expect([status, headers['tus-resumable']]).toEqual([503, '1.0.0'])
      },
    )
  })

  test.each([
    ['photo.jpg', '', 'image/jpeg'],
    ['notes', '', 'text/plain'],
    ['photo.jpg', 'Content-Type: image/png', 'image/png'],
    ['photo.jpg', 'Content-Type: image/*', 'image/jpeg'],
    ['notes', 'Content-Type: */*', 'application/octet-stream'],
  ])('http uploads: a form with %s, and %j of its type: %s', async (name, header, type) => {
    await withCluster(three, async (cluster) => {
      const answer = await sendForm(cluster, name, header, 'x')
      expect([answer.status, JSON.parse(answer.body)]).toMatchObject([201, { name, type }])
    })
  })

  test('http uploads: a form in which no file was chosen: refused, but not an empty file', async () => {
    await withCluster(three, async (cluster) => {
      const header = 'Content-Type: application/octet-stream'
      const none = await sendForm(cluster, '', header, '')
      expect([none.status, JSON.parse(none.body).detail]).toEqual([
        400,
        'the form has no file, because none was chosen',
      ])
      expect((await ask(cluster, 'GET', '/v1/files')).body).toBe('')
      expect((await sendForm(cluster, 'empty', header, '')).status).toBe(201)
    })
  })

  test("http uploads: the file's metadata: is returned unchanged by every node", async () => {
    await withCluster(three, async (cluster) => {
      const metadata = 'relativePath bnVsbA==,filename YS5wbmc=, isPublic'
      const { headers } = await begin(cluster, {
        'Upload-Length': '10',
        'Upload-Metadata': metadata,
      })
      const look = () => ask(cluster, 'HEAD', headers.location!, { node: 2 })
      expect((await look()).headers).toMatchObject({ 'upload-metadata': metadata })
      const part = { 'Upload-Offset': '0', 'Content-Type': 'application/offset+octet-stream' }
      await ask(cluster, 'PATCH', headers.location!, { headers: part, body: '01234' })
      expect((await look()).headers).toMatchObject({
        'upload-offset': '5',
        'upload-metadata': metadata,
      })
    })
  })

  test('http uploads: the node dies after the last byte: the client is led to the key', async () => {
    await withCluster(three, async (cluster) => {
      const size = 100_000
      const path = (await begin(cluster, { 'Upload-Length': String(size) })).headers.location!
      const send = (node: number, from: number, to: number) => {
        const type = 'application/offset+octet-stream'
        const headers = { 'Upload-Offset': String(from), 'Content-Type': type }
        return ask(cluster, 'PATCH', path, { node, headers, body: Buffer.alloc(to - from, 1) })
      }
      const look = async () => (await ask(cluster, 'HEAD', path, { node: 2 })).headers
      await send(0, 0, 99_000)
      await startPatch(cluster, path, { node: 1, offset: 99_000, body: '\x01'.repeat(1_000) })
      while ((await look())['upload-offset'] === '99000');
      cluster.kill(1)
      // A client of tus stops as soon as the offset equals the size.
      expect(await look()).toMatchObject({ 'upload-offset': String(size - 1) })
      const key = (await send(2, size - 1, size)).headers['cassio-key']
      const { body } = await ask(cluster, 'GET', `/v1/files/${key}`)
      expect(body === '\x01'.repeat(size)).toBe(true)
    })
  })

  test('http uploads: the last byte is repeated during the finish: both get the key', async () => {
    await withCluster(three, async (cluster) => {
      const path = (await begin(cluster, { 'Upload-Length': '200000' })).headers.location!
      const start = await startPatch(cluster, path, { length: 199_000, body: 'x'.repeat(199_000) })
      await start.untilClosed(30_000)
      const rest = { node: 1, offset: 199_000, body: 'x'.repeat(1_000) }
      const first = await startPatch(cluster, path, rest)
      while ((await ask(cluster, 'HEAD', path)).headers['upload-offset'] === '199000');
      const repeat = { node: 2, offset: 199_999, length: 1, body: 'x' }
      for (const wire of [first, await startPatch(cluster, path, repeat)]) {
        await wire.untilClosed(30_000)
        expect(wire.text).toMatch(/^HTTP\/1.1 204 .*Cassio-Key/is)
      }
    })
  })

  test('http uploads: stalled uploads take all slots: one can still be cancelled', async () => {
    await withCluster(smallNode, async (cluster) => {
      const paths: string[] = []
      for (;;) {
        const { status, headers } = await begin(cluster, { 'Upload-Length': '1000' })
        if (status === 503) break
        paths.push(headers.location!)
        await startPatch(cluster, headers.location!, { body: 'x' })
      }
      expect((await ask(cluster, 'DELETE', paths[0]!)).status).toBe(204)
      expect((await ask(cluster, 'DELETE', `/v1/files/${'0'.repeat(64)}`)).status).toBe(404)
    })
  })

  test('http uploads: a file is uploaded twice and deleted: no upload is still complete', async () => {
    await withCluster(three, async (cluster) => {
      const first = (await begin(cluster, { 'Upload-Length': '1' })).headers.location!
      await sendContent(cluster, first, 'x')
      const file = (await ask(cluster, 'POST', '/v1/files', { body: 'x' })).headers.location!
      await ask(cluster, 'DELETE', file)
      expect((await ask(cluster, 'HEAD', first)).status).toBe(200)
      await ask(cluster, 'DELETE', file)
      expect((await ask(cluster, 'HEAD', first)).status).toBe(404)
      expect((await sendContent(cluster, first, 'x')).status).toBe(404)
    })
  })

  test('http uploads: a body is longer than the file: none of it is stored', async () => {
    await withCluster(three, async (cluster) => {
      const path = (await begin(cluster, { 'Upload-Length': '5' })).headers.location!
      const wire = await startPatch(cluster, path, { length: 6, body: '01234' })
      await cluster.advance(50)
      wire.write(Buffer.from('5'))
      await wire.untilClosed()
      expect(wire.text).toMatch(/^HTTP\/1.1 400 .*the 5 announced/s)
      await cluster.advance(500)
      expect((await ask(cluster, 'HEAD', path)).headers['upload-offset']).toBe('0')
    })
  })

  test.each([
    ['UTF-8', 'text/plain', Buffer.from('café'), 'text/plain; charset=utf-8'],
    ['UTF-8 in chunks', 'text/plain', Buffer.from('€'.repeat(9_000)), 'text/plain; charset=utf-8'],
    ['ASCII', 'text/plain', Buffer.from('tea'), 'text/plain'],
    ['Latin-1', 'text/plain', Buffer.from('café', 'latin1'), 'text/plain'],
    ['a named charset', 'text/plain; charset=gbk', Buffer.from('é'), 'text/plain; charset=gbk'],
  ])('http uploads: text in %s: a browser can decode it', async (_, type, body, served) => {
    await withCluster({ ...three, nodes: 1 }, async (cluster) => {
      const headers = { 'Content-Type': type }
      const path = (await ask(cluster, 'POST', '/v1/files', { headers, body })).headers.location!
      expect((await ask(cluster, 'GET', path)).headers['content-type']).toBe(served)
    })
  })

  test('http uploads: more transfers than a node has slots: they wait for their turn', async () => {
    await withCluster(smallNode, async (cluster) => {
      const statusesOf = async (send: (index: number) => Promise<Answer>) => {
        const answers = await Promise.all(Array.from({ length: 8 }, (_, index) => send(index)))
        return [...new Set(answers.map(({ status }) => status))]
      }
      const post = (body: string) => ask(cluster, 'POST', '/v1/files', { body })
      expect(await statusesOf((index) => post(String(index)))).toEqual([201])
      const path = (await post('x'.repeat(1_100_000))).headers.location!
      const headers = { Range: 'bytes=0-9' }
      expect(await statusesOf(() => ask(cluster, 'GET', path, { headers }))).toEqual([206])
    })
  })

  test('http uploads: a caller leaves while it waits for a slot: nothing is stored', async () => {
    await withCluster(smallNode, async (cluster) => {
      const create = async () => (await begin(cluster, { 'Upload-Length': '2' })).headers.location!
      const paths = [await create(), await create(), await create()]
      const wires: WireClient[] = []
      for (const path of paths) {
        wires.push(await startPatch(cluster, path, { length: 2, body: 'x' }))
        await cluster.advance(100)
      }
      for (const wire of wires.reverse()) {
        wire.destroy()
        await cluster.advance(100)
      }
      expect((await ask(cluster, 'HEAD', paths[2]!)).headers['upload-offset']).toBe('0')
    })
  })
})
