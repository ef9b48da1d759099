import {
  CqlError,
  CqlLevel,
  definitionText,
  type Execution,
  fromJson,
  type Plan,
  parseStatement,
  planSelect,
  previewOf,
  quoteName,
  type RowsResult,
  splitParts,
  type Table,
  typeText,
  type Value,
} from '@cassiopeia/cql'
import { Outcome } from '@cassiopeia/kv'
import { type ConsistencyLevel, consistencyName, invalid, invariant } from '@cassiopeia/protocol'
import {
  loadClientErrors,
  loadStatementClock,
  loadStatementTelemetry,
  type ReadShare,
  type TableService,
} from '@cassiopeia/tables'
import type { Exchange } from '../exchange/exchange'
import { type HttpServices, levelOf } from '../exchange/services'

const { ownErrorOf } = loadClientErrors()
const { StatementClock } = loadStatementClock()
const { countEnd, countStart, outcomeOfError } = loadStatementTelemetry()

const DEFAULT_ROWS = 50
/** Values are for people to look at, so their texts are cut after this many characters. */
const TEXT_LENGTH_MAX = 500

export interface PageParameters {
  readonly consistency?: ConsistencyLevel
  readonly timeout?: number
  readonly partition?: string
  readonly after?: string
  readonly limit?: number
}

/** Serves the routes of `table-routes.ts`. A page of rows is an ordinary `SELECT *`. */
export class TableAnswers {
  private readonly clock: InstanceType<typeof StatementClock>

  constructor(
    private readonly services: HttpServices,
    private readonly tables: TableService,
  ) {
    const { time, random } = services.node.transport
    this.clock = new StatementClock(time, random, services.node.stamper)
  }

  async list(exchange: Exchange, withSizes: boolean): Promise<void> {
    const mayRead = ({ keyspaceId, name }: Table) =>
      exchange.login.permissions.mayUseTable('read-table', keyspaceId, name)
    const tables = this.tables.schema.current.tables.filter(mayRead).sort(byNames)
    const sizes = withSizes ? await this.tables.sizes.of(tables) : []
    const all = withSizes && tables.length > 0 ? await this.tables.indexReports.ofCluster() : []
    // A grant may have been revoked while the nodes measured.
    const lines = tables.flatMap((table, at) => {
      if (!mayRead(table)) return []
      const { keyspace, name } = table
      const size = { bytes: sizes[at]?.bytes, partitions: sizes[at]?.cqlPartitions }
      const definition = definitionText(table)
      const own = all.filter((index) => index.keyspace === keyspace && index.table === name)
      const indexes = own.length === 0 ? undefined : own
      return { keyspace, name, columns: columnsOf(table), definition, ...size, indexes }
    })
    exchange.sendJson(200, { tables: lines })
  }

  async rows(exchange: Exchange, table: Table, parameters: PageParameters): Promise<void> {
    const { services } = this
    const { partition, after, limit = DEFAULT_ROWS } = parameters
    try {
      const plan = this.planOf(table, partition !== undefined)
      const execution: Execution = {
        values: partition === undefined ? [] : partitionKeyOf(table, partition),
        level: CqlLevel[consistencyName(levelOf(exchange, parameters.consistency))],
        serialLevel: CqlLevel.SERIAL,
        pageSize: limit,
        pagingState: after === undefined ? undefined : Buffer.from(after, 'base64url'),
        timestamp: 0n,
        wallMs: services.node.wallMs(),
        source: this.clock,
        ...this.timeLimitOf(parameters.timeout),
        warn() {},
      }
      exchange.span?.carry(execution)
      const result = await services.readPage(exchange, () => this.execute(plan, execution))
      exchange.checkAgain()
      const rows = result.rows.map((row) => row.map((value, at) => shown(table, at, value)))
      const next = result.pagingState?.toString('base64url')
      exchange.sendJson(200, { columns: columnsOf(table), rows, next })
    } catch (error) {
      throw error instanceof CqlError ? ownErrorOf(error) : error
    }
  }

  private timeLimitOf(
    timeoutMs: number | undefined,
  ): Pick<Execution, 'deadlineMs' | 'isLate' | 'takesEmptyPages'> {
    const { node } = this.services
    const deadlineMs = this.services.deadlineMs(timeoutMs)
    const halfMs = (node.nowMs() + deadlineMs) / 2
    return { deadlineMs, isLate: () => node.nowMs() >= halfMs, takesEmptyPages: true }
  }

  private planOf(table: Table, hasKey: boolean): Plan {
    const relations = table.partitionKey.map(({ name }) => `${quoteName(name)} = ?`)
    const where = hasKey ? ` WHERE ${relations.join(' AND ')}` : ''
    const { statement, markers } = parseStatement(`SELECT * FROM ${quoteName(table.name)}${where}`)
    invariant(statement.kind === 'select', 'rows are read by a SELECT')
    return planSelect(statement, markers, this.tables.schema.current, table.keyspace)
  }

  private async execute(plan: Plan, execution: Execution): Promise<RowsResult> {
    const { node } = this.services
    const { servingRefusal } = node.stamper
    if (servingRefusal !== undefined) throw servingRefusal
    const startedMs = countStart(node, plan, execution)
    let outcome: Outcome = Outcome.ok
    try {
      const { rows, store } = this.tables
      const demand = rows.budget.demandOf(plan.uses[0]!.table.number, plan.isScan)
      const attempt = async (memory: ReadShare) => {
        const result = await plan.execute(Object.assign(execution, { memory }), store)
        memory.close()
        return result!
      }
      return await rows.budget.run({
        demand,
        untilMs: execution.deadlineMs,
        isReadOnly: true,
        attempt,
      })
    } catch (error) {
      outcome = outcomeOfError(error)
      throw error
    } finally {
      countEnd(node, plan, execution.level, outcome, startedMs)
    }
  }
}

function byNames(a: Table, b: Table): number {
  const [first, second] = a.keyspace === b.keyspace ? [a.name, b.name] : [a.keyspace, b.keyspace]
  return first < second ? -1 : 1
}

function columnsOf({ columns }: Table): object[] {
  return columns.map(({ name, type, kind }) => ({ name, type: typeText(type), kind }))
}

function shown({ columns }: Table, at: number, value: Value): unknown {
  if (value === null) return null
  const { text, isCut } = previewOf(columns[at]!.type, value, TEXT_LENGTH_MAX)
  return isCut ? { text, bytes: value.length } : text
}

/** The list is read as a tuple, so its values have the forms of `INSERT JSON`. */
function partitionKeyOf({ partitionKey }: Table, json: string): Value[] {
  const parts = partitionKey.map(({ type }) => type)
  try {
    const tuple = fromJson({ kind: 'tuple', parts }, json)
    return tuple === null ? parts.map(() => null) : splitParts(tuple)
  } catch (error) {
    if (!(error instanceof CqlError)) throw error
    const names = partitionKey.map(({ name }) => name).join(', ')
    throw invalid(`this is not a partition key [${names}]: ${error.message}`)
  }
}
