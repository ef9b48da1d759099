import { lookup as systemLookup } from 'node:dns'
import { connect, createServer, type LookupFunction, type Server } from 'node:net'
import { drainHighWaterBytes, formatAddress } from '../../format'
import { type Logger, silentLogger } from '../../ports/logger'
import type {
  Address,
  Connection,
  ConnectionHandlers,
  Listener,
  Network,
} from '../../ports/network'
import type { DialTls, Tls } from '../../ports/tls'
import { realTime } from '../../real-time'
import { RepeatedLines } from '../../repeated-lines'
import { NodeTimers } from '../node-timers'
import { connectionsPossible } from '../process/open-files'
import { NODE_TLS } from '../tls/node-tls'
import { TlsConnection } from '../tls/tls-connection'
import { addressesOf, type Lookup, listenEverywhere, portOf } from './listen-everywhere'
import { received, TcpConnection } from './tcp-connection'

/** After this much silence, TCP keep-alive starts to probe an idle connection. */
const keepAliveDelayMs = 10_000
/**
 * How long to try each address of a host name before the next. The last address has no limit.
 * Node.js's default of 250 ms is too short: on a slow link, every attempt but the last would fail.
 */
const attemptTimeoutMs = 2_000
/** How long to wait for one DNS server before the next is asked. */
const nameServerTimeoutMs = 2_000

export const socketOptions = {
  allowHalfOpen: true,
  noDelay: true,
  keepAlive: true,
  keepAliveInitialDelay: keepAliveDelayMs,
} as const

export class TcpNetwork implements Network {
  private possible: number | undefined

  constructor(
    private readonly logger: Logger = silentLogger,
    private readonly lookup: Lookup = systemLookup,
    /** The DNS servers for SRV records. Default: those of the system. */
    private readonly nameServers?: readonly string[],
  ) {}

  get connectionsMax(): number | undefined {
    this.possible ??= connectionsPossible() ?? Number.POSITIVE_INFINITY
    return this.possible
  }

  get tls(): Tls {
    return NODE_TLS
  }

  async listen(address: Address, accept: (connection: Connection) => void): Promise<Listener> {
    const lines = new RepeatedLines(this.logger, new NodeTimers())
    const servers = await listenEverywhere(address, this.lookup, () =>
      createServer(
        { ...socketOptions, highWaterMark: drainHighWaterBytes, pauseOnConnect: true },
        (socket) => accept(TcpConnection.accepted(socket)),
      ),
    )
    return new TcpListener(servers, address.host, lines)
  }

  resolve(host: string): Promise<string[]> {
    return addressesOf(host, this.lookup)
  }

  async resolveSrv(name: string, signal: AbortSignal): Promise<Address[]> {
    const { Resolver } = require('node:dns/promises') as typeof import('node:dns/promises')
    // A new resolver has no cache, and can be cancelled alone.
    const resolver = new Resolver({ timeout: nameServerTimeoutMs })
    if (this.nameServers !== undefined) resolver.setServers(this.nameServers)
    signal.addEventListener('abort', () => resolver.cancel(), { once: true })
    const records = await resolver.resolveSrv(name)
    // The target "." means that there is no such service (RFC 2782).
    return records.flatMap(({ name: host, port }) => (/^\.?$/.test(host) ? [] : { host, port }))
  }

  dial(address: Address, handlers: ConnectionHandlers, tls?: DialTls, turn = 0): Connection {
    const options = {
      ...socketOptions,
      host: address.host,
      port: address.port,
      lookup: turn === 0 ? this.lookup : rotated(this.lookup, turn),
      autoSelectFamilyAttemptTimeout: attemptTimeoutMs,
    }
    if (tls !== undefined) return TlsConnection.dialled(connect(options), address, tls, handlers)
    const take = (length: number): boolean => connection.take(length)
    const socket = connect({
      ...options,
      onread: { buffer: received, callback: take },
      // `connect` passes this option on to the stream, although its type does not declare it.
      ...{ writableHighWaterMark: drainHighWaterBytes },
    })
    const connection = new TcpConnection(socket, formatAddress(address))
    connection.setHandlers(handlers)
    return connection
  }
}

function rotated(lookup: LookupFunction, turn: number): LookupFunction {
  return (host, options, done) =>
    lookup(host, options, (error, found, family) => {
      if (!Array.isArray(found)) return done(error, found, family)
      const at = turn % found.length
      done(error, [...found.slice(at), ...found.slice(0, at)])
    })
}

export class TcpListener implements Listener {
  readonly address: Address
  private closed: Promise<void> | undefined

  constructor(
    private readonly servers: readonly Server[],
    host: string,
    private readonly lines: RepeatedLines,
  ) {
    this.address = { host, port: portOf(servers[0]!) }
    for (const server of servers) {
      // For example EMFILE: this connection is lost, but the next one may be accepted.
      server.on('error', (error) => lines.warn('accept failed', { error }))
    }
  }

  close(): Promise<void> {
    this.closed ??= new Promise((resolve) => {
      // Do not wait for the callback of `server.close`: it waits for accepted connections, which
      // stay open. The port itself is free as soon as the call returns.
      for (const server of this.servers) server.close()
      this.lines.close()
      realTime.setImmediate(resolve)
    })
    return this.closed
  }
}
