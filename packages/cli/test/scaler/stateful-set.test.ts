import type { HttpClient } from '@cassiopeia/env'
import { StatefulSet } from '../../src/scaler/stateful-set'
import { run } from '../access/command-world'
import { API_SERVER, FakeApiServer } from './fake-api-server'

function setOf(api: FakeApiServer, http: HttpClient = api, name = 'db'): StatefulSet {
  return new StatefulSet(name, API_SERVER, { http, files: api.files, clock: { wallMs: () => 0 } })
}

function answering(status: number, text: string): HttpClient {
  return { request: async () => ({ status, headers: {}, body: Buffer.from(text) }) }
}

test('stateful set: the token is replaced: the next request has the new one', async () => {
  const api = new FakeApiServer()
  const set = setOf(api)
  const scale = await set.readScale()
  api.token = 'token-2'
  expect([await set.scale(scale, 3), api.pods]).toEqual([true, 3])
})

test('stateful set: it has changed since it was read: it is not scaled', async () => {
  const api = new FakeApiServer()
  const set = setOf(api)
  const scale = await set.readScale()
  api.scale(0)
  expect([await set.scale(scale, 3), (await set.readScale()).pods]).toEqual([false, 0])
})

test('stateful set: failures: each has a code and names its cause', async () => {
  const api = new FakeApiServer()
  const failure = (set: StatefulSet) =>
    set.readScale().catch(({ code, message }) => `${code} ${message}`)
  expect(await failure(setOf(api, api, 'other'))).toMatch(/^CASSIO_UNAUTHORIZED .*403: .*forbidden/)
  expect(await failure(setOf(api, answering(502, '<html>')))).toMatch(/^CASSIO_UNAVAILABLE .*502$/)
  expect(await failure(setOf(api, answering(200, '<html>')))).toMatch('is not a scale')
  const down = { request: () => Promise.reject(new Error('ECONNREFUSED')) }
  expect(await failure(setOf(api, down))).toMatch(/^CASSIO_UNAVAILABLE .*ECONNREFUSED/)
  api.files.readFile = () => Promise.reject(new Error('ENOENT'))
  expect(await failure(setOf(api))).toMatch(/^CASSIO_CONFIG .*service account.*ENOENT/)
})

test.each([
  ['--replicas 0 --statefulset db', '--replicas must be a whole number from 1 to 1000'],
  ['--replicas 3 --statefulset a/b', '--statefulset must be a name'],
  ['--replicas 3 --statefulset db', 'KUBERNETES_SERVICE_HOST is not set'],
])('cassio scaler %s: exits with 2 before any request', async (flags, text) => {
  expect(await run(`scaler ${flags}`)).toMatchObject({
    code: 2,
    err: expect.stringContaining(text),
  })
})
