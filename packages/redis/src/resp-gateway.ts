import {
  type Ports,
  type Random,
  type RepeatedLines,
  type Timer,
  type Timers,
  tuningOf,
} from '@cassiopeia/env'
import {
  type Flusher,
  type Forwarder,
  type KeyService,
  LentMemory,
  type LoopTime,
  MemoryPages,
  type NodeContext,
  type OutputBudget,
  RequestBudget,
  type SilenceTimer,
  TimeSlices,
  usesShortcut,
  WaitQueue,
} from '@cassiopeia/kv'
import { ScriptCache, ScriptRunner } from '@cassiopeia/lua'
import { CassioError } from '@cassiopeia/protocol'
import type { CellStore } from '@cassiopeia/storage'
import type { ClientState } from './client-state'
import { KNOWN_BYTES_MAX, KnownReplies } from './known-replies'
import { BatchWindow } from './protocol/batch-window'
import { ReplyPages } from './protocol/reply-buffer'
import { ErrorCounts } from './protocol/reply-errors'
import type { RequestLimits } from './protocol/request-reader'
import type { AnnouncementPorts } from './pubsub/announcer'
import { Channels, type Subscriber } from './pubsub/channels'
import { KeyspaceEvents } from './pubsub/keyspace-events'
import { disconnectSubscribers } from './pubsub/missed-messages'
import { RemoteSubscribers } from './pubsub/remote-subscribers'
import { UnreadMessages } from './pubsub/unread-messages'
import { Settings } from './settings'
import { RereadKeys } from './watching/blank-keys'
import { KeyWaiters } from './watching/key-waiters'

/** What a single-key command may use, besides the key's value, to compute its result. */
export interface PlanContext {
  /** When the command was planned. It may run much later: see `timedAtRun`. */
  readonly wallMs: number
  readonly clock: { wallMs(): number }
  readonly valueBytesMax: number
  /** Returns a random number from a uniform distribution, 0 <= n < 1. */
  readonly unit: () => number
}

/** A connection, as the gateway and `CLIENT LIST` see it. */
export interface ConnectedClient extends ClientState, Pick<Subscriber, 'login' | 'deliver'> {
  readonly id: number
  readonly remote: string
  readonly startedMs: number
  readonly isAuthorized: boolean
  readonly closed: boolean
  readonly outputBytes: number
  readonly writer: { readonly isIdle: boolean }
  leave(why: CassioError): void
  quit(): void
  goOn(): void
}

/**
 * Limits the arguments of the pipelined commands that run together. The header cell of a large
 * collection must list all their changes of its elements.
 */
const BATCH_BYTES_MAX = 256 * 1024
/** Limits the batches of all connections to about 2,000 keys. More Paxos rounds would only queue. */
const BATCH_BUDGET_BYTES_MAX = 4 * 1024 * 1024
/** Limits forwarded commands and their answers, because each must fit in one frame. */
export const FORWARDED_BYTES_MAX: number = 1024 * 1024
/** At most this many keys of one command are read or written at the same time. */
export const PARALLEL_KEYS_MAX = 128
/** Limits for clients that have not authenticated yet. AUTH and HELLO need no more. */
const ANONYMOUS_LIMITS: RequestLimits = {
  argumentsMax: 10,
  argumentBytesMax: 16 * 1024,
  requestBytesMax: 64 * 1024,
}
/** A client that has not authenticated may leave this many bytes of answers unread. */
const ANONYMOUS_OUTPUT_BYTES_MAX = 64 * 1024
/** Limits a request's arguments, because even an empty one costs some 150 bytes of memory. */
const ARGUMENTS_MAX = 128 * 1024
/**
 * Large values are *lent*: they are sent straight from the store's memory, without a copy. That
 * pins the store's memory. The pinned memory has its own limit, which is this fraction of the
 * budget for unread answers.
 */
const LENT_SHARE = 1 / 4
/** Values below this size are copied into the answer, which costs less than lending them. */
const LENT_BYTES_MIN = 256 * 1024
/** A request may exceed the largest value by this much, for keys and options. */
const REQUEST_OVERHEAD_BYTES = 1024 * 1024

/**
 * The Redis protocol server. This class holds what all its clients share. The other parts:
 *
 * - `RespConnection` is one client. Its comment lists the steps of a request;
 * - `protocol/` parses requests, encodes replies, and keeps them in order;
 * - `commands/` contains the commands, and `arguments/` parses their arguments;
 * - `pubsub/` delivers published messages and keyspace notifications.
 *
 * @see docs/guides/redis.md
 */
export class RespGateway {
  readonly requestPages = new MemoryPages()
  readonly replyPages = new ReplyPages()
  /** The connections whose next request waits for admission at the `RequestGate`. */
  readonly line = new WaitQueue(true)
  readonly keyService: KeyService
  readonly sessions = new Set<ConnectedClient>()
  readonly errors = new ErrorCounts()
  readonly timers: Timers
  readonly time: LoopTime
  /** Makes commands with many keys yield to the event loop. */
  readonly slices: TimeSlices
  readonly flusher: Flusher
  readonly random: Random
  readonly outputBudget: OutputBudget
  readonly lentMemory: LentMemory
  readonly waiters: KeyWaiters
  readonly rereadKeys = new RereadKeys()
  readonly knownReplies: KnownReplies
  readonly settings = new Settings()
  readonly scripts: ScriptCache
  readonly keyspaceEvents: KeyspaceEvents
  readonly channels: Channels
  readonly remoteSubscribers: RemoteSubscribers
  readonly unreadMessages: UnreadMessages
  readonly scriptRunner: ScriptRunner
  /** The budget for the arguments of large transactions, which are copied often as they run. */
  readonly largeTransactions: RequestBudget
  readonly batchWindow: BatchWindow
  readonly repeatedLines: RepeatedLines
  readonly silence: SilenceTimer
  /** Whether simple reads and writes take the fast path, `KeyRequests`. */
  readonly usesPlainRequests: boolean
  /** See `BATCH_BYTES_MAX`. 0 if batches are switched off. */
  readonly batchBytesMax: number
  /** Values of at least this size are sent without a copy. Infinity if that is switched off. */
  readonly lentBytesMin: number
  readonly parallelKeysMax: number
  /** The size limit for one answer to commands that another node has forwarded. */
  readonly forwardedAnswerBytesMax: number
  /** The total size of the answers to forwarded commands that still wait for their commit. */
  forwardedAnswerBytes = 0
  /** The clients that have not authenticated yet, each with a timer that disconnects it. */
  private readonly anonymous = new Map<ConnectedClient, Timer>()
  private lastId = 0
  private readonly limits: RequestLimits

  constructor(
    readonly node: NodeContext,
    readonly forwarder: Forwarder,
    ports: Pick<Ports, 'tuning'> & AnnouncementPorts,
  ) {
    const tuning = tuningOf(ports)
    this.usesPlainRequests = usesShortcut(ports, 'redis.plain-requests')
    this.batchBytesMax = usesShortcut(ports, 'redis.batches')
      ? tuning.threshold('redis.batch-bytes', BATCH_BYTES_MAX, 64)
      : 0
    this.lentBytesMin = usesShortcut(ports, 'redis.lent-values')
      ? tuning.threshold('redis.lent-bytes', LENT_BYTES_MIN, 1)
      : Number.POSITIVE_INFINITY
    this.parallelKeysMax = tuning.threshold('redis.keys-at-once', PARALLEL_KEYS_MAX, 1)
    this.forwardedAnswerBytesMax = tuning.threshold(
      'redis.passed-answer-bytes',
      FORWARDED_BYTES_MAX,
      64,
    )
    const { timers, time, flusher, random, outputBudget, repeatedLines } = node.transport
    this.timers = timers
    this.time = time
    this.slices = new TimeSlices(timers, time, node.transport.turnClock, ports)
    this.flusher = flusher
    this.random = random
    this.outputBudget = outputBudget
    this.lentMemory = new LentMemory(outputBudget.bytesMax * LENT_SHARE)
    this.repeatedLines = repeatedLines
    this.silence = node.keyService.silence
    this.knownReplies = new KnownReplies(
      usesShortcut(ports, 'redis.known-replies') ? KNOWN_BYTES_MAX : 0,
    )
    this.waiters = new KeyWaiters(timers)
    this.channels = new Channels(
      timers,
      () => this.keyspaceEvents.end(),
      () => this.settings.areEventsAskedFor,
      node.keyspace,
    )
    const { messages, scripts } = node.settings.memory.limits
    this.unreadMessages = new UnreadMessages(messages)
    this.remoteSubscribers = new RemoteSubscribers(this.channels, ports, timers, () =>
      disconnectSubscribers(
        [...this.sessions].filter((each) => !this.remoteSubscribers.unconfirmed.has(each)),
      ),
    )
    this.keyspaceEvents = new KeyspaceEvents(
      (channel, message) => this.channels.publish(channel, message),
      node,
      timers,
      repeatedLines,
      () => this.settings.events,
      (misses = () => true) =>
        disconnectSubscribers(this.sessions, {
          isAboutKeys: (name) => this.channels.isAboutKeys(name) && misses(name),
        }),
    )
    const { operations } = node.settings.memory.limits
    this.largeTransactions = new RequestBudget(operations / 4, timers, () => time.refresh())
    const batchBytes = Math.min(BATCH_BUDGET_BYTES_MAX, operations / 4)
    this.batchWindow = new BatchWindow(batchBytes, timers, () => time.refresh())
    this.scripts = new ScriptCache(scripts / 4)
    this.scriptRunner = new ScriptRunner(() => time.refresh(), { memoryBytesMax: scripts })
    this.keyService = node.keyService
    this.keyService.onChanged = (key) => this.waiters.wake(key)
    this.keyService.onMessagesLost = () => this.remoteSubscribers.onMessagesLost()
    this.keyService.onPublished = (channel, message) => void this.publish(channel, message)
    const { valueBytesMax, connectionBytesMax } = node.settings
    this.limits = {
      argumentsMax: ARGUMENTS_MAX,
      argumentBytesMax: valueBytesMax + REQUEST_OVERHEAD_BYTES,
      requestBytesMax: Math.max(connectionBytesMax, valueBytesMax + REQUEST_OVERHEAD_BYTES),
    }
  }

  get store(): CellStore {
    return this.node.store
  }

  /** Whether this node is the only replica of all keys. */
  get isSoleReplica(): boolean {
    return this.node.formedView?.isSoleEverywhere === true
  }

  /** The deadline of a request that begins now. */
  get deadlineMs(): number {
    return this.time.nowMs + this.node.settings.respTimeoutMs
  }

  get planContext(): PlanContext {
    return this.planContextWith(this.unit)
  }

  planContextWith(unit: PlanContext['unit']): PlanContext {
    const { node } = this
    return { wallMs: node.wallMs(), clock: node, valueBytesMax: node.settings.valueBytesMax, unit }
  }

  private readonly unit = (): number => this.random.unit()

  /**
   * Sends a message to a channel's subscribers on all nodes.
   * @param isLocal If true, subscribers in other datacenters are neither awaited nor counted.
   * @returns the number of subscribers.
   */
  async publish(channel: Buffer, message: Buffer, isLocal = false): Promise<number> {
    const remoteCount = this.remoteSubscribers.publish(channel, message, isLocal)
    const localCount = this.channels.publish(channel, message)
    return localCount + (await remoteCount)
  }

  limitsFor(isAuthorized: boolean): RequestLimits {
    return isAuthorized ? this.limits : ANONYMOUS_LIMITS
  }

  /** The node stops reading a client's requests above this many bytes of unread answers. */
  outputPauseBytesFor(isAuthorized: boolean): number {
    return isAuthorized ? this.node.settings.outputPauseBytes : ANONYMOUS_OUTPUT_BYTES_MAX
  }

  /** Registers a new connection. `create` receives a new id and returns the session. */
  adopt<Session extends ConnectedClient>(create: (id: number) => Session): Session {
    this.lastId += 1
    this.node.counters.connections += 1
    const session = create(this.lastId)
    this.sessions.add(session)
    this.observe(session)
    return session
  }

  /**
   * Starts or restarts the timer that disconnects a client unless it authenticates within
   * `handshakeTimeoutMs`. If the client has authenticated, this only cancels the timer.
   */
  observe(session: ConnectedClient): void {
    this.anonymous.get(session)?.cancel()
    this.anonymous.delete(session)
    if (session.isAuthorized || session.closed) return
    const late = new CassioError('CASSIO_UNAUTHORIZED', 'Authentication took too long.')
    const timer = this.timers.after(this.node.settings.handshakeTimeoutMs, () =>
      session.leave(late),
    )
    this.anonymous.set(session, timer)
  }

  /** Closes connections silent for `silentMs` (0: all), once their requests are answered. */
  endSessions(silentMs: number): void {
    const sinceMs = this.time.nowMs - silentMs
    for (const session of this.sessions) {
      const { writer, receivedMs, sentMs } = session
      const isSilent = writer.isIdle && Math.max(receivedMs, sentMs) <= sinceMs
      if (!isSilent && silentMs > 0) continue
      session.quit()
      session.goOn()
    }
  }

  forget(session: ConnectedClient): void {
    this.channels.forget(session)
    this.sessions.delete(session)
    this.anonymous.get(session)?.cancel()
    this.anonymous.delete(session)
  }

  /**
   * Returns the answer to an HTTP request on a Redis connection. Such a request comes from a
   * browser that was tricked into sending it, or from a tool that first sent something else.
   */
  httpAnswer(): Buffer {
    const text =
      'this connection did not begin with an HTTP request, so it uses the Redis protocol; ' +
      'open a new connection for HTTP\n'
    const head = `HTTP/1.1 400 Bad Request\r\nContent-Type: text/plain\r\nContent-Length: ${text.length}`
    return Buffer.from(`${head}\r\nConnection: close\r\n\r\n${text}`)
  }
}
