import { once } from 'node:events'
import { createServer } from 'node:https'
import type { AddressInfo } from 'node:net'
import { nodeHttpClient, nodePorts } from '../../src'

test('http client: a server that demands a certificate: accepts only requests with one', async () => {
  const tls = nodePorts().network.tls!
  const ca = await tls.authorities(['secret'])
  const own = await tls.issue('secret', ['127.0.0.1'], Date.now() - 3e6, Date.now() + 3e6)
  const server = createServer({ ...own, ca, requestCert: true }, (_, response) => response.end())
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const url = `https://127.0.0.1:${(server.address() as AddressInfo).port}`
  const request = { method: 'GET', url, timeoutMs: 20_000, bytesMax: 100, ca }
  const client = nodeHttpClient()
  try {
    expect(await client.request({ ...request, ...own })).toMatchObject({ status: 200 })
    // The connection of the first request is still open, and must not be used.
    await expect(client.request(request)).rejects.toHaveProperty('code')
  } finally {
    server.close().closeAllConnections()
  }
})
