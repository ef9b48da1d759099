import { makeToken, narrowToken, rightsOf, secretName } from '@cassiopeia/protocol'
import { WireClient } from '../../../../kv/test/node/wire-client'
import { type Answer, parseAnswers } from './http-client'
import {
  basic,
  bearer,
  grantOf,
  type Headers,
  jsonOf,
  PASSWORD,
  ROOT,
  SECRET,
  withUsers,
} from './users-support'

const RYAN = basic('ryan')
const USERS = { ryan: ['write orders/'] }

const cookieOf = ({ headers }: Answer): Headers => ({
  Cookie: headers['set-cookie']!.split(';')[0]!,
})

describe('http: users', () => {
  test('http: a user is added, changed and removed: every node follows', async () => {
    await withUsers(
      {},
      async (send) => {
        const added = jsonOf(await send(ROOT, 'POST /v1/users', { name: 'a@b' }))
        expect(added).toMatchObject({
          changed: 1,
          pending: [],
          password: expect.stringMatching(/^.{43}$/),
        })
        const put = async (password: string) =>
          (await send(basic('a@b', password), 'PUT /v1/keys/%FF1', '1', 2)).status
        const change = (body: object) => send(ROOT, 'PATCH /v1/users/a%40b', body, 1)
        expect(await put(added.password)).toBe(403)
        const grants = [{ kind: 'write', prefix: { $bytes: '/w==' } }, { kind: 'metrics' }]
        await change({ grant: grants })
        expect(await put(added.password)).toBe(204)
        expect(jsonOf(await send(ROOT, 'GET /v1/users')).users).toEqual([
          {
            name: 'a@b',
            isEnabled: true,
            passwords: 1,
            byCertificate: false,
            grants,
            withheld: [],
          },
        ])
        await change({ password: 'new' })
        expect([await put(added.password), await put('new')]).toEqual([401, 204])
        await change({ isEnabled: false })
        expect(await put('new')).toBe(401)
        expect(jsonOf(await send(ROOT, 'DELETE /v1/users/a@b')).changed).toBe(1)
        expect(jsonOf(await send(ROOT, 'GET /v1/refusals')).refusals).toMatchObject([
          { event: 'login', user: 'a@b', count: 2 },
          { event: 'refusal', what: 'PUT /v1/keys/{key...}', key: '\\xff1', need: 'write' },
        ])
      },
      { nodes: 3 },
    )
  })

  test('http: a malformed user: refused with the reason, and without its password', async () => {
    await withUsers({}, async (send) => {
      for (const [body, reason] of [
        ['{"name":"a","password":hunter2}', 'must be JSON'],
        [{ name: 'a b' }, "a user's name"],
        [{ name: 'default' }, 'cannot be changed'],
        [{ name: 'a', grant: [] }, 'unknown field "grant"'],
        [{ name: 'a', grants: [grantOf('write')] }, 'needs a prefix'],
        [{ name: 'a', grants: [grantOf('files a/')] }, 'unknown field "prefix"'],
        [{ name: 'a', grants: [grantOf('all')] }, 'must be one of'],
        [{ name: 'a', grants: [{ kind: 'read', prefix: 1 }] }, 'prefix of a grant'],
        [{ name: 'a', grants: null }, 'must be a list'],
        [{ name: 'a', password: '' }, 'a password has'],
      ] as const) {
        const answer = await send(ROOT, 'POST /v1/users', body)
        expect([answer.status, jsonOf(answer).detail]).toEqual([
          400,
          expect.stringContaining(reason),
        ])
        expect(answer.body).not.toContain('hunter2')
      }
      expect((await send(ROOT, 'POST /v1/users', '\ufeff{"name":"a"}\r\n')).status).toBe(201)
    })
  })

  test('http: a token: issued for a password, narrowed offline, revoked by its id', async () => {
    await withUsers(USERS, async (send) => {
      const { token, id } = jsonOf(await send(RYAN, 'POST /v1/tokens?ttl=1h'))
      const reader = narrowToken(token, { readOnly: true })
      const put = async (headers: Headers) =>
        (await send(headers, 'PUT /v1/keys/orders/1', '1')).status
      const ways = [bearer(token), basic('ryan', token), basic('', token), bearer(reader)]
      const putAll = async () => {
        const statuses = []
        for (const way of ways) statuses.push(await put(way))
        return statuses
      }
      expect(await putAll()).toEqual([204, 204, 204, 403])
      expect((await send(bearer(token), 'POST /v1/tokens')).status).toBe(403)
      expect((await send(RYAN, 'POST /v1/tokens', { ttl: '1m' })).status).toBe(400)
      await send(ROOT, `DELETE /v1/tokens/${id}`)
      expect(await putAll()).toEqual([401, 401, 401, 401])
      const second = jsonOf(await send(RYAN, 'POST /v1/tokens')).token
      expect((await send(RYAN, 'DELETE /v1/users/ryan/tokens')).status).toBe(200)
      expect([await put(bearer(second)), await put(RYAN)]).toEqual([401, 204])
    })
  })

  test('http: a login with a password: a cookie with a token for 12 hours', async () => {
    await withUsers(USERS, async (send, cluster) => {
      const wrong = await send({}, 'POST /v1/session', { user: 'ryan', password: 'x' })
      // A challenge for Basic would open the browser's own dialog.
      expect([wrong.status, wrong.headers['www-authenticate']]).toEqual([401, 'Bearer'])
      const answer = await send({}, 'POST /v1/session', { user: 'ryan', password: PASSWORD })
      expect(answer.headers['set-cookie']).toMatch(
        /=cassio2_[\w-]+; Max-Age=43200; Path=\/; HttpOnly/,
      )
      // A proxy in front of the node may have passwords of its own.
      const headers = { ...cookieOf(answer), ...basic('proxy') }
      const session = jsonOf(await send(headers, 'GET /v1/session'))
      expect(session).toEqual(jsonOf(answer))
      expect(session).toMatchObject({
        rights: 'write',
        user: 'ryan',
        read: ['orders/'],
        abilities: [],
      })
      const leftMs = session.expiresAtMs - cluster.machine(0).ports.clock.wallMs()
      expect(leftMs / 3_600_000).toBeCloseTo(12, 1)
      await send(ROOT, 'DELETE /v1/users/ryan')
      expect(jsonOf(await send(headers, 'GET /v1/session'))).toEqual({
        rights: 'none',
        hasSecret: true,
      })
    })
  })

  test('http: a login with the secret: its cookie shows users, that of a cassio1 token does not', async () => {
    await withUsers({}, async (send, cluster) => {
      const nowMs = cluster.machine(0).ports.clock.wallMs()
      const logIn = async (secret: string) =>
        cookieOf(await send({}, 'POST /v1/session', { secret }))
      const users = async (headers: Headers) => (await send(headers, 'GET /v1/users')).status
      const cookie = await logIn(SECRET)
      const token = makeToken(SECRET, 'write', nowMs + 60_000)
      expect([await users(cookie), await users(await logIn(token))]).toEqual([200, 403])
      expect(await users(bearer(token.replace('.w.', '.w.0')))).toBe(401)
      expect(rightsOf(SECRET, cookie.Cookie!.split('=')[1]!, nowMs)).toBe('write')
    })
  })

  test('http: while the secret is changed: both secrets, their tokens and their cookies', async () => {
    const node = { secret: SECRET, secretsAlso: ['the old one'] }
    await withUsers(
      {},
      async (send, cluster) => {
        const token = makeToken(
          'the old one',
          'read',
          cluster.machine(0).ports.clock.wallMs() + 60_000,
        )
        const name = `cassio-${secretName('the old one')}`
        for (const headers of [
          bearer('the old one'),
          basic('default', 'the old one'),
          { 'X-Cask-Cluster-Secret': 'the old one' },
          bearer(token),
          { Cookie: `${name}=${token}` },
        ]) {
          expect((await send(headers, 'GET /v1/keys/k')).status).toBe(404)
        }
        expect((await send({}, 'DELETE /v1/session')).headers['set-cookie']).toContain(`${name}=;`)
      },
      { node },
    )
  })

  test('http: a password or secret with umlauts in Latin-1: accepted, and no failure is recorded', async () => {
    await withUsers(
      USERS,
      async (send, cluster) => {
        const status = async (user: string, password: string) => {
          const text = Buffer.from(`${user}:${password}`, 'latin1').toString('base64')
          return (await send({ Authorization: `Basic ${text}` }, 'GET /v1/keys/orders/1')).status
        }
        expect([await status('ryan', PASSWORD), await status('', 'geheimnüs')]).toEqual([404, 404])
        expect(cluster.node(0).access.audit.refusals).toEqual([])
        expect(await status('ryan', 'pass:wärd')).toBe(401)
      },
      { node: { secret: SECRET, secretsAlso: ['geheimnüs'] } },
    )
  })

  test('http: a password that a browser remembers: no use to pages of other sites', async () => {
    await withUsers(USERS, async (send) => {
      for (const site of [{ 'Sec-Fetch-Site': 'cross-site' }, { Origin: 'http://example.com' }]) {
        for (const line of ['POST /v1/counters/orders/n', 'POST /v1/tokens', 'GET /v1/keys']) {
          expect((await send({ ...RYAN, ...site } as Headers, line)).status).toBe(403)
        }
      }
    })
  })

  test('http: requests in a pipeline, of which some wait for a hash: they keep their order', async () => {
    await withUsers(USERS, async (_send, cluster) => {
      const wire = await WireClient.dial(cluster.simulation, cluster.contactPoints[0]!)
      const text = ({ Authorization }: Headers, method: string, body = '', more = '') =>
        `${method} /v1/keys/orders/1 HTTP/1.1\r\nHost: node\r\nAuthorization: ${Authorization}\r\n` +
        `${more}Content-Length: ${body.length}\r\n\r\n${body}`
      const requests = [
        text(RYAN, 'PUT', 'first'),
        text(ROOT, 'GET'),
        text(basic('ryan', 'wrong'), 'PUT', text(ROOT, 'DELETE')),
        text(RYAN, 'GET', '', 'Connection: close\r\n'),
      ]
      wire.write(Buffer.from(requests.join('')))
      await wire.untilClosed(30_000)
      const answers = parseAnswers(wire.text)
      expect(answers.map(({ status }) => status)).toEqual([204, 200, 401, 200])
      expect([answers[1]!.body, answers[3]!.body]).toEqual(['first', 'first'])
    })
  })

  test('http: a stranger queues requests behind a wrong password: only 64 of them wait', async () => {
    await withUsers(USERS, async (_send, cluster) => {
      const wire = await WireClient.dial(cluster.simulation, cluster.contactPoints[0]!)
      const text = (more = '') => `GET /v1/session HTTP/1.1\r\nHost: node\r\n${more}\r\n`
      const wrong = text(`Authorization: ${basic('ryan', 'wrong').Authorization}\r\n`)
      wire.write(Buffer.from(wrong + text().repeat(98) + text('Connection: close\r\n')))
      await wire.untilClosed(30_000)
      const statuses = parseAnswers(wire.text).map(({ status }) => status)
      expect(statuses).toEqual([...Array(64).fill(200), ...Array(36).fill(503)])
    })
  })
})
