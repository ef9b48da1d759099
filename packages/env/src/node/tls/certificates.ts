import { generateKeyPairSync, type KeyObject } from 'node:crypto'
import type { CertifiedKey } from '../../ports/tls'
import { readCertifiedKey } from './pem'
import { type Issuer, issuerOf, keyIdOf, newIssuer, type Subject, writeCertificate } from './x509'

/** Makes a CA, and certificates that it signs. Every certificate gets a new P-256 key. */

export interface CertificateTerms {
  readonly days: number
  /** The start of the `days` of validity, in milliseconds since 1970. Default: now. */
  readonly nowMs?: number | undefined
}

const DAY_MS = 24 * 3_600_000
/** Certificates are backdated by this much, so that clocks that are a day behind accept them. */
const BACKDATED_MS = DAY_MS + 3_600_000

export function createAuthority(terms: CertificateTerms): CertifiedKey {
  const { publicKey, privateKey } = newKeys()
  const commonName = authorityName(publicKey)
  const subject = {
    role: 'authority',
    commonName,
    names: [],
    publicKey,
    ...datesOf(terms),
  } as const
  const cert = writeCertificate(subject, newIssuer(commonName, publicKey, privateKey))
  return { cert, key: pemOf(privateKey) }
}

/**
 * Makes a certificate with which a node serves clients and dials other nodes.
 * @param names Host names, IP addresses and URIs; at least one.
 * @throws Error that says what is wrong with the CA or with a name.
 */
export function createNodeCertificate(
  authority: CertifiedKey,
  names: readonly string[],
  terms: CertificateTerms,
): CertifiedKey {
  if (names.length === 0) throw new RangeError("a node's certificate needs a name or an address")
  return certify(openAuthority(authority), { ...nodeSubject(names), ...datesOf(terms) })
}

/**
 * Makes a client certificate whose common name is `user`. A node cannot use it.
 * @throws Error that says what is wrong with the CA or with the name.
 */
export function createClientCertificate(
  authority: CertifiedKey,
  user: string,
  terms: CertificateTerms,
): CertifiedKey {
  if (user.length === 0 || user.length > 64) {
    throw new RangeError(`the name in a certificate has 1 to 64 characters, not ${user.length}`)
  }
  const subject = { role: 'client', commonName: user, names: [], ...datesOf(terms) } as const
  return certify(openAuthority(authority), subject)
}

export function certify(issuer: Issuer, subject: Omit<Subject, 'publicKey'>): CertifiedKey {
  const { publicKey, privateKey } = newKeys()
  return { cert: writeCertificate({ ...subject, publicKey }, issuer), key: pemOf(privateKey) }
}

/** The common name has a space, so that it is never the name of a user or of a host. */
export function nodeSubject(
  names: readonly string[],
): Pick<Subject, 'role' | 'commonName' | 'names'> {
  return { role: 'node', commonName: 'Cassiopeia node', names }
}

/** Each CA gets a unique name, because some clients try only the first CA with a given name. */
export function authorityName(publicKey: KeyObject): string {
  return `Cassiopeia CA ${keyIdOf(publicKey).toString('hex', 0, 6)}`
}

function openAuthority(authority: CertifiedKey): Issuer {
  const { certificate, privateKey } = readCertifiedKey(authority.cert, authority.key)
  if (!certificate.ca) throw new Error('the certificate is not that of a CA')
  return issuerOf(certificate, privateKey)
}

function datesOf({ days, nowMs = Date.now() }: CertificateTerms): Pick<Subject, 'fromMs' | 'toMs'> {
  if (!(days > 0)) throw new RangeError(`a certificate cannot be valid for ${days} days`)
  return { fromMs: nowMs - BACKDATED_MS, toMs: nowMs + days * DAY_MS }
}

function newKeys(): { publicKey: KeyObject; privateKey: KeyObject } {
  return generateKeyPairSync('ec', { namedCurve: 'P-256' })
}

function pemOf(privateKey: KeyObject): string {
  return privateKey.export({ type: 'pkcs8', format: 'pem' }) as string
}
