import { invalid, type WriteType } from '../../common/errors'
import type { Schema, Table } from '../../schema'
import type { BatchStatement, BatchType, Marker, ModifyStatement } from '../../syntax'
import { type Bindings, TermScope } from '../../terms'
import type { BoundValue, ColumnSpec } from '../../types'
import type { Execution, Plan, RowsResult, TableStore, TableUse } from '../plan'
import { Drafts } from './drafts'
import { layoutOf, type ResultLayout, writeConditional, writeCounters, writePlain } from './execute'
import { Modification } from './modification'
import { prepareTimestamp, type TimestampOf } from './using'

/** @param keyspace The connection's keyspace. */
export function planModify(
  statement: ModifyStatement | BatchStatement,
  markers: readonly Marker[],
  schema: Schema,
  keyspace: string | undefined,
): Plan {
  const scope = new TermScope(schema, markers)
  if (statement.kind !== 'batch') {
    const modification = new Modification(statement, scope, keyspace)
    return new ModifyPlan([modification], scope, undefined)
  }
  const { type, using } = statement
  if (using.ttl) throw invalid('Global TTL on the BATCH statement is not supported.')
  const statements = statement.statements.map((each) => new Modification(each, scope, keyspace))
  const table = statements[0]?.table ?? { keyspace: keyspace ?? '', name: '' }
  const timestampOf = using.timestamp && prepareTimestamp(using.timestamp, table, scope)
  return new ModifyPlan(statements, scope, { type, timestampOf, values: undefined })
}

/** The plan of a BATCH frame. @throws CqlError if a part is no `INSERT`, `UPDATE` or `DELETE`. */
export function planBatch(
  type: BatchType,
  parts: readonly { readonly plan: Plan; readonly values: readonly BoundValue[] }[],
): Plan {
  const statements = parts.map(({ plan }) => {
    if (plan instanceof ModifyPlan && plan.batch === undefined) return plan.statements[0]!
    throw invalid(
      'Invalid statement in batch: only UPDATE, INSERT and DELETE statements are allowed.',
    )
  })
  const values = parts.map((part) => part.values)
  const terms = parts.reduce((sum, { plan }) => sum + plan.terms, 0)
  return new ModifyPlan(
    statements,
    { variables: [], terms, keptTerms: 0 },
    { type, timestampOf: undefined, values },
  )
}

interface Batch {
  readonly type: BatchType
  readonly timestampOf: TimestampOf | undefined
  /** In a BATCH frame, each statement has values of its own. */
  readonly values: readonly (readonly BoundValue[])[] | undefined
}

/** The plan of one statement, or of a batch. */
class ModifyPlan implements Plan {
  readonly variables: readonly ColumnSpec[]
  readonly terms: number
  readonly keptTerms: number
  readonly partitionKeyIndexes: readonly number[]
  readonly resultColumns = undefined
  readonly hasOpenResult = false
  readonly uses: readonly TableUse[]
  readonly writeType: WriteType
  /** Set if a statement has conditions. */
  private readonly layout: ResultLayout | undefined

  constructor(
    readonly statements: readonly Modification[],
    scope: Pick<TermScope, 'variables' | 'terms' | 'keptTerms'>,
    readonly batch: Batch | undefined,
  ) {
    this.variables = scope.variables
    this.terms = scope.terms
    this.keptTerms = scope.keptTerms
    const last = statements.at(-1)
    const hasOneTable = statements.every(({ table }) => table.number === last?.table.number)
    const isConditional = statements.some(({ conditions }) => conditions !== undefined)
    if (batch !== undefined) checkBatch(batch, statements, isConditional, hasOneTable)
    const isRouted = hasOneTable && batch?.values === undefined
    const routed = statements.findLast(({ keys }) => keys.partitionKeyIndexes.length > 0)
    this.partitionKeyIndexes = (isRouted && routed?.keys.partitionKeyIndexes) || []
    this.uses = usesOf(statements)
    this.layout = isConditional ? layoutOf(statements, batch !== undefined) : undefined
    if (isConditional) this.writeType = 'CAS'
    else if (last?.table.hasCounters) this.writeType = 'COUNTER'
    else if (batch?.type === 'logged') this.writeType = 'BATCH'
    else this.writeType = batch !== undefined || last!.keys.hasKeyIn ? 'UNLOGGED_BATCH' : 'SIMPLE'
  }

  execute(execution: Execution, store: TableStore): Promise<RowsResult | undefined> {
    const { statements, batch, layout, writeType } = this
    // This method is not `async`, so that a plain write needs no promise besides the store's.
    try {
      if (layout !== undefined) {
        const bound = statements.map((modification, at) => ({
          modification,
          bindings: this.bindingsAt(at, execution),
        }))
        return writeConditional(bound, layout, execution, store)
      }
      const timestamp = batch?.timestampOf?.(execution, execution.timestamp) ?? execution.timestamp
      const drafts = new Drafts()
      for (let at = 0; at < statements.length; at += 1) {
        statements[at]!.bind(this.bindingsAt(at, execution), timestamp, drafts)
      }
      if (writeType === 'COUNTER') return writeCounters(drafts.all, execution, store)
      return writePlain(drafts.all, writeType, execution, store)
    } catch (error) {
      return Promise.reject(error)
    }
  }

  private bindingsAt(at: number, execution: Execution): Bindings {
    const values = this.batch?.values?.[at]
    if (values === undefined) return execution
    const { wallMs, ttlClockMs, source, work } = execution
    return { values, wallMs, ttlClockMs, source, work }
  }
}

function checkBatch(
  { type, timestampOf }: Batch,
  statements: readonly Modification[],
  isConditional: boolean,
  hasOneTable: boolean,
): void {
  const counters = statements.filter(({ table }) => table.hasCounters).length
  const others = statements.length - counters
  if (timestampOf !== undefined) {
    if (isConditional) throw invalid('Cannot provide custom timestamp for conditional BATCH')
    if (type === 'counter' || counters > 0) {
      throw invalid('Cannot provide custom timestamp for counter BATCH')
    }
    if (statements.some((each) => each.timestampOf !== undefined)) {
      throw invalid('Timestamp must be set either on BATCH or individual statements')
    }
  }
  if (type === 'counter' && others > 0) {
    throw invalid('Cannot include non-counter statement in a counter batch')
  }
  if (counters > 0 && others > 0) {
    throw invalid('Counter and non-counter mutations cannot exist in the same batch')
  }
  if (type === 'logged' && counters > 0) {
    throw invalid('Cannot include a counter statement in a logged batch')
  }
  if (!isConditional) return
  if (!hasOneTable) throw invalid('Batch with conditions cannot span multiple tables')
  for (const statement of statements) statement.checkSinglePlace()
}

function usesOf(statements: readonly Modification[]): TableUse[] {
  const byTable = new Map<Table, Set<TableUse['use']>>()
  for (const { table, kind, conditions } of statements) {
    const uses = byTable.get(table) ?? new Set()
    byTable.set(table, uses.add(kind === 'delete' ? 'delete' : 'write'))
    if (conditions !== undefined) uses.add('read')
  }
  return [...byTable].flatMap(([table, uses]) => [...uses].map((use) => ({ table, use })))
}
