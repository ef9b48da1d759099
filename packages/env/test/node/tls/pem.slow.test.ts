import { chooseSeed } from '../../../../../test/seed'
import { KeyedRandom, TcpNetwork } from '../../../src'
import { CA, chain, describeWithOpenssl, type Issued, NODE, Openssl } from './openssl'

const { tls } = new TcpNetwork()

describeWithOpenssl('pem', () => {
  let openssl: Openssl
  let root: Issued
  let middle: Issued
  let leaf: Issued
  const read = (cert: string | Buffer, key: string | Buffer) =>
    tls.readFiles({ cert: openssl.write('c', cert), key: openssl.write('k', key) })

  beforeAll(() => {
    openssl = new Openssl()
    root = openssl.issue('root', undefined, CA)
    middle = openssl.issue('middle', root, CA)
    leaf = openssl.issue('leaf', middle, NODE)
  })
  afterAll(() => openssl.close())

  test('pem: any order, and missing or escaped line ends: clients get the right chain', async () => {
    const [own, ca, top] = [leaf, middle, root].map(({ cert }) =>
      cert.slice(cert.indexOf('-----B')),
    )
    const all = `${own}${ca}${leaf.key}`
    for (const text of [
      `${top}${ca}${own}${leaf.key}`,
      `${leaf.key}${own}${top}${ca}`,
      all.replaceAll('-\n-', '--'),
      all.replaceAll('\n', ' '),
      all.replaceAll('\n', ''),
      JSON.stringify(all),
      `${openssl.run(`x509 -in ${leaf.name}.crt -addtrust serverAuth`)}${ca}${leaf.key}`,
      `${openssl.run('ecparam -name prime256v1')}${openssl.run(`ec -in ${leaf.name}.key`)}${own}${ca}`,
    ]) {
      const context = tls.context(await read(text, text))
      const { server } = await tls.rehearse(context, tls.context({ ca: root.cert }))
      expect([text, server.commonName, server.problem]).toEqual([text, 'leaf', undefined])
    }
  })

  test('pem: other formats and wrong files: the error names the file and the cause', async () => {
    const [crt, key] = [`${leaf.name}.crt`, `${leaf.name}.key`]
    const made = (line: string) => openssl.run(line)
    const pkcs12 = made(`pkcs12 -export -in ${crt} -inkey ${key} -passout pass:x`)
    const der = made(`x509 -in ${crt} -outform der`)
    const wrongCertificates = [
      [der, 'a certificate as DER; convert it with: openssl x509 -inform der'],
      [pkcs12, 'PKCS #12'],
      [made(`crl2pkcs7 -nocrl -certfile ${crt} -outform der`), 'PKCS #7'],
      [made(`crl2pkcs7 -nocrl -certfile ${crt}`), 'PKCS #7'],
      [made(`req -new -key ${key} -subj /CN=leaf`), 'a CA has yet to sign'],
      [Buffer.from('feedfeed00000002', 'hex'), 'keystore of Java'],
      [Buffer.from(leaf.cert).toString('base64'), 'base64 -d'],
      [der.toString('base64'), 'lacks the lines'],
      [leaf.cert.replaceAll('-----', '—–'), 'five plain dashes'],
      [middle.cert.slice(-200), 'cut off'],
      [leaf.cert + middle.cert.slice(0, -200), 'cut off'],
      [leaf.cert + middle.cert.replace(/\nMII/, '\nAAA'), 'damaged certificate, number 2 of 2'],
      [leaf.key, 'swapped'],
      [middle.cert + root.cert, 'has only CAs, such as "CN=middle"'],
      [
        openssl.issue('leaf', middle, NODE).cert,
        `was made for another key than ${openssl.path('k')}`,
      ],
    ] as const
    for (const [cert, cause] of wrongCertificates) {
      const reading = read(cert, leaf.key)
      await expect(reading).rejects.toThrow(cause)
      await expect(reading).rejects.toThrow(openssl.path('c'))
    }
    for (const [wrongKey, cause] of [
      [made(`pkey -in ${key} -outform der`), 'a key as DER'],
      [made(`pkcs8 -topk8 -in ${key} -outform der -passout pass:x`), 'a key as DER'],
      [made(`pkcs8 -topk8 -in ${key} -passout pass:x`), 'has a passphrase'],
      [made(`ec -in ${key} -aes128 -passout pass:x`), 'has a passphrase'],
      [made(`pkey -in ${key} -pubout`), 'public half'],
      [leaf.key.replaceAll('PRIVATE', 'OPENSSH PRIVATE'), 'a key for SSH'],
      [leaf.key.slice(0, 100), 'cut off'],
      [pkcs12, 'PKCS #12'],
    ] as const) {
      const reading = read(leaf.cert, wrongKey)
      await expect(reading).rejects.toThrow(cause)
      await expect(reading).rejects.toThrow(openssl.path('k'))
    }
    expect(() => tls.context({ ca: der.toString('latin1') })).toThrow('a certificate as DER')
    await expect(tls.readFiles({ key: leaf.key })).rejects.toThrow(/^PEM was given instead[ a-z]*$/)
  })

  test('pem: an odd block among good certificates: they work, and a warning names it', async () => {
    const trusted = String(openssl.run(`x509 -in ${middle.name}.crt -addtrust serverAuth`))
    for (const [odd, cause] of [
      [openssl.run(`crl2pkcs7 -nocrl -certfile ${middle.name}.crt`), 'PKCS #7'],
      [middle.cert.slice(-200), 'cut off'],
      [middle.cert.replaceAll('-----', '—–'), 'dashes'],
      [trusted.slice(0, 200), 'cut off'],
      [trusted.replace(/\nMII/, '\nAAA'), 'damaged certificate'],
    ] as const) {
      const own = await read(`${chain(leaf, middle).cert}${odd}`, leaf.key)
      const context = tls.context({ ...own, ca: `${odd}\n${root.cert}` })
      const { server, client } = await tls.rehearse(context, context)
      expect([server.isTrusted, client!.isTrusted]).toEqual([true, true])
      const warnings = ['cert', 'ca'].map((what) => expect.stringMatching(`^${what} .*${cause}`))
      expect(context.warnings).toEqual(warnings)
    }
  })

  const seed = chooseSeed()
  test(`pem: bytes damaged at random (CASSIO_TEST_SEED=${seed}): read, or refused in our words`, () => {
    const random = new KeyedRandom(seed, 'pem')
    const trusted = openssl.run(
      `x509 -in ${middle.name}.crt -addtrust serverAuth -addreject clientAuth`,
    )
    const der = Buffer.from(String(trusted).replace(/-----.*-----/g, ''), 'base64')
    for (let round = 0; round < 500; round += 1) {
      const bytes = Buffer.from(der)
      // The beginning decides which format is recognised, and the end has the trust settings.
      const at = [random.below(8), random.below(der.length), der.length - 1 - random.below(26)]
      bytes[at[round % 3]!] = random.below(256)
      const pem = String(trusted).replace(/\n[^-]*/, `\n${bytes.toString('base64')}\n`)
      const ca = random.chance(0.8) ? pem : bytes.subarray(0, random.below(der.length))
      let outcome = 'ca contains a certificate'
      try {
        tls.context({ ...chain(leaf), ca })
      } catch (error) {
        outcome = (error as Error).message
      }
      expect(outcome).toMatch(/^ca contains /)
    }
  })
})
