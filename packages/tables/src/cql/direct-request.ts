/**
 * Runs the statements of the SDK, of HTTP and of watches, which have no connection of CQL's
 * protocol. Each is a `StatementRequest`, so it passes the same guards as a driver's statement.
 * Only the rate limit is left to the caller's own protocol.
 */
import {
  type BatchType,
  type BoundValue,
  type ColumnSpec,
  CqlError,
  type CqlFrame,
  CqlLevel,
  type CqlResult,
  type CqlType,
  invalid,
  isRowStatement,
  loadClient,
  type Plan,
  typeText,
  type Value,
  valuesInOrder,
  type Work,
} from '@cassiopeia/cql'
import { type Login, PAGE_BYTES_MAX, type WaitQueue } from '@cassiopeia/kv'
import { asUnknown, type CqlPage, mayHaveApplied } from '@cassiopeia/protocol'
import { ownErrorOf } from './client-errors'
import { type ClientStatement, PreparedStatement } from './prepared-statements'
import { awaitCluster, type StatementContext } from './statement-context'
import { StatementRequest } from './statement-request'

/** How the callers of one protocol write values and rows. */
export interface ValueForm<Row> {
  bind(type: CqlType, given: unknown, work: Work): Value
  /** There may be more columns than values. */
  rowOf(columns: readonly Pick<ColumnSpec, 'name' | 'type'>[], values: readonly Value[]): Row
}

export interface GivenStatement {
  readonly query: string
  /** In the order of the markers, or by their names. Undefined is "not set". */
  readonly values: readonly unknown[] | Map<string, unknown>
}

export interface DirectCall<Row> {
  /** Decoded values are large, so they are decoded again if the statement begins again. */
  decode(): GivenStatement[]
  /** What `decode` reads. */
  readonly body: Buffer
  readonly form: ValueForm<Row>
  readonly batchType?: BatchType | undefined
  readonly login: Login
  readonly keyspace: string
  readonly level: CqlLevel
  readonly deadlineMs: number
  readonly pageSize: number
  readonly cursor?: string | undefined
  readonly timestamp?: bigint
  readonly line: WaitQueue
  readonly hasPassedGate?: boolean
  /** Whether the caller may repeat the call, because it takes the statement for a read. */
  readonly isRead?: boolean
}

const { decodeResponse } = loadClient()
const NO_ID = Buffer.alloc(0)
const NO_LAYOUTS = Object.freeze({ note() {}, check() {}, findPrivate: () => undefined })
const FRAME_HEADER_BYTES = 9
/** The conversion of a result pauses after this many bytes of values. */
const TURN_BYTES = 64 * 1024

/** Returns one page of the result. It may be short or empty. @throws CassioError. */
export async function runDirect<Row>(
  context: StatementContext,
  call: DirectCall<Row>,
): Promise<CqlPage<Row>> {
  const { epoch, transport } = context.node
  if (epoch === 0) await awaitCluster(context)
  const answer = await new Promise<Buffer>((resolve, reject) => {
    new DirectRequest(context, call, resolve, reject).start()
  })
  const head = { flags: answer[1]!, opcode: answer[4]! }
  const result = decodeResponse({ ...frameOf(answer.subarray(FRAME_HEADER_BYTES)), ...head })
  const { columns, pagingState, warnings, rows: given } = result as CqlResult
  const rows: Row[] = []
  let bytes = 0
  for (const values of given) {
    if (bytes > TURN_BYTES) {
      await new Promise<void>((resolve) => transport.timers.soon(resolve))
      bytes = 0
    }
    for (const value of values) bytes += 4 + (value?.length ?? 0)
    rows.push(call.form.rowOf(columns, values))
  }
  return {
    columns: columns.map(({ name, type }) => ({ name, type: typeText(type) })),
    rows,
    cursor: pagingState?.toString('base64url'),
    warnings,
  }
}

class DirectRequest extends StatementRequest {
  readonly takesEmptyPages = true
  readonly takesLongPages = true
  private readonly lateMs: number
  private given: GivenStatement[] | undefined

  constructor(
    context: StatementContext,
    private readonly call: DirectCall<unknown>,
    resolve: (frame: Buffer) => void,
    private readonly reject: (error: Error) => void,
  ) {
    const { login, keyspace, line, level, pageSize, cursor, timestamp, batchType } = call
    // The caller's protocol has reserved the memory for a page.
    const connection = {
      closed: false,
      isEnding: false,
      wasBrief: false,
      goOn() {},
      expect() {},
      hasSpaceFor: () => true,
      answer: (_: CqlFrame, frame: Buffer) => resolve(frame),
    }
    const parameters = {
      level,
      serialLevel: CqlLevel.SERIAL,
      values: [],
      names: undefined,
      skipsMetadata: false,
      pageSize,
      pagingState: cursor === undefined ? undefined : Buffer.from(cursor, 'base64url'),
      timestamp,
    }
    super(
      context,
      { connection, login, keyspace, line, layouts: NO_LAYOUTS, ungated: 0, hostKind: 'machines' },
      frameOf(call.body),
      batchType === undefined
        ? { kind: 'execute', id: NO_ID, parameters }
        : { kind: 'batch', type: batchType, items: [], parameters },
    )
    this.hasPassedGate = call.hasPassedGate === true
    this.deadlineMs = Math.min(this.deadlineMs, call.deadlineMs)
    this.lateMs = (context.node.nowMs() + this.deadlineMs) / 2
  }

  override get pageBytesMax(): number {
    return PAGE_BYTES_MAX
  }

  override isLate(): boolean {
    return this.context.node.nowMs() >= this.lateMs
  }

  protected override get lastDeadlineMs(): number {
    return Math.min(super.lastDeadlineMs, this.call.deadlineMs)
  }

  protected override admit(): readonly ClientStatement[] {
    const { call } = this
    if (this.pagingState?.length === 0) throw invalid('The cursor does not come from a page.')
    this.given = call.decode()
    const texts = this.given.map(({ query }) => query)
    const statements = this.context.prepared.ofTexts(texts, call.keyspace)
    for (const { parsed } of statements) {
      const { kind } = parsed.statement
      if (kind === 'use') {
        throw invalid('USE needs a CQL driver. Give the option keyspace, or write KEYSPACE.TABLE.')
      }
      if (call.isRead && !/^(select|describe|list)/.test(kind)) throw invalid('This is not a read.')
    }
    return statements
  }

  protected override valuesFor(plan: Plan | undefined, at: number): readonly BoundValue[] {
    const statement = this.statements[at]
    if (statement instanceof PreparedStatement && statement.renewedAt === 0) {
      this.context.prepared.keep(statement, plan)
    }
    if (at === 0) this.work.reset()
    const all = this.given ?? this.call.decode()
    this.given = at + 1 < all.length ? all : undefined
    const variables = plan?.variables ?? []
    const values = inOrder(variables, all[at]!)
    return variables.map(({ name, type }, i) => {
      try {
        return values[i] === undefined ? undefined : this.call.form.bind(type, values[i], this.work)
      } catch (error) {
        if (!(error instanceof CqlError || error instanceof TypeError)) throw error
        throw invalid(`Invalid value for ${name}: ${error.message}`)
      }
    })
  }

  protected override fail(thrown: unknown, plan?: Plan): void {
    const error = ownErrorOf(thrown)
    const isOnRows = this.statements.every(({ parsed }) => isRowStatement(parsed.statement))
    const mayChange = isOnRows ? this.writeType !== undefined : !this.call.isRead
    this.reject(mayChange && mayHaveApplied(error) ? asUnknown(error) : error)
    super.fail(thrown, plan)
  }
}

function frameOf(body: Buffer): CqlFrame {
  return { version: 4, flags: 0, stream: 0, opcode: 0, body }
}

function inOrder(variables: readonly ColumnSpec[], { values }: GivenStatement): readonly unknown[] {
  const given = [...values.values()] as BoundValue[]
  if (!(values instanceof Map)) return valuesInOrder(variables, { values: given })
  if (variables.length === 0 && values.size > 0) {
    throw invalid('The statement has no markers for these values. Options come after the values.')
  }
  // The marker `:userId` has the name `userid`, so lower-case names are the second choice.
  const exact = [...values.keys()]
  const names = exact.concat(exact.map((name) => name.toLowerCase()))
  return valuesInOrder(variables, { values: given.concat(given), names })
}
