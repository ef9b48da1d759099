import { type BudgetWaiter, checkWaiting, passesGuards, type Requester } from '@cassiopeia/kv'
import { type CassioError, ConsistencyLevel, isKeyspaceKey } from '@cassiopeia/protocol'
import { guardCommand } from './check-command'
import type { Strength } from './client-state'
import { Command, type CommandSpec, type FindCommand, NO_KEY } from './command'
import { BeginResult, KeyRequests } from './key-requests'
import { namedKeysOf } from './multi-key-command'
import { OrderedReads } from './ordered-reads'
import { PipelineBatches } from './pipeline-batches'
import { type PlainName, plainNameOf, plainTtlMs, type Request } from './protocol/plain-request'
import { type Reply, Status } from './protocol/reply'
import { replyErrorOf } from './protocol/reply-errors'
import { BATCHED, EVERY_KEY, IN_ORDER } from './protocol/reply-order'
import type { RequestReader } from './protocol/request-reader'
import type { ReplyWriter } from './reply-writer'
import type { RespGateway } from './resp-gateway'
import type { RespSession } from './resp-session'
import { SessionAdmission, takesTurn } from './session-admission'
import type { SessionLogin } from './session-login'
import { findSubcommand } from './subcommands'
import type { Transaction } from './transaction'
import { wholeRequest, withWholeKeys } from './whole-keys'

/**
 * When a connection's unsent answers exceed this size, its next command waits until they are sent.
 * Limiting the size of requests is not enough, because a short command can have a long answer.
 */
const TURN_ANSWER_BYTES = 256 * 1024
/** All keys of a keyspace need the same share of their replicas, so this one stands for them. */
const ANY_KEY = Buffer.from('k')
const QUEUED = new Status('QUEUED')
/** These commands run immediately even between MULTI and EXEC. */
const NEVER_QUEUED: ReadonlySet<string> = new Set([
  'exec',
  'discard',
  'multi',
  'watch',
  'reset',
  'quit',
])
/**
 * These commands run even if the user exceeds its rate limit, because later commands of a pipeline
 * rely on them. Without MULTI the later commands would not be atomic. Without AUTH they would run
 * as another user, and without SELECT in another keyspace.
 */
const NEVER_REFUSED: ReadonlySet<string> = new Set([
  ...NEVER_QUEUED,
  'unwatch',
  'auth',
  'hello',
  'select',
])

interface DispatchedSession extends RespSession {
  readonly auth: SessionLogin
  transaction: Transaction | undefined
}

/**
 * Starts the request that a connection's reader holds, and passes its result to the writer. Plain
 * GETs and SETs take the fast path, `KeyRequests`. Any other command is implemented in `commands/`.
 *
 * A connection's commands take effect in their order, unless it has given that up
 * (`ClientState.keepsOrder`). So a command begins when all earlier ones have ended, except that:
 *
 * - consecutive commands on keys run as a batch (`PipelineBatches`);
 * - consecutive GETs overlap (`OrderedReads`), and so do SETs on the only replica of all keys;
 * - consecutive scripts and EXECs overlap, as transactions of one `line`.
 *
 * A write has not ended while its outcome is unknown: see `Doubts`.
 */
export class RequestDispatcher implements Requester, BudgetWaiter {
  readonly keys: KeyRequests
  private readonly reads: OrderedReads
  private readonly batches: PipelineBatches
  private readonly gateway: RespGateway
  private readonly auth: SessionLogin
  private readonly writer: ReplyWriter
  private readonly admission: SessionAdmission
  /** Whether the request that waits for admission was already counted for the rate limit. */
  private isCounted = false
  /** Whether the next request has had to wait for an earlier one outside a batch. */
  private hasWaited = false
  /** What `strengthNow` has found last, and for which state. */
  private known: { view: unknown; keyspace: unknown; level: number; strength: Strength } | undefined

  /** @param serve Makes the session retry its requests after they have waited for admission. */
  constructor(
    private readonly session: DispatchedSession,
    private readonly reader: RequestReader,
    private readonly findCommand: FindCommand,
    serve: () => void,
  ) {
    this.gateway = session.gateway
    this.auth = session.auth
    this.writer = session.writer
    this.reads = new OrderedReads(session)
    this.keys = new KeyRequests(this, this.writer.order, this.reads, this.gateway)
    this.batches = new PipelineBatches(session, this.reads)
    this.admission = new SessionAdmission(this.gateway, serve)
  }

  /** @returns whether the request has begun. If not, the caller tries again later. */
  begin(): boolean {
    const { reader, session } = this
    const { keyspace } = session
    if (keyspace.id !== 0) session.select(keyspace)
    session.strength = this.strengthNow()
    const name = this.takesPlainRequests ? plainNameOf(reader) : undefined
    if (name !== undefined && !this.isPlainBatched(name)) {
      if (!this.admission.allows(this.session.level)) return false
      const begun = keyspace.id === 0 ? this.beginPlain(name, reader) : this.beginInKeyspace(name)
      if (begun === BeginResult.later) return this.noteWait()
      if (begun === BeginResult.yes) {
        session.lastCommand = name
        this.hasWaited = false
        return true
      }
    }
    return this.run()
  }

  /** Whether `startWaiting` must be called again when answers have been sent. */
  get isWaiting(): boolean {
    return this.batches.isWaiting || this.reads.isWaiting
  }

  /** Starts the work for requests that have begun. Call it before yielding. */
  startWaiting(): void {
    this.batches.start()
    this.reads.resume()
  }

  get hasGivenUp(): boolean {
    return this.session.hasGivenUp
  }

  goOn(): void {
    this.session.goOn()
  }

  onWritten(number: number): void {
    this.keys.end(number)
    this.writer.answerOk(number)
  }

  onFound(number: number, cell: Buffer, at: number): void {
    this.writer.answerValue(number, cell, at)
  }

  onNotFound(number: number): void {
    this.writer.answerNull(number)
  }

  onFailed(number: number, error: Error, key?: Buffer): void {
    const isSet = this.keys.end(number)
    if (isSet && key !== undefined && isUnknown(error)) this.session.doubts.add([key])
    this.writer.answer(number, replyErrorOf(error))
  }

  private beginInKeyspace(name: PlainName): BeginResult {
    const { reader } = this
    const { prefix, id } = this.session.keyspace
    if (name !== 'get' && !this.admission.hasTtlConfirmation(id, this.session.level))
      return BeginResult.no
    const request = wholeRequest(prefix, reader)
    return request === undefined ? BeginResult.no : this.beginPlain(name, request)
  }

  private beginPlain(name: PlainName, request: Request): BeginResult {
    const { keys, session } = this
    const { source, starts, ends, count } = request
    if (count < 2 || !this.mayUseFastPath(name, request)) return BeginResult.no
    if (name === 'get') {
      return count === 2 ? keys.get(session, source, starts[1]!, ends[1]!) : BeginResult.no
    }
    if (name === 'set' && count === 3) return keys.set(session, request, 2, 0)
    const ttlMs = plainTtlMs(name, request)
    return ttlMs > 0 ? keys.set(session, request, name === 'set' ? 2 : 3, ttlMs) : BeginResult.no
  }

  private strengthNow(): Strength {
    const { level, keyspace } = this.session
    if (level === ConsistencyLevel.QUORUM) return 'majority'
    if (level === ConsistencyLevel.ONE || level === ConsistencyLevel.LOCAL_ONE) return 'less'
    const { known, gateway } = this
    const view = gateway.node.formedView
    if (known?.level === level && known.view === view && known.keyspace === keyspace) {
      return known.strength
    }
    try {
      const strength = gateway.keyService.strengthOf(keyspace.wholeKey(ANY_KEY), level)
      this.known = { view, keyspace, level, strength }
      return strength
    } catch {
      // There is no such keyspace, or no cluster yet. Commands on keys will be refused.
      return 'majority'
    }
  }

  /**
   * Whether a plain request belongs into a batch. GETs overlap by themselves, as do SETs on the only
   * replica. There a batch pays only if the kinds alternate, which makes the requests wait.
   */
  private isPlainBatched(name: PlainName): boolean {
    const { gateway, batches } = this
    if (!batches.hasOpen && !(gateway.isSoleReplica ? this.hasWaited : name !== 'get')) return false
    return this.session.strength === 'majority' && (batches.hasOpen || this.mayOpenBatch)
  }

  /** A request that no other follows runs alone, so a client without pipelines pays nothing. */
  private get mayOpenBatch(): boolean {
    return this.reader.assembling && this.gateway.batchBytesMax > 0
  }

  /** At other consistency levels than a majority, only atomic changes are what a batch does. */
  private isBatchable(spec: CommandSpec, keyHash: number): boolean {
    if (this.session.strength !== 'majority') return spec.update !== undefined
    return keyHash >= 0 ? spec.plan !== undefined : spec.joinsBatches === true
  }

  /** @returns false, for `begin`. */
  private noteWait(): false {
    const { isFull, newestHash } = this.writer.order
    // A shortage of memory says nothing about the requests.
    const isShort = isFull || this.gateway.keyService.budget.hasWaiters
    this.hasWaited ||= !isShort && newestHash !== BATCHED
    return false
  }

  /** Returns the request's hash for the `ReplyOrder`, if it is in no batch. */
  private hashFor(found: Command | Error, isQueued: boolean, keyHash: number): number {
    const { session } = this
    const name = found instanceof Command ? found.spec.name : undefined
    // These change only the connection, so they need not wait for the EXEC before them.
    if (isQueued || name === 'multi') {
      return this.writer.order.newestHash === IN_ORDER ? IN_ORDER : NO_KEY
    }
    if (name === 'exec' && session.transaction?.mayOverlap(session) === true) return IN_ORDER
    return keyHash >= 0 && session.keepsOrder ? EVERY_KEY : keyHash
  }

  /** Whether the request's key passes all guards and needs no audit record. */
  private mayUseFastPath(name: PlainName, request: Request): boolean {
    const { source, starts, ends } = request
    const from = starts[1]!
    const to = ends[1]!
    // In keyspace 0 the request is the reader's own, and the node has added no prefix. So any
    // keyspace prefix was sent by the client, and the general path must refuse the key.
    if (request === this.reader && isKeyspaceKey(source, from, to)) return false
    const use = name === 'get' ? 'read' : 'write'
    const { epoch } = this.session.keyspace
    return passesGuards(this.gateway.node, this.auth.login, use, source, from, to, epoch)
  }

  /** The general path: runs a command from the command table. */
  private run(): boolean {
    const { reader, session, writer } = this
    const { order } = writer
    const found = this.findCommand(reader, session)
    const isQueued = found instanceof Command && this.shouldQueue(found)
    const keyHash =
      found instanceof Error || isQueued ? NO_KEY : found.hashOf(reader, session.keyspace)
    const mustWaitForMemory = this.gateway.keyService.values.isShort && order.head < order.tail
    if (mustWaitForMemory || writer.pendingBytes > TURN_ANSWER_BYTES) return false
    const spec = found instanceof Command && !isQueued ? found.spec : undefined
    const hasManyValues =
      keyHash === EVERY_KEY && (spec?.name === 'exec' || spec?.flags.includes('readonly'))
    if (hasManyValues && writer.awaitsRoom()) return false
    const isBatchable = spec !== undefined && this.isBatchable(spec, keyHash)
    const batchHash = session.keepsOrder ? BATCHED : keyHash
    const batch = isBatchable ? this.batches.find(batchHash) : undefined
    // On the only replica, a read is usually answered on the spot.
    const isQuick = this.gateway.isSoleReplica && !this.hasWaited && !spec?.flags.includes('write')
    const isBatched = batch !== undefined || (isBatchable && !isQuick && this.mayOpenBatch)
    const hash = isBatched ? batchHash : this.hashFor(found, isQueued, keyHash)
    if (batch === undefined ? !order.admits(hash) : order.isFull) return this.noteWait()
    if (spec !== undefined && this.admission.waitsForDoubts(spec, session, reader)) return false
    if (spec !== undefined && this.admission.waitsForTtlConfirmation(spec, session)) return false
    const { login } = this.auth
    const mayCount = found instanceof Command && !this.isCounted
    const rateLimitError = mayCount
      ? login.quota?.admitRequest(login, !NEVER_REFUSED.has(found.spec.name))
      : undefined
    const needsTurn = rateLimitError === undefined && spec !== undefined && takesTurn(spec)
    this.isCounted = needsTurn && !this.admission.allows(session.level, spec)
    if (this.isCounted) return false
    const refusal = this.admission.takeRefusal(spec) ?? rateLimitError
    if (refusal !== undefined || found instanceof Error) session.transaction?.abort()
    const number = order.begin(hash, reader.bytes)
    this.hasWaited = false
    if (found instanceof Error) {
      const { refusal: limit } = this.auth
      writer.answer(number, limit === undefined ? found : replyErrorOf(limit))
      return true
    }
    session.lastCommand = found.spec.name
    try {
      if (refusal !== undefined && spec?.name === 'exec') session.discard()
      if (refusal !== undefined) throw refusal
      checkWaiting(session)
      const { keyspace } = session
      const given = reader.argumentsAfter(1)
      const args = isQueued ? given : withWholeKeys(keyspace, found.spec, given)
      if (!isQueued) guardCommand(session, found.spec, args, keyspace)
      if (!isQueued && !login.isUnchecked) this.auth.keepIfBlocking(found.spec, args, keyspace)
      if (isBatched) {
        this.batches.add(batch, hash, number, found.spec, args)
        return true
      }
      const reply = isQueued ? this.enqueue(found, args) : found.run(session, args)
      if (reply instanceof Promise) {
        if (this.auth.checkBlocked !== undefined) this.auth.endCheckWith(reply)
        const isRead = keyHash >= 0 && spec?.plan !== undefined && spec.flags.includes('readonly')
        const readAgain = isRead ? () => this.readAgain(number, found, args) : undefined
        reply.then(
          (value) => writer.answerInTurns(number, value, readAgain),
          (error: Error) => {
            const isInDoubt = isUnknown(error) && found.spec.flags.includes('write')
            if (isInDoubt) session.doubts.add(namedKeysOf(found.spec, args))
            this.fail(number, found, error)
          },
        )
      } else writer.answer(number, reply)
    } catch (error) {
      this.auth.checkBlocked = undefined
      this.fail(number, found, error as Error)
    }
    return true
  }

  /** Repeats a read whose answer was dropped. Later requests for its key are still waiting. */
  private readAgain(number: number, command: Command, args: Buffer[]): void {
    new Promise<Reply>((resolve) => resolve(command.run(this.session, args))).then(
      (value) => this.writer.answerInTurns(number, value),
      (error: Error) => this.fail(number, command, error),
    )
  }

  private fail(number: number, { spec }: Command, error: Error): void {
    spec.onFailed?.(this.session)
    this.onFailed(number, error)
  }

  /** Whether the fast path is allowed. MULTI, subscriptions, rate limits and doubts rule it out. */
  private get takesPlainRequests(): boolean {
    const isSpecial = this.session.transaction !== undefined || this.session.subscriptions > 0
    const isRated = this.auth.login.quota?.limits.requestsPerSecond !== undefined
    const mayBegin = this.auth.isAuthorized && !this.admission.isRefused && !isRated
    if (this.session.doubts.hasAny) return false
    return mayBegin && !isSpecial && !this.hasGivenUp && this.gateway.usesPlainRequests
  }

  private shouldQueue({ spec }: Command): boolean {
    return this.session.transaction !== undefined && !NEVER_QUEUED.has(spec.name)
  }

  private enqueue(command: Command, given: Buffer[]): Reply {
    const { name, subcommands } = command.spec
    const transaction = this.session.transaction!
    const { keyspace } = transaction
    const { login } = this.auth
    try {
      if (subcommands !== undefined && given.length > 0) findSubcommand(name, subcommands, given)
      const args = withWholeKeys(keyspace, command.spec, given)
      guardCommand(this.session, command.spec, args, keyspace)
      transaction.add(
        command.spec.whenQueued?.(this.session, args) ?? command,
        args,
        login.permissions,
      )
    } catch (error) {
      transaction.abort()
      throw error
    }
    return QUEUED
  }
}

function isUnknown(error: Error): boolean {
  return (error as CassioError).applied === 'unknown'
}
