import { createHmac, timingSafeEqual } from 'node:crypto'
import { type CassioError, invalid } from '../common/errors'
import { parseCidr } from './cidr'
import { isUserName } from './cluster-access'
import { expiryOfTokenId, isTokenId } from './token-id'

/**
 * Tokens that their holders can restrict, in the manner of macaroons. A token has a chain of links
 * and a proof. The first link has the claims (user and expiry). Each further link is a caveat,
 * which is one restriction. The proof is computed link by link:
 *
 *     proof₀ = HMAC(key of the cluster, claims)       proofₙ = HMAC(proofₙ₋₁, caveatₙ)
 *
 * Only the last proof is in the token. So a holder can add a caveat, but cannot remove one: that
 * needs an earlier proof. A node computes the chain again, and stores nothing about the token.
 *
 * Rejected: revoking a user's tokens by their time of issue. That trusts the clock of the issuing
 * node. Instead, a token carries the user's `tokenEpoch`, a number that changes on revocation.
 * @see docs/internals/formats/token.md
 */

export const TOKEN_PREFIX = 'cassio2_'
/** A token must fit into a cookie. */
export const TOKEN_LENGTH_MAX = 4_000
/** Ten years. Every token must expire, or nodes would keep the ids of revoked ones for ever. */
export const TOKEN_LIFE_MS_MAX = 3_653 * 86_400_000

const PROOF_BYTES = 32
/** Byte offsets in the claims link. The token's id is the link's first 16 bytes. */
const Claims = Object.freeze({ expiry: 12, tokenEpoch: 16, issued: 20, user: 26 })

export interface TokenClaims {
  /** 32 hexadecimal digits. Adding a caveat does not change the id. */
  readonly id: string
  readonly user: string
  /** The user's `tokenEpoch` when the token was issued. */
  readonly tokenEpoch: number
  readonly issuedMs: number
  /** The token's own expiry. Caveats may end it earlier: see `endOfToken`. */
  readonly expiresAtMs: number
}

export type Caveat =
  | { readonly type: 'read' }
  | { readonly type: 'prefix'; readonly prefix: Buffer }
  | { readonly type: 'keyspace'; readonly name: string }
  | { readonly type: 'until'; readonly atMs: number }
  /** Only from these addresses, such as 10.0.0.0/8. */
  | { readonly type: 'from'; readonly cidr: string }
  /** Only with the client certificate that has this SHA-256. */
  | { readonly type: 'key'; readonly fingerprint: string }
  /** Only until the browser session `id` expires or is revoked. */
  | { readonly type: 'session'; readonly id: string; readonly atMs: number }

/** The decoded content of a token. It may be forged: see `isTokenOf`. */
export interface Token extends TokenClaims {
  readonly caveats: readonly Caveat[]
  readonly links: readonly Buffer[]
  readonly proof: Buffer
}

/** Restrictions for `narrowToken`. Each one adds to those that the token has already. */
export interface TokenLimits {
  /** The token permits no changes. */
  readonly readOnly?: boolean | undefined
  /** Only keys and channels with this prefix; no files, metrics or administration. */
  readonly prefix?: string | Uint8Array | undefined
  /** Only keys of the keyspace with this name, and channels. */
  readonly keyspace?: string | undefined
  /** Milliseconds since the Unix epoch, judged by the clocks of the nodes. */
  readonly expiresAtMs?: number | undefined
  /** Only from these IP addresses, such as '10.0.0.0/8'. */
  readonly from?: string | undefined
  /** Only with the client certificate that has this SHA-256 fingerprint, with or without colons. */
  readonly certificate?: string | undefined
}

/** Derives the key that signs tokens. Clusters that share a secret still have different keys. */
export function tokenKey(secret: string, clusterId: string): Buffer {
  return createHmac('sha256', secret).update(`cassiopeia token 2\n${clusterId}`).digest()
}

/** Issues a token, with its expiry rounded up to seconds. `idStart` is its id's first 12 bytes. */
export function issueToken(key: Buffer, claims: Omit<TokenClaims, 'id'>, idStart: Buffer): string {
  const link = Buffer.concat([idStart, Buffer.alloc(14), Buffer.from(claims.user)])
  link.writeUInt32BE(Math.ceil(claims.expiresAtMs / 1_000), Claims.expiry)
  link.writeUInt32BE(claims.tokenEpoch, Claims.tokenEpoch)
  link.writeUIntBE(Math.floor(claims.issuedMs), Claims.issued, 6)
  return tokenText([link], chain(key, [link]))
}

/**
 * Returns a token that allows less than the given one. It needs neither a node nor the secret.
 * @throws CassioError CASSIO_INVALID when `token` is no token, or a limit is malformed.
 */
export function narrowToken(token: string, limits: TokenLimits): string {
  const { links, proof } = readToken(token)
  const added = caveatLinks(limits)
  const bytes = added.reduce((sum, link) => sum + link.length, 0)
  const text = bytes < TOKEN_LENGTH_MAX ? tokenText([...links, ...added], chain(proof, added)) : ''
  if (text !== '' && text.length <= TOKEN_LENGTH_MAX) return text
  throw invalid(`the token would be longer than ${TOKEN_LENGTH_MAX} characters`)
}

/** Binds a token to the session of a browser. The result may exceed `TOKEN_LENGTH_MAX`. */
export function withSession(token: string, sessionId: string): string {
  const { links, proof } = readToken(token)
  const link = Buffer.from(`session ${sessionId}`)
  return tokenText([...links, link], chain(proof, [link]))
}

/**
 * Reads a token without checking its proof.
 * @throws CassioError CASSIO_INVALID, also for a caveat that this release does not know.
 */
export function readToken(text: string): Token {
  if (!text.startsWith(TOKEN_PREFIX)) {
    throw invalid(`a user's token begins with ${TOKEN_PREFIX}: cassio token --user NAME makes one`)
  }
  const body = text.slice(TOKEN_PREFIX.length)
  const bytes = Buffer.from(text.length > TOKEN_LENGTH_MAX ? '' : body, 'base64url')
  // The decoder skips characters that are not base64, so encode again to detect them.
  if (bytes.toString('base64url') !== body) throw damaged()
  const end = bytes.length - PROOF_BYTES
  const links: Buffer[] = []
  let at = 0
  while (at + 2 <= end) {
    const next = at + 2 + bytes.readUInt16BE(at)
    links.push(bytes.subarray(at + 2, next))
    at = next
  }
  const [first, ...caveats] = links
  const user = first?.toString('latin1', Claims.user)
  if (at !== end || first === undefined || !isUserName(user)) throw damaged()
  const id = first.toString('hex', 0, Claims.tokenEpoch)
  return {
    id,
    user,
    tokenEpoch: first.readUInt32BE(Claims.tokenEpoch),
    issuedMs: first.readUIntBE(Claims.issued, 6),
    expiresAtMs: expiryOfTokenId(id),
    caveats: caveats.map(parseCaveat),
    links,
    proof: bytes.subarray(end),
  }
}

/** Whether the token was issued with this key, and only narrowed since. */
export function isTokenOf(key: Buffer, { links, proof }: Token): boolean {
  return timingSafeEqual(chain(key, links), proof)
}

/** When the token ends, by its claims or by a caveat. */
export function endOfToken({ expiresAtMs, caveats }: Token): number {
  const ends = caveats.map((caveat) => ('atMs' in caveat ? caveat.atMs : expiresAtMs))
  return Math.min(expiresAtMs, ...ends)
}

function caveatLinks(limits: TokenLimits): Buffer[] {
  const { readOnly, prefix, keyspace, expiresAtMs, from, certificate, ...others } = limits
  // A misspelt limit must not leave the token as wide as it was.
  const [unknown] = Object.keys(others)
  if (unknown !== undefined) throw invalid(`${unknown} is not a limit of a token`)
  const links: Buffer[] = []
  if (readOnly) links.push(Buffer.from('read'))
  if (prefix !== undefined) links.push(Buffer.concat([Buffer.from('prefix '), Buffer.from(prefix)]))
  if (keyspace !== undefined) links.push(Buffer.from(`keyspace ${keyspace}`))
  if (expiresAtMs !== undefined) links.push(Buffer.from(`until ${Math.floor(expiresAtMs)}`))
  if (from !== undefined) links.push(Buffer.from(`from ${from}`))
  if (certificate !== undefined) {
    links.push(Buffer.from(`key ${certificate.replaceAll(':', '').toLowerCase()}`))
  }
  for (const link of links) parseCaveat(link)
  return links
}

function parseCaveat(link: Buffer): Caveat {
  const text = link.toString('latin1')
  if (text === 'read') return { type: 'read' }
  const [, type, value = ''] = /^(\w+) (.*)$/s.exec(text) ?? []
  if (type === 'prefix') return { type, prefix: Buffer.from(value, 'latin1') }
  if (type === 'keyspace') {
    if (/^[!-~]+$/.test(value)) return { type, name: value }
    throw invalid("a token's keyspace must be the name of one")
  }
  if (type === 'until') {
    if (/^\d{1,15}$/.test(value)) return { type, atMs: Number(value) }
    throw invalid("a token's expiry must be milliseconds since 1970")
  }
  if (type === 'from') {
    if (parseCidr(value) !== undefined) return { type, cidr: value }
    throw invalid("a token's origin must be an IP address or a range such as 10.0.0.0/8")
  }
  if (type === 'session' && isTokenId(value)) {
    return { type, id: value, atMs: expiryOfTokenId(value) }
  }
  if (type !== 'key') throw invalid('the token has a restriction that this version does not know')
  if (/^[0-9a-f]{64}$/.test(value)) return { type, fingerprint: value }
  throw invalid("a certificate's fingerprint must be its SHA-256, 64 hexadecimal digits")
}

function chain(key: Buffer, links: readonly Buffer[]): Buffer {
  return links.reduce((proof, link) => createHmac('sha256', proof).update(link).digest(), key)
}

function tokenText(links: readonly Buffer[], proof: Buffer): string {
  const framed = links.flatMap((link) => [Buffer.of(link.length >> 8, link.length & 255), link])
  return TOKEN_PREFIX + Buffer.concat([...framed, proof]).toString('base64url')
}

function damaged(): CassioError {
  return invalid('the token is damaged or cut off')
}
