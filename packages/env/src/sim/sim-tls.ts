import { createHash } from 'node:crypto'
import { datesProblem } from '../certificate-dates'
import type { Clock } from '../ports/clock'
import type { Disk } from '../ports/disk'
import {
  CERTIFICATE_PROBLEMS,
  type CertificateInfo,
  type CertifiedKey,
  type PeerCertificate,
  type Rehearsal,
  type Tls,
  type TlsContext,
  type TlsFiles,
  type TlsMaterial,
} from '../ports/tls'

/**
 * The faults of a handshake. The first three change the certificate that the dialler sees.
 * 'half-handshake' sends half of the first message, and then nothing. With 'man-in-the-middle' the
 * two ends get different channel bindings, and the dialler sees a certificate of an unknown CA.
 */
export type TlsFault =
  | 'expired'
  | 'not-yet-valid'
  | 'unknown-ca'
  | 'half-handshake'
  | 'man-in-the-middle'

/** A simulated certificate. Its "PEM" is this record as JSON. */
export interface SimCertificate {
  readonly issuer: string
  readonly commonName: string
  readonly names: readonly string[]
  readonly validFromMs: number
  readonly validToMs: number
}

export interface SimTlsContext extends TlsContext {
  readonly certificate: SimCertificate | undefined
  /** The names of the trusted CAs. */
  readonly cas: readonly string[]
}

/**
 * TLS for one process, without cryptography. A CA is a line of text, a certificate is a record, and
 * a key is the hash of its certificate. Dates are checked by the process's own clock.
 */
export class SimTls implements Tls {
  private handshakes = 0

  constructor(
    private readonly processName: string,
    private readonly clock: Clock,
    private readonly disk: Disk,
  ) {}

  async issue(
    secret: string,
    names: readonly string[],
    validFromMs: number,
    validToMs: number,
  ): Promise<CertifiedKey> {
    const issuer = authorityOf(secret)
    return simCertifiedKey({ issuer, commonName: 'Cassiopeia node', names, validFromMs, validToMs })
  }

  async authorities(secrets: readonly string[]): Promise<string> {
    return secrets.map((secret) => `${authorityOf(secret)}\n`).join('')
  }

  async readFiles({ cert, key, ca }: TlsFiles): Promise<TlsMaterial> {
    const read = async (path: string | undefined) =>
      path === undefined ? undefined : (await this.disk.readFile(path)).toString()
    return { cert: await read(cert), key: await read(key), ca: await read(ca) }
  }

  context({ cert, key, ca }: TlsMaterial): SimTlsContext {
    const cas = textOf(ca).split('\n').filter(Boolean)
    const chainText = textOf(cert)
    if (cert !== undefined && textOf(key) !== hashOf(chainText)) {
      throw new Error('the key does not belong to the certificate')
    }
    const certificate = cert === undefined ? undefined : (JSON.parse(chainText) as SimCertificate)
    return {
      certificate,
      cas,
      chain: certificate === undefined ? [] : [infoOf(certificate)],
      chainText,
      // Simulated CAs have no dates.
      authorities: [],
      knowsCaOf: (text) => cas.includes((JSON.parse(text) as SimCertificate).issuer),
    }
  }

  async rehearse(server: TlsContext, client: TlsContext): Promise<Rehearsal> {
    const [accepting, dialling] = [server as SimTlsContext, client as SimTlsContext]
    const shown = accepting.cas.length > 0 ? dialling.certificate : undefined
    return {
      server: this.judge(accepting.certificate!, dialling),
      client: shown && this.judge(shown, accepting),
    }
  }

  /** A text that no other handshake in this world uses. */
  nextNonce(): string {
    this.handshakes += 1
    return `${this.processName}/${this.handshakes}`
  }

  /** Checks the other side's certificate. A `fault` makes it appear forged or out of date. */
  judge(presented: SimCertificate, { cas }: SimTlsContext, fault?: TlsFault): PeerCertificate {
    const nowMs = this.clock.wallMs()
    const path = [infoOf(presented)]
    const isForged = fault === 'unknown-ca' || fault === 'man-in-the-middle'
    let problem: string | undefined
    if (isForged || !cas.includes(presented.issuer)) problem = CERTIFICATE_PROBLEMS.unknownCa
    else if (fault === 'expired') problem = CERTIFICATE_PROBLEMS.expired
    else if (fault === 'not-yet-valid') problem = CERTIFICATE_PROBLEMS.early
    else problem = datesProblem(path, nowMs)
    return {
      isTrusted: problem === undefined,
      fingerprint: hashOf(JSON.stringify(presented)),
      commonName: presented.commonName,
      problem,
      hasName: path[0]!.hasName,
      pathIn: (later) =>
        (later as SimTlsContext).cas.includes(presented.issuer) ? path : undefined,
    }
  }
}

/**
 * Makes a certificate and its key for a simulated network. To trust it, pass its issuer as `ca`.
 */
export function simCertifiedKey(certificate: SimCertificate): CertifiedKey {
  const cert = JSON.stringify(certificate)
  return { cert, key: hashOf(cert) }
}

export function hashOf(text: string): string {
  return createHash('sha256').update(text).digest('hex')
}

function infoOf({ commonName, ...fields }: SimCertificate): CertificateInfo {
  const hasName = (name: string) => fields.names.includes(name)
  return { ...fields, subject: commonName, uses: ['server', 'client'], hasName }
}

function authorityOf(secret: string): string {
  return `Cassiopeia CA ${hashOf(secret).slice(0, 12)}`
}

function textOf(given: string | Uint8Array = ''): string {
  return typeof given === 'string' ? given : Buffer.from(given).toString()
}
