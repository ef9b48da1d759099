import { Permissions, proofMatches, ROOT_USER, type User } from '@cassiopeia/protocol'
import type { Principal } from './authorization'
import type { PasswordAttempt } from './password-guard'
import type { PasswordHasher } from './password-hasher'

/** Checks a login against the cluster's secret or a user's passwords, for `PasswordGuard`. */

export type Comparison = Pick<PasswordAttempt, 'salt' | 'recall' | 'accept'>

const BY_SECRET: Principal = Object.freeze({
  method: 'secret',
  user: ROOT_USER,
  fixed: Permissions.ROOT,
})
/** A wrong secret is hashed only so that it costs as much as a wrong password. */
const SECRET_SALT = Buffer.from(ROOT_USER)

/**
 * @param digests The SHA-256 of each possible decoding of the caller's password.
 * @param secrets The SHA-256 of each accepted secret.
 */
export function compareSecret(digests: readonly Buffer[], secrets: readonly Buffer[]): Comparison {
  const isSecret = (digest: Buffer) => secrets.some((each) => proofMatches(each, digest))
  return {
    salt: SECRET_SALT,
    recall: () => (digests.some(isSecret) ? BY_SECRET : undefined),
    accept: () => undefined,
  }
}

/**
 * The password is hashed even for an unknown user, so timing does not reveal which users exist.
 * @param findUser Returns the user as it is now; the user may change while the login waits.
 */
export function comparePassword(
  digests: readonly Buffer[],
  salt: Buffer,
  hasher: PasswordHasher,
  findUser: () => User | undefined,
): Comparison {
  return {
    salt,
    recall() {
      for (const digest of digests) {
        const hash = hasher.recall(digest, salt)
        const principal = hash && principalOf(findUser(), hash)
        if (principal !== undefined) return principal
      }
      return undefined
    },
    accept(digest, hash) {
      const principal = principalOf(findUser(), hash)
      if (principal !== undefined) hasher.remember(digest, salt, hash)
      return principal
    },
  }
}

function principalOf(user: User | undefined, hash: Buffer): Principal | undefined {
  if (!user?.isEnabled || !user.passwords.some((each) => proofMatches(each, hash))) return undefined
  const { name, sinceEpoch, tokenEpoch } = user
  return { method: 'password', user: name, sinceEpoch, proof: { hash, tokenEpoch } }
}
