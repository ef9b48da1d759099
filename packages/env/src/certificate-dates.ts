import { formatTime } from './format'
import { CERTIFICATE_PROBLEMS, type CertificateInfo } from './ports/tls'

/**
 * Returns why a chain is not valid at `nowMs`, as a value of `PeerCertificate.problem`.
 * @param chain A certificate, followed by its CAs.
 */
export function datesProblem(chain: readonly CertificateInfo[], nowMs: number): string | undefined {
  const link = chain.find((each) => nowMs < each.validFromMs || nowMs > each.validToMs)
  if (link === undefined) return undefined
  const which = link === chain[0] ? 'it' : `its CA "${link.subject}"`
  return nowMs > link.validToMs
    ? `${CERTIFICATE_PROBLEMS.expired}: ${which} was valid until ${formatTime(link.validToMs)}`
    : `${CERTIFICATE_PROBLEMS.early}: ${which} is valid from ${formatTime(link.validFromMs)}`
}
