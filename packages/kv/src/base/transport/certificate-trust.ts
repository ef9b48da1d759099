import {
  type CertificateInfo,
  type Clock,
  datesProblem,
  type PeerCertificate,
  type TlsContext,
} from '@cassiopeia/env'
import { CassioError } from '@cassiopeia/protocol'
import { endOf } from './reload-check'

interface Verdict {
  /** The TLS context whose CAs were used to find the certificate's chain of trust, `path`. */
  readonly context: TlsContext
  readonly path: readonly CertificateInfo[] | undefined
  readonly endMs: number
  problem: string | undefined
}

const WITHDRAWN = 'is signed by a CA that is no longer trusted'

/**
 * Decides whether the certificate of an open connection is still trusted. A handshake checks the
 * certificate once, but a connection may last for months. Trust ends when any certificate in the
 * chain expires, or a reload removes its CA. Trust never returns, even if the clock is set back.
 */
export class CertificateTrust {
  private readonly verdicts = new WeakMap<PeerCertificate, Verdict>()

  /** @param context Holds the node's CAs. Replace the context when the CAs change. */
  constructor(
    public context: TlsContext,
    private readonly clock: Clock,
  ) {}

  /**
   * Returns why a certificate is not trusted now, or undefined if it is. Its chain of trust is
   * searched at the first call, and again after the CAs have changed.
   */
  problemOf(certificate: PeerCertificate): string | undefined {
    if (!certificate.isTrusted) return certificate.problem ?? 'is not trusted'
    const { context } = this
    let verdict = this.verdicts.get(certificate)
    if (verdict === undefined || (verdict.context !== context && verdict.problem === undefined)) {
      const path = certificate.pathIn?.(context)
      verdict = { context, path, endMs: endOf(path ?? []), problem: path ? undefined : WITHDRAWN }
      this.verdicts.set(certificate, verdict)
    }
    const nowMs = this.clock.wallMs()
    if (nowMs > verdict.endMs) verdict.problem ??= datesProblem(verdict.path!, nowMs)
    return verdict.problem
  }

  /** Like `problemOf`, but returns undefined for a certificate that was never checked before. */
  lapseOf(certificate: PeerCertificate | undefined): string | undefined {
    return certificate && this.verdicts.has(certificate) ? this.problemOf(certificate) : undefined
  }
}

/** The error for a client whose certificate has this problem. */
export function clientCertificateError(problem: string): CassioError {
  const message = `the client certificate ${problem.replace("this machine's", "the node's")}`
  const advice = "Connect with a valid certificate of a CA in the node's --tls-ca."
  return new CassioError('CASSIO_UNAUTHORIZED', message, { advice })
}

/** The error for another node whose certificate has this problem. */
export function peerCertificateError(address: string, problem: string): CassioError {
  const advice = 'Give that node a certificate of the CA in --tls-ca: cassio cert create-node'
  const message = `the certificate of ${address} ${problem}`
  return new CassioError('CASSIO_UNAUTHORIZED', message, { advice })
}
