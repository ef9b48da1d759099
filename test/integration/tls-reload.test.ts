import { once } from 'node:events'
import { connect } from 'node:tls'
import {
  CA,
  chain,
  DAY_MS,
  describeWithOpenssl,
  type Issued,
  NODE,
  Openssl,
} from '../../packages/env/test/node/tls/openssl'
import { heed } from '../advice/heed'
import { deepTest } from '../tiers'
import { SECRET, startWithFiles } from './certificate-world'
import { Cleanup } from './world'

/** Which files a running node takes, and what it reports about those that it has. */

const cleanup = new Cleanup()
afterEach(() => cleanup.run())

describeWithOpenssl('tls reload', () => {
  let openssl: Openssl
  let root: Issued
  let middle: Issued
  const renewal = (extensions = NODE, ca = middle) =>
    chain(openssl.issue('node', ca, extensions), ca)
  const start = (...[texts, options]: [Parameters<typeof startWithFiles>[0], object?]) =>
    startWithFiles(texts, { openssl, cleanup }, options)

  beforeAll(() => {
    openssl = new Openssl()
    root = openssl.issue('root', undefined, CA)
    middle = openssl.issue('middle', root, CA)
  })
  afterAll(() => openssl.close())

  /** Issues the certificates that a running node is offered. */
  function issueOffers() {
    const byCa = (extensions: string[], days = 100, issuer = root) =>
      renewal(NODE, openssl.issue('other', issuer, [...CA, ...extensions], { days }))
    return {
      good: renewal(),
      forClients: renewal([...NODE, 'extendedKeyUsage=clientAuth']),
      forServers: renewal([...NODE, 'extendedKeyUsage=serverAuth']),
      otherName: renewal(['subjectAltName=DNS:other.test']),
      withoutChain: chain(openssl.issue('node', middle, NODE)),
      byExpiredCa: byCa([], -1),
      byMailCa: byCa(['extendedKeyUsage=emailProtection']),
      byConstrainedCa: byCa(['nameConstraints=permitted;DNS:other.test']),
      byUnknownCa: byCa([], 100, openssl.issue('stranger', undefined, CA)),
      byOtherCa: byCa([]),
      addressOnly: renewal(['subjectAltName=IP:127.0.0.1']),
    }
  }
  let offers: ReturnType<typeof issueOffers> | undefined

  deepTest.each([
    ['peers check it', true, 'certificate'],
    ['only clients check it', true, 'secret'],
    ['the node has no CAs', false, 'secret'],
  ])(
    'tls reload: %s: a certificate that would be refused is not taken',
    async (_, hasCa, tlsPeers) => {
      offers ??= issueOffers()
      const { good } = offers
      const world = await start({ ...good, ...(hasCa && { ca: root.cert }) }, { tlsPeers })
      const cases = [
        [offers.forClients, 'serverAuth'],
        [offers.forServers, tlsPeers === 'certificate' && 'clientAuth'],
        [offers.otherName, 'is not made out to 127.0.0.1'],
        [offers.withoutChain, 'lacks the intermediate CA "CN=middle"'],
        [offers.byExpiredCa, 'the CA "CN=other" of'],
        [offers.byMailCa, 'serverAuth'],
        [offers.byConstrainedCa, hasCa && 'would refuse'],
        [offers.byUnknownCa, hasCa && 'is not signed by a trusted CA'],
        [offers.byOtherCa, false],
        [offers.addressOnly, false],
      ] as const
      for (const [files, cause] of cases) {
        const refused = { isChanged: false, failure: expect.stringContaining(String(cause)) }
        expect(await world.reload(files)).toEqual(cause ? refused : { isChanged: true })
        const { problems, tls } = world.node.reports.status()
        expect(problems!.map(({ kind }) => kind)).toEqual(cause ? ['certificate'] : [])
        expect(tls!.hasReloadFailed).toBe(cause ? true : undefined)
        if (cause) await world.client({ secret: SECRET, tls: { ca: root.cert } })
        expect(await world.reload(good)).toEqual({ isChanged: !cause })
      }
    },
  )

  test('tls reload: a name that clients ask for is dropped: taken a day after the last one', async () => {
    const world = await start(renewal())
    const socket = connect({
      port: world.port,
      host: world.host,
      ca: root.cert,
      servername: 'db.example',
    })
    socket.end('PING\r\n')
    await once(socket.resume(), 'close')
    const { failure } = await world.reload(renewal(['subjectAltName=IP:127.0.0.1']))
    expect(failure).toContain('is not made out to db.example')
    world.moveClock(DAY_MS + 1)
    expect(await world.node.reloadTls()).toEqual({ isChanged: true })
  })

  test('tls reload: the earlier certificate has expired: any valid one replaces it', async () => {
    const world = await start(chain(openssl.issue('node', middle, NODE, { days: -1 }), middle))
    expect(await world.reload(renewal(['subjectAltName=DNS:other.test']))).toEqual({
      isChanged: true,
    })
  })

  test('tls reload: the chain has an expired copy of a renewed CA: the renewed one is used', async () => {
    const world = await start({ ...renewal(), ca: root.cert + middle.cert })
    const expired = (name: string, keyOf: Issued, issuer?: Issued) =>
      openssl.issue(name, issuer, CA, { days: -1, keyOf })
    const leaf = openssl.issue('node', middle, NODE)
    for (const cas of [
      [middle, expired('root', root)],
      [middle, expired('root', root, openssl.issue('retired', undefined, CA))],
      [expired('middle', middle, root)],
    ]) {
      expect(await world.reload(chain(leaf, ...cas))).toEqual({ isChanged: true })
      expect(world.node.reports.status().problems).toEqual([])
      await world.client({ secret: SECRET, tls: { ca: root.cert } })
    }
  })

  test('tls reload: a self-signed certificate is its own CA file: both are renewed', async () => {
    const selfSigned = () => openssl.issue('node', undefined, NODE)
    const [first, second] = [selfSigned(), selfSigned()]
    const world = await start({ ...chain(first), ca: first.cert })
    expect(await world.reload({ ...chain(second), ca: second.cert })).toEqual({ isChanged: true })
    await world.client({ secret: SECRET, tls: { ca: second.cert } })
    const { failure } = await world.reload(chain(selfSigned()))
    expect(failure).toContain('clients would refuse')
  })

  test('tls reload: a flaw in the CA file: a start takes it, a reload unless a CA is lost', async () => {
    const own = renewal()
    const world = await start({ ...own, ca: chain(openssl.issue('node', root, NODE)).cert })
    const asPkcs7 = ({ name }: Issued) => openssl.run(`crl2pkcs7 -nocrl -certfile ${name}.crt`)
    const other = openssl.issue('other', undefined, CA)
    expect(await world.reload({ ca: root.cert + other.cert })).toEqual({ isChanged: true })
    const { failure } = await world.reload({ ca: root.cert + asPkcs7(other) })
    expect(failure).toMatch(/lacks the CA "CN=other", and .* PKCS #7/)
    const whole = root.cert + other.cert + asPkcs7(other)
    expect(await world.reload({ ca: whole })).toEqual({ isChanged: true })
    expect(await world.reload({ ca: root.cert + asPkcs7(other) })).toEqual({ isChanged: true })
  })

  test('tls reload: a bad certificate with a new CA file: the CAs are taken', async () => {
    const soon = openssl.issue('soon', undefined, CA, { days: 60 })
    const world = await start({ ...renewal(), ca: root.cert + soon.cert })
    const before = world.node.reports.status().tls!.caExpiresAtMs!
    const reload = await world.reload({ cert: 'nothing', ca: root.cert })
    expect(reload).toEqual({ isChanged: true, failure: expect.stringContaining('no certificate') })
    expect(world.node.reports.status().tls!.caExpiresAtMs).toBeGreaterThan(before + 30 * DAY_MS)
  })

  test('tls reload: a CA expires within days: status and metrics report it', async () => {
    const short = { days: 3 }
    const shortRoot = openssl.issue('root', undefined, CA, { ...short, keyOf: root })
    const users = openssl.issue('users', undefined, CA, short)
    const world = await start({ ...renewal(), ca: root.cert })
    const daysUntil = (ms: number) => Math.round((ms - Date.now()) / DAY_MS)
    for (const [files, message, days] of [
      [
        renewal(NODE, openssl.issue('short', root, CA, short)),
        /^the CA "CN=short" of its c/,
        [3, 100],
      ],
      [
        { ...renewal(), ca: shortRoot.cert },
        /^the CA "CN=root" of its certificate expires/,
        [3, 3],
      ],
      [{ ca: root.cert + users.cert }, /^the CA "CN=users" in --tls-ca expires at/, [100, 3]],
      [{ ca: shortRoot.cert + root.cert }, /^$/, [100, 100]],
    ] as const) {
      expect(await world.reload(files)).toEqual({ isChanged: true })
      const { problems, tls } = world.node.reports.status()
      expect(problems!.map((each) => each.message).join()).toMatch(message)
      // The last files renew one CA, and remove the other.
      for (const { advice } of problems!) {
        heed('Renew or replace that CA in the files of …, or remove it if it is unused.', advice)
      }
      expect([tls!.expiresAtMs, tls!.caExpiresAtMs!].map(daysUntil)).toEqual(days)
    }
    await world.reload({ ca: 'nothing' })
    const headers = { Authorization: `Bearer ${SECRET}` }
    const metrics = await (await fetch(`http://${world.address}/metrics`, { headers })).text()
    expect(metrics).toMatch(/^cassiopeia_tls_reload_failed 1$/m)
    expect(metrics).toMatch(/^cassiopeia_tls_ca_expiry_time_seconds \d{10}$/m)
  })
})
