import type { X509Certificate } from 'node:crypto'
import type { CertificateUse } from '../../ports/tls'
import { realTime } from '../../real-time'
import { childrenOf, element, objectId, sequence, Tag } from './der'
import { nameOf, pemBlock, readCertificateBlocks } from './pem'

/**
 * Holds a bundle of trusted CAs, and finds the *path* of issuers from a certificate to one of them.
 * The CA at which a path ends is its *anchor*.
 *
 * OpenSSL ends a path only at a self-signed CA, or at a CA with *trust settings*: data attached to
 * the CA's certificate that says whether to trust it for servers or clients. Node's
 * `allowPartialTrustChain` would lift that rule, but servers ignore the option, and Node.js 20.3
 * lacks it. So we add trust settings to an intermediate CA whose issuer is not in the bundle.
 * OpenSSL then checks neither that CA's extended key usage nor its dates. To make up for that, the
 * settings name only the uses that the CA allows, and `channelOf` checks the dates.
 *
 * Only OpenSSL grants trust, in a handshake. `pathOf` ignores name constraints and path length
 * limits, so it serves only to withdraw trust later, or to explain a refusal.
 */

const USE_IDS: Readonly<Record<CertificateUse, string>> = {
  server: '1.3.6.1.5.5.7.3.1',
  client: '1.3.6.1.5.5.7.3.2',
}
const ANY_USE_ID = '2.5.29.37.0'
const USES: readonly CertificateUse[] = ['server', 'client']

/** Caches the fingerprint of each certificate's signer, so each signature is checked once. */
const SIGNERS = new WeakMap<X509Certificate, string>()

interface Authority {
  readonly certificate: X509Certificate
  /** Whether paths end at this CA. Otherwise they go on to its issuer in the same bundle. */
  readonly isAnchor: boolean
  /** Whether this CA may vouch for servers, for clients, or for both. */
  readonly uses: readonly CertificateUse[]
}

/** The uses, as object ids, that were set with `openssl x509 -addtrust` and `-addreject`. */
interface TrustSettings {
  readonly trusted: readonly Buffer[] | undefined
  readonly rejected: readonly Buffer[] | undefined
}

export class TrustStore {
  /** Whether a path may end at a CA whose dates OpenSSL does not check. */
  readonly hasIntermediateAnchor: boolean
  /** Which parts of the bundle are ignored, and why. */
  readonly warnings: readonly string[]
  private readonly authorities: readonly Authority[]

  /** @throws Error if the bundle cannot be read. */
  constructor(bundle: string | Uint8Array | undefined) {
    const { blocks, warnings } =
      bundle === undefined ? { blocks: [], warnings: [] } : readCertificateBlocks(bundle, 'ca')
    const usable = blocks.flatMap(({ certificate, settings }) => {
      const subject = `"${nameOf(certificate.subject)}"`
      const lists = readSettings(settings)
      if (!certificate.ca && !isSelfSigned(certificate)) {
        const issuer = `"${nameOf(certificate.issuer)}"`
        warnings.push(
          `ca contains a certificate that is no CA: ${subject} needs its issuer, ${issuer}`,
        )
      } else if (lists === undefined)
        warnings.push(`ca contains damaged trust settings for ${subject}`)
      else return { certificate, ...lists, settingsBytes: settings.length }
      return []
    })
    // A CA may be listed twice, and OpenSSL keeps the first copy. So copies with trust settings
    // come first, or their rejections would be lost.
    usable.sort((a, b) => b.settingsBytes - a.settingsBytes)
    const cas = usable.map(({ certificate }) => certificate)
    this.authorities = usable.map((each) => authorityOf(each.certificate, each, cas))
    this.hasIntermediateAnchor = this.authorities.some(
      (each) => each.isAnchor && !isSelfSigned(each.certificate),
    )
    if (cas.length > 0 && this.certificates.length === 0) {
      warnings.push('ca contains no CA for TLS: their trust settings or key usages forbid it')
    }
    this.warnings = warnings
  }

  /** The CAs that may vouch for servers or clients. */
  get certificates(): X509Certificate[] {
    return this.authorities.filter(({ uses }) => uses.length > 0).map((each) => each.certificate)
  }

  /** The CAs as PEM, with trust settings that make OpenSSL follow the same rules as `pathOf`. */
  forOpenSsl(): string[] {
    return this.authorities.map(({ certificate, isAnchor, uses }) => {
      const ids = (some: readonly CertificateUse[]) => some.map((use) => objectId(USE_IDS[use]))
      const rejected = USES.filter((use) => !uses.includes(use))
      const needsTrust = isAnchor && uses.length > 0 && !isSelfSigned(certificate)
      const settings = [
        ...(needsTrust ? [sequence(...ids(uses))] : []),
        ...(rejected.length > 0 ? [element(Tag.wrapper, ...ids(rejected))] : []),
      ]
      if (settings.length === 0) return String(certificate)
      return pemBlock(
        'TRUSTED CERTIFICATE',
        Buffer.concat([certificate.raw, sequence(...settings)]),
      )
    })
  }

  /**
   * Follows the issuers of a certificate as OpenSSL does: it looks for each issuer first in the
   * bundle, and then among the presented CAs. Dates are not checked.
   * @param presented The certificate, followed by CAs in any order.
   * @returns the certificate and its CAs up to an anchor; undefined if there is no such path.
   */
  pathOf(
    presented: readonly X509Certificate[],
    use: CertificateUse,
  ): X509Certificate[] | undefined {
    const cas = this.authorities.map(({ certificate }) => certificate)
    const sent = presented.filter(({ ca }) => ca)
    const path: X509Certificate[] = []
    for (let link = presented[0]; link !== undefined; ) {
      path.push(link)
      const { raw } = link
      const authority = this.authorities.find(({ certificate }) => certificate.raw.equals(raw))
      if (authority?.uses.includes(use) === false) return undefined
      if (authority?.isAnchor === true) return path
      link = issuerAmong(cas, path) ?? issuerAmong(sent, path)
    }
    return undefined
  }
}

/** Returns a certificate with its issuers in order, as far as the lists have them. */
export function chainOf(
  certificate: X509Certificate,
  ...lists: readonly (readonly X509Certificate[])[]
): X509Certificate[] {
  const chain = [certificate]
  while (!isSelfSigned(chain.at(-1)!)) {
    const issuer = lists.map((list) => issuerAmong(list, chain)).find(Boolean)
    if (issuer === undefined) break
    chain.push(issuer)
  }
  return chain
}

/** The uses that a certificate's extended key usage allows. Node.js calls that `keyUsage`. */
export function usesOf({ keyUsage }: X509Certificate): CertificateUse[] {
  return USES.filter((use) => keyUsage?.includes(USE_IDS[use]) ?? true)
}

/** Of the CAs that signed the last certificate in `path`, returns the one that expires last. */
function issuerAmong(
  cas: readonly X509Certificate[],
  path: readonly X509Certificate[],
): X509Certificate | undefined {
  const last = path.at(-1)!
  const endMs = ({ validFrom, validTo }: X509Certificate) =>
    Date.parse(validFrom) > realTime.wallMs() ? 0 : Date.parse(validTo)
  return cas
    .filter((ca) => !path.includes(ca) && last.checkIssued(ca))
    .sort((a, b) => endMs(b) - endMs(a))
    .find((ca) => hasSigned(ca, last))
}

function hasSigned(ca: X509Certificate, certificate: X509Certificate): boolean {
  if (SIGNERS.get(certificate) === ca.fingerprint256) return true
  try {
    if (!certificate.verify(ca.publicKey)) return false
    SIGNERS.set(certificate, ca.fingerprint256)
    return true
  } catch {
    // The other side may present a key that OpenSSL cannot read.
    return false
  }
}

/** Equal names are not enough: a CA with a new key may be signed by its own old key. */
function isSelfSigned(certificate: X509Certificate): boolean {
  const { subject, issuer, ca } = certificate
  return subject === issuer && (!ca || certificate.checkIssued(certificate))
}

function authorityOf(
  certificate: X509Certificate,
  { trusted, rejected }: TrustSettings,
  cas: readonly X509Certificate[],
): Authority {
  const isIn = (ids: readonly Buffer[] | undefined, use: CertificateUse) =>
    ids?.some((id) => id.equals(objectId(USE_IDS[use])) || id.equals(objectId(ANY_USE_ID)))
  const uses = usesOf(certificate).filter(
    (use) => isIn(rejected, use) !== true && isIn(trusted, use) !== false,
  )
  const isAnchor =
    trusted !== undefined ||
    isSelfSigned(certificate) ||
    issuerAmong(cas, [certificate]) === undefined
  return { certificate, isAnchor, uses }
}

/** Parses OpenSSL's trust settings. Returns undefined if they are damaged. */
function readSettings(settings: Buffer): TrustSettings | undefined {
  try {
    const fields = settings.length === 0 ? [] : childrenOf(settings)
    const list = (tag: number) => fields.filter((field) => field[0] === tag).map(childrenOf)[0]
    return { trusted: list(Tag.sequence), rejected: list(Tag.wrapper) }
  } catch {
    return undefined
  }
}
