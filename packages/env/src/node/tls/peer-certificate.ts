import type { X509Certificate } from 'node:crypto'
import { isIP } from 'node:net'
import type { TLSSocket } from 'node:tls'
import { datesProblem } from '../../certificate-dates'
import type { Channel } from '../../ports/network'
import {
  CERTIFICATE_PROBLEMS,
  type CertificateInfo,
  type CertificateUse,
  type PeerCertificate,
  type TlsContext,
} from '../../ports/tls'
import { realTime } from '../../real-time'
import { nameOf } from './pem'
import { type TrustStore, usesOf } from './trust-store'

/** Describes the certificate that the other side of a handshake has presented. */

/**
 * At most this many certificates of a chain are read, which bounds the signature checks that an
 * unknown caller can cause. Usual chains have up to four.
 */
export const CHAIN_LENGTH_MAX = 10

type Verifier = TlsContext & { readonly store: TrustStore }

/** @param use The role of the peer's certificate: 'server' if this side has dialled. */
export function channelOf(secure: TLSSocket, use: CertificateUse, context: Verifier): Channel {
  const binding = secure.exportKeyingMaterial(32, 'EXPORTER-Channel-Binding', Buffer.alloc(0))
  const { servername } = secure as { servername?: string | false | null }
  const terms = { binding, serverName: servername || undefined }
  // `authorized` alone does not show that there was a certificate.
  const leaf = secure.getPeerX509Certificate()
  if (leaf === undefined) return { ...terms, certificate: undefined }
  const presented = [leaf]
  while (presented.length < CHAIN_LENGTH_MAX) {
    const next = presented.at(-1)!.issuerCertificate
    if (next === undefined) break
    presented.push(next)
  }
  const isVerified = secure.authorized && (use === 'server' || !secure.isSessionReused())
  const failure = isVerified ? undefined : String(secure.authorizationError)
  const certificate = new PresentedCertificate(presented, use, context.store, failure)
  return { ...terms, certificate }
}

class PresentedCertificate implements PeerCertificate {
  readonly isTrusted: boolean
  readonly fingerprint: string
  readonly commonName: string
  readonly problem: string | undefined
  /** The chain to a CA of `store`. It is computed lazily, as that repeats OpenSSL's work. */
  private found: { readonly path: readonly X509Certificate[] | undefined } | undefined

  /** @param failure OpenSSL's error code; undefined if OpenSSL verified the certificate. */
  constructor(
    private readonly presented: readonly X509Certificate[],
    private readonly use: CertificateUse,
    private readonly store: TrustStore,
    failure: string | undefined,
  ) {
    this.fingerprint = presented[0]!.fingerprint256.replaceAll(':', '').toLowerCase()
    this.commonName = commonNameOf(presented[0]!)
    if (failure !== undefined) this.problem = this.explain(failure)
    else if (store.hasIntermediateAnchor) this.problem = this.pathProblem
    this.isTrusted = this.problem === undefined
  }

  hasName(name: string): boolean {
    return hasName(this.presented[0]!, name)
  }

  pathIn(context: TlsContext): CertificateInfo[] | undefined {
    const { store } = context as Verifier
    const { path } = this
    if (path === undefined || store === this.store) return path?.map(infoOf)
    // Leave out presented certificates that were not on the path: they were never verified.
    const verified = this.presented.filter(({ raw }) => path.some((link) => link.raw.equals(raw)))
    return store.pathOf(verified, this.use)?.map(infoOf)
  }

  private get path(): readonly X509Certificate[] | undefined {
    this.found ??= { path: this.store.pathOf(this.presented, this.use) }
    return this.found.path
  }

  private get pathProblem(): string | undefined {
    const { path } = this
    return path ? datesProblem(path.map(infoOf), realTime.wallMs()) : CERTIFICATE_PROBLEMS.unknownCa
  }

  /** Explains OpenSSL's error code, which does not say which certificate of the chain failed. */
  private explain(code: string): string {
    if (code === 'CERT_HAS_EXPIRED' || code === 'CERT_NOT_YET_VALID') {
      const { expired, early } = CERTIFICATE_PROBLEMS
      const dates = datesProblem((this.path ?? this.presented).map(infoOf), realTime.wallMs())
      return dates ?? (code === 'CERT_HAS_EXPIRED' ? expired : early)
    }
    if (/SELF_SIGNED|UNABLE_TO|SIGNATURE/.test(code)) return CERTIFICATE_PROBLEMS.unknownCa
    if (code === 'INVALID_PURPOSE') return `does not allow the use by a ${this.use}`
    if (code === 'CERT_REJECTED') return `is from a CA that is not trusted for ${this.use}s`
    return `is not valid: ${code}`
  }
}

export function infoOf(certificate: X509Certificate): CertificateInfo {
  const alternatives = certificate.subjectAltName?.split(', ') ?? []
  return {
    subject: nameOf(certificate.subject),
    issuer: nameOf(certificate.issuer),
    validFromMs: Date.parse(certificate.validFrom),
    validToMs: Date.parse(certificate.validTo),
    uses: usesOf(certificate),
    names: alternatives.flatMap((each) => /^(?:DNS|IP Address|URI):(.*)$/.exec(each)?.[1] ?? []),
    hasName: (name) => hasName(certificate, name),
  }
}

/** Empty unless there is exactly one common name. `certificate.subject` would have escapes. */
function commonNameOf(certificate: X509Certificate): string {
  const name: unknown = certificate.toLegacyObject().subject?.CN
  return typeof name === 'string' ? name : ''
}

/** Checks the alternative names only: in a client's certificate, the common name names a user. */
function hasName(certificate: X509Certificate, name: string): boolean {
  if (name.includes('\0')) return false
  // Node.js writes a comma within a name as an escape, so no name can pose as two.
  if (name.includes('://'))
    return certificate.subjectAltName?.split(', ').includes(`URI:${name}`) === true
  if (isIP(name) !== 0) return certificate.checkIP(name.split('%')[0]!) !== undefined
  const options = { subject: 'never', partialWildcards: false } as const
  return /^[^.]/.test(name) && certificate.checkHost(name.replace(/\.$/, ''), options) !== undefined
}
