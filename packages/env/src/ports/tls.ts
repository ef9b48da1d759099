/**
 * Certificates and keys for the encrypted connections of a `Network`. See docs/operating/tls.md.
 */
export interface Tls {
  /**
   * Makes a key and a certificate, signed by the CA that is derived from `secret`.
   * @param names Host names and IP addresses.
   */
  issue(
    secret: string,
    names: readonly string[],
    fromMs: number,
    toMs: number,
  ): Promise<CertifiedKey>
  /** The certificate of each secret's CA, as one text for `TlsMaterial.ca`. */
  authorities(secrets: readonly string[]): Promise<string>
  /**
   * Reads certificates and a key.
   * @throws Error whose message names the file and what is wrong with it.
   */
  readFiles(files: TlsFiles): Promise<TlsMaterial>
  /**
   * Prepares certificates and a key for connections.
   * @throws Error if a part cannot be read, or if key and certificate do not belong together.
   */
  context(material: TlsMaterial): TlsContext
  /**
   * Tries a handshake between two contexts in memory, without a network.
   * @throws Error if it fails for any reason other than an untrusted certificate.
   */
  rehearse(server: TlsContext, client: TlsContext): Promise<Rehearsal>
}

/** The result of `rehearse`: each side's certificate, as the other side has judged it. */
export interface Rehearsal {
  /** The certificate of the accepting side. */
  readonly server: PeerCertificate
  /** The certificate of the dialling side, if it has one and was asked for it. */
  readonly client: PeerCertificate | undefined
}

/** Every TLS connection begins with this byte, and none of our other protocols does. */
export const TLS_FIRST_BYTE = 0x16

/** A certificate and its private key, both as PEM. */
export interface CertifiedKey {
  /** The certificate. */
  readonly cert: string
  /** Its private key. */
  readonly key: string
}

/** Paths of files with PEM. */
export interface TlsFiles {
  /** This side's certificate. */
  readonly cert?: string | undefined
  /** Its private key. */
  readonly key?: string | undefined
  /** The CAs to trust. */
  readonly ca?: string | undefined
}

/** PEM, as a text or as the bytes of a file. */
export interface TlsMaterial {
  /** This side's certificate and those of intermediate CAs, in any order. */
  readonly cert?: string | Uint8Array | undefined
  /** The private key of `cert`. */
  readonly key?: string | Uint8Array | undefined
  /** The CAs to trust. The accepting side asks for a client certificate only if this is set. */
  readonly ca?: string | Uint8Array | undefined
  /** Without `ca`: whether the dialling side trusts the CAs that Node knows, instead of none. */
  readonly trustsPublicCas?: boolean | undefined
  /**
   * The protocols that the accepting side offers by ALPN, the preferred one first. A client that
   * names none of them is accepted with no protocol negotiated.
   */
  readonly protocols?: readonly string[] | undefined
}

/** `TlsMaterial`, prepared for any number of connections of the network that made it. */
export interface TlsContext {
  /** When this side's certificate is valid; undefined without a certificate. */
  readonly certificate: OwnCertificate | undefined
  /** This side's certificate, then those of its issuers that `cert` or `ca` contain. */
  readonly chain: readonly CertificateInfo[]
  /** The same chain as PEM, without the key. */
  readonly chainText: string
  /** The CAs in `ca`. */
  readonly authorities: readonly CertificateInfo[]
  /** Which parts of `cert` and `ca` are ignored, and why. Show them to the user. */
  readonly warnings?: readonly string[]
  /**
   * Whether this context's CAs vouch for another context's `chainText`, as a server and as a
   * client. The answer predicts a handshake, but authenticates nothing.
   * @throws Error if the text cannot be read.
   */
  knowsCaOf(chainText: string): boolean
}

/** The side of a connection on which a certificate is used. */
export type CertificateUse = 'server' | 'client'

/** One certificate of a chain or of a bundle of CAs. */
export interface CertificateInfo extends OwnCertificate {
  /** Its distinguished name. */
  readonly subject: string
  /** The distinguished name of the CA that has signed it. */
  readonly issuer: string
  /** The uses that its extended key usage allows. */
  readonly uses: readonly CertificateUse[]
  /** Its host names, IP addresses and URIs. */
  readonly names: readonly string[]
  /** Whether `name` matches one of `names`. */
  hasName(name: string): boolean
}

/** When a certificate is valid, in milliseconds since 1970. */
export interface OwnCertificate {
  /** The beginning of its validity. */
  readonly validFromMs: number
  /** The end of its validity. */
  readonly validToMs: number
}

/** How to encrypt a connection that this side opens. */
export interface DialTls {
  /** This side's certificate, and the CAs that it trusts. */
  readonly context: TlsContext
  /**
   * The other side's certificate must be trusted, and be made out to this host name or IP address.
   * Without a name any certificate is accepted, and the caller must authenticate the channel.
   */
  readonly name?: string | undefined
}

/** The error of a dialled connection whose other side has answered in plain text. */
export function noTlsError(): Error {
  return Object.assign(new Error('it does not speak TLS'), { code: 'ENOTLS' })
}

export function isNoTls(error: Error | undefined): boolean {
  return (error as NodeJS.ErrnoException | undefined)?.code === 'ENOTLS'
}

/** The error of a dialled connection whose other side has the wrong certificate. */
function certificateError(problem: string): Error {
  return Object.assign(new Error(`its certificate ${problem}`), { code: 'ECERTIFICATE' })
}

/** The usual values of `PeerCertificate.problem`. */
export const CERTIFICATE_PROBLEMS = Object.freeze({
  expired: "has expired, by this machine's clock",
  early: "is not valid yet, by this machine's clock",
  unknownCa: 'is not signed by a trusted CA',
})

/** Why a certificate does not pass the check that `DialTls.name` asks for; undefined if it does. */
export function refusalOf(
  certificate: PeerCertificate | undefined,
  name: string | undefined,
): Error | undefined {
  if (name === undefined) return undefined
  if (certificate?.isTrusted !== true) return certificateError(certificate?.problem ?? 'is missing')
  if (certificate.hasName?.(name) === true) return undefined
  const hint = ': that is its common name, but it must be a subject alternative name'
  return certificateError(
    `is not made out to ${name}${certificate.commonName === name ? hint : ''}`,
  )
}

/** The certificate that the other side of a connection has presented. */
export interface PeerCertificate {
  /** Whether it was valid at the handshake, and signed by a CA that this side was told to trust. */
  readonly isTrusted: boolean
  /** Its SHA-256, as 64 hexadecimal digits in lower case. */
  readonly fingerprint: string
  /** The common name (CN) of its subject. */
  readonly commonName: string
  /** Why it is not trusted. */
  readonly problem?: string | undefined
  /** Whether it is made out to this host name, IP address or URI. */
  hasName?(name: string): boolean
  /**
   * Returns the certificate and its issuers up to a CA of `context`; undefined if no CA there
   * vouches for it. `context` may be newer than the handshake. Dates are not checked.
   */
  pathIn?(context: TlsContext): readonly CertificateInfo[] | undefined
}
