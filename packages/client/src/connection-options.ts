/** Turns a connection string, or the command's environment variables, into a client's options. */

import { settingFileReader } from '@cassiopeia/env'
import {
  CassioError,
  type ConsistencyLevel,
  connectionIn,
  decodeText,
  parseConnectionString,
  ROOT_USER,
  type Variables,
} from '@cassiopeia/protocol'
import type { ClientOptions } from './options'

/** The client's `tls` for each value of CASSIO_TLS. */
const TLS_MODES = Object.freeze({
  auto: undefined,
  optional: undefined,
  required: true,
  off: false,
})

/** @throws CassioError CASSIO_CONFIG. */
export function optionsOfString(text: string, given: ClientOptions = {}): ClientOptions {
  const variables = parseConnectionString(text, 'the connection string')
  return optionsOf(variables, variables, given)
}

/** @throws CassioError CASSIO_CONFIG. */
export function optionsOfEnvironment(environment: Variables, given: ClientOptions): ClientOptions {
  const ofUrl = connectionIn(environment)
  if ((ofUrl ?? given.contactPoints) === undefined) {
    throw configError('set CASSIO_URL, such as cassio://127.0.0.1:9000, or CASSIO_CONTACT')
  }
  const filled = Object.entries(environment).filter(([, value]) => value !== '')
  return optionsOf({ ...Object.fromEntries(filled), ...ofUrl }, ofUrl ?? {}, given)
}

/** An undefined field of `given` counts as left out. */
function overlay<Options extends object>(found: Options, given: Options): Options {
  const defined = Object.entries(given ?? {}).filter(([, value]) => value !== undefined)
  return { ...found, ...Object.fromEntries(defined) }
}

function mergeTls(found: ClientOptions['tls'], given: ClientOptions['tls']): ClientOptions['tls'] {
  if (given === true) return found || true
  if (!given || !found || found === true) return given ?? found
  const read = (tls: typeof given) => (typeof tls === 'function' ? tls() : tls)
  if (typeof found !== 'function' && typeof given !== 'function') return overlay(found, given)
  return async () => overlay(await read(found), await read(given))
}

/** The program's own options win. The fields of `tls` are merged one by one. */
function optionsOf(variables: Variables, ofUrl: Variables, given: ClientOptions): ClientOptions {
  const { CASSIO_TLS: mode = 'auto', CASSIO_TIMEOUT_MS: timeoutMs } = variables
  if (!Object.hasOwn(TLS_MODES, mode)) {
    throw configError(`CASSIO_TLS must be one of ${Object.keys(TLS_MODES).join(', ')}`)
  }
  const login = loginOf(variables, ofUrl, given)
  // In a node's container, the variables beside the secret name the node's own certificate.
  const tls = tlsOf((given.secret ?? login.secret) === undefined ? variables : ofUrl)
  const found: ClientOptions = {
    contactPoints: variables.CASSIO_CONTACT?.split(','),
    keyspace: variables.CASSIO_KEYSPACE,
    consistency: variables.CASSIO_CONSISTENCY as ConsistencyLevel | undefined,
    timeoutMs: timeoutMs === undefined ? undefined : Number(timeoutMs),
    datacenter: variables.CASSIO_CLIENT_DATACENTER,
    failover: variables.CASSIO_FAILOVER?.split(',').map((name) => name.trim()),
  }
  const foundTls = tls ?? TLS_MODES[mode as keyof typeof TLS_MODES]
  return { ...overlay(found, given), ...login, tls: mergeTls(foundTls, given.tls) }
}

/**
 * Completes the program's own login. As for the command, a user or token comes before the secret,
 * and a file before its variable.
 */
function loginOf(variables: Variables, ofUrl: Variables, given: ClientOptions): ClientOptions {
  if ((given.secret ?? given.token) !== undefined) return {}
  const { CASSIO_PASSWORD_FILE, CASSIO_TOKEN_FILE } = variables
  const user = given.user ?? variables.CASSIO_USER
  if (given.password !== undefined) {
    // A URL that names the root user unsets CASSIO_USER.
    if (user !== undefined || !('CASSIO_USER' in ofUrl)) return { user }
    // A secret cannot be a function.
    if (typeof given.password === 'function') return { user: ROOT_USER }
    return { secret: given.password, password: undefined }
  }
  const readPassword = readerOf(CASSIO_PASSWORD_FILE, 'the password file')
  const readToken = readerOf(CASSIO_TOKEN_FILE, 'the token file')
  const password = readPassword
    ? rereading(() => textOf(readPassword(), 'the password file'))
    : variables.CASSIO_PASSWORD
  const token = readToken
    ? rereading(() => textOf(readToken(), 'the token file').trim())
    : variables.CASSIO_TOKEN?.trim()
  if ((user ?? password ?? token) !== undefined) return { user, password, token }
  const readSecret = readerOf(variables.CASSIO_SECRET_FILE, 'the secret file')
  return { secret: readSecret ? textOf(readSecret(), 'the secret file') : variables.CASSIO_SECRET }
}

function tlsOf(variables: Variables): ClientOptions['tls'] {
  const { CASSIO_TLS_CA: ca, CASSIO_TLS_CERT: cert, CASSIO_TLS_KEY: key } = variables
  const servername = variables.CASSIO_TLS_SERVERNAME
  if ((ca ?? cert ?? key ?? servername) === undefined) return undefined
  // A CA file that has been removed must not hold up the renewal of a token or password.
  const readCa = readerOf(ca, 'the CA file', { keepsLast: true })
  const readCert = readerOf(cert, 'the certificate file')
  const readKey = readerOf(key, 'the key file')
  // Latin-1 keeps the bytes, so that the PEM reader can recognise other formats.
  const read = () => ({
    ca: readCa?.().toString('latin1'),
    cert: readCert?.().toString('latin1'),
    key: readKey?.().toString('latin1'),
    servername,
  })
  return (ca ?? cert) ? rereading(read) : read()
}

/** Reads now, so that a wrong path fails at once, and again whenever the client renews its login. */
function rereading<Value>(read: () => Value): () => Value {
  const first = [read()]
  return () => first.pop() ?? read()
}

/** Returns a file's text without its last line end. */
function textOf(bytes: Buffer, what: string): string {
  return decodeText(bytes, { what }).replace(/\r?\n$/, '')
}

/** With `keepsLast`, a failed read returns the bytes of the last read that succeeded. */
function readerOf(
  path: string | undefined,
  what: string,
  { keepsLast = false } = {},
): (() => Buffer) | undefined {
  if (!path) return undefined
  // The next message would quote the private key.
  if (path.includes('-----BEGIN')) throw configError(`${what} must be a path, not PEM`)
  const read = settingFileReader(path)
  let last: Buffer | undefined
  return () => {
    try {
      last = read()
      return last
    } catch (error) {
      if (keepsLast && last !== undefined) return last
      throw configError(`${what} cannot be read: ${(error as Error).message}`)
    }
  }
}

function configError(message: string): CassioError {
  return new CassioError('CASSIO_CONFIG', message)
}
