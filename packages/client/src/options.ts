import {
  bindContext,
  type Clock,
  type Disk,
  type Network,
  type Random,
  type Timers,
  type TimeSkips,
  type Tuning,
} from '@cassiopeia/env'
import {
  ConsistencyLevel,
  formatAddress,
  type OptionTable,
  parseAddress,
  parseConsistencyLevel,
  parseOptionTable,
  wrongOptions,
} from '@cassiopeia/protocol'
import {
  type ClientTlsOptions,
  type CredentialFunction,
  functionsIn,
  securityViolations,
} from './connection/security'
import type { ClientTracer } from './tracing/tracer'

/** The port that nodes listen on by default. */
export const DEFAULT_PORT = 9000

/**
 * The clock, timers, random numbers and network that a client uses. A simulated cluster's
 * `clientPorts()` returns them.
 */
export interface ClientPorts {
  /** Measures deadlines, and gives the time of day for expiry. */
  readonly clock: Clock
  /** Ends calls at their deadlines, and batches the calls of one event loop turn. */
  readonly timers: Timers
  /** Makes ids, nonces and the jitter of pauses. */
  readonly random: Random
  /** Connects to nodes. */
  readonly network: Network
  /** Needed only by `client.mirror` with the option `file`. */
  readonly disk?: Disk
  /** Lets simulations lower thresholds and turn off fast paths. */
  readonly tuning?: Tuning | undefined
  /**
   * Calls `listener` when a simulation's time has stopped, so that waiting calls can fail.
   * @returns a function that removes the listener.
   */
  readonly onStandstill?: (listener: (error: Error) => void) => () => void
  /** Lets locks and leases outlast a simulated cluster's `skip`. */
  readonly skips?: TimeSkips
}

/** Options of `new CassioClient()`. All may be left out. */
export interface ClientOptions {
  /**
   * Nodes to connect to first, as HOST:PORT, or HOST for port 9000. The client learns the others
   * from them. Default `['127.0.0.1:9000']`.
   */
  readonly contactPoints?: readonly string[] | undefined
  /**
   * The datacenter in which this program runs. Calls prefer its nodes, and calls at LOCAL
   * consistency levels stay in it. LOCAL levels need this option with several datacenters.
   */
  readonly datacenter?: string | undefined
  /**
   * Fallback datacenters, in order. Calls at LOCAL levels go there once `datacenter` has been
   * silent for 5 s, and return once it has answered for 30 s. Default: none.
   */
  readonly failover?: readonly string[] | undefined
  /** The keyspace of all calls on keys. Files and SQL ignore it. Default 'default'. */
  readonly keyspace?: string | undefined
  /** The consistency level if a call gives none. Default: the keyspace's level, or 'QUORUM'. */
  readonly consistency?: ConsistencyLevel | undefined
  /** The consistency level if a read or scan gives none. Default: `consistency`. */
  readonly readConsistency?: ConsistencyLevel | undefined
  /** The consistency level if a write gives none. Default: `consistency`. */
  readonly writeConsistency?: ConsistencyLevel | undefined
  /** Milliseconds until a call fails. 1 to 600,000; default 5,000. */
  readonly timeoutMs?: number | undefined
  /** Milliseconds until `connect` fails. 1 to 600,000; default 5,000. */
  readonly connectTimeoutMs?: number | undefined
  /**
   * A read that is unanswered for this many milliseconds is also sent to a second node. The wait is
   * at least four times the first node's usual latency. 1 to 600,000; default 50.
   */
  readonly hedgeAfterMs?: number | undefined
  /**
   * The timeout of a write's first attempt, in milliseconds. It is at least ten times the node's
   * usual latency, and doubles with each attempt. 10 to 600,000; default 250.
   */
  readonly attemptTimeoutMs?: number | undefined
  /** Milliseconds before the first attempt to reconnect to a node. 1 to 60,000; default 50. */
  readonly backoffMinMs?: number | undefined
  /**
   * The longest pause between attempts to reconnect, in milliseconds. The pauses double from
   * `backoffMinMs`, which must not exceed this option. 1 to 600,000; default 2,000.
   */
  readonly backoffMaxMs?: number | undefined
  /**
   * How many calls may be in flight; more are refused with CASSIO_OVERLOADED. 1 to 1,000,000;
   * default 10,000.
   */
  readonly inFlightMax?: number | undefined
  /**
   * How many bytes of values may be in flight, sent or expected; further calls wait. 64 KiB to 1
   * GiB; default 4 MiB.
   */
  readonly inFlightBytesMax?: number | undefined
  /** How many bytes may wait to be sent on one connection. 64 KiB to 1 GiB; default 32 MiB. */
  readonly sendBufferBytesMax?: number | undefined
  /**
   * The cluster's shared secret. It is never sent. A client with a secret refuses nodes that do not
   * require one.
   */
  readonly secret?: string | undefined
  /** The user to log in as, instead of `secret`. It needs `password`. */
  readonly user?: string | undefined
  /**
   * The password of `user`. It is sent only over TLS, after the node's certificate was checked. If
   * you give a function, it is called at the start, and again when a node refuses the password.
   */
  readonly password?: string | CredentialFunction<string> | undefined
  /**
   * A token to log in with, instead of `secret`. Like a password, it is sent only over TLS. A
   * function is called at the start, before the token expires, and when a node refuses the token.
   */
  readonly token?: string | CredentialFunction<string> | undefined
  /**
   * `true` or an object requires TLS; `false` turns it off. By default, `secret` uses TLS where a
   * node offers it, and `password` and `token` require TLS. A function is called at the start,
   * before the client's certificate expires, and when either side refuses the other.
   */
  readonly tls?: boolean | ClientTlsOptions | CredentialFunction<ClientTlsOptions> | undefined
  /**
   * A tracer of `@opentelemetry/api`. Each call gets a span. If the call is sampled, nodes add
   * their own spans: see docs/operating/traces.md.
   */
  readonly tracer?: ClientTracer | undefined
  /** Clock, timers, random numbers and network, for simulations. Default: those of Node. */
  readonly ports?: ClientPorts | undefined
}

/** No call may take longer than 10 minutes. */
export const TIMEOUT_MS_MAX = 600_000

const KIB = 1024
const MIB = KIB * KIB

/** Every client option with its default and limits. A test checks the reference docs against it. */
export const CLIENT_OPTIONS: OptionTable<ClientOptions> = Object.freeze({
  contactPoints: {
    type: 'texts',
    default: [`127.0.0.1:${DEFAULT_PORT}`],
    doc: 'Nodes to connect to first, HOST:PORT; the client learns the others from them.',
  },
  datacenter: { type: 'text', optional: true, doc: 'Datacenter in which the program runs.' },
  failover: { type: 'texts', optional: true, doc: 'Datacenters to use while its own is silent.' },
  keyspace: { type: 'text', optional: true, doc: 'Keyspace of all calls on keys.' },
  consistency: { type: 'text', default: 'QUORUM', doc: 'Level of calls that name none.' },
  readConsistency: { type: 'text', optional: true, doc: 'The same for reads only.' },
  writeConsistency: { type: 'text', optional: true, doc: 'The same for writes only.' },
  timeoutMs: integer(5_000, 1, TIMEOUT_MS_MAX, 'Milliseconds until a call fails.'),
  connectTimeoutMs: integer(5_000, 1, TIMEOUT_MS_MAX, 'Milliseconds until connect fails.'),
  hedgeAfterMs: integer(50, 1, TIMEOUT_MS_MAX, 'Milliseconds until a slow read is hedged.'),
  attemptTimeoutMs: integer(250, 10, TIMEOUT_MS_MAX, 'Milliseconds for one attempt of a write.'),
  backoffMinMs: integer(50, 1, 60_000, 'First pause before reconnecting, in ms.'),
  backoffMaxMs: integer(2_000, 1, TIMEOUT_MS_MAX, 'Longest pause before reconnecting, in ms.'),
  inFlightMax: integer(10_000, 1, 1_000_000, 'Calls in flight, besides watches; more are refused.'),
  inFlightBytesMax: integer(4 * MIB, 64 * KIB, KIB * MIB, 'Bytes of values in flight; more wait.'),
  sendBufferBytesMax: integer(32 * MIB, 64 * KIB, KIB * MIB, 'Bytes waiting for one connection.'),
  secret: { type: 'text', optional: true, doc: 'Shared secret of nodes and clients.' },
  user: { type: 'text', optional: true, doc: 'User to log in as, instead of the secret.' },
  password: { type: 'text', optional: true, doc: "That user's password." },
  token: { type: 'text', optional: true, doc: 'Token to log in with, instead of the secret.' },
  tls: { type: 'object', optional: true, doc: 'true, false, or { ca, cert, key, servername }.' },
  tracer: { type: 'object', optional: true, doc: 'A tracer of @opentelemetry/api.' },
  ports: { type: 'object', optional: true, doc: 'Clock, timers, random and network.' },
})

type Parsed = {
  readonly [Name in keyof ClientOptions]-?: Name extends
    | 'datacenter'
    | 'failover'
    | 'keyspace'
    | 'readConsistency'
    | 'writeConsistency'
    | 'secret'
    | 'user'
    | 'password'
    | 'token'
    | 'tls'
    | 'tracer'
    | 'ports'
    ? ClientOptions[Name]
    : Exclude<ClientOptions[Name], undefined>
}

/**
 * The options after parsing. All are complete and within their limits, addresses have ports, and
 * consistency levels are numeric codes.
 */
export interface ClientSettings
  extends Omit<Parsed, 'consistency' | 'readConsistency' | 'writeConsistency'> {
  readonly readLevel: number
  readonly writeLevel: number
  /** The level that the application set, or undefined. It overrides a keyspace's level. */
  readonly readLevelGiven: number | undefined
  readonly writeLevelGiven: number | undefined
}

/** The settings that calls need. They lead to no credentials, so their holders can be logged. */
export type CallSettings = Omit<
  ClientSettings,
  'secret' | 'password' | 'token' | 'tls' | 'tracer' | 'ports'
>

/** @throws CassioError CASSIO_CONFIG, which names every wrong option. */
export function parseOptions(options: ClientOptions): ClientSettings {
  // A list was given. It is not quoted, because a URL may contain a password.
  if (Object.hasOwn(options, 0)) {
    throw wrongOptions('client', ["expected an object, such as { contactPoints: ['HOST:PORT'] }"])
  }
  const { tls } = options
  // The option table cannot check functions or a boolean `tls`, so those values bypass it.
  const names = [...functionsIn(options), ...(typeof tls === 'boolean' ? (['tls'] as const) : [])]
  const others = Object.fromEntries(names.map((name) => [name, bindContext(options[name])]))
  const rest = { ...options, ...Object.fromEntries(names.map((name) => [name, undefined])) }
  const parsed = parseOptionTable<ClientOptions, Parsed>(CLIENT_OPTIONS, rest, 'client', (each) => [
    ...check(each),
    ...securityViolations({ ...each, ...others }),
  ])
  const { consistency, readConsistency = consistency, writeConsistency = consistency } = parsed
  const readLevel = ConsistencyLevel[parseConsistencyLevel(readConsistency)]
  const writeLevel = ConsistencyLevel[parseConsistencyLevel(writeConsistency)]
  return {
    ...parsed,
    ...others,
    contactPoints: [...new Set(parsed.contactPoints.map(completeAddress))],
    readLevel,
    writeLevel,
    readLevelGiven: (options.readConsistency ?? options.consistency) ? readLevel : undefined,
    writeLevelGiven: (options.writeConsistency ?? options.consistency) ? writeLevel : undefined,
  }
}

/**
 * @returns the address as HOST:PORT, with the default port if `text` has none.
 * @throws RangeError when `text` is not an address.
 */
export function completeAddress(text: string): string {
  const isComplete = /:\d+$/.test(text)
  return formatAddress(parseAddress(isComplete ? text : `${text}:${DEFAULT_PORT}`))
}

function check(settings: Parsed): string[] {
  const violations: string[] = []
  const attempt = (name: string, parse: () => unknown): void => {
    try {
      parse()
    } catch (error) {
      violations.push(`${name}: ${(error as Error).message}`)
    }
  }
  if (Array.isArray(settings.contactPoints)) {
    for (const text of settings.contactPoints) {
      attempt('contactPoints', () => completeAddress(String(text)))
    }
    const simulated = settings.contactPoints.find((text) => /\.invalid(:\d+)?$/.test(String(text)))
    if (settings.ports === undefined && simulated !== undefined) {
      violations.push(
        `contactPoints: ${simulated} exists only in a simulation; pass its ports, too: ` +
          '{ contactPoints: cluster.contactPoints, ports: cluster.clientPorts() }',
      )
    }
  }
  for (const name of ['consistency', 'readConsistency', 'writeConsistency'] as const) {
    const level = settings[name]
    if (typeof level === 'string') attempt(name, () => parseConsistencyLevel(level))
  }
  if (typeof settings.tracer === 'object' && typeof settings.tracer.startSpan !== 'function') {
    violations.push("tracer has no startSpan: pass trace.getTracer('cassiopeia')")
  }
  violations.push(...failoverViolations(settings))
  if (settings.backoffMinMs > settings.backoffMaxMs) {
    violations.push('backoffMinMs is above backoffMaxMs')
  }
  for (const name of ['clock', 'timers', 'random', 'network'] as const) {
    const isMissing = settings.ports !== undefined && typeof settings.ports?.[name] !== 'object'
    if (isMissing) violations.push(`ports has no ${name}`)
  }
  return violations
}

function failoverViolations({ datacenter, failover }: Parsed): string[] {
  if (!Array.isArray(failover) || failover.length === 0) return []
  if (datacenter === undefined) return ['failover needs datacenter']
  const isDistinct = new Set([datacenter, ...failover]).size > failover.length
  return isDistinct ? [] : ['failover must name other datacenters than datacenter, each once']
}

function integer(fallback: number, min: number, max: number, doc: string) {
  return { type: 'integer', default: fallback, min, max, doc } as const
}
