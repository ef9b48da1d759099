import { getMaxListeners, once } from 'node:events'
import { createServer, type RequestListener } from 'node:http'
import type { AddressInfo } from 'node:net'
import { nodeHttpClient } from '../src'

const routes: Record<string, RequestListener> = {
  '/a/../echo?x=%2F': (request, response) => request.pipe(response.setHeader('X-Name', 'value')),
  '/large': (_, response) => response.end(Buffer.alloc(101)),
  '/stalls': (_, response) => response.write('part'),
  '/breaks': (request, response) => response.write('part', () => request.socket.destroy()),
  '/moved': (_, response) => response.writeHead(302, { location: '/large' }).end(),
}
const server = createServer((request, response) => routes[request.url!]!(request, response))
beforeAll(() => once(server.listen(0, '127.0.0.1'), 'listening'))
afterAll(() => server.close().closeAllConnections())

const send = (path: string, more = {}) => {
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}${path}`
  return nodeHttpClient().request({ method: 'PUT', url, timeoutMs: 20_000, bytesMax: 100, ...more })
}

test('http client: sends the path as it is, and follows no redirect', async () => {
  const body = Buffer.from('body')
  const headers = { 'x-name': 'value' }
  expect(await send('/a/../echo?x=%2F', { body })).toMatchObject({ status: 200, headers, body })
  expect(await send('/a/../echo?x=%2F', { method: 'DELETE', body })).toMatchObject({ body })
  expect(await send('/moved')).toMatchObject({ status: 302 })
})

test('http client: a body that is too large, stalls or breaks off: rejects with a code', async () => {
  await expect(send('/large')).rejects.toMatchObject({ code: 'EMSGSIZE' })
  await expect(send('/stalls', { timeoutMs: 20 })).rejects.toMatchObject({ code: 'ETIMEDOUT' })
  await expect(send('/breaks')).rejects.toMatchObject({ code: 'ECONNRESET' })
  const signal = AbortSignal.timeout(20)
  await expect(send('/stalls', { signal })).rejects.toMatchObject({ name: 'TimeoutError' })
})

test('http client: many requests share a signal: Node has no reason to warn of a leak', async () => {
  const { signal } = new AbortController()
  await Promise.all(Array.from({ length: 11 }, () => send('/moved', { signal })))
  expect(getMaxListeners(signal)).toBeGreaterThan(11)
})
