import type {
  Address,
  Connection,
  ConnectionHandlers,
  DialTls,
  Network,
  Random,
  Timer,
} from '@cassiopeia/env'
import { CassioError, formatDuration, heldAtLeastMs, parseAddress } from '@cassiopeia/protocol'
import {
  type MirrorPorts,
  type MirrorSource,
  NEVER,
  type SourceEvent,
  type SourceWatch,
} from './ports'
import { StreamDecoder, type StreamLine } from './stream-decoder'

export interface StreamSourceOptions {
  /** The senders (agents, relays or nodes) as HOST:PORT, tried in turn from a random start. */
  readonly addresses: readonly string[]
  readonly prefix: Buffer
  /** Returns how to encrypt a connection. Default: not at all. */
  readonly tlsFor?: ((target: Address) => DialTls | undefined) | undefined
  /** Sent as a bearer token, and only over TLS. */
  readonly token?: string | undefined
  /** Returns the age of our data. Data from a much staler sender would roll our keys back. */
  readonly staleMs: () => number
}

type StreamPorts = MirrorPorts & { readonly network: Network; readonly random: Random }

/** A sender that is silent for this long has missed several heartbeats, and counts as lost. */
const SILENCE_MS = 8_000
/** Once connected, the first line may take longer, because a node first scans the prefix. */
const FIRST_SILENCE_MS = 30_000
/** A sender is refused if its data is older than our mirror's by more than this. */
const SETBACK_MS_MAX = 10_000
/** A sender staler than this counts as cut off from the cluster. We try another if there is one. */
const STALE_MS_MAX = 20_000
/** The connection is paused while more than this many received bytes await the mirror. */
const WAITING_BYTES_MAX = 1024 * 1024
/** Allows for clock drift: `StreamWatch.originMs` may move forward by this many ms per ms. */
const DRIFT = 0.001

/** A source that follows another mirror by `GET /v1/watch?values=present`. */
export function streamSource(ports: StreamPorts, options: StreamSourceOptions): MirrorSource {
  const { addresses } = options
  let turn = Math.floor(ports.random.unit() * addresses.length)
  let tries = 0
  return {
    watch(signal) {
      turn = (turn + 1) % addresses.length
      tries += 1
      // A mirror without data takes an old copy only after it has tried all other senders.
      const hasOthers = tries < addresses.length
      const staleMs = () => (hasOthers && options.staleMs() === Infinity ? 0 : options.staleMs())
      return new StreamWatch(addresses[turn]!, ports, { ...options, staleMs }, signal)
    },
  }
}

/**
 * One streaming request. A line may wait in buffers for a long time, so its arrival time does not
 * show how fresh it is. Instead, the line's `elapsedMs` gives the time from the request's arrival
 * at the sender until the line was sent.
 */
class StreamWatch implements SourceWatch {
  private readonly connection: Connection
  private readonly decoder = new StreamDecoder()
  private readonly events: SourceEvent[] = []
  private cells: Buffer[] = []
  private waitingBytes = 0
  private isOpen = false
  private isReady = false
  private error: Error | undefined
  private wake: (() => void) | undefined
  /** A lower bound, on our clock, for the moment from which the sender counts `elapsedMs`. */
  private originMs: number
  /** The round trip of the request, and the last `elapsedMs`. Undefined before 'begin'. */
  private timing: { readonly tripMs: number; elapsedMs: number } | undefined

  constructor(
    private readonly address: string,
    private readonly ports: StreamPorts,
    private readonly options: StreamSourceOptions,
    signal: AbortSignal,
  ) {
    this.originMs = ports.clock.monotonicMs()
    const target = parseAddress(address)
    const tls = options.tlsFor?.(target)
    const handlers: ConnectionHandlers = {
      onOpen: () => {
        const needsTls = tls !== undefined || options.token !== undefined
        if (needsTls && this.connection.channel === undefined) {
          this.fail(new CassioError('CASSIO_TLS_REQUIRED', 'the connection is not encrypted'))
          return
        }
        this.originMs = ports.clock.monotonicMs()
        this.connection.write(requestFor(address, options))
        this.isOpen = true
        // Restarts the timeout.
        this.wake?.()
      },
      onData: (bytes) => this.onData(bytes),
      onClose: (error) =>
        this.fail(error ? new CassioError('CASSIO_CONNECTION', error.message) : this.decoder.end()),
    }
    this.connection = ports.network.dial(target, handlers, tls)
    signal.addEventListener('abort', () => this.fail(new CassioError('CASSIO_CLOSED', 'closed')))
  }

  async next(): Promise<SourceEvent> {
    for (;;) {
      if (this.cells.length > 0) this.push({})
      const event = this.events.shift()
      if (event !== undefined) return event
      if (this.error !== undefined) throw this.error
      this.waitingBytes = 0
      this.connection.resume()
      const timer = this.failIfSilent()
      await new Promise<void>((resolve) => {
        this.wake = resolve
      })
      timer.cancel()
    }
  }

  private failIfSilent(): Timer {
    const ms = this.isOpen && this.timing === undefined ? FIRST_SILENCE_MS : SILENCE_MS
    return this.ports.timers.after(ms, () =>
      this.fail(new CassioError('CASSIO_TIMEOUT', `nothing has come for ${formatDuration(ms)}`)),
    )
  }

  private onData(bytes: Buffer): void {
    if (this.error !== undefined) return
    try {
      this.decoder.push(bytes, (line) => this.onLine(line))
    } catch (error) {
      this.fail(error as CassioError)
    }
    this.waitingBytes += bytes.length
    if (this.waitingBytes > WAITING_BYTES_MAX) this.connection.pause()
    this.wake?.()
  }

  private onLine(line: StreamLine): void {
    if (line.event === 'change') {
      this.cells.push(line.cell)
      return
    }
    const { event, staleMs, wallMs, elapsedMs } = line
    const sinceMs = this.earliestSentMs(elapsedMs)
    if (this.isTooStale(event, staleMs)) {
      const age = staleMs === Infinity ? 'of unknown age' : `${formatDuration(staleMs)} old`
      throw new CassioError('CASSIO_UNAVAILABLE', `its copy is ${age}`)
    }
    if (event !== 'heartbeat') this.isReady = event === 'ready'
    this.push({
      signal: event === 'heartbeat' ? undefined : event,
      currentMs: staleMs === Infinity ? NEVER : sinceMs - staleMs,
      time: wallMs === undefined ? undefined : { wallMs, sinceMs },
    })
  }

  private isTooStale(event: string, staleMs: number): boolean {
    const isCutOff = staleMs > STALE_MS_MAX && this.options.addresses.length > 1
    if (event !== 'begin') return isCutOff && event === 'heartbeat' && this.isReady
    // A sender that is cut off from the cluster must be clearly fresher than our mirror. Otherwise,
    // while all senders are cut off, the mirror would fetch the same values from each in turn.
    return staleMs > this.options.staleMs() + (isCutOff ? -SETBACK_MS_MAX : SETBACK_MS_MAX)
  }

  /**
   * Returns the earliest time, on our clock, at which the sender may have written a line. Over
   * days, two clocks drift apart by seconds. So `originMs` creeps forward, but only as long as the
   * result stays at least one round trip before the line's arrival.
   */
  private earliestSentMs(elapsedMs: number): number {
    const latestMs = this.ports.clock.monotonicMs() - elapsedMs
    if (this.timing === undefined) {
      this.originMs -= elapsedMs - heldAtLeastMs(elapsedMs)
      this.timing = { tripMs: Math.max(0, latestMs - this.originMs), elapsedMs }
    }
    const creptMs = this.originMs + (elapsedMs - this.timing.elapsedMs) * DRIFT
    this.originMs = Math.min(creptMs, latestMs - this.timing.tripMs)
    this.timing.elapsedMs = elapsedMs
    return this.originMs + elapsedMs
  }

  private push(event: Omit<SourceEvent, 'cells'>): void {
    this.events.push({ ...event, cells: Buffer.concat(this.cells) })
    this.cells = []
  }

  private fail({ code, message, advice }: CassioError): void {
    this.error ??= new CassioError(code, `${this.address}: ${message}`, { advice })
    this.connection.destroy()
    this.wake?.()
  }
}

function requestFor(address: string, { prefix, token }: StreamSourceOptions): Buffer {
  const escaped = prefix.toString('hex').replaceAll(/../g, '%$&')
  const lines = [
    `GET /v1/watch?values=present&prefix=${escaped} HTTP/1.1`,
    `Host: ${address}`,
    'Accept: application/jsonl',
    ...(token === undefined ? [] : [`Authorization: Bearer ${token}`]),
  ]
  return Buffer.from(`${lines.join('\r\n')}\r\n\r\n`)
}
