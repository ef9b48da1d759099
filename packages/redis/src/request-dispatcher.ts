import { type BudgetWaiter, checkWaiting, passesGuards, type Requester } from '@cassiopeia/kv'
import { isKeyspaceKey } from '@cassiopeia/protocol'
import { ChangeChains } from './change-chains'
import { guardCommand } from './check-command'
import type { FindCommand } from './command'
import { Command, NO_KEY } from './command'
import { BeginResult, KeyRequests } from './key-requests'
import { OrderedRuns } from './ordered-runs'
import { orderingOf } from './protocol/pipeline-order'
import { type PlainName, plainNameOf, plainTtlMs, type Request } from './protocol/plain-request'
import { type Reply, Status } from './protocol/reply'
import { replyErrorOf } from './protocol/reply-errors'
import { EVERY_KEY, IN_ORDER, Ordering } from './protocol/reply-order'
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
 * GETs, SETs and MSETs take the fast path, `KeyRequests`. Any other command is implemented in
 * `commands/`. Such a command runs now, is batched with other changes of its key (`ChangeChains`)
 * or of other keys (`OrderedRuns`), or is queued until EXEC.
 */
export class RequestDispatcher implements Requester, BudgetWaiter {
  readonly keys: KeyRequests
  readonly chains: ChangeChains
  private readonly gateway: RespGateway
  private readonly auth: SessionLogin
  private readonly writer: ReplyWriter
  private readonly admission: SessionAdmission
  private readonly runs: OrderedRuns
  /** Whether the request that waits for admission was already counted for the rate limit. */
  private isCounted = false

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
    this.keys = new KeyRequests(this, this.writer.order, this.gateway)
    this.chains = new ChangeChains(session)
    this.runs = new OrderedRuns(session)
    this.admission = new SessionAdmission(this.gateway, serve)
  }

  /** @returns whether the request has begun. If not, the caller tries again later. */
  begin(): boolean {
    const { reader, session } = this
    const { keyspace } = session
    if (keyspace.id !== 0) session.select(keyspace)
    const name = this.takesPlainRequests ? plainNameOf(reader) : undefined
    if (name !== undefined) {
      if (!this.admission.allows(this.session.level)) return false
      const begun = keyspace.id === 0 ? this.beginPlain(name, reader) : this.beginInKeyspace(name)
      if (begun !== BeginResult.no) {
        session.lastCommand = name
        return begun === BeginResult.yes
      }
    }
    return this.run()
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

  onFailed(number: number, error: Error): void {
    this.keys.end(number)
    this.writer.answer(number, replyErrorOf(error))
  }

  private beginInKeyspace(name: PlainName): BeginResult {
    const { reader } = this
    const { prefix, id } = this.session.keyspace
    if (name !== 'get' && !this.admission.hasTtlConfirmation(id, this.session.level))
      return BeginResult.no
    const request = wholeRequest(prefix, reader, name === 'mset' ? 2 : reader.count)
    return request === undefined ? BeginResult.no : this.beginPlain(name, request)
  }

  private beginPlain(name: PlainName, request: Request): BeginResult {
    const { keys } = this
    const { source, starts, ends, count } = request
    const { level } = this.session
    if (count < 2 || !this.mayUseFastPath(name, request, 1)) return BeginResult.no
    if (name === 'get') {
      return count === 2 ? keys.get(level, source, starts[1]!, ends[1]!) : BeginResult.no
    }
    if (name === 'mset') {
      for (let i = 3; i < count; i += 2) {
        if (!this.mayUseFastPath(name, request, i)) return BeginResult.no
      }
      return keys.setMany(level, request)
    }
    if (name === 'set' && count === 3) return keys.set(level, request, 2, 0)
    const ttlMs = plainTtlMs(name, request)
    return ttlMs > 0 ? keys.set(level, request, name === 'set' ? 2 : 3, ttlMs) : BeginResult.no
  }

  /** Whether the key in word `index` passes all guards and needs no audit record. */
  private mayUseFastPath(name: PlainName, request: Request, index: number): boolean {
    const { source, starts, ends } = request
    const from = starts[index]!
    const to = ends[index]!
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
    const ordering = spec === undefined ? Ordering.byKey : orderingOf(spec.name, reader)
    const isInRun = spec !== undefined && this.runs.continues(spec, keyHash, ordering, reader)
    const hash = isInRun ? IN_ORDER : keyHash
    const isChained = spec?.update !== undefined && this.gateway.usesChains && !isInRun
    const chain = isChained ? this.chains.find(spec, hash, reader) : undefined
    const isAdmitted =
      chain === undefined ? order.admits(hash, ordering) : order.admitsToChain(hash, ordering)
    if (!isAdmitted) return false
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
    const number = order.begin(hash, reader.bytes, ordering)
    this.runs.onBegun(number, hash, ordering)
    if (found instanceof Error) {
      const { refusal: limit } = this.auth
      writer.answer(number, limit === undefined ? found : replyErrorOf(limit))
      return true
    }
    session.lastCommand = found.spec.name
    try {
      if (refusal !== undefined) throw refusal
      checkWaiting(session)
      const { keyspace } = session
      const given = reader.argumentsAfter(1)
      const args = isQueued ? given : withWholeKeys(keyspace, found.spec, given)
      if (!isQueued) guardCommand(session, found.spec, args, keyspace)
      if (!isQueued && !login.isUnchecked) this.auth.keepIfBlocking(found.spec, args, keyspace)
      if (isChained) {
        this.chains.add(chain, hash, number, found.spec, args)
        return true
      }
      const reply = isQueued
        ? this.enqueue(found, args)
        : isInRun
          ? this.runs.run(spec, args)
          : found.run(session, args)
      if (reply instanceof Promise) {
        if (this.auth.checkBlocked !== undefined) this.auth.endCheckWith(reply)
        const isRead = hash >= 0 && spec?.plan !== undefined && spec.flags.includes('readonly')
        const readAgain = isRead ? () => this.readAgain(number, found, args) : undefined
        reply.then(
          (value) => writer.answerInTurns(number, value, readAgain),
          (error: Error) => this.fail(number, found, error),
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

  /** Whether the fast path is allowed. MULTI, subscriptions and rate limits rule it out. */
  private get takesPlainRequests(): boolean {
    const isSpecial = this.session.transaction !== undefined || this.session.subscriptions > 0
    const isRated = this.auth.login.quota?.limits.requestsPerSecond !== undefined
    const mayBegin = this.auth.isAuthorized && !this.admission.isRefused && !isRated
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
