import { CassioClient, type ClientOptions } from '@cassiopeia/client'
import type { Logger } from '@cassiopeia/env'
import {
  CassioError,
  type ConsistencyLevel,
  formatAddress,
  parseAddress,
  parseConsistencyLevel,
} from '@cassiopeia/protocol'
import { findNearbyCluster, type NearbyCluster } from '../local-cluster/nearby'
import { findServiceSettings } from '../settings/service-settings'
import { TIMEOUT_MS_MAX } from '../verbs/run'
import type { AskPassword, Credentials, LoginFlags } from './credentials'
import { parseWholeNumber } from './flags'
import { LOGIN_OPTIONS } from './login-options'
import { attributeName, splitList } from './node-flags'
import { configError, readSecret } from './secret'

const CONTACT_DEFAULT = '127.0.0.1:9000'

const NO_CLUSTER_ADVICE =
  'No cluster is running in this folder. Start one with cassio cluster start --detach, or name a node of ' +
  'another cluster with --contact. A node with --cassandra is at 127.0.0.1:9042.'

/** Long enough for a cluster that is starting, and short enough to report an error quickly. */
const CONNECT_TIMEOUT_MS = 2_000
/** The request timeout with --failover: longer than the 5 s after which the client fails over. */
const FAILOVER_TIMEOUT_MS = 12_000

export interface ConnectFlags extends LoginFlags {
  /** The settings file of a node. */
  readonly config?: string
  readonly contact?: string
  readonly datacenter?: string | undefined
  readonly failover?: string
  readonly consistency?: string
  readonly timeoutMs?: string
}

export interface ConnectSettings extends Credentials {
  readonly contactPoints: string[]
  /** Advice to show if no contact point can be reached. */
  readonly advice?: string
  readonly datacenter?: string
  readonly failover?: readonly string[]
  readonly consistency: ConsistencyLevel | undefined
  readonly timeoutMs: number | undefined
}

/**
 * Parses the flags that say how to reach a cluster.
 *
 * @param findNearby Finds the cluster to use when no contact is named.
 * @throws CassioError CASSIO_CONFIG
 */
export function readConnectFlags(
  flags: ConnectFlags,
  environment: Readonly<Record<string, string | undefined>>,
  findNearby = () => findNearbyCluster('.'),
): ConnectSettings {
  const nearby = flags.contact === undefined ? findNearby() : undefined
  const { datacenter, failover } = flags
  if (failover && !datacenter) throw configError('--failover needs --datacenter')
  const isGuess = flags.contact === undefined && nearby === undefined
  return {
    ...(isGuess ? { advice: NO_CLUSTER_ADVICE } : {}),
    contactPoints:
      nearby?.addresses ?? parseAddresses('--contact', flags.contact ?? CONTACT_DEFAULT),
    ...(datacenter && { datacenter }),
    ...(failover && { failover: splitList(failover) }),
    secret: readSecret(flags.secretFile ?? nearby?.secretFile, environment),
    consistency: flags.consistency === undefined ? undefined : parseLevel(flags.consistency),
    timeoutMs:
      flags.timeoutMs === undefined
        ? undefined
        : parseWholeNumber('--timeout-ms', flags.timeoutMs, 1, TIMEOUT_MS_MAX),
  }
}

/**
 * Finds out how to reach the cluster, and how to log in.
 * @throws CassioError CASSIO_CONFIG
 */
export async function findConnection(
  flags: ConnectFlags,
  environment: Readonly<Record<string, string | undefined>>,
  askPassword?: AskPassword,
): Promise<ConnectSettings> {
  const nearby = flags.contact === undefined ? await findCluster(flags, environment) : undefined
  const hasLoginSettings =
    flags.subject !== undefined ||
    LOGIN_OPTIONS.some(({ name }) => flags[attributeName(name) as 'user'] !== undefined) ||
    Object.keys(environment).some((name) => LOGIN_VARIABLE.test(name))
  if (!hasLoginSettings) return readConnectFlags(flags, environment, () => nearby)
  const withoutSecret = nearby && { addresses: nearby.addresses, secretFile: undefined }
  const settings = readConnectFlags({ ...flags, secretFile: undefined }, {}, () => withoutSecret)
  const { readCredentials } = require('./credentials') as typeof import('./credentials')
  return { ...settings, ...(await readCredentials(flags, environment, nearby, askPassword)) }
}

const LOGIN_VARIABLE = /^CASSIO_(USER|PASSWORD|TOKEN|TLS)/

/**
 * Finds the cluster to use if --contact is not given. It tries, in order: the node of the --config
 * file, a local cluster found from the current directory, and this machine's system service.
 *
 * @throws CassioError CASSIO_CONFIG
 */
export async function findCluster(
  flags: Pick<ConnectFlags, 'config'>,
  environment: Readonly<Record<string, string | undefined>>,
): Promise<NearbyCluster | undefined> {
  const nearby = flags.config === undefined ? findNearbyCluster('.') : undefined
  const path = flags.config ?? (nearby === undefined ? findServiceSettings() : undefined)
  if (path === undefined) return nearby
  const { nodeInFile } =
    require('../settings/node-in-file') as typeof import('../settings/node-in-file')
  return nodeInFile(path, environment)
}

export interface OpenClient {
  readonly client: CassioClient
  /** Settles like `CassioClient.connect`. */
  readonly connected: Promise<void>
  /** Connects again after a failure. */
  reconnect(): Promise<void>
}

/** Creates a client and begins to connect. Callers that need the connection await `connected`. */
export function openClient(settings: ConnectSettings, more: ClientOptions = {}): OpenClient {
  const { timeoutMs, advice, consistency: _, fromFiles, ...options } = settings
  const client = new CassioClient({
    ...options,
    ...fromFiles,
    ...more,
    ...(options.failover && { timeoutMs: FAILOVER_TIMEOUT_MS }),
    connectTimeoutMs: timeoutMs ?? CONNECT_TIMEOUT_MS,
  })
  const connect = () => {
    const connected = client.connect().catch((error: unknown) => {
      throw advice === undefined ? error : withAdvice(error, advice)
    })
    // Prevent an unhandled rejection: not every caller awaits `connected`.
    connected.catch(() => {})
    return connected
  }
  return { client, connected: connect(), reconnect: connect }
}

/** Logs when the login of a long-running command ends, and when it has logged in again. */
export function logLogins(client: CassioClient, logger: Pick<Logger, 'info' | 'warn'>): void {
  let isLoggedOut = false
  let lastFailure = ''
  client.on('loginEnded', ({ error }) => {
    isLoggedOut = true
    logger.warn('the login has ended', { reason: error.message })
  })
  client.on('credentialsFailed', ({ error: { message } }) => {
    if (message !== lastFailure) logger.warn('cannot renew the login yet', { reason: message })
    lastFailure = message
  })
  client.on('nodeConnected', () => {
    if (isLoggedOut) logger.info('logged in again')
    isLoggedOut = false
  })
}

function withAdvice(error: unknown, advice: string): unknown {
  if (!(error instanceof CassioError) || error.code !== 'CASSIO_CONNECTION') return error
  const { code, message, causes } = error
  return new CassioError(code, message, { causes, advice }, { cause: error })
}

/**
 * Parses `HOST:PORT,HOST:PORT`.
 * @throws CassioError CASSIO_CONFIG naming the part that is not an address.
 */
export function parseAddresses(flag: string, text: string): string[] {
  try {
    const addresses = splitList(text).map((part) => formatAddress(parseAddress(part)))
    if (addresses.length > 0) return addresses
  } catch (error) {
    throw configError(`${flag}: ${(error as Error).message}`)
  }
  throw configError(`${flag} names no address; expected HOST:PORT,...`)
}

function parseLevel(text: string): ConsistencyLevel {
  try {
    return parseConsistencyLevel(text)
  } catch (error) {
    throw configError(`--consistency: ${(error as Error).message}`)
  }
}
