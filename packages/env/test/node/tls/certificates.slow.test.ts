import { spawnSync } from 'node:child_process'
import { X509Certificate } from 'node:crypto'
import { chmodSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { chooseSeed } from '../../../../../test/seed'
import {
  createAuthority,
  createClientCertificate,
  createNodeCertificate,
  KeyedRandom,
  secretAuthorities,
  TcpNetwork,
} from '../../../src'

const { tls } = new TcpNetwork()
const terms = { days: 30 }
const authority = createAuthority(terms)
const own = createNodeCertificate(authority, ['db.example'], terms)
const directory = mkdtempSync(join(tmpdir(), 'cassiopeia-certificates-'))
afterAll(() => rmSync(directory, { recursive: true }))

function file(name: string, contents: string | Buffer): string {
  const path = join(directory, name)
  writeFileSync(path, contents, { mode: 0o600 })
  return path
}

function openssl(...args: string[]): string {
  const { stdout, stderr } = spawnSync('openssl', args, { cwd: directory, encoding: 'utf8' })
  return `${stdout}${stderr}`.trim()
}

function verify(ca: string, cert: string, ...more: string[]): string {
  file('checked.crt', cert)
  return openssl('verify', '-x509_strict', '-CAfile', file('ca.crt', ca), ...more, 'checked.crt')
}

const OK = 'checked.crt: OK'
const testWithOpenssl = spawnSync('openssl', ['version']).status === 0 ? test : test.skip

describe('certificates: openssl verify -x509_strict', () => {
  testWithOpenssl('certificates: of a node: valid for each kind of name', () => {
    const names = [
      'db.example',
      '*.db.example',
      'bücher.example',
      '10.0.0.1',
      '::1',
      'fe80::1:2%eth0',
      '::ffff:1.2.3.4',
      'cassio://c/n',
    ]
    const { cert } = createNodeCertificate(authority, names, terms)
    for (const check of [
      ['-purpose', 'sslserver', '-verify_hostname', 'a.db.example'],
      ['-purpose', 'sslclient', '-verify_hostname', 'xn--bcher-kva.example'],
      ...['10.0.0.1', '::1', 'fe80::1:2', '::ffff:102:304'].map((ip) => ['-verify_ip', ip]),
    ]) {
      expect([check, verify(authority.cert, cert, ...check)]).toEqual([check, OK])
    }
    expect(verify(authority.cert, cert, '-verify_ip', '10.0.0.2')).toContain('mismatch')
  })

  testWithOpenssl("certificates: of a client: valid as a client's only", () => {
    const { cert } = createClientCertificate(authority, 'ryan', { days: 20_000 })
    expect(verify(authority.cert, cert, '-purpose', 'sslclient')).toBe(OK)
    expect(verify(authority.cert, cert, '-purpose', 'sslserver')).toContain('purpose')
  })

  testWithOpenssl(
    'certificates: from a secret: valid by every copy of its CA, and no other',
    async () => {
      const { cert } = await tls.issue(
        'new',
        ['localhost'],
        Date.now() - 60_000,
        Date.now() + 60_000,
      )
      expect(verify(await secretAuthorities(['new']), cert)).toBe(OK)
      expect(verify(await secretAuthorities(['old', 'new']), cert)).toBe(OK)
      expect(verify(await secretAuthorities(['old']), cert)).toContain('unable to get local issuer')
    },
  )

  testWithOpenssl('certificates: a CA with an RSA key that openssl has made: it can sign', () => {
    const files = ['-keyout', 'rsa.key', '-out', 'rsa.crt', '-subj', '/O=Example/CN=Their CA']
    const usage = ['-addext', 'keyUsage=critical,keyCertSign']
    openssl('req', '-x509', '-newkey', 'rsa:2048', '-nodes', ...files, ...usage)
    const [cert, key] = ['rsa.crt', 'rsa.key'].map((name) =>
      readFileSync(join(directory, name), 'utf8'),
    )
    const made = createNodeCertificate({ cert: cert!, key: key! }, ['db.example'], terms)
    expect(verify(cert!, made.cert)).toBe(OK)
  })
})

describe('certificates: making them', () => {
  test('certificates: the CA of a secret: the same name and key in every version', async () => {
    const { subject, validTo } = new X509Certificate(await secretAuthorities(['sesame']))
    expect([subject, validTo]).toEqual([
      'CN=Cassiopeia CA 81d404db0ed9',
      'Dec 31 23:59:59 9999 GMT',
    ])
  })

  test('certificates: a new one: valid for a clock that is a day behind', () => {
    const nowMs = Date.UTC(2049, 11, 31)
    const made = createNodeCertificate(authority, ['a'], { days: 2, nowMs })
    expect(tls.context(made).certificate).toEqual({
      validFromMs: nowMs - 25 * 3_600_000,
      validToMs: Date.UTC(2050, 0, 2),
    })
  })

  test('certificates: wrong input: the error names it', () => {
    for (const name of ['db.example:9000', 'a b', '', 'a,b']) {
      expect(() => createNodeCertificate(authority, [name], terms)).toThrow('not a host name')
    }
    expect(() => createNodeCertificate(own, ['a'], terms)).toThrow('not that of a CA')
    const mixed = { cert: authority.cert, key: own.key }
    expect(() => createClientCertificate(mixed, 'a', terms)).toThrow('does not belong')
    expect(() => createClientCertificate(authority, '', terms)).toThrow('1 to 64')
    expect(() => createAuthority({ days: Number.NaN })).toThrow('NaN days')
  })
})

describe('certificates: files', () => {
  const windows = (text: string) => `\ufeff${text.replaceAll('\n', '\r\n')}`

  test.each([
    ['a BOM and CRLF', (text: string) => Buffer.from(windows(text))],
    ['UTF-16', (text: string) => Buffer.from(windows(text), 'utf16le')],
    ['big-endian UTF-16', (text: string) => Buffer.from(windows(text), 'utf16le').swap16()],
    ['indentation and a comment', (text: string) => `für uns\n${text.replace(/^/gm, '\t  ')}`],
  ])('certificates: files with %s: read as the plain ones', async (_, save) => {
    const files = {
      cert: file('own.crt', save(own.cert)),
      key: file('own.key', save(own.key)),
      ca: file('ca.crt', save(authority.cert)),
    }
    expect(tls.context(await tls.readFiles(files)).certificate).toEqual(
      tls.context(own).certificate,
    )
  })

  test('certificates: unusable files: the error names the file and the cause', async () => {
    const open = file('open.key', own.key)
    chmodSync(open, 0o644)
    const locked = own.key.replaceAll('PRIVATE', 'ENCRYPTED PRIVATE')
    for (const [files, message] of [
      [{ key: open }, `chmod o-r ${open}`],
      [{ key: file('locked.key', locked) }, 'locked.key has a passphrase'],
      [{ key: file('swapped.key', own.cert) }, 'no private key: it has "BEGIN CERTIFICATE"'],
      [{ cert: file('empty.crt', '') }, 'empty.crt contains no certificate: it is empty'],
      [{ cert: file('der.crt', new X509Certificate(own.cert).raw) }, 'it is not PEM'],
      [{ ca: file('cut.crt', own.cert + authority.cert.slice(0, 200)) }, 'cut off'],
      [{ ca: join(directory, 'absent') }, 'absent: it does not exist'],
      [{ ca: directory }, 'it is not a file'],
    ] as const) {
      await expect(tls.readFiles(files)).rejects.toThrow(message)
    }
    expect(() => tls.context({ ca: './ca.crt' })).toThrow('it is a path')
  })

  const seed = chooseSeed()
  test(`certificates: damaged at random (CASSIO_TEST_SEED=${seed}): read, or refused in our words`, () => {
    const random = new KeyedRandom(seed, 'pem')
    for (let round = 0; round < 200; round += 1) {
      const bytes = Buffer.from(authority.cert)
      bytes[random.below(bytes.length)] = random.below(256)
      const ca = random.chance(0.3) ? bytes.subarray(0, random.below(bytes.length)) : bytes
      let outcome = 'ca contains a certificate'
      try {
        tls.context({ ca })
      } catch (error) {
        outcome = (error as Error).message
      }
      expect(outcome).toMatch(/^ca contains /)
    }
  })
})
