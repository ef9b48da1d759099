import { createHash, randomBytes } from 'node:crypto'
import { createReadStream } from 'node:fs'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { Readable } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import { startCluster } from '@cassiopeia/server'
import { CLIENT_DEADLINES } from '../../../../test/integration/world'
import { CassioClient, type FileContent } from '../../src'

const UPLOAD = 'a'.repeat(32)

async function bytesOf({ content }: FileContent): Promise<Buffer> {
  const parts: Buffer[] = []
  for await (const part of content) parts.push(part)
  return Buffer.concat(parts)
}

/** Portions of a few sizes, of which each is used again, as some streams do. */
async function* portions(bytes: Buffer): AsyncGenerator<Uint8Array> {
  for (let at = 0, size = 1; at < bytes.length; at += size, size = (size * 7) % 100_003) {
    yield new Uint8Array(bytes.subarray(at, at + size))
  }
}

describe('client: files', () => {
  let cluster: Awaited<ReturnType<typeof startCluster>>
  let client: CassioClient
  const bytes = randomBytes(2_500_000)
  const key = createHash('sha256').update(bytes).digest('hex')
  beforeAll(async () => {
    cluster = await startCluster({ nodes: 3 })
    client = new CassioClient({ contactPoints: cluster.contactPoints, ...CLIENT_DEADLINES })
    await client.connect()
  })
  afterAll(async () => {
    await client.disconnect()
    await cluster.close()
  })

  test('client files: put as a stream, read whole, in part and by HTTP, and deleted', async () => {
    const told: number[] = []
    const put = {
      name: 'a.bin',
      type: 'image/png',
      onProgress: (count: number) => told.push(count),
    }
    const stored = await client.files.put(Readable.from(portions(bytes)), put)
    expect(stored).toMatchObject({ key, size: bytes.length, name: 'a.bin', references: 1 })
    expect(told.at(-1)).toBe(bytes.length)
    const { content, ...info } = (await client.files.get(key))!
    expect(info).toEqual(stored)
    expect((await bytesOf({ ...info, content })).equals(bytes)).toBe(true)
    const part = await client.files.get(`sha1:${stored.sha1}`, { start: 1_000_000, end: 1_600_000 })
    expect((await bytesOf(part!)).equals(bytes.subarray(1_000_000, 1_600_000))).toBe(true)
    const response = await fetch(`http://${cluster.contactPoints[0]}/v1/files/${key}`)
    expect(Buffer.from(await response.arrayBuffer()).equals(bytes)).toBe(true)

    const found: string[] = []
    for await (const file of client.files.list()) found.push(file.key)
    expect(found).toEqual([key])
    expect(await client.files.delete(key)).toBe(0)
    expect([await client.files.info(key), await client.files.get(key)]).toEqual([
      undefined,
      undefined,
    ])
    expect(await client.files.delete(key)).toBeUndefined()
  })

  test('client files: content is a stream: an HTTP server pipes it, and so does pipeline', async () => {
    await client.files.put(bytes)
    const server = createServer(async (_, response) => {
      ;(await client.files.get(key))!.content.pipe(response)
    })
    await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
    const { port } = server.address() as AddressInfo
    const response = await fetch(`http://127.0.0.1:${port}/`)
    expect(Buffer.from(await response.arrayBuffer()).equals(bytes)).toBe(true)
    await new Promise((resolve) => server.close(resolve))

    const { content } = (await client.files.get(key, { start: 5 }))!
    expect(content).toBeInstanceOf(Readable)
    const hash = createHash('sha256')
    await pipeline(content, hash)
    expect(hash.digest('hex')).toBe(createHash('sha256').update(bytes.subarray(5)).digest('hex'))
    await client.files.delete(key)
  })

  test('client files: content is a generator, too: next, return and throw end it as they always did', async () => {
    const { key: name } = await client.files.put('some text')
    const open = async () => (await client.files.get(name))!.content
    const done = { done: true, value: undefined }

    const read: AsyncGenerator<Buffer, void> = await open()
    expect(String((await read.next()).value)).toBe('some text')
    expect(await read.next()).toEqual(done)
    for (const isBegun of [false, true]) {
      const left = await open()
      if (isBegun) await left.next()
      expect(await left.return()).toEqual(done)
      expect([await left.next(), left.destroyed]).toEqual([done, true])
      const thrown = await open()
      if (isBegun) await thrown.next()
      await expect(thrown.throw(new Error('enough'))).rejects.toThrow('enough')
      expect([await thrown.next(), thrown.destroyed]).toEqual([done, true])
    }
  })

  test('client files: a stream fails before it is read: no crash, and a later reader gets the error', async () => {
    const { key: name } = await client.files.put('some text')
    const { content } = (await client.files.get(name))!
    const closed = new Promise((resolve) => content.once('close', resolve))
    content.destroy(new Error('the browser is gone'))
    await closed
    await expect(content.next()).rejects.toThrow('the browser is gone')

    await client.files.put(bytes)
    const { content: lost } = (await client.files.get(key))!
    await client.files.delete(key)
    await expect(bytesOf({ content: lost } as FileContent)).rejects.toMatchObject({
      code: 'CASSIO_REFUSED',
    })
  })

  test('client files: a text, and an empty file: are stored like other files', async () => {
    for (const text of ['Grüße', '']) {
      const { key: name, size } = await client.files.put(text)
      expect(size).toBe(Buffer.byteLength(text))
      expect(String(await bytesOf((await client.files.get(name))!))).toBe(text)
    }
  })

  test('client files: aborted, then put again under the same name: only the rest is sent', async () => {
    const aborter = new AbortController()
    const source = async function* () {
      yield bytes.subarray(0, 2_000_000)
      aborter.abort()
      yield bytes.subarray(2_000_000)
    }
    const first = client.files.put(source(), { upload: UPLOAD, signal: aborter.signal })
    await expect(first).rejects.toMatchObject({ code: 'CASSIO_ABORTED' })
    const set = jest.spyOn(client, 'set')
    expect(await client.files.put(bytes, { upload: UPLOAD })).toMatchObject({ key, references: 1 })
    // The last two chunks of five: one was there in part.
    expect(set.mock.calls.filter(([, value]) => (value as Buffer).length > 100_000)).toHaveLength(2)
    set.mockRestore()

    // It has ended, and counts once; another file under its name is refused.
    expect(await client.files.put(bytes, { upload: UPLOAD })).toMatchObject({ references: 1 })
    const other = client.files.put('other', { upload: UPLOAD })
    await expect(other).rejects.toMatchObject({ code: 'CASSIO_REFUSED' })
    await client.files.delete(key)
  })

  test('client files: a source that fails: its error, and nothing is stored', async () => {
    const source = async function* () {
      yield bytes
      throw new Error('the disk is gone')
    }
    await expect(client.files.put(source())).rejects.toThrow('the disk is gone')
    expect(await client.files.info(key)).toBeUndefined()
  })

  test('client files: a missing source file: its error is thrown, whatever precedes the first read', async () => {
    for (const upload of [undefined, 'b'.repeat(32)]) {
      const source = createReadStream('/no/such/file')
      const put = client.files.put(source, upload === undefined ? {} : { upload })
      await expect(put).rejects.toMatchObject({ code: 'ENOENT' })
    }
  })

  test('client files: an invalid source, or an unused one: is reported, and closed', async () => {
    const blob = client.files.put(new Blob(['x']) as never)
    await expect(blob).rejects.toThrow('bytes, text, or a stream of them')
    const source = Readable.from(portions(bytes))
    const other = new CassioClient({ contactPoints: cluster.contactPoints, ...CLIENT_DEADLINES })
    await other.connect()
    await other.disconnect()
    await expect(other.files.put(source, { upload: UPLOAD })).rejects.toThrow()
    await new Promise((resolve) => source.once('close', resolve))
  })

  test.each([
    ['put', { nmae: 'x' } as object, 'no such option'],
    ['put', { upload: 'x' }, '32 hexadecimal digits'],
    ['put', { type: 'png' }, 'is not a media type'],
    ['get', { start: -1 }, 'start must be at least 0'],
    ['get', { start: 5, end: 4 }, 'end at least start'],
  ] as const)('client files: %s with %j: refused', async (name, options, message) => {
    const { key: some } = await client.files.put('some')
    const call = name === 'put' ? client.files.put('x', options) : client.files.get(some, options)
    await expect(call).rejects.toThrow(message)
  })
})
