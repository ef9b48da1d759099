import { createHash, scryptSync } from 'node:crypto'

/**
 * A password is stored as scrypt(SHA-256(password), salt). The inner SHA-256 is there for Redis'
 * `ACL SETUSER name #hash`, which sends only that digest: scrypt can then be applied as usual.
 *
 * The salt is made from the cluster's id and the user's name. So every node computes the same hash,
 * and a login costs one scrypt however many passwords the user has. A user restored from a backup
 * keeps the salt of the original cluster.
 */

/** The parameters of scrypt. With these, computing one hash takes 16 MiB of memory. */
export const SCRYPT_COST = Object.freeze({ N: 16_384, r: 8, p: 1 })
export const PASSWORD_HASH_BYTES = 32

export function passwordDigest(password: string | Uint8Array): Buffer {
  return createHash('sha256').update(password).digest()
}

export function passwordSalt(clusterId: string, user: string): Buffer {
  return Buffer.from(`cassiopeia password 1\n${clusterId}\n${user}`)
}

/** Blocks the event loop for tens of milliseconds. Used if there is no asynchronous scrypt. */
export function hashPasswordSync(digest: Buffer, salt: Buffer): Buffer {
  return scryptSync(digest, salt, PASSWORD_HASH_BYTES, SCRYPT_COST)
}

/** `LOGIN name password` is a command of cqlsh. */
const CQL_PASSWORD =
  /\b(?:(?:create|alter)\s+(?:role|user)\b|with\s+password|password[\s=]+['"$‘“])|(?:^|;|cql\s+['"])[ \t]*login\s/im

/** Whether a text may have the password of a role, even in a mistyped statement of CQL. */
export function mayHaveCqlPassword(text: string): boolean {
  return CQL_PASSWORD.test(text)
}
