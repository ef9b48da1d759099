import type { Address, Connection, ConnectionHandlers, Network, Timers } from '@cassiopeia/env'
import { formatAddress } from '@cassiopeia/protocol'
import type { ClusterView } from '../cluster/topology/cluster-view'

/**
 * Lets nodes on one machine behave as if their datacenters were far apart: the option
 * `addedLatencyMs`. The node that dials a connection delays both directions of it. Clients are
 * never delayed.
 */
export function withAddedLatency(
  network: Network,
  timers: Timers,
  latencyMs: number,
  view: () => ClusterView | undefined,
): Network {
  const dial: Network['dial'] = (address, handlers, tls, turn) => {
    const isFar = farness(address, view)
    const line = () => new DelayLine(timers, () => (isFar() ? latencyMs : 0))
    const events = delayed(handlers, line(), () => connection.isDestroyed)
    const connection: DelayedConnection = new DelayedConnection(
      network.dial(address, events, tls, turn),
      line(),
    )
    return connection
  }
  return Object.assign(Object.create(network), { dial, listen: network.listen.bind(network) })
}

/** Returns a function that tells whether the member at an address is now in another datacenter. */
function farness(address: Address, view: () => ClusterView | undefined): () => boolean {
  const text = formatAddress(address)
  return () => {
    const now = view()
    const member = now?.map.members.find((each) => each.address === text)
    return member !== undefined && member.datacenter !== now!.ownDatacenter
  }
}

/** Runs actions after a delay, in the order in which they came. */
class DelayLine {
  private readonly waiting: (() => void)[] = []

  constructor(
    private readonly timers: Timers,
    private readonly delayMs: () => number,
  ) {}

  add(action: () => void): void {
    const delayMs = this.delayMs()
    if (delayMs === 0 && this.waiting.length === 0) {
      action()
      return
    }
    this.waiting.push(action)
    this.timers.after(delayMs, () => this.waiting.shift()!())
  }
}

function delayed(
  handlers: ConnectionHandlers,
  line: DelayLine,
  isDestroyed: () => boolean,
): ConnectionHandlers {
  const later = (event: () => void) =>
    line.add(() => {
      if (!isDestroyed()) event()
    })
  return {
    onOpen: () => later(() => handlers.onOpen?.()),
    onData: (chunk) => {
      const own = Buffer.from(chunk)
      later(() => handlers.onData(own))
    },
    onDrain: () => later(() => handlers.onDrain?.()),
    ...(handlers.onEnd && { onEnd: () => later(() => handlers.onEnd!()) }),
    onClose: (error) => line.add(() => handlers.onClose(error)),
  }
}

/** Delays what is written. Delayed bytes do not count as buffered, just as on a real link. */
class DelayedConnection implements Connection {
  isDestroyed = false

  constructor(
    private readonly inner: Connection,
    private readonly line: DelayLine,
  ) {}

  get bufferedBytes(): number {
    return this.inner.bufferedBytes
  }

  get sentBytes(): number {
    return this.inner.sentBytes
  }

  get remote(): string {
    return this.inner.remote
  }

  get local(): string {
    return this.inner.local
  }

  get channel(): Connection['channel'] {
    return this.inner.channel
  }

  setHandlers(handlers: ConnectionHandlers): void {
    this.inner.setHandlers(handlers)
  }

  write(bytes: Buffer): void {
    this.writeAll([bytes])
  }

  writeAll(parts: readonly Buffer[]): void {
    const own = Buffer.concat(parts)
    this.line.add(() => this.inner.write(own))
  }

  pause(): void {
    this.inner.pause()
  }

  resume(): void {
    this.inner.resume()
  }

  end(): void {
    this.line.add(() => this.inner.end())
  }

  destroy(): void {
    this.isDestroyed = true
    this.inner.destroy()
  }

  reset(): void {
    this.isDestroyed = true
    this.inner.reset()
  }
}
