import { createHash, type KeyObject, randomBytes, sign, type X509Certificate } from 'node:crypto'
import { isIPv4, isIPv6 } from 'node:net'
import { domainToASCII } from 'node:url'
import { childrenOf, contentOf, element, objectId, sequence, Tag, time } from './der'
import { pemBlock } from './pem'

/** Writes X.509 certificates (RFC 5280). OpenSSL reads and verifies them. */

/** A CA that can sign. */
export interface Issuer {
  /** Its distinguished name, as DER. */
  readonly name: Buffer
  readonly keyId: Buffer | undefined
  readonly privateKey: KeyObject
}

export interface Subject {
  readonly role: 'authority' | 'node' | 'client'
  readonly commonName: string
  /** Host names, IP addresses and URIs. */
  readonly names: readonly string[]
  readonly publicKey: KeyObject
  readonly fromMs: number
  readonly toMs: number
}

const Id = Object.freeze({
  commonName: '2.5.4.3',
  subjectKeyId: '2.5.29.14',
  keyUsage: '2.5.29.15',
  alternativeNames: '2.5.29.17',
  basicConstraints: '2.5.29.19',
  authorityKeyId: '2.5.29.35',
  extendedKeyUsage: '2.5.29.37',
  serverAuth: '1.3.6.1.5.5.7.3.1',
  clientAuth: '1.3.6.1.5.5.7.3.2',
  ecdsaWithSha256: '1.2.840.10045.4.3.2',
  rsaWithSha256: '1.2.840.113549.1.1.11',
})

/** The last moment that a certificate can name. It means "no expiry". */
export const NEVER_MS = Date.UTC(9999, 11, 31, 23, 59, 59)

/**
 * @returns the certificate as PEM.
 * @throws RangeError for a name that cannot be written, or a CA whose key is neither EC nor RSA.
 */
export function writeCertificate(subject: Subject, issuer: Issuer): string {
  const algorithm = algorithmOf(issuer.privateKey)
  const serial = randomBytes(16)
  // The serial number must be positive, and must not begin with a zero byte.
  serial[0] = 0x40 | (serial[0]! & 0x3f)
  const signed = sequence(
    element(Tag.wrapper, element(Tag.integer, Buffer.of(2))),
    element(Tag.integer, serial),
    algorithm,
    issuer.name,
    sequence(time(Math.max(0, subject.fromMs)), time(Math.min(NEVER_MS, subject.toMs))),
    distinguishedName(subject.commonName),
    subject.publicKey.export({ type: 'spki', format: 'der' }),
    element(Tag.wrapper + 3, sequence(...extensionsOf(subject, issuer))),
  )
  const signature = element(Tag.bits, Buffer.of(0), sign('sha256', signed, issuer.privateKey))
  return pemBlock('CERTIFICATE', sequence(signed, algorithm, signature))
}

/** Returns the `Issuer` for a new CA, which signs the CA's own certificate and all others. */
export function newIssuer(commonName: string, publicKey: KeyObject, privateKey: KeyObject): Issuer {
  return { name: distinguishedName(commonName), keyId: keyIdOf(publicKey), privateKey }
}

/** The `Issuer` for an existing CA. Name and key id are copied: verifiers compare their bytes. */
export function issuerOf(certificate: X509Certificate, privateKey: KeyObject): Issuer {
  const fields = childrenOf(childrenOf(certificate.raw)[0]!)
  const wrapped = fields.find((field) => field[0] === Tag.wrapper + 3)
  const extensions = wrapped === undefined ? [] : childrenOf(contentOf(wrapped)).map(childrenOf)
  const value = extensions.find(([id]) => id!.equals(objectId(Id.subjectKeyId)))?.at(-1)
  const name = fields[fields[0]![0] === Tag.wrapper ? 5 : 4]!
  return { name, keyId: value && contentOf(contentOf(value)), privateKey }
}

export function keyIdOf(publicKey: KeyObject): Buffer {
  const bytes = publicKey.export({ type: 'spki', format: 'der' })
  return createHash('sha256').update(bytes).digest().subarray(0, 20)
}

function algorithmOf({ asymmetricKeyType: type }: KeyObject): Buffer {
  if (type === 'ec') return sequence(objectId(Id.ecdsaWithSha256))
  if (type === 'rsa') return sequence(objectId(Id.rsaWithSha256), element(Tag.nothing))
  throw new RangeError(
    `the CA's key is of the type ${type}, but only EC and RSA keys can sign here`,
  )
}

function distinguishedName(commonName: string): Buffer {
  const attribute = sequence(objectId(Id.commonName), element(Tag.text, Buffer.from(commonName)))
  return sequence(element(Tag.set, attribute))
}

function extensionsOf({ role, names, publicKey }: Subject, { keyId }: Issuer): Buffer[] {
  const derTrue = element(Tag.boolean, Buffer.of(0xff))
  const nonCritical = (id: string, value: Buffer) =>
    sequence(objectId(id), element(Tag.octets, value))
  const critical = (id: string, value: Buffer) =>
    sequence(objectId(id), derTrue, element(Tag.octets, value))
  const extensions = [nonCritical(Id.subjectKeyId, element(Tag.octets, keyIdOf(publicKey)))]
  if (keyId !== undefined) {
    extensions.push(nonCritical(Id.authorityKeyId, sequence(element(Tag.field, keyId))))
  }
  if (role === 'authority') {
    const noFurtherCas = element(Tag.integer, Buffer.of(0))
    const signsCertificatesAndLists = element(Tag.bits, Buffer.of(1, 0x06))
    return [
      ...extensions,
      critical(Id.basicConstraints, sequence(derTrue, noFurtherCas)),
      critical(Id.keyUsage, signsCertificatesAndLists),
    ]
  }
  const signsHandshakes = element(Tag.bits, Buffer.of(7, 0x80))
  const uses = role === 'node' ? [Id.serverAuth, Id.clientAuth] : [Id.clientAuth]
  extensions.push(
    critical(Id.basicConstraints, sequence()),
    critical(Id.keyUsage, signsHandshakes),
    nonCritical(Id.extendedKeyUsage, sequence(...uses.map(objectId))),
  )
  if (names.length > 0) {
    extensions.push(nonCritical(Id.alternativeNames, sequence(...names.map(alternativeName))))
  }
  return extensions
}

function alternativeName(name: string): Buffer {
  if (isIPv4(name)) return element(Tag.field + 7, Buffer.from(name.split('.').map(Number)))
  if (isIPv6(name)) return element(Tag.field + 7, ipv6Bytes(name))
  if (/^[a-z][a-z\d+.-]*:\/\/[!-~]+$/i.test(name)) return element(Tag.field + 6, Buffer.from(name))
  const ascii = /^[ -~]*$/.test(name) ? name : domainToASCII(name)
  if (!/^(\*\.)?[\w-]+(\.[\w-]+)*\.?$/.test(ascii)) {
    throw new RangeError(`${JSON.stringify(name)} is not a host name, an IP address or a URI`)
  }
  return element(Tag.field + 2, Buffer.from(ascii.replace(/\.$/, '')))
}

function ipv6Bytes(address: string): Buffer {
  // `URL` normalizes the address to hexadecimal groups. The zone is dropped: X.509 has none.
  const plain = new URL(`http://[${address.split('%')[0]}]`).hostname.slice(1, -1)
  const [head = [], tail = []] = plain.split('::').map((half) => half.match(/\w+/g) ?? [])
  const groups = [...head, ...Array<string>(8 - head.length - tail.length).fill(''), ...tail]
  return Buffer.from(groups.map((group) => group.padStart(4, '0')).join(''), 'hex')
}
