import { makeSessionId, makeToken, readToken, withSession } from '@cassiopeia/protocol'
import { WireClient } from '../../../../kv/test/node/wire-client'
import {
  bearer,
  type Headers,
  jsonOf,
  PASSWORD,
  ROOT,
  SECRET,
  type Send,
  withUsers,
} from './users-support'

const USERS = { ryan: ['read a'], anna: ['read a'] }
const HOUR_MS = 3_600_000

async function logIn(send: Send, body: object): Promise<Headers> {
  const answer = await send({}, 'POST /v1/session', body)
  return { Cookie: answer.headers['set-cookie']!.split(';')[0]! }
}

const tokenIn = ({ Cookie }: Headers) => Cookie!.split('=')[1]!

async function isAccepted(send: Send, headers: Headers, node = 0): Promise<boolean> {
  return (await send(headers, 'GET /v1/keys/a', '', node)).status !== 401
}

async function tokenOf(send: Send, user: string): Promise<string> {
  return jsonOf(await send(ROOT, `POST /v1/tokens?user=${user}`)).token
}

describe('http: logout', () => {
  test('logout: after each way to log in: that cookie ends on all nodes, and nothing else', () =>
    withUsers(
      USERS,
      async (send, cluster) => {
        const offline = makeToken(SECRET, 'read', cluster.node(0).wallMs() + HOUR_MS)
        const secrets = [SECRET, await tokenOf(send, 'ryan'), offline]
        const logins = [
          { user: 'ryan', password: PASSWORD },
          ...secrets.map((secret) => ({ secret })),
        ]
        for (const login of logins) {
          const [cookie, other] = [await logIn(send, login), await logIn(send, login)]
          const copy = await logIn(send, { secret: tokenIn(cookie) })
          const watch = await WireClient.dial(cluster.simulation, cluster.contactPoints[2]!)
          const head = `Host: node\r\nConnection: close\r\nCookie: ${cookie.Cookie}`
          watch.write(Buffer.from(`GET /v1/watch?prefix=a HTTP/1.1\r\n${head}\r\n\r\n`))
          await cluster.advance(500)
          expect(watch.text).toMatch(/^HTTP\/1.1 200/)

          expect((await send(cookie, 'DELETE /v1/session', '', 1)).status).toBe(204)
          for (const node of [0, 1, 2]) {
            const all = [cookie, copy, bearer(tokenIn(cookie)), other]
            const accepted = []
            for (const each of all) accepted.push(await isAccepted(send, each, node))
            expect(accepted).toEqual([false, false, false, true])
          }
          await watch.untilClosed(5_000)
          expect(watch.text).toContain('the browser has logged out')
          expect((await send(cookie, 'DELETE /v1/session')).status).toBe(204)
        }
        for (const each of secrets) expect(await isAccepted(send, bearer(each))).toBe(true)
      },
      { nodes: 3 },
    ))

  test('logout: no majority of the voters: the cookie is deleted, and the answer warns', () =>
    withUsers(
      {},
      async (send, cluster) => {
        const cookie = await logIn(send, { secret: SECRET })
        for (const index of [1, 2]) cluster.kill(index)
        const answer = await send(cookie, 'DELETE /v1/session')
        expect(answer.headers['set-cookie']).toContain('Max-Age=0')
        expect([answer.status, jsonOf(answer).warning]).toEqual([
          200,
          expect.stringMatching(/copy/),
        ])
      },
      { nodes: 3 },
    ))

  test("logout: a holder adds the id of a token, or of another's session: that stays valid", () =>
    withUsers(USERS, async (send, cluster) => {
      const [own, other] = [await tokenOf(send, 'ryan'), await tokenOf(send, 'anna')]
      const { Cookie } = await logIn(send, { secret: other })
      const session = makeSessionId('anna', Buffer.alloc(12), cluster.node(0).wallMs() + HOUR_MS)
      for (const id of [readToken(own).id, readToken(other).id, session]) {
        const cookie = { Cookie: `${Cookie!.split('=')[0]}=${withSession(own, id)}` }
        expect(await isAccepted(send, cookie)).toBe(true)
        await send(cookie, 'DELETE /v1/session')
      }
      expect(jsonOf(await send(ROOT, 'GET /v1/users')).revoked).toEqual([])
    }))

  test('logout: the session has expired: its cookie is refused, although the given token lives', () =>
    withUsers(USERS, async (send, cluster) => {
      const offline = makeToken(SECRET, 'read', cluster.node(0).wallMs() + 24 * HOUR_MS)
      const tokens = [await tokenOf(send, 'ryan'), offline]
      const cookies = []
      for (const secret of tokens) cookies.push(await logIn(send, { secret }))
      cluster.skewClock(0, 13 * HOUR_MS)
      await cluster.advance(20_000)
      for (const each of cookies) expect(await isAccepted(send, each)).toBe(false)
      for (const each of tokens) expect(await isAccepted(send, bearer(each))).toBe(true)
    }))

  test('logout: the session expires during a watch: the watch ends, whatever the login', () =>
    withUsers(USERS, async (send, cluster) => {
      const watches = []
      for (const login of [{ user: 'ryan', password: PASSWORD }, { secret: SECRET }]) {
        const head = `Host: node\r\nCookie: ${(await logIn(send, login)).Cookie}`
        const watch = await WireClient.dial(cluster.simulation, cluster.contactPoints[0]!)
        watch.write(Buffer.from(`GET /v1/watch?prefix=a HTTP/1.1\r\n${head}\r\n\r\n`))
        watches.push(watch)
      }
      await cluster.advance(500)
      cluster.skewClock(0, 13 * HOUR_MS)
      await cluster.advance(20_000)
      await send(ROOT, 'PUT /v1/keys/a-late', 'x')
      await cluster.advance(1_000)
      for (const { text } of watches) {
        expect(text).not.toContain('a-late')
        expect(text).toMatch(/"event":"error".*has expired/)
      }
    }))
})
