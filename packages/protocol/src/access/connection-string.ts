/**
 * A connection string is a list of addresses, or a URL:
 *
 *     cassio[s]://[USER[:PASSWORD]@]HOST[:PORT],...[/KEYSPACE][?NAME=VALUE&...]
 *
 * Each part stands for one of the command's environment variables, and the parser returns those. So
 * the command and the SDK need no second set of rules for a URL.
 *
 * The login ends at the last `@`, so a password needs no escape except for `%`. Messages quote no
 * part of a URL, because any part of a malformed URL may be the password.
 */

import { formatAddress, parseAddress } from '../cluster/address'
import { CassioError } from '../common/errors'
import { ROOT_USER } from './cluster-access'

/** Environment variables by name. */
export type Variables = Readonly<Record<string, string | undefined>>

/** The port that nodes listen on by default. */
const DEFAULT_PORT = 9000

/** The variable that each parameter stands for. */
const PARAMETERS: ReadonlyMap<string, string> = new Map([
  ['consistency', 'CASSIO_CONSISTENCY'],
  ['timeoutMs', 'CASSIO_TIMEOUT_MS'],
  ['datacenter', 'CASSIO_CLIENT_DATACENTER'],
  ['failover', 'CASSIO_FAILOVER'],
  ['ca', 'CASSIO_TLS_CA'],
  ['cert', 'CASSIO_TLS_CERT'],
  ['key', 'CASSIO_TLS_KEY'],
  ['servername', 'CASSIO_TLS_SERVERNAME'],
])

const NO_PASSWORD: Variables = Object.freeze({
  CASSIO_PASSWORD: undefined,
  CASSIO_PASSWORD_FILE: undefined,
  CASSIO_TOKEN: undefined,
  CASSIO_TOKEN_FILE: undefined,
})

/**
 * Returns the variables that a connection string stands for, to be laid over the environment. Those
 * of a competing login are present as undefined.
 * @param source How messages name the string, such as `--contact`.
 * @throws CassioError CASSIO_CONFIG.
 */
export function parseConnectionString(given: string, source: string): Variables {
  try {
    // Docker's --env-file and Windows' `set` keep the quotes and spaces around a value.
    const text = given.replace(/^[\s'"`]+|[\s'"`]+$/g, '')
    return /[@/?]/.test(text) ? parseUrl(text) : { CASSIO_CONTACT: parseHosts(text, false) }
  } catch (error) {
    throw new CassioError('CASSIO_CONFIG', `${source}: ${(error as Error).message}`)
  }
}

/**
 * Parses CASSIO_URL or CASSIO_CONTACT, whichever is set.
 * @returns undefined if neither is.
 * @throws CassioError CASSIO_CONFIG, also if both are set and differ.
 */
export function connectionIn({ CASSIO_URL, CASSIO_CONTACT }: Variables): Variables | undefined {
  if (CASSIO_URL && CASSIO_CONTACT && CASSIO_URL !== CASSIO_CONTACT) {
    throw new CassioError('CASSIO_CONFIG', 'CASSIO_URL and CASSIO_CONTACT are both set; unset one')
  }
  if (CASSIO_URL) return parseConnectionString(CASSIO_URL, 'CASSIO_URL')
  return CASSIO_CONTACT ? parseConnectionString(CASSIO_CONTACT, 'CASSIO_CONTACT') : undefined
}

function parseUrl(text: string): Variables {
  const parts = /^cassio(s?):\/\/(?:(.*)@)?([^/?]*)(?:\/([^?]*))?(?:\?(.*))?$/is.exec(text)
  if (parts === null) throw new Error('a URL must begin with cassio:// or cassios://')
  const [, secure, login = '', hosts = '', path = '', query = ''] = parts
  if ([...PARAMETERS.keys()].some((name) => login.includes(`?${name}=`))) {
    throw new Error('write an @ in a parameter as %40, and a ? in a password as %3F')
  }
  if (`${hosts}${path}${query}`.includes('#')) {
    throw new Error('a URL has no # after its hosts; remove the comment, or write %23')
  }
  const keyspace = decode(path.replace(/\/$/, ''), 'the keyspace')
  if (/[\s/'"]/.test(keyspace)) throw new Error('the path must be the name of one keyspace')
  return {
    CASSIO_CONTACT: parseHosts(hosts.replaceAll('%25', '%'), true),
    ...(secure && { CASSIO_TLS: 'required' }),
    ...(keyspace && { CASSIO_KEYSPACE: keyspace }),
    ...parseLogin(login),
    ...parseQuery(query),
  }
}

function parseHosts(text: string, isInUrl: boolean): string {
  const hosts = text.split(',').flatMap((host) => host.trim() || [])
  if (hosts.length === 0) throw new Error('it names no address; expected HOST:PORT,...')
  const addresses = hosts.map((host, index) => {
    try {
      const lacksPort = /^[\w.-]+$|]$/.test(host) && !/^\d+$/.test(host)
      return formatAddress(parseAddress(lacksPort ? `${host}:${DEFAULT_PORT}` : host))
    } catch (error) {
      if (!isInUrl && !/:.*:/.test(host)) throw error
      throw new Error(
        `address ${index + 1} is not HOST, HOST:PORT or [IPV6]:PORT. ` +
          'If an .env file has cut the URL at a #, put the URL in quotes',
      )
    }
  })
  return addresses.join()
}

function parseLogin(text: string): Variables {
  const [name = '', ...rest] = text.split(':')
  const user = decode(name, 'the user') || ROOT_USER
  if (rest.length === 0) {
    if (text === '') return {}
    return user === ROOT_USER ? { ...NO_PASSWORD, CASSIO_USER: undefined } : { CASSIO_USER: user }
  }
  const password = decode(rest.join(':'), 'the password')
  if (password === '') throw new Error('the password is empty')
  if (user !== ROOT_USER) return { ...NO_PASSWORD, CASSIO_USER: user, CASSIO_PASSWORD: password }
  const others = { ...NO_PASSWORD, CASSIO_USER: undefined, CASSIO_SECRET_FILE: undefined }
  return { ...others, CASSIO_SECRET: password }
}

function parseQuery(text: string): Variables {
  const variables: Record<string, string> = {}
  for (const pair of text.split('&').filter(Boolean)) {
    const [name = '', ...rest] = pair.split('=')
    const variable = PARAMETERS.get(name)
    if (variable === undefined) {
      throw new Error(`a parameter is unknown; there are ${[...PARAMETERS.keys()].join(', ')}`)
    }
    if (variable in variables) throw new Error(`${name} is given twice`)
    variables[variable] = decode(rest.join('='), name)
    if (variables[variable] === '') throw new Error(`${name} has no value`)
  }
  return variables
}

function decode(text: string, what: string): string {
  try {
    return decodeURIComponent(text)
  } catch {
    throw new Error(`${what} has a % that begins no escape; write it as %25`)
  }
}
