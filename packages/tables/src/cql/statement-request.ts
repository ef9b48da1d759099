/**
 * One QUERY, PREPARE, EXECUTE or BATCH. It passes the guards of `request-guards.ts`:
 *
 * 1. The user's rate limit.
 * 2. The statements are parsed or looked up, and planned under the node's present schema. A dropped
 *    keyspace fails here.
 * 3. A statement on users' tables waits at the `RequestGate` while that is closed, and then begins
 *    again at step 2. Other statements do not wait, so that drivers can connect to a busy node.
 *    Before the gate, a scan waits for a callback of its own, and begins again at step 2 too.
 * 4. The grants, read-only mode, quotas and the node's clock. Mutations check none of them.
 * 5. The plan is executed, and counted in the node's request times. If it fails because its table
 *    was dropped or truncated meanwhile, the request begins again at step 2. A `SELECT` runs
 *    within the `ReadBudget`, and keeps its share until the connection takes the answer.
 *
 * The node may have missed a change of the schema or the users. So it catches up before it refuses
 * a statement in steps 2 to 5, and before it lists them: see `CatchUps`.
 *
 * On the path of a prepared statement, this object is all that the protocol adds: it is also the
 * plan's `Execution`, the waiter at the gate, and the address of the answer.
 */
import {
  type BoundLists,
  type BoundValue,
  CqlError,
  CqlErrorCode,
  type CqlFrame,
  CqlLevel,
  type CqlRequest,
  type CqlVersion,
  checkTerms,
  encodeError,
  encodePrepared,
  encodeRows,
  encodeVoid,
  invalid,
  PAGE_BYTES_MAX,
  type Plan,
  parseStatement,
  planBatch,
  type QueryParameters,
  RESULT_BYTES_MAX,
  type RowsResult,
  type Schema,
  type UniqueSource,
  unsupported,
  valuesInOrder,
  Work,
  type WriteType,
} from '@cassiopeia/cql'
import {
  checkWritable,
  Outcome,
  type Refusal,
  refusalError,
  type Span,
  type Waiter,
} from '@cassiopeia/kv'
import {
  asUnknown,
  CassioError,
  homeFactor,
  invariant,
  keyspaceById,
  type Scheme,
} from '@cassiopeia/protocol'
import { consistencyOf, plainLevelOf } from '../rows/levels'
import type { ReadShare } from '../rows/read-budget'
import { checkUses } from '../schema/statement-grants'
import { longReadError, NOT_BEGUN, overloaded } from './client-errors'
import { runOther } from './other-statements'
import { ClientStatement, hasPassword, PreparedStatement } from './prepared-statements'
import {
  errorFor,
  type LeaderExecution,
  type StatementContext,
  type StatementSession,
} from './statement-context'
import {
  beginSpan,
  countAtHand,
  countEnd,
  countStart,
  endSpan,
  outcomeOfError,
} from './statement-telemetry'

type Request = Extract<CqlRequest, { kind: 'query' | 'prepare' | 'execute' | 'batch' }>

const NO_VALUES: readonly BoundValue[] = Object.freeze([])
const NO_PARAMETERS: QueryParameters = Object.freeze({
  ...NOT_BEGUN,
  values: NO_VALUES,
  names: undefined,
  skipsMetadata: false,
  pageSize: 0,
  pagingState: undefined,
  timestamp: undefined,
})
/** The levels that count only the replicas in the home datacenters. */
const HOME_LEVELS: readonly CqlLevel[] = [CqlLevel.QUORUM, CqlLevel.SERIAL, CqlLevel.LOCAL_SERIAL]
/** A change of the schema waits for all live nodes, so it gets more time than a read or write. */
const SCHEMA_TIMEOUT_MS = 20_000
/** A `SELECT` that makes progress may take this many timeouts, as Cassandra's scans may. */
const LONG_READ_TIMEOUTS = 2
/** A page may have this share of the node's memory. It exists twice while it is encoded. */
const PAGE_SHARE = 1 / 16
/** A result that waits for unread answers looks again at this interval. */
const SPACE_CHECK_MS = 10
/** An EXECUTE within these limits takes microseconds to begin, unless its `Work` is large. */
const SMALL_BYTES = 512
const SMALL_TERMS = 64

export class StatementRequest implements LeaderExecution, Waiter {
  readonly version: CqlVersion
  readonly stream: number
  warnings: string[] | undefined
  values: readonly BoundValue[] = NO_VALUES
  lists: BoundLists | undefined
  memory: ReadShare | undefined
  readonly level: CqlLevel
  readonly serialLevel: CqlLevel
  readonly pageSize: number
  readonly pagingState: Buffer | undefined
  readonly source: UniqueSource
  readonly work = new Work()
  timestamp = 0n
  wallMs = 0
  readonly ttlClockMs: number | undefined
  deadlineMs: number
  /** Set once the statement may have changed something. */
  protected writeType: WriteType | undefined
  private readonly parameters: QueryParameters
  private readonly startedMs: number
  /** When the plan last began to run. */
  private executedMs = 0
  private progressMs = 0
  /** One statement, or those of a BATCH. */
  protected statements: readonly ClientStatement[] = []
  private span: Span | undefined
  private expectedBytes = 0
  protected hasPassedGate = false
  /** The schema of the latest plan, and the latest one for which the node has asked its peers. */
  private schema: Schema | undefined
  private doubtedSchema: Schema | undefined
  private hasTtlConfirmation = false
  private hasYielded = false
  private hasAwaitedMap = false
  private isSentToLeader = false

  constructor(
    protected readonly context: StatementContext,
    protected readonly session: StatementSession,
    private readonly frame: CqlFrame,
    private readonly request: Request,
  ) {
    const parameters = request.kind === 'prepare' ? NO_PARAMETERS : request.parameters
    this.parameters = parameters
    this.version = frame.version
    this.stream = frame.stream
    this.level = parameters.level
    this.serialLevel = parameters.serialLevel
    this.pageSize = parameters.pageSize
    this.pagingState = parameters.pagingState
    this.ttlClockMs = parameters.nowSeconds === undefined ? undefined : parameters.nowSeconds * 1000
    this.source = context.clock
    this.startedMs = context.node.nowMs()
    this.deadlineMs = this.startedMs + context.node.settings.respTimeoutMs
  }

  get bytes(): number {
    return this.frame.body.length
  }

  get isPatient(): boolean {
    return false
  }

  get pageBytesMax(): number {
    const share = this.context.node.settings.memory.totalBytes * PAGE_SHARE
    return Math.min(RESULT_BYTES_MAX, Math.max(PAGE_BYTES_MAX, share))
  }

  /**
   * Many programs read only the first page. So a page ends early only to avoid a timeout, and only
   * if its own reads have used up the time. Waiting at a busy node must not shorten it.
   */
  isLate(): boolean {
    const { node } = this.context
    const { respTimeoutMs } = node.settings
    const nowMs = node.nowMs()
    return nowMs - this.executedMs >= respTimeoutMs && this.deadlineMs - nowMs <= respTimeoutMs / 2
  }

  /** Gives the next read of the store one timeout. The sweep relies on no read taking longer. */
  onProgress(): void {
    const { node } = this.context
    const { connection } = this.session
    if (connection.closed) throw overloaded(refusalError('late'))
    // A driver that has closed its sending side has probably gone.
    if (connection.isEnding || node.isStopping) return
    this.progressMs = node.nowMs()
    this.deadlineMs = Math.min(this.progressMs + node.settings.respTimeoutMs, this.lastDeadlineMs)
  }

  /** Whether the statement has used up all its time by reading, and not by waiting for replicas. */
  private get isLongRead(): boolean {
    const { startedMs, progressMs, deadlineMs, lastDeadlineMs } = this
    const wasReading = progressMs > (startedMs + deadlineMs) / 2
    return wasReading && deadlineMs >= lastDeadlineMs && this.writeType === undefined
  }

  protected get lastDeadlineMs(): number {
    return this.startedMs + LONG_READ_TIMEOUTS * this.context.node.settings.respTimeoutMs
  }

  pause(): Promise<void> {
    const { timers, time } = this.context.node.transport
    return new Promise((resolve, reject) => {
      timers.soon(() => {
        if (time.refresh() < this.deadlineMs) resolve()
        else reject(new CassioError('CASSIO_TIMEOUT', 'the result could not be computed in time'))
      })
    })
  }

  onLogged(): void {
    this.writeType = 'BATCH'
  }

  onSentToLeader(): void {
    this.isSentToLeader = true
  }

  warn(message: string): void {
    this.warnings ??= []
    if (this.warnings.at(-1) !== message) this.warnings.push(message)
  }

  /** Never throws. */
  start(): void {
    const { context, frame } = this
    context.statements += 1
    try {
      if (frame.flags !== 0) this.span = beginSpan(context.node, frame, this.request.kind, this)
      this.statements = this.admit()
    } catch (error) {
      this.fail(error)
      return
    }
    this.attempt()
  }

  begin(): number {
    this.hasPassedGate = true
    this.attempt()
    return 1
  }

  refuse(why: Refusal): void {
    this.fail(overloaded(refusalError(why)))
  }

  /** Step 1, and the parsing of step 2. */
  protected admit(): readonly ClientStatement[] {
    const { login } = this.session
    const refusal = login.quota?.admitRequest(login)
    if (refusal !== undefined) throw refusal
    return this.findStatements()
  }

  /** Returns the values for the markers of the statement with the index `at`. */
  protected valuesFor(plan: Plan | undefined, at: number): readonly BoundValue[] {
    const { request, parameters } = this
    const given = request.kind === 'batch' ? request.items[at]! : parameters
    return valuesInOrder(plan?.variables ?? [], given)
  }

  private findStatements(): ClientStatement[] {
    const { request } = this
    const { prepared, node } = this.context
    const named = request.kind === 'prepare' ? request.keyspace : request.parameters.keyspace
    // The ids of prepared statements separate the keyspace by this character.
    if (named?.includes('\0')) throw invalid('The name of a keyspace cannot contain NUL')
    const keyspace = named || this.session.keyspace
    if (request.kind === 'execute') {
      node.counters.cqlExecutes += 1
      return [this.session.layouts.findPrivate(request.id) ?? prepared.find(request.id)]
    }
    if (request.kind === 'prepare') {
      node.counters.cqlPrepares += 1
      return [prepared.of(request.text, parseStatement(request.text), keyspace)]
    }
    if (request.kind === 'query') {
      node.counters.cqlQueries += 1
      const known = this.pagingState && this.context.paged.statementOf(request.text, keyspace)
      return [known ?? new ClientStatement(parseStatement(request.text), keyspace)]
    }
    node.counters.cqlBatches += 1
    return prepared.ofBatch(request.items, keyspace)
  }

  /** Steps 2 to 5. */
  private attempt(): void {
    const { context, request, session } = this
    this.memory?.close()
    try {
      if (session.connection.closed) throw overloaded(refusalError('late'))
      const schema = context.tables.schema.current
      this.schema = schema
      let terms = 0
      for (const statement of this.statements) {
        terms += statement.planFor(schema)?.terms ?? 0
        checkTerms(terms)
      }
      if (request.kind === 'prepare') {
        this.answerPrepare(schema)
        return
      }
      const plan = request.kind === 'batch' ? this.bindBatch(request, schema) : this.bind(schema)
      if (plan === undefined || (plan.writeType === undefined && plan.uses[0]?.table.isSystem)) {
        this.runOnMap(plan, schema)
      } else if (plan.isScan === true && !this.hasYielded) this.attemptAlone()
      else if (this.hasPassedGate || context.node.coordinator.gate.admits(plainLevelOf(this.level)))
        this.execute(plan)
      else this.wait()
    } catch (error) {
      void this.failUnlessBehind(error)
    }
  }

  /** A migration changes the schema many times, and each change may overtake the statement. */
  private get mayCatchUp(): boolean {
    if (this.doubtedSchema === undefined) return true
    return this.doubtedSchema !== this.schema && this.context.node.nowMs() < this.deadlineMs
  }

  /**
   * Every failed attempt ends here. Before a refusal the node catches up, and the statement begins
   * again if the schema or the users have changed. The wait does not count as `ungated`, so faulty
   * statements hold up no others.
   */
  private async failUnlessBehind(error: unknown, plan?: Plan): Promise<void> {
    const { node, tables, catchUps } = this.context
    const isPassing =
      isUnapplied(error, 'CASSIO_STALE_MAP') ||
      (isUnapplied(error, 'CASSIO_UNAVAILABLE') && plan !== undefined && catchUps.hasJustResumed)
    const mayHelp = (isPassing || isRefusal(error)) && !this.isSentToLeader && this.mayCatchUp
    if (!mayHelp) return this.fail(error, plan)
    const { access } = node.access.directory
    this.doubtedSchema = this.schema
    this.memory?.close()
    await catchUps.beforeRefusal()
    const isSame = tables.schema.current === this.schema && node.access.directory.access === access
    if (isSame && !isPassing) this.fail(error, plan)
    else this.attempt()
  }

  /** Runs a statement that the node answers from its cluster map, or sends to the leader. */
  private runOnMap(plan: Plan | undefined, schema: Schema): void {
    const mayWait = !this.hasAwaitedMap && readsCopy(plan, this.statements[0]!)
    const caughtUp = mayWait ? this.context.catchUps.beforeRead() : undefined
    this.hasAwaitedMap = true
    if (caughtUp !== undefined) void caughtUp.then(() => this.attempt())
    else if (plan === undefined) this.runOther()
    else this.readSystemTable(plan, schema)
  }

  /** @returns true if the statement begins again once its default TTLs are confirmed. */
  private waitsForTtlConfirmation(plan: Plan): boolean {
    const { ttlConfirmation } = this.context.node
    if (plan.uses.length === 1 && ttlConfirmation.allows(plan.uses[0]!.table.keyspaceId))
      return false
    const lacking = plan.uses.filter(({ table }) => !ttlConfirmation.allows(table.keyspaceId))
    if (lacking.length === 0 || this.hasTtlConfirmation) return false
    const level = consistencyOf(plan.writeType === 'CAS' ? CqlLevel.QUORUM : this.level)
    // Without a live quorum the statement fails by itself, with the numbers that drivers expect.
    const ids = [...new Set(lacking.map(({ table }) => table.keyspaceId))].filter(
      (id) => !ttlConfirmation.allows(id, level) && ttlConfirmation.canRenew(id),
    )
    if (ids.length === 0) return false
    this.hasPassedGate = false
    const confirmations = Promise.all(ids.map((id) => ttlConfirmation.wait(id, this.deadlineMs)))
    this.ungated(confirmations).then(
      () => {
        this.hasTtlConfirmation = true
        this.session.connection.goOn()
        this.attempt()
      },
      (error: unknown) => this.fail(error, plan),
    )
    return true
  }

  /**
   * Gives a scan a callback of the event loop for itself. Scans that begin in one callback take
   * turns at each `await`, and push each other's rows out of the processor's caches. Alone, a scan
   * of the node's own store runs from its first cell to its encoded answer.
   *
   * Rejected: waiting within the plan. The plan's objects and promises would grow old meanwhile,
   * and then keep all rows alive until the next full garbage collection. So a scan that finds the
   * readers paused waits here too, but only once: a long read may use up every turn.
   */
  private attemptAlone(mayWaitAgain = true): void {
    const { session } = this
    const { timers, time } = this.context.node.transport
    this.hasYielded = true
    this.reserveAnswer()
    session.ungated += 1
    timers.soon(() => {
      time.refresh()
      session.ungated -= 1
      session.connection.goOn()
      if (mayWaitAgain && this.context.tables.rows.isPaused) this.attemptAlone(false)
      else this.attempt()
    })
  }

  private answerPrepare(schema: Schema): void {
    const statement = this.statements[0]
    invariant(statement instanceof PreparedStatement, 'PREPARE has a statement with an id')
    // Such statements are kept outside the shared cache, so not every user may add them.
    if (hasPassword(statement.parsed)) this.session.login.check('users', 'PREPARE')
    const plan = statement.planFor(schema)
    const response = encodePrepared(this, {
      id: statement.id,
      variables: plan?.variables ?? [],
      partitionKeyIndexes: plan?.partitionKeyIndexes ?? [],
      result: statement.metadata,
    })
    this.context.prepared.keep(statement, plan)
    this.session.layouts.note(statement)
    this.answer(response)
  }

  private bind(schema: Schema): Plan | undefined {
    const { parameters } = this
    const statement = this.statements[0]!
    const plan = statement.planFor(schema)
    const skipsBlindly = parameters.skipsMetadata && this.version < 5
    if (plan !== undefined) this.session.layouts.check(statement, plan, skipsBlindly)
    this.values = this.valuesFor(plan, 0)
    return plan
  }

  private bindBatch({ type }: Extract<Request, { kind: 'batch' }>, schema: Schema): Plan {
    const parts = this.statements.map((statement, at) => {
      const plan = statement.planFor(schema)
      if (plan === undefined) {
        const allowed = 'only UPDATE, INSERT and DELETE statements are allowed'
        throw new CqlError(CqlErrorCode.invalid, `Invalid statement in batch: ${allowed}.`)
      }
      this.session.layouts.check(statement, plan, false)
      return { plan, values: this.valuesFor(plan, at) }
    })
    return planBatch(type, parts)
  }

  private wait(): void {
    const { coordinator, counters } = this.context.node
    if (!coordinator.gate.hasSpaceFor(this.bytes)) {
      counters.overloads += 1
      throw refusalError('overloaded')
    }
    this.reserveAnswer()
    coordinator.gate.wait(this.session.line, this)
  }

  private reserveAnswer(): void {
    const bytes = this.request.kind === 'execute' ? this.statements[0]!.answerBytes : 0
    this.session.connection.expect(bytes - this.expectedBytes)
    this.expectedBytes = bytes
  }

  private execute(plan: Plan): void {
    const { node, tables, clock } = this.context
    if (plan.writeType !== undefined && this.waitsForTtlConfirmation(plan)) return
    this.checkGuards(plan)
    if (this.ttlClockMs !== undefined) checkOwnClock(plan, this.level)
    // A statement that begins again binds its values again.
    this.work.reset()
    if (plan.hasLists === true)
      this.lists ??= this.context.paged.take(this.statements[0]!, this.values)
    this.reserveAnswer()
    this.wallMs = node.transport.time.wallMs
    // The type BATCH tells a driver that the batch will be finished, so it waits for `onLogged`.
    this.writeType = plan.writeType === 'BATCH' ? 'SIMPLE' : plan.writeType
    if (plan.writeType !== undefined) {
      this.timestamp = this.parameters.timestamp ?? clock.timestamp()
    }
    const running = plan.executeNow ? this.select(plan) : plan.execute(this, tables.store)
    const isSmall = this.bytes <= SMALL_BYTES && plan.terms <= SMALL_TERMS
    this.session.connection.wasBrief =
      isSmall && this.request.kind === 'execute' && this.work.isSmall
    if ('rows' in running) {
      countAtHand(node, plan, this)
      this.succeed(plan, running)
    } else this.awaitResult(plan, running)
  }

  private select(plan: Plan): RowsResult | Promise<RowsResult> {
    const { node, tables } = this.context
    const { budget } = tables.rows
    const statement = this.statements[0]
    const demand =
      statement instanceof PreparedStatement
        ? statement.demand
        : budget.demandOf(plan.uses[0]!.table.number, plan.isScan)
    const attempt = (share: ReadShare) => {
      this.memory = share
      this.executedMs = node.transport.time.nowMs
      this.work.reset()
      // The time of a wait for memory must not be missing from the first read.
      if (share.reservedBytes > 0) this.onProgress()
      return plan.executeNow!(this, tables.store)
    }
    return budget.run({ demand, untilMs: this.lastDeadlineMs, isReadOnly: true, attempt })
  }

  private awaitResult(plan: Plan, running: Promise<RowsResult | undefined>): void {
    const { node } = this.context
    const startedMs = countStart(node, plan, this)
    const { keyspaceRules: keyspaces } = node
    const { epoch } = keyspaces
    running.then(
      (result) => {
        countEnd(node, plan, this.level, Outcome.ok, startedMs)
        const refusal = keyspaces.epoch === epoch ? undefined : this.keyspaceRefusal(plan, epoch)
        if (refusal === undefined) this.succeed(plan, result)
        else if (plan.writeType === undefined) this.attempt()
        else this.fail(asUnknown(refusal), plan)
      },
      (error: unknown) => {
        countEnd(node, plan, this.level, outcomeOfError(error), startedMs)
        if (this.mayBeginAgain(plan, error)) this.attempt()
        else void this.failUnlessBehind(this.isLongRead ? longReadError(error) : error, plan)
      },
    )
  }

  /** Returns an error if a keyspace of the plan has lost its name since the map with this epoch. */
  private keyspaceRefusal({ uses }: Plan, epoch: number): CassioError | undefined {
    const { keyspaceRules: keyspaces } = this.context.node
    return uses.map(({ table }) => keyspaces.refusalById(table.keyspaceId, epoch)).find(Boolean)
  }

  /**
   * Nothing that a plan has written to a dead table can be read again, so the plan may run twice.
   * Conditions and counters still apply at most once.
   */
  private mayBeginAgain({ uses, writeType }: Plan, error: unknown): boolean {
    const { node, tables } = this.context
    const isOnce = writeType === 'CAS' || writeType === 'COUNTER'
    if (isOnce && !(error instanceof CassioError && error.applied === 'none')) return false
    if (uses.length === 0 || node.isStopping || node.nowMs() >= this.deadlineMs) return false
    const schema = tables.schema.current
    // A drop of a keyspace can be undone, so only a read may be repeated after it.
    const isGone = ({ table: { number } }: Plan['uses'][number]) =>
      writeType === undefined ? schema.isRetired(number) : schema.isDead(number)
    return uses.every(isGone)
  }

  private checkGuards({ uses, writeType }: Plan): void {
    const { node } = this.context
    const { login } = this.session
    const { keyspaceRules: keyspaces, stamper } = node
    checkUses(node, login, uses)
    if (writeType !== undefined) {
      checkWritable(node)
      for (const { table, use } of uses) {
        const refusal = use === 'write' ? keyspaces.quotaRefusalById(table.keyspaceId) : undefined
        if (refusal !== undefined) throw refusal
      }
    }
    if (stamper.servingRefusal !== undefined) throw stamper.servingRefusal
  }

  private readSystemTable(plan: Plan, schema: Schema): void {
    const { node, system } = this.context
    this.wallMs = node.transport.time.wallMs
    const { hostKind, login } = this.session
    const running = system[hostKind].storeFor(plan.uses[0]!.table, schema, login)
    this.ungated(running.then((store) => plan.execute(this, store))).then(
      (result) => this.succeed(plan, result),
      (error: unknown) => this.failUnlessBehind(error, plan),
    )
  }

  private runOther(): void {
    const { context, session } = this
    this.wallMs = context.node.transport.time.wallMs
    this.timestamp = this.parameters.timestamp ?? context.clock.timestamp()
    this.deadlineMs = Math.max(this.deadlineMs, this.startedMs + SCHEMA_TIMEOUT_MS)
    this.ungated(runOther(context, session, this.statements[0]!, this)).then(
      (response) => this.answer(response),
      (error: unknown) => this.failUnlessBehind(error),
    )
  }

  private ungated<Result>(work: Promise<Result>): Promise<Result> {
    this.session.ungated += 1
    return work.finally(() => {
      this.session.ungated -= 1
    })
  }

  private succeed(plan: Plan, result: RowsResult | undefined): void {
    const statement = this.statements[0]
    let response: Buffer
    try {
      response = result ? this.encodeResult(plan, result) : encodeVoid(this)
      if (statement !== undefined) statement.answerBytes = Math.min(response.length, PAGE_BYTES_MAX)
    } catch (error) {
      this.fail(error, plan)
      return
    }
    if (this.lists !== undefined && result?.pagingState !== undefined) this.keepLists(this.lists)
    this.deliver(plan, response)
  }

  /**
   * Metadata is skipped only if `ALTER` cannot extend it. Otherwise another node's answer could
   * replace the driver's copy while this result is on its way.
   */
  private encodeResult(plan: Plan, result: RowsResult): Buffer {
    const { request } = this
    // The columns of a conditional write depend on its outcome, so drivers must not keep them.
    const hasFixedColumns = request.kind === 'execute' && plan.resultColumns !== undefined
    const id = hasFixedColumns ? request.metadataId : undefined
    const skips = id !== undefined && this.parameters.skipsMetadata && !plan.hasOpenResult
    return encodeRows(this, result, this.statements[0]?.metadata, skips, id)
  }

  private deliver(plan: Plan, response: Buffer): void {
    const { node } = this.context
    const { connection } = this.session
    const isCounted = (this.memory?.reservedBytes ?? 0) > 0
    const canWait =
      isCounted && !connection.closed && node.transport.time.refresh() < this.deadlineMs
    // Only a read can be refused after it has run.
    if (plan.writeType !== undefined || connection.hasSpaceFor(response.length, canWait)) {
      if (this.span !== undefined) endSpan(this.span, plan, undefined)
      this.answer(response)
    } else if (canWait)
      node.transport.timers.after(SPACE_CHECK_MS, () => this.deliver(plan, response))
    else {
      const message = 'too many results wait for their clients. Read fewer pages at a time.'
      this.fail(overloaded(new CassioError('CASSIO_OVERLOADED', message)), plan)
    }
  }

  private keepLists(lists: BoundLists): void {
    const { context, request, values } = this
    const text = request.kind === 'query' ? request.text : undefined
    const paged = { statement: this.statements[0]!, text, values }
    context.paged.keep(lists, paged, this.bytes, context.node.nowMs())
  }

  protected fail(thrown: unknown, plan?: Plan): void {
    const { level, serialLevel, writeType } = this
    const replicas = plan && this.replicasOf(plan)
    const error = errorFor(this.context, thrown, { level, serialLevel, writeType, replicas })
    if (this.span !== undefined) endSpan(this.span, plan, error)
    // Like Cassandra, a node sends no warnings with an error.
    this.answer(encodeError(this.frame, error))
  }

  /** How many replicas the statement's level can count. It is the same in all partitions. */
  private replicasOf({ uses: [first], writeType }: Plan): number | undefined {
    if (first === undefined) return undefined
    const { map, ownDatacenter } = this.context.node.view
    const { scheme, replicationFactor } = keyspaceById(map, first.table.keyspaceId) ?? map
    if (scheme === undefined) return replicationFactor
    const { level } = this
    const isAtomic = writeType === 'CAS' || writeType === 'COUNTER'
    if (level === CqlLevel.ALL || level === CqlLevel.EACH_QUORUM) return sumOfFactors(scheme)
    if (isAtomic || HOME_LEVELS.includes(level)) return homeFactor(scheme)
    if (level !== CqlLevel.LOCAL_ONE && level !== CqlLevel.LOCAL_QUORUM) return sumOfFactors(scheme)
    const own = scheme.find(({ datacenter }) => datacenter === ownDatacenter)
    if (own === undefined || (own.isHome && level === CqlLevel.LOCAL_QUORUM))
      return homeFactor(scheme)
    return own.factor
  }

  private answer(response: Buffer): void {
    const { connection } = this.session
    this.span?.end()
    this.memory?.close()
    this.context.statements -= 1
    connection.expect(-this.expectedBytes)
    connection.answer(this.frame, response)
  }
}

/** A partition's leader decides many clients' conditions by one read, and so by its own clock. */
function checkOwnClock({ writeType }: Plan, level: CqlLevel): void {
  if (writeType !== 'CAS' && level !== CqlLevel.SERIAL && level !== CqlLevel.LOCAL_SERIAL) return
  throw unsupported('now_in_seconds with conditions or SERIAL reads', 'Use a short TTL instead.')
}

function sumOfFactors(scheme: Scheme): number {
  return scheme.reduce((sum, { factor }) => sum + factor, 0)
}

/** Whether a statement has changed nothing, and a newer schema or grant may let it succeed. */
function isRefusal(error: unknown): boolean {
  if (error instanceof CqlError) {
    return error.code === CqlErrorCode.invalid || error.code === CqlErrorCode.functionFailure
  }
  return error instanceof CassioError && error.code === 'CASSIO_FORBIDDEN'
}

function isUnapplied(error: unknown, code: CassioError['code']): boolean {
  return error instanceof CassioError && error.code === code && error.applied === 'none'
}

/** Whether a statement lists the schema or the roles. The keyspace `system` describes the node. */
function readsCopy(plan: Plan | undefined, { parsed }: ClientStatement): boolean {
  if (plan !== undefined) return plan.uses[0]!.table.keyspace !== 'system'
  return parsed.statement.kind === 'describe' || 'isRecursive' in parsed.statement
}
