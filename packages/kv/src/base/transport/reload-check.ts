import {
  type CertificateInfo,
  formatTime,
  type PeerCertificate,
  type Tls,
  type TlsContext,
  type TlsMaterial,
} from '@cassiopeia/env'

/**
 * Predicts whether peers or clients would refuse a node's new TLS files. Open connections would
 * hide such a mistake until they end, long after its cause is forgotten.
 *
 * Some rules hold for any certificate: dates, key usages, and the name that peers check. But a node
 * cannot know which CAs its clients trust, or by which names they call it. So the new files must
 * also pass every check that the earlier files passed. This comparison is skipped once the earlier
 * certificate has expired, because keeping that certificate gains nothing.
 */

export interface LoadedFiles {
  readonly material: TlsMaterial
  readonly context: TlsContext
}

/** The other nodes, if they check certificates. */
export interface CheckingPeers {
  /** This node's certificate must have one of these names. */
  readonly ownNames: readonly string[]
  /** The certificates of the connected nodes, by their addresses. */
  readonly certificates: ReadonlyMap<string, PeerCertificate>
  /** Returns the addresses of the nodes that do not know the CA of this chain. Never rejects. */
  refusersOf(chainText: string): Promise<readonly string[]>
}

export interface ReloadTerms {
  readonly tls: Tls
  readonly nowMs: number
  /** The path of the certificate's file. */
  readonly path: string
  /** The host of the node's address. */
  readonly host: string
  /** The names that clients have lately asked for in their handshakes. */
  readonly askedNames: readonly string[]
  /** The CAs that the node had when it loaded its earlier certificate. */
  readonly earlierCa: TlsMaterial['ca']
  readonly peers: CheckingPeers | undefined
}

/**
 * @returns why the node should keep its earlier certificate; undefined if there is no reason.
 * @throws Error if no handshake is possible with the new certificate.
 */
export async function objectionToCertificate(
  earlier: LoadedFiles,
  next: LoadedFiles,
  terms: ReloadTerms,
): Promise<string | undefined> {
  const flaw = flawOf(next.context.chain, terms)
  if (flaw !== undefined || endOf(earlier.context.chain) < terms.nowMs) return flaw
  return (
    lostName(earlier.context.chain[0]!, next.context.chain[0]!, terms) ??
    lostIntermediate(earlier.context.chain, next.context.chain, terms) ??
    (await refusalByPeers(earlier.context, next.context, terms)) ??
    (await refusalByClients(earlier, next, terms))
  )
}

/**
 * Checks a new CA file. It may shut some nodes out, since that is how their certificates are
 * revoked. But it must not shut this node out, or leave this node in a minority. Nor may it lose a
 * CA because part of the file is unusable, since the logins that rely on that CA would end.
 * @returns why the node should keep its earlier CAs; undefined if there is no reason.
 */
export function objectionToCas(
  earlier: TlsContext,
  next: TlsContext,
  peers: CheckingPeers | undefined,
): string | undefined {
  const flaw = next.warnings?.find((each) => !earlier.warnings?.includes(each))
  const kept = new Set(next.authorities.map(({ subject }) => subject))
  const lost = earlier.authorities.find(({ subject }) => !kept.has(subject))
  if (flaw !== undefined && lost !== undefined) return `lacks the CA "${lost.subject}", and ${flaw}`
  if (peers === undefined) return undefined
  const { certificates } = peers
  const advice = 'keep the earlier CA in it until all nodes have certificates of the new one'
  if (earlier.knowsCaOf(earlier.chainText) && !next.knowsCaOf(next.chainText)) {
    return `lacks the CA of this node, "${next.chain.at(-1)!.issuer}": ${advice}`
  }
  const shutOut = [...certificates].filter(([, each]) => each.pathIn?.(next) === undefined)
  if (2 * shutOut.length < certificates.size + 1) return undefined
  return `lacks the CA of ${shutOut.map(([address]) => address).join(', ')}: ${advice}`
}

/** Returns the earliest time at which a certificate of the chain expires. */
export function endOf(chain: readonly Pick<CertificateInfo, 'validToMs'>[]): number {
  return Math.min(...chain.map(({ validToMs }) => validToMs))
}

function flawOf(chain: readonly CertificateInfo[], { nowMs, path, peers }: ReloadTerms) {
  for (const link of chain) {
    const which = link === chain[0] ? path : `the CA "${link.subject}" of ${path}`
    if (nowMs < link.validFromMs || nowMs > link.validToMs) {
      const [from, to] = [link.validFromMs, link.validToMs].map(formatTime)
      return `${which} is valid only from ${from} to ${to}`
    }
    if (!link.uses.includes('server')) return `${which} lacks the extended key usage serverAuth`
    if (peers !== undefined && !link.uses.includes('client')) {
      return `${which} lacks the extended key usage clientAuth, which other nodes check`
    }
  }
  if (peers === undefined || peers.ownNames.some((name) => chain[0]!.hasName(name))) return
  return `${path} is not made out to ${peers.ownNames.join(' or ')}, which other nodes check`
}

function lostName(earlier: CertificateInfo, next: CertificateInfo, terms: ReloadTerms) {
  const { host, askedNames, path } = terms
  const lost = [host, ...askedNames].find((name) => earlier.hasName(name) && !next.hasName(name))
  if (lost !== undefined) return `${path} is not made out to ${lost}, which clients check`
  const isRelated =
    [host, ...earlier.names].some((name) => next.hasName(name) || next.names.includes(name)) ||
    next.names.some((name) => earlier.hasName(name))
  if (isRelated || earlier.names.length === 0) return undefined
  return `${path} has none of the names of the earlier certificate, such as ${earlier.names[0]}`
}

/** Detects a missing intermediate CA. It needs no CA file, which many nodes do not have. */
function lostIntermediate(
  earlier: readonly CertificateInfo[],
  next: readonly CertificateInfo[],
  { path }: ReloadTerms,
) {
  const { issuer } = next.at(-1)!
  const isLost = earlier.slice(1).some((ca) => ca.subject === issuer && ca.issuer !== issuer)
  return isLost ? `${path} lacks the intermediate CA "${issuer}": add it to the file` : undefined
}

async function refusalByPeers(earlier: TlsContext, next: TlsContext, terms: ReloadTerms) {
  const { tls, peers, path } = terms
  if (peers === undefined) return undefined
  // Try a handshake with ourselves only if our CA file had our own issuer. It need not have: a node
  // may list only the CAs of the other nodes.
  if (earlier.knowsCaOf(earlier.chainText)) {
    const { server, client } = await tls.rehearse(next, next)
    const problem = server.problem ?? client?.problem
    if (problem !== undefined) return `other nodes would refuse ${path}: ${explain(problem, next)}`
  }
  const refusers = await peers.refusersOf(next.chainText)
  if (refusers.length === 0) return undefined
  const issuer = next.chain.at(-1)!.issuer
  return `${refusers.join(', ')} would refuse ${path}: add the CA "${issuer}" to --tls-ca there`
}

/** Tries the new chain as a client would, with each set of CAs that accepted the old chain. */
async function refusalByClients(earlier: LoadedFiles, next: LoadedFiles, terms: ReloadTerms) {
  const { tls, earlierCa, path } = terms
  const { ca } = next.material
  // Of two self-signed certificates with one name, OpenSSL may try only the first. So each chain is
  // tried with its own CAs in front.
  const own = earlierCa === undefined ? [] : [[`${earlierCa}\n${ca}`, `${ca}\n${earlierCa}`]]
  const clientOf = (ca: string | undefined) => tls.context({ ca, trustsPublicCas: true })
  for (const [earlierCas, nextCas] of [...own, []]) {
    // If the earlier certificate allows no handshake, there is nothing to compare with.
    const before = await tls.rehearse(earlier.context, clientOf(earlierCas)).catch(() => undefined)
    const { problem } = (await tls.rehearse(next.context, clientOf(nextCas))).server
    if (before?.server.isTrusted === true && problem !== undefined) {
      return `clients would refuse ${path}: ${explain(problem, next.context)}`
    }
  }
  return undefined
}

function explain(problem: string, { chain }: TlsContext): string {
  const { subject, issuer } = chain.at(-1)!
  return `it ${problem}${subject === issuer ? '' : ` (its chain ends below "${issuer}")`}`
}
