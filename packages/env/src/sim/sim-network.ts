import { formatAddress } from '../format'
import type { Address, Connection, ConnectionHandlers, Listener, Network } from '../ports/network'
import type { DialTls, Tls } from '../ports/tls'
import { systemError } from '../system-error'
import type { Incarnation } from './incarnation'
import type { KeyedRandom, Seed } from './keyed-random'
import { type Link, type LinkOptions, LinkTable } from './link-faults'
import type { Scheduler } from './scheduler'
import { type ConnectionWorld, SimConnection } from './sim-connection'
import type { SimPipe } from './sim-pipe'
import type { SimTls, TlsFault } from './sim-tls'
import { SimTlsConnection } from './sim-tls-connection'

/** A dial without an answer is repeated at this interval, until `dialTimeoutMs` has passed. */
const dialRetryMs = 1_000
const dialTimeoutMs = 20_000
/** The first port that a host assigns, for dialling or for `listen` with port 0. It counts up. */
const freePortFirst = 20_000

interface OpenListener {
  readonly owner: Incarnation
  readonly accept: (connection: SimConnection) => void
}

/** The network of a simulation: its listeners, connections and links. */
export class SimNetworkFabric implements ConnectionWorld {
  readonly links: LinkTable
  /** Faults of the TLS handshakes that a process begins, by the process's name. */
  readonly tlsFaults = new Map<string, TlsFault>()
  private readonly listeners = new Map<string, OpenListener>()
  /**
   * The last process that listened at each address. If its machine has no power, the address does
   * not answer.
   */
  private readonly lastOwners = new Map<string, Incarnation>()
  private readonly connections = new Set<SimConnection>()
  /**
   * Pipes (one direction of a connection) whose packets wait at a cut link. The connection may
   * already be closed, because a kernel still sends queued data after a close.
   */
  private readonly holding = new Set<SimPipe>()
  private readonly nextPorts = new Map<string, number>()

  constructor(
    readonly scheduler: Scheduler,
    seed: Seed,
    options: Partial<LinkOptions>,
    /** Returns the process on a host. It is used for addresses where no process has listened. */
    private readonly hostOwner: (host: string) => Incarnation | undefined,
  ) {
    this.links = new LinkTable(seed, options)
  }

  isCut(link: Link): boolean {
    return this.links.isCut(link)
  }

  forget(connection: SimConnection): void {
    this.connections.delete(connection)
  }

  hold(pipe: SimPipe): void {
    this.holding.add(pipe)
  }

  /** Resends held packets. Called when links are mended, and when a machine has power again. */
  releaseHeld(): void {
    const holding = [...this.holding]
    this.holding.clear()
    for (const pipe of holding) pipe.release()
  }

  /** Immediately resets every connection between two processes. */
  resetConnections(a: string, b: string): void {
    for (const connection of [...this.connections]) {
      if (connection.link.from === a && connection.link.to === b) connection.resetBoth()
    }
  }

  /** A process has ended. Its kernel closes its sockets, unless the machine has lost power. */
  processEnded(owner: Incarnation, hasPower: boolean, random: KeyedRandom): void {
    for (const [key, listener] of this.listeners) {
      if (listener.owner === owner) this.listeners.delete(key)
    }
    for (const connection of [...this.connections]) {
      if (connection.owner !== owner) continue
      connection.abandon(hasPower ? (random.chance(0.5) ? 'fin' : 'reset') : 'silence')
      this.connections.delete(connection)
    }
  }

  freePort(host: string): number {
    let port = this.nextPorts.get(host) ?? freePortFirst
    while (this.listeners.has(formatAddress({ host, port }))) port += 1
    this.nextPorts.set(host, port + 1)
    return port
  }

  listen(
    owner: Incarnation,
    wanted: Address,
    accept: (connection: SimConnection) => void,
  ): { address: Address; close: () => void } {
    const { host } = wanted
    const port = wanted.port === 0 ? this.freePort(host) : wanted.port
    const key = formatAddress({ host, port })
    if (this.listeners.has(key)) throw systemError('EADDRINUSE', 'listen', key)
    const listener = { owner, accept }
    this.listeners.set(key, listener)
    this.lastOwners.set(key, owner)
    return {
      address: { host, port },
      close: () => {
        if (this.listeners.get(key) === listener) this.listeners.delete(key)
      },
    }
  }

  dial(owner: Incarnation, target: Address, handlers: ConnectionHandlers): SimConnection {
    const key = formatAddress(target)
    const to = this.processAt(target)?.machine.name ?? target.host
    const link = this.links.get(owner.machine.name, to)
    const connection = new SimConnection(this, owner, link, key)
    connection.setHandlers(handlers)
    if (!owner.alive) return connection
    this.connections.add(connection)
    const giveUpMs = this.scheduler.nowMs + dialTimeoutMs
    this.later(link.latencyMs(), 'net:dial', () => this.arriveDial(connection, target, giveUpMs))
    return connection
  }

  private processAt(target: Address): Incarnation | undefined {
    const key = formatAddress(target)
    return this.listeners.get(key)?.owner ?? this.lastOwners.get(key) ?? this.hostOwner(target.host)
  }

  private arriveDial(connection: SimConnection, target: Address, giveUpMs: number): void {
    if (connection.isClosed || !connection.owner.alive) return
    const there = this.processAt(target)?.machine
    // The address may have passed to another process since the dial began.
    connection.link = this.links.get(connection.owner.machine.name, there?.name ?? target.host)
    const { link } = connection
    const back = this.links.get(link.to, link.from)
    const key = formatAddress(target)
    if (there?.on === false || this.isCut(link) || this.isCut(back)) {
      this.retryDial(connection, target, giveUpMs)
      return
    }
    const listener = this.listeners.get(key)
    if (listener === undefined) {
      const refuse = () => connection.fail(systemError('ECONNREFUSED', 'connect', key))
      this.later(back.latencyMs(), 'net:refuse', refuse, connection.owner)
      return
    }
    const host = link.from
    const remote = formatAddress({ host, port: this.freePort(host) })
    const accepted = new SimConnection(this, listener.owner, back, remote)
    accepted.peer = connection
    connection.peer = accepted
    this.connections.add(accepted)
    accepted.open(false)
    const openMs = this.scheduler.nowMs + back.latencyMs()
    accepted.arriveAfter(openMs)
    const accept = () => listener.accept(accepted)
    this.later(0.01, 'net:accept', accept, listener.owner)
    this.later(
      openMs - this.scheduler.nowMs,
      'net:open',
      () => connection.open(true),
      connection.owner,
    )
  }

  private retryDial(connection: SimConnection, target: Address, giveUpMs: number): void {
    if (this.scheduler.nowMs + dialRetryMs < giveUpMs) {
      const retry = () => this.arriveDial(connection, target, giveUpMs)
      this.later(dialRetryMs, 'net:dial', retry)
      return
    }
    const giveUp = () => connection.fail(systemError('ETIMEDOUT', 'connect', formatAddress(target)))
    this.later(giveUpMs - this.scheduler.nowMs, 'net:refuse', giveUp, connection.owner)
  }

  private later(delayMs: number, kind: string, run: () => void, owner?: Incarnation): void {
    this.scheduler.after(delayMs, kind, run, { owner })
  }
}

/** The network as a process sees it until its death. After that, nothing is sent or answered. */
export class SimNetwork implements Network {
  constructor(
    private readonly fabric: SimNetworkFabric,
    private readonly owner: Incarnation,
    private readonly simTls: SimTls,
  ) {}

  get tls(): Tls {
    return this.simTls
  }

  listen(address: Address, accept: (connection: Connection) => void): Promise<Listener> {
    return this.soon('net:listen', () => {
      const { address: bound, close } = this.fabric.listen(this.owner, address, (connection) => {
        connection.acceptTls = (firstBytes, context, handlers) =>
          SimTlsConnection.accepted(connection, firstBytes, this.simTls, context, handlers)
        accept(connection)
      })
      return {
        address: bound,
        close: () => {
          if (this.owner.alive) close()
          return this.soon('net:unlisten', () => {})
        },
      }
    })
  }

  dial(address: Address, handlers: ConnectionHandlers, tls?: DialTls): Connection {
    const { fabric, owner } = this
    if (tls === undefined) return fabric.dial(owner, address, handlers)
    const dial = (inner: ConnectionHandlers) => fabric.dial(owner, address, inner)
    const fault = fabric.tlsFaults.get(owner.machine.name)
    return SimTlsConnection.dialled(dial, this.simTls, tls, fault, handlers)
  }

  private soon<T>(kind: string, action: () => T): Promise<T> {
    const { owner, fabric } = this
    return new Promise((resolve, reject) => {
      const run = () => {
        try {
          resolve(action())
        } catch (error) {
          reject(error)
        }
      }
      fabric.scheduler.after(0.05, kind, run, { owner })
    })
  }
}
