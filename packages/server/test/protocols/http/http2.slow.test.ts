import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { type ClientHttp2Session, type ClientHttp2Stream, connect, constants } from 'node:http2'
import { connect as connectTcp } from 'node:net'
import { connect as connectTls } from 'node:tls'
import { CassioClient } from '@cassiopeia/client'
import { CLIENT_DEADLINES } from '../../../../../test/integration/world'
import { type ClusterOptions, type LoopbackCluster, startCluster } from '../../../src'
import { SCHEMA } from '../../services/sql/support'

type Headers = Record<string, string>

const SECRET = 'a secret that is long enough for a cluster'
const ROOT = { authorization: `Bearer ${SECRET}` }

/** A client with one connection. Node's HTTP/2 needs the real event loop, so the node is real. */
class Caller {
  constructor(readonly session: ClientHttp2Session) {
    session.on('error', () => {})
  }

  begin(line: string, headers: Headers = ROOT): ClientHttp2Stream {
    const [method, path] = line.split(' ')
    return this.session.request({ ':method': method, ':path': path, ...headers })
  }

  async ask(line: string, body?: string | Buffer, given?: Headers) {
    const request = this.begin(line, given)
    if (!request.writableEnded) request.end(body)
    const [headers] = await once(request, 'response')
    const bytes = Buffer.concat(await request.toArray())
    return { status: headers[':status'], headers, bytes, text: bytes.toString() }
  }

  /** Returns the stream of a subscription that has begun, and the status. */
  async subscribe(): Promise<[ClientHttp2Stream, number]> {
    const request = this.begin('POST /v1/subscriptions?skip_rows=true').end('SELECT id FROM items')
    const [headers] = await once(request, 'response')
    return [request, headers[':status']]
  }
}

async function withNode(
  node: ClusterOptions['node'],
  body: (caller: Caller, cluster: LoopbackCluster, client: CassioClient) => Promise<void>,
): Promise<void> {
  const cluster = await startCluster({ nodes: 1, node: { secret: SECRET, ...node } })
  const client = new CassioClient({
    contactPoints: [...cluster.contactPoints],
    secret: SECRET,
    ...CLIENT_DEADLINES,
  })
  const caller = new Caller(connect(`http://${cluster.contactPoints[0]}`))
  try {
    await client.connect()
    await body(caller, cluster, client)
  } finally {
    caller.session.destroy()
    await client.disconnect()
    await cluster.close()
  }
}

function addressOf({ contactPoints }: LoopbackCluster) {
  const [host, port] = contactPoints[0]!.split(':')
  return { host: host!, port: Number(port) }
}

async function untilText(stream: ClientHttp2Stream, text: string): Promise<void> {
  let all = ''
  for await (const part of stream.iterator({ destroyOnReturn: false })) {
    all += part
    if (all.includes(text)) return
  }
  throw new Error(`the answer has ended without ${text}: ${all}`)
}

describe('http2', () => {
  test('http2: keys and files: the same answers as by HTTP/1.1', () =>
    withNode({}, async (caller) => {
      expect((await caller.ask('PUT /v1/keys/k', 'value')).status).toBe(204)
      expect(await caller.ask('GET /v1/keys/k')).toMatchObject({ status: 200, text: 'value' })
      const head = await caller.ask('HEAD /v1/keys/k')
      expect([head.headers['content-length'], head.text]).toEqual(['5', ''])
      const file = randomBytes(1_500_000)
      const { key } = JSON.parse((await caller.ask('POST /v1/files', file)).text)
      expect((await caller.ask(`GET /v1/files/${key}`)).bytes.equals(file)).toBe(true)
      const refused = [
        await caller.ask('PUT /v1/keys/k', file),
        await caller.ask('PUT /v1/keys/k', file, { ...ROOT, 'content-length': `${file.length}` }),
        await caller.ask('GET /nothing'),
        await caller.ask('GET /v1/keys/k', undefined, { ...ROOT, long: 'x'.repeat(20_000) }),
        await caller.ask('GET /v1/keys/k', undefined, { ...ROOT, origin: 'http://other.example' }),
      ]
      expect(refused.map(({ status }) => status)).toEqual([413, 413, 404, 431, 403])
      expect((await caller.ask('GET /live')).status).toBe(200)
    }))

  test('http2: a user may have one connection: all its streams count as that one', () =>
    withNode({}, async (caller, cluster, client) => {
      await client.access.addUser('ryan', { password: null, limits: { connections: 1 } })
      const { token } = await client.access.issueToken({ user: 'ryan', ttlMs: 600_000 })
      const statusAt = async (each: Caller) =>
        (await each.ask('GET /v1/keys/k', undefined, { authorization: `Bearer ${token}` })).status
      expect(await Promise.all([caller, caller, caller].map(statusAt))).toEqual([403, 403, 403])
      const second = new Caller(connect(`http://${cluster.contactPoints[0]}`))
      expect(await statusAt(second).finally(() => second.session.destroy())).toBe(429)
    }))

  test('http2: requests of one connection: each has its own login', () =>
    withNode({}, async (caller, _, client) => {
      await client.access.addUser('ryan')
      const { token } = await client.access.issueToken({ user: 'ryan', ttlMs: 600_000 })
      const ryan = { authorization: `Bearer ${token}` }
      const answers = await Promise.all(
        [ROOT, {}, ryan].map((headers) => caller.ask('PUT /v1/keys/k', 'v', headers)),
      )
      expect(answers.map(({ status }) => status)).toEqual([204, 401, 403])
    }))

  test.each([
    ['its stream is reset', (request: ClientHttp2Stream) => request.destroy(new Error('gone'))],
    ['its connection ends', (request: ClientHttp2Stream) => request.session!.destroy()],
  ])('http2: a body without a length, and %s: the part is not stored', (_, cut) =>
    withNode({}, async (caller, _cluster, client) => {
      const request = caller.begin('PUT /v1/keys/k', { ...ROOT, expect: '100-continue' })
      request.on('error', () => {}).write('a part')
      await once(request, 'continue')
      cut(request)
      for (let i = 0; i < 3; i += 1) await client.set('other', i)
      expect(await client.get('k')).toBeUndefined()
    }),
  )

  test('http2: subscriptions and writes on one connection: none waits for another', () =>
    withNode({ connectionsMax: 4 }, async (caller, cluster) => {
      await caller.ask('PUT /v1/schema', SCHEMA)
      const open = await Promise.all([caller.subscribe(), caller.subscribe()])
      await caller.ask('POST /v1/transactions', 'INSERT INTO items (id) VALUES (7)')
      for (const [stream] of open) await untilText(stream, '{"change":["insert",1,[7],1]}')
      // Open requests have the same limit as clients.
      const more = await Promise.all(Array.from({ length: 3 }, () => caller.subscribe()))
      expect(more.map(([, status]) => status)).toContain(503)
      const [[first]] = open
      const ends = [once(caller.session, 'goaway'), once(first.resume(), 'close')]
      await cluster.stop(0)
      await Promise.all(ends)
      expect(first.rstCode).toBe(constants.NGHTTP2_NO_ERROR)
    }))

  test('http2: TLS becomes required: plain subscriptions end, and only TLS is served', () =>
    withNode({}, async (caller, cluster, client) => {
      await caller.ask('PUT /v1/schema', SCHEMA)
      const [stream] = await caller.subscribe()
      await client.access.setTlsMode('required')
      await untilText(stream, '{"error":"this node accepts only connections with TLS')
      const url = `http://${cluster.contactPoints[0]}`
      const plain = new Caller(connect(url))
      expect((await plain.ask('PUT /v1/keys/k', 'v')).text).toContain('CASSIO_TLS_REQUIRED')
      plain.session.destroy()
      const socket = connectTls({ ...addressOf(cluster), ca: await cluster.ca() })
      const encrypted = new Caller(connect(url, { createConnection: () => socket }))
      expect((await encrypted.ask('PUT /v1/keys/k', 'v')).status).toBe(204)
      encrypted.session.destroy()
    }))

  test('http2: connections without requests, or with bytes that are not frames: closed', () =>
    withNode({}, async (_, cluster) => {
      await cluster.stop(0)
      await cluster.restart(0, { handshakeTimeoutMs: 100 })
      for (const rest of ['', '\r\nSM\r\n\r\n', '\r\nSM\r\n\r\nSET a b\r\nSET a b\r\n']) {
        const socket = connectTcp(addressOf(cluster)).on('error', () => {})
        socket.write(`PRI * HTTP/2.0\r\n${rest}`)
        const received = Buffer.concat(await socket.toArray().catch(() => []))
        expect(received.includes('+OK')).toBe(false)
      }
    }))
})
