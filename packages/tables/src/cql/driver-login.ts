import { CqlError, CqlErrorCode, type Value } from '@cassiopeia/cql'
import type { AccessControl, Login, Origin } from '@cassiopeia/kv'
import { CassioError, ROOT_USER, TOKEN_PREFIX } from '@cassiopeia/protocol'

/** Drivers send a user and a password if the node names this class of Cassandra. */
export const AUTHENTICATOR = 'org.apache.cassandra.auth.PasswordAuthenticator'

/**
 * Returns the login of a connection that needs no password: the root user in a cluster without a
 * secret, or the user that its client certificate names.
 */
export function loginWithoutPassword(access: AccessControl, origin: Origin): Login | undefined {
  if (!access.hasSecret) return access.rootLogin(origin)
  if (!access.hasCertificate(origin)) {
    // This records an untrusted certificate in the audit log. The driver may still have a password.
    access.refuseCertificate(origin)
    return undefined
  }
  try {
    return access.logIn('certificate', origin) as Login
  } catch {
    // The user is disabled. The refusal is recorded.
    return undefined
  }
}

/**
 * Checks the token of an AUTH_RESPONSE, which has the form of SASL's PLAIN: an ignored name, a zero
 * byte, the user, a zero byte, and the password. The password may also be a token or the secret.
 * @throws CqlError `badCredentials`; CassioError if the node cannot check the password now.
 */
export async function loginByPassword(
  access: AccessControl,
  origin: Origin,
  token: Value,
): Promise<Login> {
  const userAt = (token?.indexOf(0) ?? -1) + 1
  const passwordAt = (token?.indexOf(0, userAt) ?? -1) + 1
  if (token === null || userAt === 0 || passwordAt === 0) {
    throw new CqlError(CqlErrorCode.badCredentials, 'The login needs a user and a password.')
  }
  const user = token.toString('utf8', userAt, passwordAt - 1) || ROOT_USER
  const password = token.subarray(passwordAt)
  try {
    return await access.logIn({ user, password }, origin)
  } catch (error) {
    if (!(error instanceof CassioError) || error.code !== 'CASSIO_UNAUTHORIZED') throw error
    const isToken = password.toString('latin1', 0, TOKEN_PREFIX.length) === TOKEN_PREFIX
    const advice = isToken
      ? `The reason: ${error.message}.`
      : `The cluster's secret is the password of the user "${ROOT_USER}".`
    const message = `Provided username ${user} and/or password are incorrect. ${advice}`
    throw new CqlError(CqlErrorCode.badCredentials, message)
  }
}
