import {
  type Connection,
  type Listener,
  nodePortsWithHttp,
  type Ports,
  type Simulation,
  silentLogger,
  sleep,
} from '@cassiopeia/env'
import { formatAddress, parseAddress } from '@cassiopeia/protocol'

/** How often, in real time, the simulation runs while a client is connected. */
const STEP_MS = 1
/** After a real pause, such as a breakpoint, virtual time catches up by at most this much. */
const STEP_MS_MAX = 50

/**
 * Forwards real ports on loopback to the nodes of a simulated cluster, for clients that cannot use
 * simulated ports, such as Cassandra's drivers. While such a client is connected, virtual time
 * follows real time. The history then depends on when its bytes arrive, so no seed replays it.
 */
export class LoopbackBridge {
  private readonly real: Ports = nodePortsWithHttp({ logger: silentLogger })
  private readonly listeners: Listener[] = []
  private readonly connections = new Set<Connection>()
  /** Calls on real connections. They wait for the end of a step, so that they use real timers. */
  private readonly deliveries: (() => void)[] = []
  private running: Promise<void> | undefined
  private skipping: Promise<unknown> | undefined
  private failure: unknown

  /** @param inside The ports of the simulated machine from which the nodes are dialled. */
  constructor(
    private readonly simulation: Simulation,
    private readonly inside: Ports,
  ) {}

  /** Opens a port for each node that has none yet. @returns the addresses, by the nodes' indexes. */
  async listen(contactPoints: readonly string[]): Promise<string[]> {
    for (let index = this.listeners.length; index < contactPoints.length; index += 1) {
      const accept = (connection: Connection) => this.forward(connection, contactPoints[index]!)
      this.listeners.push(await this.real.network.listen({ host: '127.0.0.1', port: 0 }, accept))
    }
    return this.listeners.map(({ address }) => formatAddress(address))
  }

  /**
   * Pauses the steps while the test lets time pass, since the simulation would take their real
   * timer for the tested program's, and slow down to real time.
   */
  pauseFor(advancing: Promise<void>): void {
    this.skipping = Promise.allSettled([this.skipping, advancing])
  }

  /** May be called twice. @throws the error of an event that has ended the simulation, if any. */
  async close(): Promise<void> {
    this.disconnect()
    await Promise.all([this.running, ...this.listeners.splice(0).map((each) => each.close())])
    if (this.failure !== undefined) throw this.failure
  }

  private forward(outer: Connection, node: string): void {
    const inner = this.inside.network.dial(parseAddress(node), {
      onData: (chunk) => {
        const bytes = Buffer.from(chunk)
        this.deliveries.push(() => outer.write(bytes))
      },
      onClose: (error) => this.deliveries.push(() => (error ? outer.destroy() : outer.end())),
    })
    outer.setHandlers({
      onData: (chunk) => inner.write(Buffer.from(chunk)),
      onEnd: () => inner.end(),
      onClose: () => {
        this.connections.delete(outer)
        inner.destroy()
      },
    })
    this.connections.add(outer)
    this.running ??= this.run()
  }

  private async run(): Promise<void> {
    const { clock, timers } = this.real
    try {
      for (let lastMs = clock.monotonicMs(); this.connections.size > 0; ) {
        await this.skipping
        await sleep(timers, STEP_MS)
        const nowMs = clock.monotonicMs()
        await this.simulation.advance(Math.min(nowMs - lastMs, STEP_MS_MAX))
        lastMs = nowMs
        for (const deliver of this.deliveries.splice(0)) deliver()
      }
    } catch (error) {
      this.failure = error
      this.disconnect()
    }
    this.running = undefined
  }

  private disconnect(): void {
    for (const connection of this.connections) connection.destroy()
    this.connections.clear()
  }
}
