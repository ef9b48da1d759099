import { once } from 'node:events'
import { createServer, type IncomingMessage, type RequestListener, type Server } from 'node:http'
import { createServer as createTlsServer } from 'node:https'
import { type AddressInfo, connect, type Socket } from 'node:net'
import type { TLSSocket } from 'node:tls'
import { nodeHttpClient } from '../../../src'
import { CA, describeWithOpenssl, NODE, Openssl } from '../tls/openssl'

const LOGIN = `Basic ${Buffer.from('me:p@ss').toString('base64')}`
const body = Buffer.alloc(200_000, 'x')
const request = { method: 'PUT', body, timeoutMs: 20_000, bytesMax: body.length }
const echo: RequestListener = (incoming, response) => incoming.pipe(response)

describeWithOpenssl('http routes', () => {
  const sockets: Socket[] = []
  const servers: Server[] = []
  let ca: string
  let keys: { cert: string; key: string }
  let target: Server
  let url: string

  async function listen(server: Server): Promise<string> {
    servers.push(server.on('connection', (socket) => sockets.push(socket)))
    await once(server.listen(0, '127.0.0.1'), 'listening')
    return `127.0.0.1:${(server.address() as AddressInfo).port}`
  }

  /** A proxy that answers plain requests itself, and tunnels only to the server of these tests. */
  async function startProxy(scheme = 'http', status: number | 'none' = 200) {
    const asked: string[] = []
    const server = scheme === 'http' ? createServer(echo) : createTlsServer(keys, echo)
    const note = ({ method, url, headers }: IncomingMessage) =>
      asked.push(`${method} ${url} ${headers.host} ${headers['proxy-authorization']}`)
    server.on('request', note).on('connect', (incoming, socket) => {
      note(incoming)
      socket.on('error', () => {})
      if (status === 'none') return
      socket.write(`HTTP/1.1 ${status} -\r\n\r\n`)
      if (status !== 200) return
      const onward = connect(Number(new URL(url).port), '127.0.0.1').on('error', () => {})
      sockets.push(onward)
      socket.pipe(onward).pipe(socket)
    })
    return { server, asked, proxy: `${scheme}://me:p%40ss@${await listen(server)}` }
  }

  beforeAll(async () => {
    const openssl = new Openssl()
    const authority = openssl.issue('authority', undefined, CA)
    const { cert, key } = openssl.issue('server', authority, NODE)
    openssl.close()
    ca = authority.cert
    keys = { cert, key }
    target = createTlsServer({ ...keys, requestCert: true, rejectUnauthorized: false }, echo)
    url = `https://${await listen(target)}/a?b`
  })

  afterAll(() => {
    for (const socket of sockets) socket.destroy()
    for (const server of servers) server.close()
  })

  test.each(['http', 'https'])('http routes: an %s proxy: TLS gets one tunnel', async (scheme) => {
    const { asked, proxy } = await startProxy(scheme)
    const client = nodeHttpClient()
    for (const expectsContinue of [false, true]) {
      const answer = await client.request({ ...request, url, ca, proxy, expectsContinue })
      expect(answer.body.equals(body)).toBe(true)
    }
    const { host } = new URL(url)
    expect(asked).toEqual([`CONNECT ${host} ${host} ${LOGIN}`])
  })

  test.each(['http', 'https'])('http routes: an %s proxy: gets plain requests', async (scheme) => {
    const { asked, proxy } = await startProxy(scheme)
    const answer = await nodeHttpClient().request({
      ...request,
      url: 'http://localhost:1/a/../b',
      ca,
      proxy,
    })
    expect(answer.body.equals(body)).toBe(true)
    expect(asked).toEqual([`PUT http://localhost:1/a/../b localhost:1 ${LOGIN}`])
  })

  test("http routes: a tunnel: the server's authority and name are checked", async () => {
    const { proxy } = await startProxy()
    const send = (more: object) => nodeHttpClient().request({ ...request, url, proxy, ...more })
    await expect(send({})).rejects.toMatchObject({ code: 'UNABLE_TO_VERIFY_LEAF_SIGNATURE' })
    for (const other of ['https://localhost:1', 'https://127.0.0.2:1']) {
      const code = 'ERR_TLS_CERT_ALTNAME_INVALID'
      await expect(send({ ca, url: other })).rejects.toMatchObject({ code })
    }
  })

  test("http routes: a tunnel: the server gets the client's certificate, if any", async () => {
    const { proxy } = await startProxy()
    const client = nodeHttpClient()
    const shown: boolean[] = []
    for (const own of [keys, {}]) {
      const arrival = once(target, 'request')
      await client.request({ ...request, url, ca, proxy, ...own })
      const [{ socket }] = await arrival
      shown.push((socket as TLSSocket).getPeerX509Certificate() !== undefined)
    }
    expect(shown).toEqual([true, false])
  })

  test.each([
    [407, 'EPROXYREFUSED'],
    [503, 'EPROXYFAILED'],
  ])('http routes: the proxy answers %i: rejects with %s', async (status, code) => {
    const { proxy } = await startProxy('http', status)
    const answer = nodeHttpClient().request({ ...request, url, ca, proxy })
    await expect(answer).rejects.toMatchObject({ code })
  })

  test('http routes: the proxy is silent: an aborted request closes its connection', async () => {
    const { server, proxy } = await startProxy('http', 'none')
    const controller = new AbortController()
    const answer = nodeHttpClient().request({ ...request, url, proxy, signal: controller.signal })
    const [, socket] = await once(server, 'connect')
    controller.abort()
    await expect(answer).rejects.toMatchObject({ name: 'AbortError' })
    await once(socket.resume(), 'end')
  })
})
