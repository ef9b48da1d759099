import { statSync } from 'node:fs'
import type { ClientOptions, ClientTlsOptions, CredentialFunction } from '@cassiopeia/client'
import { readKeyFile, readPemFile, secretAuthorities } from '@cassiopeia/env'
import type { NearbyCluster } from '../local-cluster/nearby'
import { configError, readNodeSecrets, readSecret, readSecretFile } from './secret'

/**
 * Decides how a command logs in. It uses the first of these sources that is present:
 *
 * 1. the flags `--token-file`, `--user`, `--secret-file` and `--tls-cert`;
 * 2. environment variables with a token or a user;
 * 3. environment variables with the cluster's secret, which logs in as root;
 * 4. the environment variable with a client certificate;
 * 5. the secret of a local cluster near the current directory, or of a node's settings file.
 *
 * So a command that names a user never runs as root. The secret comes before the certificate,
 * because in a node's container the certificate variables hold the node's own certificate.
 */

export interface LoginFlags {
  readonly secretFile?: string | undefined
  readonly user?: string | undefined
  readonly passwordFile?: string | undefined
  readonly tokenFile?: string | undefined
  readonly tls?: boolean | undefined
  readonly tlsCa?: string | undefined
  readonly tlsCert?: string | undefined
  readonly tlsKey?: string | undefined
  readonly tlsServername?: string | undefined
  /** The user whose tokens `cassio token` manages. By default the command logs in as this user. */
  readonly subject?: string | undefined
}

export interface Credentials extends Pick<ClientOptions, 'secret' | 'user'> {
  readonly password?: string | undefined
  readonly token?: string | undefined
  readonly tls?: boolean | ClientTlsOptions | undefined
  /** Functions that reread password, token and TLS files. The client uses them, not the values. */
  readonly fromFiles?: Pick<ClientOptions, 'password' | 'token' | 'tls'> | undefined
}

/** Asks for a password, and resolves to what the user types. The input is not echoed. */
export type AskPassword = (question: string) => Promise<string>

type Environment = Readonly<Record<string, string | undefined>>

/** @throws CassioError CASSIO_CONFIG */
export async function readCredentials(
  flags: LoginFlags,
  environment: Environment,
  nearby: NearbyCluster | undefined,
  ask: AskPassword | undefined,
): Promise<Credentials> {
  const isSecretTyped =
    flags.secretFile !== undefined && flags.secretFile !== environment.CASSIO_SECRET_FILE
  const isSecretGiven = (flags.secretFile ?? environment.CASSIO_SECRET) !== undefined
  const isUserTyped = (flags.user ?? flags.passwordFile ?? flags.tokenFile) !== undefined
  if (isSecretTyped && isUserTyped) {
    throw configError('--secret-file logs in as root; leave it out to log in as a user')
  }
  const hasSecret = isSecretGiven || nearby?.secretFile !== undefined
  const hasCertificate = (flags.tlsCert ?? environment.CASSIO_TLS_CERT) !== undefined
  const isSecretOrCertificateTyped = !isUserTyped && (isSecretTyped || flags.tlsCert !== undefined)
  const login = isSecretOrCertificateTyped
    ? undefined
    : await readLogin(flags, environment, hasSecret || hasCertificate, ask)
  const byCertificate =
    flags.tlsCert === undefined ? hasCertificate && !isSecretGiven : !isSecretTyped
  if (login === undefined && !byCertificate && hasSecret) {
    const secret = readSecret(flags.secretFile ?? nearby?.secretFile, environment)
    const onlyMode = { CASSIO_TLS: environment.CASSIO_TLS }
    const tls = await readTls(flags, onlyMode)
    return { secret, tls, fromFiles: tlsFromFiles(flags, onlyMode, tls) }
  }
  const tls = await readTls(flags, environment)
  if (tls === false || (login === undefined && tls === undefined)) return { ...login, tls }
  const given = typeof tls === 'object' ? tls : {}
  const ca = given.ca ?? (await findAuthorities(flags, environment, nearby))
  const tlsWithCa = { ...given, ca }
  const fromFiles = { ...login?.fromFiles, ...tlsFromFiles(flags, environment, tlsWithCa) }
  return { ...login, tls: tlsWithCa, fromFiles }
}

function tlsFromFiles(
  flags: LoginFlags,
  environment: Environment,
  first: Credentials['tls'],
): Credentials['fromFiles'] {
  if (typeof first !== 'object') return undefined
  const tls = readingAgain(tlsPaths(flags, environment), first, async () => {
    const now = (await readTls(flags, environment)) as ClientTlsOptions
    return { ...now, ca: now.ca ?? first.ca }
  })
  return tls && { tls }
}

/**
 * Returns a function that returns `first` at its first call, and calls `read` at every later call.
 * `read` opens the files at `paths` anew, so they may be replaced by a rename or a new symlink.
 * @returns undefined unless the paths can be read again: see `areFiles`.
 */
export function readingAgain<Value>(
  paths: readonly (string | undefined)[],
  first: Value,
  read: CredentialFunction<Value>,
): CredentialFunction<Value> | undefined {
  if (!areFiles(paths)) return undefined
  let calls = 0
  return () => (calls++ === 0 ? first : read())
}

/** Whether a path is given, and all can be reread. A pipe or terminal can be read only once. */
export function areFiles(paths: readonly (string | undefined)[]): boolean {
  const given = paths.filter((path) => path !== undefined)
  const isFile = (path: string) => statSync(path, { throwIfNoEntry: false })?.isFile() !== false
  return given.length > 0 && given.every(isFile)
}

/** @param hasOtherWay Whether a secret or certificate can log in instead. */
async function readLogin(
  flags: LoginFlags,
  environment: Environment,
  hasOtherWay: boolean,
  ask: AskPassword | undefined,
): Promise<Credentials | undefined> {
  if (flags.tokenFile !== undefined && flags.passwordFile !== undefined) {
    throw configError('--token-file and --password-file cannot be used together')
  }
  if (flags.tokenFile !== undefined) return tokenLogin(flags.user, flags.tokenFile)
  const { CASSIO_TOKEN_FILE, CASSIO_TOKEN, CASSIO_PASSWORD_FILE, CASSIO_PASSWORD } = environment
  const user = flags.user ?? environment.CASSIO_USER
  const passwordFile = flags.passwordFile ?? CASSIO_PASSWORD_FILE
  const hasPassword = (passwordFile ?? CASSIO_PASSWORD) !== undefined
  const hasToken = (CASSIO_TOKEN_FILE ?? CASSIO_TOKEN) !== undefined
  if (hasToken && !hasPassword) {
    if (CASSIO_TOKEN_FILE !== undefined) return tokenLogin(user, CASSIO_TOKEN_FILE)
    return { user, token: CASSIO_TOKEN!.trim() }
  }
  if (hasToken && flags.passwordFile === undefined) {
    throw configError('the environment has both a password and a token; unset one of them')
  }
  const name = user ?? (hasPassword || !hasOtherWay ? flags.subject : undefined)
  if (name === undefined && !hasPassword) return undefined
  if (name === undefined) throw configError('a password needs a user: --user NAME, or CASSIO_USER')
  if (passwordFile !== undefined) return passwordLogin(name, passwordFile)
  const password = CASSIO_PASSWORD ?? (await ask?.(`Password of ${name}: `))
  if (password !== undefined && password !== '') return { user: name, password }
  const otherwise = user === undefined ? ', or the secret with --secret-file' : ''
  throw configError(
    `the user ${name} needs a password`,
    `Give it with --password-file or CASSIO_PASSWORD${otherwise}.`,
  )
}

function tokenLogin(user: string | undefined, path: string): Credentials {
  const read = () => readSecretFile(path, 'the token file').trim()
  const token = read()
  return { user, token, fromFiles: { token: readingAgain([path], token, read) ?? token } }
}

function passwordLogin(user: string, path: string): Credentials {
  const read = () => readSecretFile(path, 'the password file')
  const password = read()
  return {
    user,
    password,
    fromFiles: { password: readingAgain([path], password, read) ?? password },
  }
}

function tlsPaths(flags: LoginFlags, environment: Environment): (string | undefined)[] {
  const { CASSIO_TLS_CA, CASSIO_TLS_CERT, CASSIO_TLS_KEY } = environment
  const { tlsCa = CASSIO_TLS_CA, tlsCert = CASSIO_TLS_CERT, tlsKey = CASSIO_TLS_KEY } = flags
  return [tlsCa, tlsCert, tlsKey]
}

/** Maps each value of CASSIO_TLS to the client's `tls`. A node's `--tls` has the same values. */
const MODES: ReadonlyMap<string, boolean | undefined> = new Map([
  ['auto', undefined],
  ['optional', undefined],
  ['required', true],
  ['off', false],
])

async function readTls(flags: LoginFlags, environment: Environment): Promise<Credentials['tls']> {
  const { CASSIO_TLS: mode = 'auto' } = environment
  if (!MODES.has(mode))
    throw configError(`CASSIO_TLS must be one of ${[...MODES.keys()].join(', ')}`)
  const [tlsCa, tlsCert, tlsKey] = tlsPaths(flags, environment)
  const servername = flags.tlsServername ?? environment.CASSIO_TLS_SERVERNAME
  if ((tlsCert === undefined) !== (tlsKey === undefined)) {
    throw configError('--tls-cert and --tls-key go together')
  }
  if ((tlsCa ?? tlsCert ?? servername) === undefined) return flags.tls ?? MODES.get(mode)
  const tls: ClientTlsOptions = {
    ca: await readTlsFile('--tls-ca', tlsCa, readPemFile),
    cert: await readTlsFile('--tls-cert', tlsCert, readPemFile),
    key: await readTlsFile('--tls-key', tlsKey, readKeyFile),
    servername,
  }
  return tls
}

/** @throws CassioError CASSIO_CONFIG that names the flag. */
export async function readTlsFile(
  flag: string,
  path: string | undefined,
  read: (path: string) => Promise<string>,
): Promise<string | undefined> {
  try {
    return path === undefined ? undefined : await read(path)
  } catch (error) {
    throw configError(`${flag}: ${(error as Error).message}`)
  }
}

/**
 * Finds the cluster's CAs if `--tls-ca` is not given. It reads the cluster's CA file, or derives
 * the CAs from the cluster's secret.
 * @returns undefined if neither is available. The public CAs then apply.
 */
async function findAuthorities(
  flags: LoginFlags,
  environment: Environment,
  nearby: NearbyCluster | undefined,
): Promise<string | undefined> {
  if (nearby?.caFile !== undefined) return readTlsFile('the CA file', nearby.caFile, readPemFile)
  if (nearby?.certificateFile !== undefined) return undefined
  let found: ReturnType<typeof readNodeSecrets>
  try {
    const secretFile = flags.secretFile ?? nearby?.secretFile
    found = readNodeSecrets({ secretFile, secretFileAlso: nearby?.secretFileAlso }, environment)
  } catch {
    // An ordinary user may not be allowed to read the secret.
    return undefined
  }
  const { secret, secretsAlso = [] } = found
  return secret === undefined ? undefined : secretAuthorities([secret, ...secretsAlso])
}
