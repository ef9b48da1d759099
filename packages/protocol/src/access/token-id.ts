import { createHash } from 'node:crypto'

/**
 * The ids by which tokens and browser sessions are revoked. An id has 16 bytes, in three parts:
 *
 *     6 B: start of SHA-256(owner)    6 B: random; first bit is 1 for a session    4 B: expiry
 *
 * An id thus shows its owner, and how long its revocation must be kept. A caller can make up ids,
 * but that harms only the owner named in them. Releases before 0.3.0 wrote 12 random bytes, so
 * their tokens have no owner.
 */

export const TOKEN_RANDOM_BYTES = 12
const OWNER_BYTES = 6
const SESSION_BIT = 0x80

export type IdKind = 'token' | 'session'

/** Returns the first 12 bytes of an id. @param random `TOKEN_RANDOM_BYTES` bytes. */
export function ownedIdStart(kind: IdKind, owner: string, random: Buffer): Buffer {
  const start = Buffer.concat([ownerHash(owner), random.subarray(OWNER_BYTES)])
  const rest = start[OWNER_BYTES]! & ~SESSION_BIT
  start[OWNER_BYTES] = kind === 'session' ? rest | SESSION_BIT : rest
  return start
}

/** The expiry is rounded up to whole seconds. */
export function makeSessionId(owner: string, random: Buffer, expiresAtMs: number): string {
  const expiry = Buffer.alloc(4)
  expiry.writeUInt32BE(Math.ceil(expiresAtMs / 1_000))
  return Buffer.concat([ownedIdStart('session', owner, random), expiry]).toString('hex')
}

export function isTokenId(text: unknown): text is string {
  return typeof text === 'string' && /^[0-9a-f]{32}$/.test(text)
}

export function expiryOfTokenId(id: string): number {
  return Number.parseInt(id.slice(TOKEN_RANDOM_BYTES * 2), 16) * 1_000
}

/** The digits with which all ids of this owner begin. */
export function ownerPrefix(owner: string): string {
  return ownerHash(owner).toString('hex')
}

export function haveSameOwner(a: string, b: string): boolean {
  return a.startsWith(b.slice(0, OWNER_BYTES * 2))
}

export function isIdOf(id: string, kind: IdKind, owner: string): boolean {
  const isSession = (Buffer.from(id, 'hex')[OWNER_BYTES]! & SESSION_BIT) !== 0
  return isSession === (kind === 'session') && id.startsWith(ownerPrefix(owner))
}

function ownerHash(owner: string): Buffer {
  return createHash('sha256').update(owner).digest().subarray(0, OWNER_BYTES)
}
