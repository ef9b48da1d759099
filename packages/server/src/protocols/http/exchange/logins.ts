import {
  type Login,
  type NodeContext,
  type Origin,
  originOf,
  ownMachineAddress,
} from '@cassiopeia/kv'
import {
  CassioError,
  secretMatches,
  secretName,
  TOKEN_PREFIX,
  whitespaceDifference,
} from '@cassiopeia/protocol'
import { credentialsIn, type HttpCredentials } from './credentials'
import { checkHost } from './cross-site'
import type { Exchange } from './exchange'

/**
 * Authenticates the caller of a request. Each request logs in by itself, because a proxy sends the
 * requests of many callers over one connection.
 *
 * A 401 asks for Bearer and never for Basic, which would open the browser's own login dialog over
 * our web console.
 */
export class Logins {
  /**
   * The names of the login cookie, one for each accepted secret. New cookies get the first name.
   * The names differ between clusters, so that one browser can use several clusters.
   */
  readonly cookieNames: readonly string[]

  constructor(private readonly node: NodeContext) {
    const { secret, secretsAlso } = node.settings
    const secrets = secret === undefined ? [] : [...new Set([secret, ...secretsAlso])]
    this.cookieNames = secrets.map((each) => `cassio-${secretName(each)}`)
  }

  /**
   * Like `find`, for routes that need a login.
   * @throws CassioError as `find`, also if the request has no credentials; HttpProblem 421.
   */
  require(exchange: Exchange): Login | Promise<Login> {
    const { access, settings } = this.node
    // Browsers always send Host. HTTP/1.0 does not require it.
    const { host = settings.advertise } = exchange.request.headers
    if (!access.hasSecret && host !== settings.advertise && host !== ownMachineAddress(settings)) {
      checkHost(host)
    }
    const login = this.find(exchange)
    if (login === undefined) throw access.refuseCertificate(originIn(exchange)) ?? noToken()
    return login
  }

  /**
   * @returns undefined if the request has no credentials.
   * @throws CassioError as `AccessControl.logIn`.
   */
  find(exchange: Exchange): Login | Promise<Login> | undefined {
    const { access } = this.node
    const origin = originIn(exchange)
    if (!access.hasSecret) return access.rootLogin(origin)
    const credentials = credentialsIn(exchange.request.headers, this.cookieNames)
    if (credentials === undefined) {
      return access.hasCertificate(origin) ? access.logIn('certificate', origin) : undefined
    }
    const fail = (error: unknown): never => {
      throw isAboutSecret(error, credentials) ? this.wrongSecret(credentials) : error
    }
    try {
      const login = access.logIn(credentials, origin)
      return login instanceof Promise ? login.catch(fail) : login
    } catch (error) {
      return fail(error)
    }
  }

  /** If `given` differs from the cluster's secret only in white space, describes the difference. */
  spaceInSecret(given: string): string | undefined {
    const { secret } = this.node.settings
    return whitespaceDifference(given, (text) => secretMatches(secret!, Buffer.from(text)))?.other
  }

  private wrongSecret({ password }: HttpCredentials): CassioError {
    // Only a caller that knows the rest of the secret is told about the white space.
    const space = password === '' ? undefined : this.spaceInSecret(String(password))
    if (space === undefined) return noToken()
    const message = `the secret of this cluster ${space}, which a header cannot contain`
    const advice = 'Send a token that was created by `cassio token --user NAME`.'
    return new CassioError('CASSIO_UNAUTHORIZED', message, { advice })
  }
}

export function originIn({ session }: Exchange): Origin {
  return originOf('http', session.connection)
}

/** Whether a failed login was an attempt with the secret: no user name and no user's token. */
export function isAboutSecret(error: unknown, { user, password }: HttpCredentials): boolean {
  return isUnauthorized(error) && user === undefined && !String(password).startsWith(TOKEN_PREFIX)
}

export function isUnauthorized(error: unknown): boolean {
  return error instanceof CassioError && error.code === 'CASSIO_UNAUTHORIZED'
}

function noToken(): CassioError {
  const message = 'this cluster has a secret, and the token is missing, wrong or expired'
  const advice =
    'Send "Authorization: Bearer TOKEN". `cassio token --user NAME` creates one; the secret is ' +
    'accepted too. Users may also send their name and password: curl -u NAME'
  return new CassioError('CASSIO_UNAUTHORIZED', message, { advice })
}
