import { makeToken, rightsOf } from '@cassiopeia/protocol'
import { leastProcessorMs } from '../../../../../test/processor-time'
import { withCluster } from '../../../../kv/test/node/support'
import { credentialsIn } from '../../../src/protocols/http/exchange/credentials'
import { ask } from './http-client'

const one = { nodes: 1, seed: 'http access' }
const secret = 'a secret'
const withSecret = { ...one, node: { secret } }

describe('http: access', () => {
  test.each([
    ['a page of another site', { 'Sec-Fetch-Site': 'cross-site' }, 403],
    ['a page of another port', { 'Sec-Fetch-Site': 'same-site' }, 403],
    ['a form of another site', { Origin: 'http://example.com' }, 403],
    ['a sandboxed page', { Origin: 'null' }, 403],
    ['a name that leads here', { Host: 'example.com' }, 421],
    ['a name that only a hostile network knows', { Host: 'page.invalid:9000' }, 421],
    ['a name that looks like it', { Host: 'localhost.example.com' }, 421],
    ['an address that looks like it', { Host: '127.0.0.1.example.com:9000' }, 421],
    ['localhost', { Host: 'localhost:9000' }, 404],
    ['localhost in capitals', { Host: 'LOCALHOST:9000' }, 404],
    ['an address of this machine', { Host: '[::1]:9000' }, 404],
    ['the same in full', { Host: '[0:0:0:0:0:0:0:1]:9000' }, 404],
    ['an address of IPv4 in IPv6', { Host: '[::ffff:127.0.0.1]' }, 404],
    ['another one in IPv6', { Host: '[::ffff:10.0.0.1]' }, 421],
    ['a name behind it', { Host: 'localhost/.example.com' }, 421],
    [
      'its own page',
      { Host: 'localhost:1', Origin: 'http://localhost:1', 'Sec-Fetch-Site': 'same-origin' },
      404,
    ],
  ])('http: without a secret, %s: %j gets %i', async (_who, headers, status) => {
    await withCluster(one, async (cluster) => {
      expect((await ask(cluster, 'GET', '/v1/keys/k', { headers })).status).toBe(status)
      const set = await ask(cluster, 'PUT', '/v1/keys/k', { headers, body: '1' })
      expect(set.status).toBe(status === 404 ? 204 : status)
    })
  })

  test('http: a secret that ends with a line break: refused without it, and why', async () => {
    await withCluster({ ...one, node: { secret: `${secret}\n` } }, async (cluster) => {
      const events = cluster
        .machine(0)
        .logLines()
        .map(({ event }) => event)
      expect(events).toContain('the secret ends with a line break, which is a part of it')
      const headers = { Authorization: `Bearer ${secret}` }
      const refused = await ask(cluster, 'GET', '/v1/keys/k', { headers })
      expect([refused.status, JSON.parse(refused.body)]).toMatchObject([
        401,
        {
          detail: expect.stringContaining('ends with a line break'),
          advice: expect.stringContaining('cassio token'),
        },
      ])
      const login = (body: string) =>
        ask(cluster, 'POST', '/v1/session', { body: JSON.stringify({ secret: body }) })
      expect((await login(secret)).body).toContain('ends with a line break')
      expect((await login('another')).body).not.toContain('line break')
      expect((await login(`${secret}\n`)).status).toBe(200)
    })
  })

  test('http: with a secret: a token is required, and grants only its permissions', async () => {
    await withCluster(withSecret, async (cluster) => {
      const nowMs = cluster.machine(0).ports.clock.wallMs()
      const hourMs = 3_600_000
      const cases: [string | undefined, number, number][] = [
        [undefined, 401, 401],
        ['wrong', 401, 401],
        [secret, 204, 200],
        [makeToken(secret, 'write', nowMs + hourMs), 204, 200],
        [makeToken(secret, 'read', nowMs + hourMs), 403, 200],
        [makeToken(secret, 'write', nowMs - 1_000), 401, 401],
        [makeToken('another', 'write', nowMs + hourMs), 401, 401],
        [makeToken(secret, 'read', nowMs + hourMs).replace('.r.', '.w.'), 401, 401],
      ]
      for (const [token, put, get] of cases) {
        const headers: Record<string, string> =
          token === undefined ? {} : { Authorization: `Bearer ${token}` }
        // By any name: a page that has it lead here has no token.
        headers.Host = 'db.example.com'
        const set = await ask(cluster, 'PUT', '/v1/keys/k', { headers, body: '1' })
        const found = await ask(cluster, 'GET', '/v1/keys/k', { headers })
        expect([token, set.status, found.status === 404 ? 401 : found.status]).toEqual([
          token,
          put,
          get,
        ])
        const batch = async (operation: object) =>
          (await ask(cluster, 'POST', '/v1/batch', { headers, body: JSON.stringify(operation) }))
            .status
        expect([
          await batch({ do: 'set', key: 'k', value: '1' }),
          await batch({ do: 'get', key: 'k' }),
        ]).toEqual([put === 204 ? 200 : put, get])
      }
    })
  })

  test('http: a login: a cookie for this site alone, until the browser logs out', async () => {
    await withCluster(withSecret, async (cluster) => {
      const login = (given: string, headers = {}) =>
        ask(cluster, 'POST', '/v1/session', { headers, body: JSON.stringify({ secret: given }) })
      expect((await login('wrong')).status).toBe(401)
      expect((await login(secret, { 'Sec-Fetch-Site': 'cross-site' })).status).toBe(403)
      const answer = await login(secret)
      const cookie = answer.headers['set-cookie']!
      expect(cookie).toMatch(/; HttpOnly; SameSite=Strict$/)
      expect(cookie).not.toContain(secret)
      const headers = { Cookie: `other=1; ${cookie.split(';')[0]}` }
      expect((await ask(cluster, 'PUT', '/v1/keys/k', { headers, body: '1' })).status).toBe(204)
      const session = await ask(cluster, 'GET', '/v1/session', { headers })
      expect(JSON.parse(session.body)).toMatchObject({ rights: 'write', hasSecret: true })
      const out = await ask(cluster, 'DELETE', '/v1/session', { headers })
      expect(out.headers['set-cookie']).toContain('Max-Age=0')
    })
  })

  test('http: behind a proxy that calls the node by its address: its own page may write', async () => {
    await withCluster(withSecret, async (cluster) => {
      const page = { Origin: 'https://db.example.com', Authorization: `Bearer ${secret}` }
      const put = (site: string) =>
        ask(cluster, 'PUT', '/v1/keys/k', {
          headers: { ...page, 'Sec-Fetch-Site': site },
          body: '1',
        })
      expect((await put('same-origin')).status).toBe(204)
      expect((await put('cross-site')).status).toBe(403)
    })
  })

  test.each(['Grüße', 'voilà'])('http: the secret %s, as curl sends it: accepted', (given) => {
    const authorization = `Bearer  ${Buffer.from(given).toString('latin1')} `
    expect(credentialsIn({ authorization }, [])).toEqual({ password: given })
  })

  test('http: a long header that is not a token: rejected cheaply', () => {
    const authorization = `Bearer a${' '.repeat(15_000)}b`
    expect(credentialsIn({ authorization }, [])?.password).toHaveLength(15_002)
    expect(leastProcessorMs(() => credentialsIn({ authorization }, []))).toBeLessThan(20)
  })

  test('http: a login with a token: expires no later than the token', async () => {
    await withCluster(withSecret, async (cluster) => {
      const token = makeToken(secret, 'read', cluster.machine(0).ports.clock.wallMs() + 60_000)
      const body = JSON.stringify({ secret: token })
      const answer = await ask(cluster, 'POST', '/v1/session', { body })
      const [, kept] = /=(.*?);/.exec(answer.headers['set-cookie']!)!
      const atMs = (laterMs: number) => cluster.machine(0).ports.clock.wallMs() + laterMs
      for (const each of [0, 3_600_000].map(atMs)) {
        expect(rightsOf(secret, kept!, each)).toBe(rightsOf(secret, token, each))
      }
      expect(kept).toContain(token.slice(0, token.lastIndexOf('.') + 1))
    })
  })
})
