import { deepOnly } from '../../../../../test/tiers'
import { TcpNetwork, type TlsMaterial } from '../../../src'
import { refusalOf } from '../../../src/ports/tls'
import { CA, CLIENT, chain, describeWithOpenssl, type Issued, NODE, Openssl } from './openssl'

const { tls } = new TcpNetwork()
const UNKNOWN = 'is not signed by a trusted CA'

/** Presents a certificate as a server's and as a client's to a side that has this bundle. */
function present(own: TlsMaterial, ca: string) {
  const context = tls.context({ ...own, ca })
  return tls.rehearse(context, context)
}

/** The verdicts of OpenSSL on both uses. Those of `pathIn` must be the same, except for dates. */
async function verdicts(own: TlsMaterial, ca: string): Promise<string[]> {
  const { server, client } = await present(own, ca)
  return [server, client!].map((certificate) => {
    if (certificate.isTrusted) expect(certificate.pathIn!(tls.context({ ca }))).toBeDefined()
    return certificate.problem ?? 'trusted'
  })
}

const both = (verdict: unknown) => [verdict, verdict]

describeWithOpenssl('trust store', () => {
  let openssl: Openssl
  let root: Issued
  let middle: Issued
  let leaf: Issued
  const withSettings = ({ name }: Issued, flags: string) =>
    String(openssl.run(`x509 -in ${name}.crt -trustout ${flags}`.trim()))

  beforeAll(() => {
    openssl = new Openssl()
    root = openssl.issue('root', undefined, CA)
    middle = openssl.issue('middle', root, CA)
    leaf = openssl.issue('leaf', middle, NODE)
  })
  afterAll(() => openssl.close())

  test('trust store: an intermediate CA alone: vouches for its certificates, not for its siblings', async () => {
    for (const own of [chain(leaf), chain(leaf, middle), chain(leaf, middle, root)]) {
      expect(await verdicts(own, middle.cert)).toEqual(both('trusted'))
    }
    const sibling = openssl.issue('middle', root, CA)
    const others = [
      chain(openssl.issue('leaf', sibling, NODE), sibling, middle, root),
      chain(openssl.issue('leaf', root, NODE), middle, root),
      chain(openssl.issue('below', leaf, NODE), leaf, middle),
    ]
    for (const own of others) expect(await verdicts(own, middle.cert)).not.toContain('trusted')
  })

  test('trust store: an intermediate CA alone: its dates, uses and constraints still count', async () => {
    for (const [extensions, days, expected] of [
      [[], -1, both(expect.stringMatching(/^has expired.*its CA "CN=ca" was valid until/))],
      [CLIENT, 1, [expect.stringContaining('server'), 'trusted']],
      [['nameConstraints=permitted;DNS:other'], 1, both(expect.stringContaining('not valid'))],
    ] as const) {
      const ca = openssl.issue('ca', root, [...CA, ...extensions], { days })
      expect(await verdicts(chain(openssl.issue('leaf', ca, NODE), ca), ca.cert)).toEqual(expected)
    }
  })

  test("trust store: an intermediate CA with its root: the root's dates count", async () => {
    const expired = openssl.issue('root', undefined, CA, { days: -1, keyOf: root })
    const expected = both(expect.stringContaining('its CA "CN=root" was valid until'))
    expect(await verdicts(chain(leaf), middle.cert + expired.cert)).toEqual(expected)
    const renewed = expired.cert + middle.cert + root.cert
    expect(await verdicts(chain(leaf), renewed)).toEqual(both('trusted'))
  })

  test('trust store: a self-signed certificate: vouches for itself', async () => {
    const own = openssl.issue('self', undefined, NODE)
    expect(await verdicts(own, own.cert)).toEqual(both('trusted'))
    expect(await verdicts(own, root.cert)).toEqual(both(UNKNOWN))
    for (const more of [
      ['basicConstraints=critical,CA:false', 'keyUsage=digitalSignature'],
      ['basicConstraints=critical,CA:true', 'keyUsage=digitalSignature'],
      ['extendedKeyUsage=serverAuth'],
    ]) {
      const pinned = openssl.issue('self', undefined, [...NODE, ...more])
      expect((await verdicts(pinned, pinned.cert))[0]).toBe('trusted')
      expect(tls.context({ ca: pinned.cert }).warnings).toEqual([])
    }
  })

  test('trust store: the host is only the common name: the refusal says what is missing', async () => {
    const { server } = await present(chain(openssl.issue('db.test', root, [])), root.cert)
    expect(refusalOf(server, 'db.test')!.message).toContain('subject alternative name')
  })

  test.each<[string, boolean[]]>([
    ...deepOnly<[string, boolean[]]>(
      ['', [true, true]],
      ['-addtrust anyExtendedKeyUsage', [true, true]],
      ['-addtrust serverAuth', [true, false]],
      ['-addtrust emailProtection', [false, false]],
    ),
    ['-setalias ours', [true, true]],
    ['-addtrust clientAuth -addtrust emailProtection', [false, true]],
    ['-addreject clientAuth', [true, false]],
    ['-addtrust serverAuth -addreject anyExtendedKeyUsage', [false, false]],
  ])('trust store: a TRUSTED CERTIFICATE with "%s": trusted as %j', async (flags, expected) => {
    const other = openssl.issue('other', undefined, CA).cert
    const before = await present(chain(leaf, middle), root.cert)
    for (const [ca, more] of [
      [root, other],
      [middle, other],
      [middle, root.cert],
      // A plain copy does not undo the settings.
      [root, other + root.cert],
    ] as const) {
      const bundle = more + withSettings(ca, flags)
      const found = await verdicts(chain(leaf, middle), bundle)
      expect(found.map((verdict) => verdict === 'trusted')).toEqual(expected)
      const later = tls.context({ ca: bundle })
      const paths = [before.server, before.client!].map((each) => each.pathIn!(later))
      expect(paths.map(Boolean)).toEqual(expected)
    }
  })

  test('trust store: a bundle that can verify nothing: trusts nothing, and says why', async () => {
    const warningsOf = (ca: string) => String(tls.context({ ca }).warnings)
    expect(warningsOf(leaf.cert)).toContain('"CN=leaf" needs its issuer, "CN=middle"')
    expect(await verdicts(chain(leaf, middle, root), leaf.cert)).toEqual(both(UNKNOWN))
    const forMail = withSettings(root, '-addtrust emailProtection')
    expect(warningsOf(forMail)).toContain('their trust settings')
  })

  test('trust store: later CAs: a path needs only certificates that the handshake has verified', async () => {
    const next = openssl.issue('next', undefined, CA)
    const crossSigned = openssl.issue('root', next, CA, { keyOf: root })
    const { client } = await present(chain(leaf, middle, crossSigned), root.cert)
    const subjects = (ca: string) =>
      client!.pathIn!(tls.context({ ca }))?.map((each) => each.subject)
    expect(subjects(next.cert + root.cert)).toEqual(['CN=leaf', 'CN=middle', 'CN=root'])
    expect(subjects(middle.cert)).toEqual(['CN=leaf', 'CN=middle'])
    expect(subjects(next.cert)).toBeUndefined()
    expect(subjects(openssl.issue('root', undefined, CA).cert)).toBeUndefined()
  })
})
