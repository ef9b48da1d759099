import {
  type Address,
  type Connection,
  type ConnectionHandlers,
  isNoTls,
  type Timer,
} from '@cassiopeia/env'
import {
  announcedLevel,
  CassioError,
  DiallerHandshake,
  decodeGoodbye,
  FRAME_OVERHEAD_BYTES,
  formatAddress,
  formatDuration,
  type Hello,
  invariant,
  LatencyEstimate,
  MessageType,
  NONCE_BYTES,
  Pong,
  PREAMBLE,
  RemoteClock,
  readLagMs,
  unpack,
  VALUE_BYTES_MAX,
  type Welcome,
} from '@cassiopeia/protocol'
import { RecentDelays } from '../telemetry/recent-delays'
import type { Tracing } from '../telemetry/tracing'
import { Backoff } from './backoff'
import { HeldMessages } from './held-messages'
import { Link, type LinkLimits, type LinkOwner } from './link'
import { isSlow, PeerDelay } from './peer-delay'
import { PingPace } from './ping-pace'
import type { TransportPorts } from './transport-ports'

/** A ping may be late by this share of its interval. */
const PING_TOLERANCE = 0.2
/** A late answer brings the next ping forward to this time. Slow disks cause no more pings. */
const PING_SOON_MS = 100

export interface PeerLinkOwner {
  /**
   * A connection is ready. `welcome` describes the peer. If this throws a CassioError, the
   * connection is refused.
   */
  onPeerOpen(peer: PeerLink, welcome: Welcome): void
  onPeerMessage(peer: PeerLink, type: number, buffer: Buffer, from: number, to: number): void
  /** An open connection was lost, or messages waiting for it to reopen were dropped. */
  onPeerLost(peer: PeerLink): void
  /** An attempt to connect has failed before `onPeerOpen`. `lastError` says why. */
  onPeerUnreached(peer: PeerLink): void
}

export interface PeerLinkOptions {
  readonly secret: string | undefined
  readonly secretsAlso?: readonly string[] | undefined
  readonly handshakeTimeoutMs: number
  readonly pingIntervalMs: number
  readonly silenceMaxMs: number
  readonly backoffMinMs: number
  readonly backoffMaxMs: number
  readonly limits: LinkLimits
  /**
   * Whether the host name may resolve to several nodes. Each attempt then begins with a different
   * address. The resolver alone would not rotate them: glibc may always put this machine first.
   */
  readonly isAnyNode?: boolean
}

/**
 * The connection that this node dials to one peer. It carries this node's requests and the answers
 * to them. A lost connection is dialled again with back-off.
 *
 *   down ── handshake ──> open ── rest() ──> resting
 *    ^────── lost ────────┘ ^── handshake ────┤ dials when it is needed
 *    └────────────────── handshake fails ─────┘
 *
 * A resting link has closed its idle connection, but still accepts messages. It holds them until
 * the next handshake is done, because only then can their deadlines be converted to the peer's
 * clock.
 */
export class PeerLink implements LinkOwner {
  link: Link | undefined
  /** The handshake is done: messages may be sent. */
  open = false
  /** The connection was closed for being idle. True until the next dial succeeds or fails. */
  isResting = false
  /** Stay open until this monotonic time: the last use, or the latest request deadline. */
  neededUntilMs = 0
  readonly pace: PingPace
  /** The round trips of this connection's pings. */
  roundTrips = new RecentDelays()
  readonly tracing: Tracing | undefined
  /**
   * The peer has announced that it will stop. It finishes the requests that it has, and new ones go
   * to other nodes.
   */
  isLeaving = false
  /**
   * The epoch that the peer had when this node reached it after a start or a lost connection. 0
   * once this node follows that map's users without having stored it: see `awaitsMapOf`.
   */
  epochAtReturn = 0
  /** The peer's index in the cluster map; -1 until it is known. */
  member = -1
  /** The node id from the latest handshake. It is kept while the connection is down. */
  nodeId: string | undefined
  /** Rises each time the peer starts. `clock` tracks the clock of this generation only. */
  generation = 0
  /** The release that the peer runs. Undefined until it has been reached. */
  version: string | undefined
  /** The commit of the peer's build, if it reports one. */
  commit: string | undefined
  /** The highest feature level that the peer supports. Undefined until it has been reached. */
  featureLevelMax: number | undefined
  /** Why the latest attempt has failed, for errors and status. */
  lastError: CassioError | undefined
  /**
   * Measures how long the peer takes to answer reads, or pings if there are no reads. Pings keep
   * the estimate current for a slow peer that no longer gets reads.
   */
  private answers = new LatencyEstimate()
  delay = new PeerDelay()
  readonly clock = new RemoteClock()
  /** An upper bound for how far the peer's monotonic clock is ahead of this node's. */
  clockAheadMaxMs = Number.POSITIVE_INFINITY
  /** When the peer last had no newer default TTLs than this node: see `ttl-confirmation.ts`. */
  confirmedMs = Number.NEGATIVE_INFINITY
  /** A map of this node and a newer one of the peer that have the same default TTLs. */
  sameTtls: { readonly ownEpoch: number; readonly epoch: number } | undefined = undefined
  /** When the latest attempt to connect began, by the monotonic clock. */
  dialledMs = 0
  /** The certificate chain that this node presented in the latest attempt to connect. */
  shownChain: string | undefined

  private handshake: DiallerHandshake | undefined
  private connection: Connection | undefined
  private timer: Timer | undefined
  private isPingNear = false
  private estimatedMs = 0
  private estimatedAtMs = Number.NEGATIVE_INFINITY
  private stopped = false
  /** Once the peer has used TLS, a later claim that it has no TLS is treated as an attack. */
  private hasHadTls = false
  /** The number of the current attempt to connect, from 0. */
  private attempt = -1
  private readonly backoff: Backoff
  private readonly held: HeldMessages

  constructor(
    readonly address: Address,
    private readonly hello: () => Omit<Hello, 'nonce'>,
    private readonly owner: PeerLinkOwner,
    private readonly options: PeerLinkOptions,
    private readonly ports: TransportPorts,
  ) {
    this.backoff = new Backoff(options.backoffMinMs, options.backoffMaxMs, ports.random)
    this.held = new HeldMessages(options.limits.outputBytesMax)
    this.pace = new PingPace(options.pingIntervalMs)
    this.tracing = ports.tracing
  }

  get isUsable(): boolean {
    return this.open || this.isResting
  }

  get name(): string {
    return formatAddress(this.address)
  }

  /** This node's address as the peer sees it. Empty while there is no connection. */
  get localHost(): string {
    return this.connection?.local ?? ''
  }

  start(): void {
    // If the peer has connected first, this node has already dialled back.
    if (this.connection === undefined) this.dial()
  }

  /**
   * Dials immediately, without the rest of the back-off, because the peer has shown that it is
   * running.
   */
  hurry(): void {
    if (this.connection !== undefined || this.stopped) return
    this.timer?.cancel()
    this.dial()
  }

  /** Counts as a use of the link now, and dials immediately if there is no connection. */
  wake(): void {
    this.neededUntilMs = Math.max(this.neededUntilMs, this.ports.time.nowMs)
    this.hurry()
  }

  /** Closes the connection until the link is needed again. The owner is not notified. */
  rest(): void {
    const isIdle = this.open && this.ports.time.nowMs > this.neededUntilMs
    invariant(isIdle, 'only an open link without requests rests')
    this.disconnect()
    this.link = undefined
    this.isResting = true
    // Without pings, a high delay would never fall.
    this.delay = new PeerDelay()
  }

  close(): void {
    this.stopped = true
    this.isResting = false
    this.disconnect()
  }

  private disconnect(): void {
    this.timer?.cancel()
    if (this.open) this.link?.end()
    else this.connection?.destroy()
    this.connection = undefined
    this.open = false
  }

  /** Whether the link has room to queue a message of this size now. */
  hasBudgetFor(bytes: number): boolean {
    return this.open ? this.link!.hasBudgetFor(bytes) : this.isResting && this.held.fits(bytes)
  }

  /** Call it before writing a request to the open link. The deadline is by the local clock. */
  use(deadlineMs: number): void {
    if (deadlineMs > this.neededUntilMs) this.neededUntilMs = deadlineMs
    if (!this.pace.onUse()) return
    this.timer?.cancel()
    this.ping(this.link!, this.ports.time.nowMs)
  }

  /**
   * Runs `send` now, or as soon as a resting link has opened. If the link fails to open,
   * `onPeerLost` is called instead.
   * @param bytes The size of the message.
   * @returns false if the link is down, or holds too many bytes already.
   */
  whenOpen(bytes: number, send: () => void): boolean {
    if (this.open) send()
    else if (this.isResting && this.held.add(bytes, send)) this.wake()
    else return false
    return true
  }

  /** Sends a message that needs no answer, unless the link is down. */
  send(type: number, body: Uint8Array): void {
    this.whenOpen(body.length, () => {
      this.use(this.ports.time.nowMs)
      this.link!.send(type, body)
    })
  }

  /** The usual time to an answer, in milliseconds. 0 before the first one. */
  get latencyMs(): number {
    return this.answers.usualMs
  }

  /** How long a request would take now. It rises as soon as the peer falls silent. */
  get answerMs(): number {
    const { nowMs } = this.ports.time
    return Math.max(this.delay.answerMs(nowMs), this.open ? this.answers.waitedMs(nowMs) : 0)
  }

  get isSilent(): boolean {
    return this.delay.isSilent(this.ports.time.nowMs)
  }

  /** `answerMs`, plus the time by which the peer lags behind other nodes. Cached for an event. */
  get delayMs(): number {
    if (this.estimatedAtMs !== this.ports.time.nowMs) this.estimate()
    return this.estimatedMs
  }

  private estimate(): void {
    this.estimatedAtMs = this.ports.time.nowMs
    this.estimatedMs = this.answerMs + this.delay.excessLagMs
  }

  /** `delayMs` if that is more than twice the usual delay in the peer's datacenter, or else 0. */
  get unusualMs(): number {
    const { delayMs } = this
    return delayMs > 2 * this.delay.usualMs ? delayMs : 0
  }

  /** Whether the peer is far slower than most nodes in its datacenter. */
  get isSlow(): boolean {
    return isSlow(this.answerMs, this.delay.usualMs) || isSlow(this.delay.excessLagMs, 0)
  }

  /** Like `use`, for a request to a replica, which a healthy peer answers promptly. */
  ask(deadlineMs: number): void {
    this.delay.onRequest(this.ports.time.nowMs)
    this.use(deadlineMs)
  }

  /** Call it when a read has been sent. @param sequence Identifies the read. */
  onAsked(sequence: number): void {
    this.answers.onAsked(sequence, this.ports.time.nowMs)
  }

  /** Call it when the answer to a read has arrived, even if it is no longer needed. */
  onAnswer(sequence: number): void {
    const tookMs = this.answers.onAnswer(sequence, this.ports.time.nowMs)
    if (tookMs !== undefined) this.delay.onRead(tookMs)
  }

  /** Converts a local monotonic time to the earliest time that the peer's clock can show then. */
  deadlineFor(localMs: number): number {
    return this.clock.at(localMs)
  }

  /** Closes an open connection that the owner refuses. It is dialled again after the back-off. */
  refuse(error: CassioError): void {
    this.lastError = error
    this.link?.goodbye(error)
    this.down()
  }

  /** Replaces an open connection immediately. Its unanswered requests are lost. */
  redial(): void {
    this.lastError = new CassioError(
      'CASSIO_CONNECTION',
      'it is dialled again for a new certificate',
    )
    this.link?.end()
    this.down()
    this.lastError = undefined
    this.hurry()
  }

  onMessage(type: number, buffer: Buffer, from: number, to: number): void {
    if (this.delay.onHeard(this.ports.time.nowMs)) this.pingSoon()
    if (type === MessageType.PONG) {
      this.onPong(buffer, from, to)
    } else if (type === MessageType.LAG) {
      this.delay.lagMs = readLagMs(buffer, from, to)
    } else if (this.open && type !== MessageType.GOODBYE) {
      this.owner.onPeerMessage(this, type, buffer, from, to)
    } else {
      this.onHandshakeMessage(type, buffer.subarray(from, to))
    }
  }

  onLinkClosed(error?: Error): void {
    this.lastError = this.connectionError(error)
    this.down()
  }

  /** @param isFallback Whether the peer has just answered that it has no TLS. */
  private dial(isFallback = false): void {
    invariant(!this.open, 'a peer has one connection')
    const { network, random, time, flusher, timers, tls } = this.ports
    const hello: Hello = { ...this.hello(), nonce: random.bytes(NONCE_BYTES) }
    const handshake = new DiallerHandshake(hello, this.options.secret, this.options)
    this.handshake = handshake
    this.dialledMs = time.nowMs
    this.shownChain = tls?.context.chainText
    const handlers: ConnectionHandlers = {
      onOpen: () => {
        if (this.connection !== connection) return
        connection.write(Buffer.from(PREAMBLE))
        link.sendPacked(MessageType.HELLO, hello)
      },
      onData: (chunk) => link.receive(chunk),
      onDrain: () => link.onDrain(),
      onClose: (error) => {
        if (isNoTls(error) && !link.closed) this.onNoTls(link)
        else link.onConnectionClosed(error)
      },
    }
    if (!isFallback) this.attempt += 1
    const turn = this.options.isAnyNode === true ? this.attempt : 0
    const dialTls = isFallback ? undefined : tls?.dial
    const connection = network.dial(this.address, handlers, dialTls, turn)
    const { outputBytesMax } = this.options.limits
    // Reading never pauses on this link. Otherwise both sides might wait for each other, and each
    // would consider the other dead.
    const limits = { outputBytesMax, outputPauseBytes: Number.POSITIVE_INFINITY }
    const link = new Link(connection, time, flusher, limits, this)
    this.connection = connection
    this.link = link
    this.timer = timers.after(this.options.handshakeTimeoutMs, () => {
      if (this.connection !== connection || this.open) return
      link.destroy()
      this.onLinkClosed(
        new Error(`no answer within ${formatDuration(this.options.handshakeTimeoutMs)}`),
      )
    })
  }

  private onNoTls(link: Link): void {
    const refusal = this.plainRefusal()
    if (refusal !== undefined) {
      link.onConnectionClosed(refusal)
      return
    }
    link.destroy()
    this.timer?.cancel()
    if (!this.stopped) this.dial(true)
  }

  /** Why this link must use TLS; undefined if it may be in plaintext. */
  private plainRefusal(): CassioError | undefined {
    const { tls } = this.ports
    if (tls === undefined || !(tls.isRequiredOfPeers || this.hasHadTls)) return undefined
    const [reason, advice] = tls.isRequiredOfPeers
      ? ['which this node requires', 'Start that node without --tls off.']
      : ['although it had before', 'If that node was given --tls off on purpose, restart this one.']
    return new CassioError('CASSIO_TLS_REQUIRED', `${this.name} has no TLS, ${reason}`, { advice })
  }

  private onChallenge(message: unknown): void {
    const { channel } = this.link!.connection
    const handshake = this.handshake!
    const proof = handshake.onChallenge(message, channel?.binding)
    if (channel === undefined && this.ports.tls !== undefined) {
      const refusal = this.plainRefusal()
      if (refusal !== undefined) throw refusal
      // The peer had no TLS at the last dial, but has it now. Fail, so that the next dial uses TLS.
      if (handshake.hasMissedTls) throw new Error('it has TLS, but has just answered in plain text')
    }
    this.link!.sendPacked(MessageType.PROOF, proof)
  }

  private onHandshakeMessage(type: number, body: Buffer): void {
    try {
      if (type === MessageType.GOODBYE) throw decodeGoodbye(body)
      const message = unpack(body)
      if (type === MessageType.CHALLENGE) {
        this.onChallenge(message)
      } else if (type === MessageType.WELCOME) {
        this.onWelcome(this.handshake!.onWelcome(message))
      } else {
        throw new CassioError('CASSIO_PROTOCOL', `unexpected message ${type} in the handshake`)
      }
    } catch (error) {
      this.lastError = this.connectionError(error)
      this.link?.destroy()
      this.down()
    }
  }

  private onWelcome(welcome: Welcome): void {
    const link = this.link!
    const { channel } = link.connection
    if (this.handshake!.hello.role === 'peer') {
      this.ports.tls?.checkPeer(channel, { ...welcome, address: this.name })
    }
    if (channel !== undefined) this.hasHadTls = true
    // Another node now has this address, so the held messages, meant for the old one, are lost.
    if (this.isResting && welcome.nodeId !== this.nodeId) this.reportLoss()
    this.timer?.cancel()
    this.pace.reset()
    this.answers = new LatencyEstimate()
    this.clock.reset()
    this.roundTrips = new RecentDelays()
    this.clock.observe(welcome.monotonicMs, this.ports.time.nowMs)
    this.clockAheadMaxMs = welcome.monotonicMs - this.dialledMs
    link.reader.maxPayloadBytes = VALUE_BYTES_MAX + FRAME_OVERHEAD_BYTES
    this.nodeId = welcome.nodeId
    this.generation = welcome.generation
    this.version = welcome.version
    this.commit = typeof welcome.commit === 'string' ? welcome.commit : undefined
    this.featureLevelMax = announcedLevel(welcome)
    invariant(!this.open, 'a connection has one handshake')
    if (!this.isResting) this.epochAtReturn = welcome.epoch
    this.open = true
    this.isResting = false
    this.neededUntilMs = this.ports.time.nowMs
    this.isLeaving = false
    this.lastError = undefined
    this.owner.onPeerOpen(this, welcome)
    if (!this.open) return
    // The back-off is reset only after the owner has accepted the peer. Otherwise a peer that is
    // refused after each handshake would be dialled without pause.
    this.backoff.reset()
    // The WELCOME may have travelled slowly, so the peer's clock is read again immediately.
    this.ping(link, this.ports.time.nowMs)
    for (const send of this.held.take()) send()
  }

  private onPingDue(link: Link): void {
    if (link.closed) return
    const refusal = link.connection.channel === undefined ? this.plainRefusal() : undefined
    if (refusal !== undefined) {
      link.end()
      this.onLinkClosed(refusal)
      return
    }
    const now = this.ports.time.refresh()
    if (this.pace.silenceMs(link.lastReceivedMs, now) > this.options.silenceMaxMs) {
      link.destroy()
      this.onLinkClosed(new Error(`silent for ${formatDuration(this.options.silenceMaxMs)}`))
      return
    }
    this.ping(link, now)
  }

  /** Brings the next ping forward. It shows whether a peer is silent, or only has a long call. */
  pingSoon(): void {
    if (this.isPingNear || !this.open) return
    const link = this.link!
    this.isPingNear = true
    this.timer?.cancel()
    this.timer = this.ports.timers.after(PING_SOON_MS, () => this.onPingDue(link))
  }

  private ping(link: Link, nowMs: number): void {
    this.isPingNear = false
    this.delay.onRequest(nowMs)
    const at = link.begin(MessageType.PING, 8)
    link.writer.buffer.writeDoubleBE(nowMs, at)
    this.answers.onAsked(pingName(nowMs), nowMs)
    const pauseMs = this.pace.onPing(nowMs)
    const { timers, regular } = this.ports
    const run = () => this.onPingDue(link)
    // In a small cluster each heartbeat goes to all peers, and the ping leaves in the same write.
    this.timer = this.pace.maySlowDown
      ? timers.after(pauseMs, run)
      : regular.after(pauseMs, pauseMs * PING_TOLERANCE, run)
  }

  private onPong(buffer: Buffer, from: number, to: number): void {
    if (!this.open || to - from !== Pong.bytes) return
    const now = this.ports.time.nowMs
    const remoteMs = buffer.readDoubleBE(from + Pong.monotonicMs)
    const sentMs = buffer.readDoubleBE(from + Pong.token)
    this.clock.observe(remoteMs, now)
    this.clockAheadMaxMs = remoteMs - sentMs
    this.answers.onAnswer(pingName(sentMs), now)
    if (this.delay.onPong(now - sentMs)) this.pingSoon()
    this.pace.onPong(sentMs, now)
    this.roundTrips.add(now - sentMs)
  }

  private reportLoss(): void {
    this.isResting = false
    this.held.take()
    this.delay.onLost()
    this.owner.onPeerLost(this)
  }

  private down(): void {
    const wasOpen = this.open
    this.open = false
    this.connection = undefined
    this.timer?.cancel()
    if (wasOpen || this.isResting) this.reportLoss()
    if (this.stopped) return
    if (!wasOpen) this.owner.onPeerUnreached(this)
    this.timer = this.ports.timers.after(this.backoff.next(), () => this.dial())
  }

  private connectionError(error: unknown): CassioError {
    if (error instanceof CassioError) return error
    const detail = error instanceof Error ? error.message : 'the connection was closed'
    return new CassioError('CASSIO_CONNECTION', detail, {}, { cause: error })
  }
}

/** Identifies a ping by a negative number, which cannot be the sequence number of a read. */
function pingName(sentMs: number): number {
  return -1 - sentMs
}
