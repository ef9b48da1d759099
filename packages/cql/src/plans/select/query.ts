import { invalid } from '../../common/errors'
import type { Column, Table } from '../../schema'
import type { SelectStatement, Term } from '../../syntax'
import { type Bindings, prepareTerm, type TermScope } from '../../terms'
import { NATIVE } from '../../types'
import { type RowRestrictions, restrictRows } from '../where'
import { type NearestOrder, prepareNearest } from './nearest-order'
import { type Grouping, type Order, prepareGrouping, prepareOrder } from './order-and-groups'
import { prepareSelection, type Selection } from './selection'

/** Stands for "no limit". No `LIMIT` can be higher. */
export const UNLIMITED = 0x7fff_ffff

/** All that is decided when a `SELECT` is prepared. */
export interface Query {
  readonly table: Table
  readonly selection: Selection
  readonly where: RowRestrictions
  readonly isReverse: boolean
  /** Set if the rows of several partitions must be sorted after they are read. */
  readonly sortOrder: Order | undefined
  readonly nearest: NearestOrder | undefined
  /** Undefined without `GROUP BY`. An aggregate then covers all rows. */
  readonly grouping: Grouping | undefined
  /** Whether a row of the result may stand for several rows of the table. */
  readonly isGrouped: boolean
  /** Whether a partition gives at most one row: with `DISTINCT`, or without clustering columns. */
  readonly hasOneRowPerPartition: boolean
  readonly limit: (bindings: Bindings) => number
  readonly partitionLimit: (bindings: Bindings) => number
  readonly warning: string | undefined
}

export function prepareQuery(statement: SelectStatement, table: Table, scope: TermScope): Query {
  const selection = prepareSelection(statement, table, scope)
  const where = restrictRows(statement, table, scope, selection.hasOnlyStatics)
  const nearest = prepareNearest(statement, table, where, scope, selection.isAggregate)
  const order = nearest ? undefined : prepareOrder(statement.orderBy, table, where)
  const grouping = prepareGrouping(statement.groupBy, table, where, scope)
  const sortOrder = where.hasKeyIn ? order : undefined
  if (statement.isDistinct) {
    // The columns by which rows are sorted count as selected.
    const columns = new Set([...selection.columns, ...(sortOrder?.columns ?? [])])
    checkDistinct(statement, table, columns, where, grouping)
  }
  if (selection.isAggregate && !grouping && statement.perPartitionLimit) {
    throw invalid('PER PARTITION LIMIT is not allowed with aggregate queries.')
  }
  const isGrouped = selection.isAggregate || grouping !== undefined
  return {
    table,
    selection,
    where,
    isReverse: order?.isReverse ?? false,
    sortOrder,
    nearest,
    grouping,
    isGrouped,
    hasOneRowPerPartition: statement.isDistinct || table.clustering.length === 0,
    limit: prepareLimit(statement.limit, '[limit]', table, scope),
    partitionLimit: prepareLimit(
      statement.perPartitionLimit,
      '[per_partition_limit]',
      table,
      scope,
    ),
    warning: isGrouped ? aggregateWarning(where) : undefined,
  }
}

function aggregateWarning(where: RowRestrictions): string | undefined {
  if (!where.restrictsPartitionKey) return 'Aggregation query used without partition key'
  if (where.hasKeyIn) return 'Aggregation query used on multiple partition keys (IN restriction)'
  return undefined
}

function checkDistinct(
  statement: SelectStatement,
  table: Table,
  columns: ReadonlySet<Column>,
  where: RowRestrictions,
  grouping: Grouping | undefined,
): void {
  if (statement.perPartitionLimit !== undefined) {
    throw invalid('PER PARTITION LIMIT is not allowed with SELECT DISTINCT queries')
  }
  if (where.restrictsRows) {
    throw invalid(
      'SELECT DISTINCT with WHERE clause only supports restriction by partition key and/or ' +
        'static columns.',
    )
  }
  for (const { kind, name } of columns) {
    if (kind === 'partition' || kind === 'static') continue
    throw invalid(
      'SELECT DISTINCT queries must only request partition key columns and/or static columns ' +
        `(not ${name})`,
    )
  }
  const missing = table.partitionKey.find((column) => !columns.has(column))
  if (missing !== undefined && where.keys === undefined) {
    throw invalid(
      'SELECT DISTINCT queries must request all the partition key columns ' +
        `(missing ${missing.name})`,
    )
  }
  if (grouping !== undefined && (grouping.columns.length > 0 || grouping.bucket !== undefined)) {
    throw invalid('Grouping on clustering columns is not allowed for SELECT DISTINCT queries')
  }
}

function prepareLimit(
  term: Term | undefined,
  name: string,
  table: Table,
  scope: TermScope,
): (bindings: Bindings) => number {
  if (term === undefined) return () => UNLIMITED
  const receiver = { keyspace: table.keyspace, table: table.name, name, type: NATIVE.int }
  const prepared = prepareTerm(term, receiver, scope)
  return (bindings) => {
    const value = prepared(bindings)
    if (value === undefined) return UNLIMITED
    if (value === null || value.length === 0) throw invalid('Invalid null value of limit')
    const limit = value.readInt32BE(0)
    if (limit <= 0) throw invalid('LIMIT must be strictly positive')
    return limit
  }
}
