import { once } from 'node:events'
import type { IncomingMessage } from 'node:http'
import { connect as connectHttp2 } from 'node:http2'
import { Agent, get } from 'node:https'
import type { Readable } from 'node:stream'
import { type ConnectionOptions, connect } from 'node:tls'
import {
  CA,
  CLIENT,
  chain,
  DAY_MS,
  describeWithOpenssl,
  type Issued,
  NODE,
  Openssl,
} from '../../packages/env/test/node/tls/openssl'
import { deepTest } from '../tiers'
import { SECRET, startWithFiles } from './certificate-world'
import { Cleanup, DEADLINE_MS, until } from './world'

/** The end of client certificates, in every protocol, on real sockets. */

const PROTOCOLS = ['native', 'redis', 'http']
const cleanup = new Cleanup()
afterEach(() => cleanup.run())

/** Collects what a stream delivers. */
function listen(stream: Readable) {
  const heard = { text: '', isClosed: false }
  stream.on('error', () => {})
  stream.on('data', (chunk) => {
    heard.text += chunk
  })
  stream.on('close', () => {
    heard.isClosed = true
  })
  return heard
}

describeWithOpenssl('client certificates', () => {
  let openssl: Openssl
  let root: Issued
  let own: Issued

  beforeAll(() => {
    openssl = new Openssl()
    root = openssl.issue('root', undefined, CA)
    own = openssl.issue('node', root, NODE)
  })
  afterAll(() => openssl.close())

  async function start(ca: string) {
    const world = await startWithFiles({ ...chain(own), ca }, { openssl, cleanup })
    const admin = await world.client({ secret: SECRET })
    await admin.access.addUser('ann', { byCertificate: true, password: 'her password' })
    const rules = [
      { do: 'grant', kind: 'write', prefix: Buffer.alloc(0) },
      { do: 'grant', kind: 'channels', prefix: Buffer.alloc(0) },
    ]
    const edit = { do: 'change-user', name: 'ann', rules }
    await world.node.onClientCall('access', edit, world.node.nowMs() + DEADLINE_MS)
    const { host, port } = world
    const callers = (tls: ConnectionOptions) => {
      const agent = new Agent({ keepAlive: true, ...tls })
      const session = connectHttp2(`https://${world.address}`, tls).on('error', () => {})
      cleanup.add(() => [agent.destroy(), session.destroy()])
      return {
        session,
        redis: (commands: string) => {
          const socket = connect({ host, port, ...tls })
          cleanup.add(() => socket.destroy())
          socket.write(commands)
          return listen(socket)
        },
        http1: async (path: string) => {
          const [response] = await once(get({ host, port, path, agent }), 'response')
          return { status: (response as IncomingMessage).statusCode, body: listen(response) }
        },
        http2: async (path: string) => {
          const stream = session.request({ ':path': path })
          const [headers] = await once(stream, 'response')
          return { status: headers[':status'], body: listen(stream) }
        },
      }
    }
    return { ...world, callers }
  }

  deepTest.each<[string, string, RegExp]>([
    ['it expires', 'leaf', /client certificate has expired.*: it was valid until 2/],
    [
      'its intermediate CA expires',
      'middle',
      /has expired.*its CA \W*CN=middle\W* was valid until/,
    ],
    ['its root CA expires', 'top', /has expired.*its CA \W*CN=top\W* was valid until/],
    [
      'its CA is withdrawn',
      '',
      /client certificate is (signed by a CA that is no longer|not signed by a) trusted/,
    ],
  ])(
    'client certificates: %s: all its connections end, and name the cause',
    async (_, short, cause) => {
      const issue = (name: string, issuer: Issued | undefined, extensions: string[]) =>
        openssl.issue(name === 'leaf' ? 'ann' : name, issuer, extensions, {
          days: name === short ? 1 : 50,
        })
      const top = issue('top', undefined, CA)
      const middle = issue('middle', top, CA)
      const tls = { ca: root.cert, ...chain(issue('leaf', middle, CLIENT), middle) }
      const world = await start(top.cert + root.cert)
      const sdk = await world.client({ tls })
      const byPassword = await world.client({ tls, user: 'ann', password: 'her password' })
      const lasting = await world.client({
        tls: { ...tls, ...chain(openssl.issue('ann', root, CLIENT)) },
      })
      const { redis, http1, http2, session } = world.callers(tls)
      const [idle, blocked] = [redis('PING\r\n'), redis('PING\r\nBLPOP list 0\r\n')]
      const subscriber = redis('SUBSCRIBE news\r\n')
      const watches = [
        await http1('/v1/watch'),
        await http2('/v1/watch'),
        await http2('/v1/watch?values=present'),
      ]
      expect([...watches, await http1('/v1/session')].map(({ status }) => status)).toEqual([
        200, 200, 200, 200,
      ])
      await until(
        'all are served',
        () => idle.text && blocked.text && subscriber.text.includes('news'),
      )
      const earlier = connect({ host: world.host, port: world.port, ...tls }).resume()
      const [resumable] = await once(earlier, 'session')
      earlier.destroy()

      // A reload that keeps the CA ends nothing.
      expect(await world.reload({ ca: root.cert + top.cert })).toEqual({ isChanged: true })
      await sdk.set('k', 1)
      if (short === '') await world.reload({ ca: root.cert })
      else world.moveClock(2 * DAY_MS)

      const streams = [blocked, subscriber, ...watches.map(({ body }) => body)]
      await until('all have ended', () => [idle, ...streams].every(({ isClosed }) => isClosed))
      await until('HTTP/2 has ended', () => session.destroyed)
      expect(streams.map(({ text }) => text)).toEqual(
        streams.map(() => expect.stringMatching(cause)),
      )
      expect(idle.text).toBe('+PONG\r\n')
      await expect(sdk.get('k')).rejects.toThrow(cause)
      await world.audited(cause, PROTOCOLS)
      const resumed = world.callers({ ...tls, session: resumable }).redis('GET k\r\nQUIT\r\n')
      await until('it has ended', () => resumed.isClosed)
      expect(resumed.text).toMatch(cause)
      for (const client of [byPassword, lasting]) expect(await client.get('k')).toBe(1)
    },
  )

  test('client certificates: expired before the handshake: every protocol names the expiry', async () => {
    const cause = /the client certificate has expired, by the node's clock: it was valid until 2/
    const tls = { ca: root.cert, ...chain(openssl.issue('ann', root, CLIENT, { days: -1 })) }
    const world = await start(root.cert)
    const { redis, http1, http2 } = world.callers(tls)
    await expect(world.client({ tls })).rejects.toThrow(cause)
    const answers = [await http1('/v1/keys/k'), await http2('/v1/keys/k')]
    expect(answers.map(({ status }) => status)).toEqual([401, 401])
    const heard = ['GET k', 'HELLO 3'].map((command) => redis(`${command}\r\nQUIT\r\n`))
    heard.push(...answers.map(({ body }) => body))
    await until('all are answered', () => heard.every(({ isClosed }) => isClosed))
    expect(heard.map(({ text }) => text)).toEqual(heard.map(() => expect.stringMatching(cause)))
    expect(heard[0]!.text).toMatch(/^-NOAUTH Authentication required\. /)
    await world.audited(cause, PROTOCOLS)
  })

  test('client certificates: an intermediate CA as --tls-ca and as ca: both sides accept', async () => {
    const [ours, theirs] = [openssl.issue('ours', root, CA), openssl.issue('theirs', root, CA)]
    const files = { ...chain(openssl.issue('node', ours, NODE)), ca: ours.cert }
    const world = await startWithFiles(files, { openssl, cleanup })
    await (await world.client({ secret: SECRET })).access.addUser('ann', { byCertificate: true })
    const logIn = (issuer: Issued, ca: Issued) =>
      world.client({ tls: { ca: ca.cert, ...chain(openssl.issue('ann', issuer, CLIENT), issuer) } })
    for (const ca of [ours, root]) await logIn(ours, ca)
    await expect(logIn(theirs, ours)).rejects.toThrow('the client certificate is not signed by')
    await expect(logIn(ours, theirs)).rejects.toThrow('its certificate is not signed by')
  })
})
