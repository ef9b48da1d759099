import { createHmac, timingSafeEqual } from 'node:crypto'
import { secretMatches } from '../wire/auth'
import { expiryOfTokenId } from './token-id'

/** The rights of a token. 'write' includes reading. */
export type Rights = 'read' | 'write'

const PREFIX = 'cassio1'
const CODES: Readonly<Record<Rights, string>> = Object.freeze({ read: 'r', write: 'w' })
const BROWSER_PREFIX = `${PREFIX}.${CODES.write}.0`

/**
 * Makes a token for HTTP. It holds its rights, its expiry, and a proof that its maker knew the
 * secret. All nodes with this secret accept the token, and store nothing about it. The secret
 * cannot be derived from the token.
 */
export function makeToken(secret: string, rights: Rights, expiresAtMs: number): string {
  const claims = `${PREFIX}.${CODES[rights]}.${Math.floor(expiresAtMs / 1_000).toString(36)}`
  return `${claims}.${proofOf(secret, claims)}`
}

/**
 * Makes the cookie token for a browser that has logged in with the secret. It allows writes and the
 * administration of users. It is marked by a leading zero in its expiry, which `makeToken` never
 * writes. The proof covers that zero.
 */
export function makeBrowserToken(secret: string, expiresAtMs: number): string {
  const claims = `${BROWSER_PREFIX}${Math.floor(expiresAtMs / 1_000).toString(36)}`
  return `${claims}.${proofOf(secret, claims)}`
}

/** Binds a token to a session. The token must be valid (see `rightsOf`) and not yet bound. */
export function withHttpSession(secret: string, token: string, sessionId: string): string {
  const claims = `${token.slice(0, token.lastIndexOf('.'))}.${sessionId}`
  return `${claims}.${proofOf(secret, claims)}`
}

/** Returns the id that `withHttpSession` has added. */
export function sessionOfHttpToken(token: string): string | undefined {
  return TOKEN.exec(token)?.[4]
}

/** Whether a token that `rightsOf` has accepted was made by `makeBrowserToken`. */
export function isBrowserToken(token: string): boolean {
  return token.startsWith(BROWSER_PREFIX)
}

/**
 * @param given A token, or the secret itself.
 * @returns the rights that `given` grants; undefined if it is invalid or has expired.
 */
export function rightsOf(secret: string, given: string, nowMs: number): Rights | undefined {
  const [, claims, code, until, sessionId, proof] = TOKEN.exec(given) ?? []
  if (claims === undefined) return secretMatches(secret, Buffer.from(given)) ? 'write' : undefined
  const expected = Buffer.from(proofOf(secret, claims))
  const isProven = timingSafeEqual(expected, Buffer.from(proof!))
  if (!isProven || Number.parseInt(until!, 36) * 1_000 <= nowMs) return undefined
  if (sessionId !== undefined && expiryOfTokenId(sessionId) <= nowMs) return undefined
  return code === CODES.write ? 'write' : 'read'
}

/** Whether a text has the form of these tokens. It may be forged or have expired. */
export function isHttpToken(text: string): boolean {
  return TOKEN.test(text)
}

const TOKEN = /^(cassio1\.([rw])\.([0-9a-z]{1,9})(?:\.([0-9a-f]{32}))?)\.([\w-]{43})$/

/**
 * A short name derived from the secret. A browser uses it to distinguish clusters that run on the
 * same machine.
 */
export function secretName(secret: string): string {
  return proofOf(secret, 'name').slice(0, 8)
}

function proofOf(secret: string, text: string): string {
  const key = createHmac('sha256', secret).update('cassiopeia http 1').digest()
  return createHmac('sha256', key).update(text).digest('base64url')
}
