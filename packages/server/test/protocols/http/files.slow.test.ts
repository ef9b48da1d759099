import { createHash } from 'node:crypto'
import { connectClient, withCluster } from '../../../../kv/test/node/support'
import { WireClient } from '../../../../kv/test/node/wire-client'
import type { SimulatedCluster } from '../../../src'
import { NodeFileStore } from '../../../src/services/files/node-file-store'
import { type Answer, ask, linesOf } from './http-client'

const three = { nodes: 3, seed: 'http files' }
const one = { nodes: 1, seed: 'http files' }
/** Small chunks: many of them in a small file. */
const small = { ...three, node: { valueBytesMax: 4_096 } }

function content(length: number): Buffer {
  const block = createHash('sha512').update(String(length)).digest()
  return Buffer.alloc(length, block)
}

function hashOf(bytes: Buffer, algorithm = 'sha256'): string {
  return createHash(algorithm).update(bytes).digest('hex')
}

function bytesOf({ body }: Answer): Buffer {
  return Buffer.from(body, 'latin1')
}

/** As `curl -F` and browsers send it. */
function formOf(bytes: Buffer, name = 'a.txt', type = 'text/plain', end = '--'): [object, Buffer] {
  const head = `--x\r\nContent-Disposition: form-data; name="file"; filename="${name}"\r\nContent-Type: ${type}\r\n\r\n`
  const note = '--x\r\nContent-Disposition: form-data; name="note"\r\n\r\nhello\r\n'
  const body = Buffer.concat([Buffer.from(note + head), bytes, Buffer.from(`\r\n--x${end}\r\n`)])
  return [{ 'Content-Type': 'multipart/form-data; boundary=x' }, body]
}

async function keysIn(cluster: SimulatedCluster): Promise<number> {
  const client = await connectClient(cluster, { name: `counter ${Math.random()}` })
  const prefix = Buffer.from('\xff\0cassiopeia-files\0', 'latin1')
  const count = async () => {
    let found = 0
    for await (const _ of client.keys({ prefix, keyEncoding: 'buffer' })) found += 1
    return found
  }
  return cluster.run(count())
}

describe('http: files', () => {
  test('http files: sent to one node: any other has it, whole, in part, by either hash', async () => {
    await withCluster(small, async (cluster) => {
      const bytes = content(300_001)
      const stored = await ask(cluster, 'POST', '/v1/files?name=K%C3%A4se%22.png', {
        headers: { 'Content-Type': 'image/png' },
        body: bytes,
      })
      const key = hashOf(bytes)
      expect([stored.status, stored.headers.location]).toEqual([201, `/v1/files/${key}`])
      expect(linesOf(stored)).toMatchObject([
        { key, size: 300_001, type: 'image/png', name: 'Käse".png', references: 1 },
      ])

      const path = `/v1/files/${key}`
      const found = await ask(cluster, 'GET', path, { node: 1 })
      expect([found.status, bytesOf(found).equals(bytes)]).toEqual([200, true])
      expect(found.headers).toMatchObject({
        etag: `"${key}"`,
        'content-type': 'image/png',
        'content-length': '300001',
        'content-disposition': `inline; filename="K?se\\".png"; filename*=UTF-8''K%C3%A4se%22.png`,
        'content-security-policy': expect.stringMatching(/^default-src 'none';.* media-src 'self'/),
        'x-content-type-options': 'nosniff',
      })
      const head = await ask(cluster, 'HEAD', `/v1/files/sha1:${hashOf(bytes, 'sha1')}`)
      expect([head.status, head.headers['content-length']]).toEqual([200, '300001'])
      const known = { 'If-None-Match': `"${key}"` }
      expect((await ask(cluster, 'GET', path, { headers: known })).status).toBe(304)

      for (const [range, start, end] of [
        ['bytes=0-0', 0, 1],
        ['bytes=4090-8200', 4_090, 8_201],
        ['bytes=-5', 299_996, 300_001],
        ['bytes=-999999999', 0, 300_001],
        ['Bytes= 300000-', 300_000, 300_001],
        ['bytes=300000-999999999', 300_000, 300_001],
      ] as const) {
        const part = await ask(cluster, 'GET', path, { node: 2, headers: { Range: range } })
        expect([part.status, part.headers['content-range']]).toEqual([
          206,
          `bytes ${start}-${end - 1}/300001`,
        ])
        expect(bytesOf(part).equals(bytes.subarray(start, end))).toBe(true)
      }
      for (const range of ['bytes=300001-', 'bytes=-0']) {
        const beyond = await ask(cluster, 'GET', path, { headers: { Range: range } })
        expect([beyond.status, beyond.headers['content-range']]).toEqual([416, 'bytes */300001'])
      }
      for (const range of ['bytes=0-1,5-6', 'bytes=5-4', 'bytes=-', 'bytes', 'lines=1-2']) {
        const whole = await ask(cluster, 'GET', path, { headers: { Range: range } })
        expect([range, whole.status, whole.headers['content-length']]).toEqual([
          range,
          200,
          '300001',
        ])
      }
      const other = { Range: 'bytes=0-0', 'If-Range': '"another"' }
      expect((await ask(cluster, 'GET', path, { headers: other })).status).toBe(200)
    })
  })

  test('http files: stored twice, deleted twice: nothing is left; users never see the chunks', async () => {
    await withCluster(small, async (cluster) => {
      const body = content(50_000)
      const client = await connectClient(cluster)
      await cluster.run(client.set('mine', 1))
      expect((await ask(cluster, 'POST', '/v1/files', { body })).status).toBe(201)
      const again = await ask(cluster, 'POST', '/v1/files', { node: 1, body })
      expect([again.status, linesOf(again)]).toMatchObject([200, [{ references: 2 }]])
      expect(linesOf(await ask(cluster, 'GET', '/v1/files'))).toMatchObject([{ size: 50_000 }])

      expect(linesOf(await ask(cluster, 'GET', '/v1/keys'))).toMatchObject([{ key: 'mine' }])
      expect(linesOf(await ask(cluster, 'GET', '/v1/keys?order=key'))).toHaveLength(1)
      expect(await cluster.run(client.deleteAll())).toEqual({ deleted: 1 })

      const path = `/v1/files/${hashOf(body)}`
      expect(linesOf(await ask(cluster, 'DELETE', path))).toEqual([{ references: 1 }])
      expect(bytesOf(await ask(cluster, 'GET', path)).equals(body)).toBe(true)
      expect(linesOf(await ask(cluster, 'DELETE', path, { node: 2 }))).toEqual([{ references: 0 }])
      expect((await ask(cluster, 'GET', path)).status).toBe(404)
      expect((await ask(cluster, 'DELETE', path)).status).toBe(404)
      // What tells that there were uploads, and the record of one that has ended.
      expect(await keysIn(cluster)).toBeLessThanOrEqual(2)
    })
  })

  test('http files: a key that is given: stored if it is right, else nothing is left', async () => {
    await withCluster(small, async (cluster) => {
      for (const size of [100, 50_000]) {
        const body = content(size)
        const post = (key: string) => ask(cluster, 'POST', `/v1/files?key=${key}`, { body })
        const wrong = await post(hashOf(content(size + 1)))
        expect([wrong.status, wrong.body]).toEqual([400, expect.stringContaining(hashOf(body))])
        expect((await ask(cluster, 'GET', `/v1/files/${hashOf(body)}`)).status).toBe(404)
        expect((await post(hashOf(body, 'sha1'))).status).toBe(400)
        await cluster.advance(1_000)
        expect(await keysIn(cluster)).toBeLessThanOrEqual(size === 100 ? 0 : 5)
        expect((await post(`sha256:${hashOf(body)}`)).status).toBe(201)
      }
    })
  })

  test('http files: a form, as browsers send it: the file in it, with its name and type', async () => {
    await withCluster(small, async (cluster) => {
      const bytes = content(30_000)
      const [headers, body] = formOf(bytes, 'Ein "Käse"%.txt'.replaceAll('"', '%22'))
      const stored = await ask(cluster, 'POST', '/v1/files', { headers: { ...headers }, body })
      expect(linesOf(stored)).toMatchObject([
        { key: hashOf(bytes), name: 'Ein "Käse"%.txt', type: 'text/plain', size: 30_000 },
      ])
      const [, cut] = formOf(content(40_000), 'b.txt', 'text/plain', '')
      const half = await ask(cluster, 'POST', '/v1/files', { headers: { ...headers }, body: cut })
      expect([half.status, half.body]).toEqual([400, expect.stringContaining('form')])
      const [, first] = formOf(content(40_000), 'c.txt', 'text/plain', '')
      const two = Buffer.concat([first, formOf(content(40_000))[1]])
      const both = await ask(cluster, 'POST', '/v1/files', { headers: { ...headers }, body: two })
      expect([both.status, both.body]).toEqual([400, expect.stringContaining('one file')])
      const none = Buffer.from('--x--\r\n')
      const empty = await ask(cluster, 'POST', '/v1/files', { headers: { ...headers }, body: none })
      expect([empty.status, empty.body]).toEqual([400, expect.stringContaining('no file')])
      expect(linesOf(await ask(cluster, 'GET', '/v1/files'))).toHaveLength(1)
    })
  })

  test.each([
    ['a media type that is none', 'a.jpg', 'jpg', 'not a media type'],
    ['a name that is too long', 'x'.repeat(256), 'image/jpeg', '256 bytes'],
  ])('http files: a form with %s: refused, and the node serves on', async (_, name, type, why) => {
    await withCluster(one, async (cluster) => {
      for (const size of [3, 300_000]) {
        const [headers, body] = formOf(content(size), name, type)
        const answer = await ask(cluster, 'POST', '/v1/files', { headers: { ...headers }, body })
        expect([answer.status, answer.body]).toEqual([400, expect.stringContaining(why)])
      }
      const [headers, body] = formOf(content(3))
      const next = await ask(cluster, 'POST', '/v1/files', { headers: { ...headers }, body })
      expect(next.status).toBe(201)
    })
  })

  test('http files: conditions: a file with another ETag is neither sent nor deleted', async () => {
    await withCluster(one, async (cluster) => {
      const { headers } = await ask(cluster, 'POST', '/v1/files', { body: 'a file' })
      const path = headers.location!
      const etag = `"${path.split('/').at(-1)}"`
      const run = async (method: string, name: string, value: string) =>
        (await ask(cluster, method, path, { headers: { [name]: value } })).status
      expect(await run('GET', 'If-Match', '"another"')).toBe(412)
      expect(await run('GET', 'If-Match', etag)).toBe(200)
      expect(await run('DELETE', 'If-Match', '"another"')).toBe(412)
      expect(await run('DELETE', 'If-Match', `W/${etag}`)).toBe(412)
      expect(await run('DELETE', 'If-None-Match', '*')).toBe(412)
      expect(await run('DELETE', 'If-Match', `"another", ${etag}`)).toBe(200)
      expect(await run('DELETE', 'If-Match', etag)).toBe(404)
    })
  })

  test('http files: a small node is asked for forty thumbnails at once: all are sent', async () => {
    await withCluster(
      { ...three, node: { totalMemoryBytes: 512 * 1024 * 1024 } },
      async (cluster) => {
        const stored = await ask(cluster, 'POST', '/v1/files', { body: content(10_000) })
        const address = cluster.contactPoints[0]!
        const wires: WireClient[] = []
        while (wires.length < 40) wires.push(await WireClient.dial(cluster.simulation, address))
        const head = `GET ${stored.headers.location} HTTP/1.1\r\nHost: ${address}\r\nConnection: close\r\n\r\n`
        for (const wire of wires) wire.write(Buffer.from(head))
        for (const wire of wires) await wire.untilClosed(30_000)
        expect(wires.map(({ text }) => text.slice(9, 12))).toEqual(wires.map(() => '200'))
      },
    )
  })

  test('http files: HEAD with a range: describes the whole file', async () => {
    await withCluster(one, async (cluster) => {
      const stored = await ask(cluster, 'POST', '/v1/files', { body: 'a file' })
      const headers = { Range: 'bytes=0-1' }
      const head = await ask(cluster, 'HEAD', stored.headers.location!, { headers })
      expect([head.status, head.headers['content-length']]).toEqual([200, '6'])
      expect(head.headers['content-range']).toBeUndefined()
    })
  })

  test.each([
    ['text/html', 'attachment'],
    ['image/svg+xml', 'attachment'],
    ['application/xhtml+xml', 'attachment'],
    ['image/x+xml', 'attachment'],
    ['image/png; a=b, text/html', 'attachment'],
    ['video/webm;codecs=vp8,opus', 'inline'],
    ['text/plain; charset=utf-8', 'inline'],
    ['video/mp4', 'inline'],
  ])('http files: %s: %s', async (type, shown) => {
    await withCluster(one, async (cluster) => {
      const headers = { 'Content-Type': type }
      const stored = await ask(cluster, 'POST', '/v1/files', {
        headers,
        body: '<script>1</script>',
      })
      const found = await ask(cluster, 'GET', stored.headers.location!)
      expect(found.headers).toMatchObject({
        'content-type': type,
        'content-disposition': shown,
        'content-security-policy': expect.stringContaining(
          `default-src 'none'; ${shown === 'inline' ? "img-src 'self'" : 'sandbox'}`,
        ),
      })
    })
  })

  test.each([
    ['a name with a line break', '/v1/files?name=a%0Ab', {}, 400],
    ['a name that is too long', `/v1/files?name=${'a'.repeat(256)}`, {}, 400],
    ['no media type', '/v1/files', { 'Content-Type': 'png' }, 400],
    ['a compressed body', '/v1/files', { 'Content-Encoding': 'gzip' }, 415],
  ])('http files: %s: refused', async (_, path, headers, status) => {
    await withCluster(one, async (cluster) => {
      const answer = await ask(cluster, 'POST', path, { headers: { ...headers }, body: 'x' })
      expect(answer.status).toBe(status)
      expect(linesOf(await ask(cluster, 'GET', '/v1/files'))).toEqual([])
    })
  })

  test('http files: a chunk that no replica has: the answer is cut off, and never looks complete', async () => {
    await withCluster(small, async (cluster) => {
      const bytes = content(100_000)
      const stored = await ask(cluster, 'POST', '/v1/files', { body: bytes })
      const client = await connectClient(cluster)
      const chunks: Buffer[] = []
      const prefix = Buffer.from('\xff\0cassiopeia-files\0c', 'latin1')
      const find = async () => {
        for await (const key of client.keys({ prefix, keyEncoding: 'buffer' })) chunks.push(key)
      }
      await cluster.run(find())
      chunks.sort(Buffer.compare)
      expect(chunks).toHaveLength(25)
      await cluster.run(client.del(chunks[20]!))
      const address = cluster.contactPoints[1]!
      const wire = await WireClient.dial(cluster.simulation, address)
      wire.write(Buffer.from(`GET ${stored.headers.location} HTTP/1.1\r\nHost: ${address}\r\n\r\n`))
      await wire.untilClosed(60_000)
      const bodyAt = wire.text.indexOf('\r\n\r\n') + 4
      expect(wire.text.slice(0, bodyAt)).toContain('Content-Length: 100000')
      expect(wire.text.length - bodyAt).toBeLessThan(100_000)
      // What is before the loss can be read, and an upload heals it.
      const headers = { Range: 'bytes=0-9999' }
      expect((await ask(cluster, 'GET', stored.headers.location!, { headers })).status).toBe(206)
      await ask(cluster, 'POST', '/v1/files', { body: bytes })
      const healed = await ask(cluster, 'GET', stored.headers.location!)
      expect(bytesOf(healed).equals(bytes)).toBe(true)
    })
  })

  test('http files: an upload in parts, through several nodes: HEAD tells how far it is', async () => {
    await withCluster(small, async (cluster) => {
      const bytes = content(100_000)
      const metadata = `filename ${Buffer.from('käse').toString('base64')},filetype ${Buffer.from('text/plain').toString('base64')}`
      const begun = await ask(cluster, 'POST', '/v1/uploads', {
        headers: { 'Upload-Length': '100000', 'Upload-Metadata': metadata },
      })
      const path = begun.headers.location!
      const patch = (
        node: number,
        from: number,
        to: number,
        type = 'application/offset+octet-stream',
      ) =>
        ask(cluster, 'PATCH', path, {
          node,
          headers: { 'Upload-Offset': String(from), 'Content-Type': type },
          body: bytes.subarray(from, to),
        })
      expect(await patch(0, 0, 30_001)).toMatchObject({
        status: 204,
        headers: { 'upload-offset': '30001' },
      })
      expect(await patch(1, 30_000, 100_000)).toMatchObject({
        status: 409,
        headers: { 'upload-offset': '30001' },
      })
      expect((await patch(1, 30_001, 100_000, 'text/plain')).status).toBe(415)

      // Cut off in the middle: what has come by then is kept.
      const address = cluster.contactPoints[2]!
      const wire = await WireClient.dial(cluster.simulation, address)
      const head = `PATCH ${path} HTTP/1.1\r\nHost: ${address}\r\nContent-Type: application/offset+octet-stream\r\n`
      wire.write(Buffer.from(`${head}Upload-Offset: 30001\r\nContent-Length: 69999\r\n\r\n`))
      wire.write(bytes.subarray(30_001, 60_000))
      await cluster.advance(1_000)
      wire.destroy()
      await cluster.advance(5_000)
      const look = await ask(cluster, 'HEAD', path, { node: 1 })
      expect([look.status, look.headers['upload-offset']]).toEqual([200, '60000'])
      const last = await patch(0, 60_000, 100_000)
      expect(last).toMatchObject({ status: 204, headers: { 'cassio-key': hashOf(bytes) } })
      // An answer that was lost can be asked for.
      expect(linesOf(await ask(cluster, 'GET', path))).toEqual([
        { offset: 100_000, size: 100_000, key: hashOf(bytes) },
      ])
      const found = await ask(cluster, 'GET', `/v1/files/${hashOf(bytes)}`, { node: 2 })
      expect([found.headers['content-type'], bytesOf(found).equals(bytes)]).toEqual([
        'text/plain',
        true,
      ])
    })
  })

  test('http files: many requests for one upload at one node: it is not read again for its hash', async () => {
    await withCluster(small, async (cluster) => {
      const bytes = content(100_000)
      const headers = { 'Upload-Length': '100000' }
      const path = (await ask(cluster, 'POST', '/v1/uploads', { headers })).headers.location!
      const read = jest.spyOn(NodeFileStore.prototype, 'read')
      const chunksRead = () => read.mock.calls.filter(([key]) => key.includes('files\0c')).length
      const send = (node: number, from: number) =>
        ask(cluster, 'PATCH', path, {
          node,
          headers: {
            'Upload-Offset': String(from),
            'Content-Type': 'application/offset+octet-stream',
          },
          body: bytes.subarray(from, from + 10_000),
        })
      for (let from = 0; from < 100_000; from += 10_000) {
        expect([from, (await send(0, from)).status]).toEqual([from, 204])
      }
      expect(chunksRead()).toBe(0)
      const found = await ask(cluster, 'GET', `/v1/files/${hashOf(bytes)}`, { node: 1 })
      expect(bytesOf(found).equals(bytes)).toBe(true)
      expect(chunksRead()).toBe(25)
      read.mockRestore()
    })
  })

  test('http files: other requests of tus clients: empty files, method overrides, OPTIONS', async () => {
    await withCluster(small, async (cluster) => {
      const begin = (length: number) =>
        ask(cluster, 'POST', '/v1/uploads', { headers: { 'Upload-Length': String(length) } })
      const empty = await begin(0)
      const key = hashOf(Buffer.alloc(0))
      expect([empty.status, empty.headers['cassio-key']]).toEqual([201, key])
      expect((await ask(cluster, 'GET', `/v1/files/${key}`, { node: 1 })).status).toBe(200)

      const path = (await begin(1_000)).headers.location!
      const post = (method: string) =>
        ask(cluster, 'POST', path, {
          headers: {
            ...{ 'Upload-Offset': '0', 'Content-Type': 'application/offset+octet-stream' },
            'X-HTTP-Method-Override': method,
          },
          body: content(500),
        })
      expect(await post('PATCH')).toMatchObject({
        status: 204,
        headers: { 'upload-offset': '500' },
      })
      expect((await post('PUT')).status).toBe(405)
      expect((await post('DELETE')).status).toBe(204)
      expect((await ask(cluster, 'HEAD', path)).status).toBe(404)
      const { status, headers } = await ask(cluster, 'OPTIONS', '/v1/uploads')
      expect([status, headers]).toMatchObject([204, { 'tus-extension': 'creation,termination' }])
    })
  })

  test('http files: an upload that is given up: nothing is left', async () => {
    await withCluster(small, async (cluster) => {
      const headers = { 'Upload-Length': '100000' }
      const path = (await ask(cluster, 'POST', '/v1/uploads', { headers })).headers.location!
      await ask(cluster, 'PATCH', path, {
        headers: { 'Upload-Offset': '0', 'Content-Type': 'application/offset+octet-stream' },
        body: content(50_000),
      })
      expect((await ask(cluster, 'DELETE', path)).status).toBe(204)
      expect((await ask(cluster, 'HEAD', path)).status).toBe(404)
      expect(await keysIn(cluster)).toBe(0)
    })
  })

  test('http files: more bytes than announced: an error, although the caller is still sending', async () => {
    await withCluster(small, async (cluster) => {
      const headers = { 'Upload-Length': '10000' }
      const path = (await ask(cluster, 'POST', '/v1/uploads', { headers })).headers.location!
      const answer = await ask(cluster, 'PATCH', path, {
        headers: { 'Upload-Offset': '0', 'Content-Type': 'application/offset+octet-stream' },
        body: content(300_000),
      })
      expect([answer.status, answer.body]).toEqual([
        400,
        expect.stringContaining('the 10000 announced'),
      ])
    })
  })

  test('http files: the replicas are briefly down: the caller waits, and is not timed out as idle', async () => {
    await withCluster(small, async (cluster) => {
      const address = cluster.contactPoints[0]!
      const body = content(60_000)
      const wire = await WireClient.dial(cluster.simulation, address)
      const head = `POST /v1/files HTTP/1.1\r\nHost: ${address}\r\nConnection: close\r\nContent-Length: 60000\r\n\r\n`
      cluster.pause(1)
      cluster.pause(2)
      wire.write(Buffer.concat([Buffer.from(head), body]))
      await cluster.advance(25_000)
      cluster.resume(1)
      cluster.resume(2)
      await wire.untilClosed(60_000)
      expect(wire.text).toContain('HTTP/1.1 201')
      const found = await ask(cluster, 'GET', `/v1/files/${hashOf(body)}`, { node: 1 })
      expect(bytesOf(found).equals(body)).toBe(true)
    })
  })

  test('http files: the caller goes in the middle of a file: nothing is stored, and nothing left', async () => {
    await withCluster(small, async (cluster) => {
      const address = cluster.contactPoints[0]!
      const wire = await WireClient.dial(cluster.simulation, address)
      wire.write(
        Buffer.from(
          `POST /v1/files HTTP/1.1\r\nHost: ${address}\r\nContent-Length: 100000\r\n\r\n`,
        ),
      )
      wire.write(content(60_000))
      await cluster.advance(1_000)
      wire.destroy()
      await cluster.advance(5_000)
      expect(linesOf(await ask(cluster, 'GET', '/v1/files'))).toEqual([])
      expect(await keysIn(cluster)).toBe(0)
    })
  })

  test('http files: requests of Cask clients: find a file by its SHA-1', async () => {
    await withCluster(
      { ...three, node: { valueBytesMax: 4_096, secret: 'quiet' } },
      async (cluster) => {
        const bytes = content(10_000)
        const [form, body] = formOf(bytes)
        const headers = { ...form, 'X-Cask-Cluster-Secret': 'quiet' }
        const key = `sha1:${hashOf(bytes, 'sha1')}`
        expect(linesOf(await ask(cluster, 'POST', '/', { headers, body }))).toMatchObject([
          { key, success: true },
        ])
        expect((await ask(cluster, 'POST', '/local/', { headers, body })).body).toBe(key)
        const { 'X-Cask-Cluster-Secret': _, ...stranger } = headers
        expect((await ask(cluster, 'POST', '/local/', { headers: stranger, body })).status).toBe(
          401,
        )
        for (const path of [`/file/${key}/`, `/local/${key}/`, `/local/${key}`]) {
          const found = await ask(cluster, 'GET', path, { node: 1, headers })
          expect([path, bytesOf(found).equals(bytes)]).toEqual([path, true])
        }
        expect(
          (await ask(cluster, 'HEAD', `/local/sha1:${'0'.repeat(40)}/`, { headers })).status,
        ).toBe(404)
        expect(linesOf(await ask(cluster, 'GET', '/status/', { headers }))).toMatchObject([
          { members: expect.any(Array) },
        ])
      },
    )
  })
})
