/** Cassandra's rules for `ORDER BY … ANN OF`. */
import { invalid } from '../../common/errors'
import { type DefinedIndex, type VectorIndex, vectorIndexOn } from '../../rows'
import type { Column, Table } from '../../schema'
import type { SelectStatement } from '../../syntax'
import { type PreparedTerm, prepareTerm, type TermScope } from '../../terms'
import { CqlLevel, type Execution } from '../plan'
import type { RowRestrictions } from '../where'
import { columnNamed } from '../where/restriction'

const LIMIT_MAX = 1_000

export interface NearestOrder {
  readonly column: Column
  readonly index: DefinedIndex<VectorIndex>
  readonly vector: PreparedTerm
}

/** @returns undefined if the statement has no such order. */
export function prepareNearest(
  statement: SelectStatement,
  table: Table,
  where: RowRestrictions,
  scope: TermScope,
  isAggregate: boolean,
): NearestOrder | undefined {
  const ordering = statement.orderBy.find(({ near }) => near !== undefined)
  if (ordering === undefined) return undefined
  const column = columnNamed(table, ordering.column)
  const { name, type } = column
  if (statement.orderBy.length > 1) {
    throw invalid('ANN ordering does not support any other ordering')
  }
  if (ordering.isDescending) throw invalid('Descending ANN ordering is not supported')
  if (type.kind !== 'vector' || type.element.kind !== 'float') {
    throw invalid('ANN ordering is only supported on float vector indexes')
  }
  const index = vectorIndexOn(table, column)
  if (index === undefined) throw invalid('ANN ordering by vector requires the column to be indexed')
  checkRestrictions(table, column, where)
  if (statement.isDistinct) throw invalid('ANN ordering does not support SELECT DISTINCT')
  if (statement.perPartitionLimit !== undefined) {
    throw invalid('Top-K queries do not support per-partition limits')
  }
  if (isAggregate || statement.groupBy.length > 0) {
    throw invalid('Top-K queries can not be run with aggregation')
  }
  const receiver = { keyspace: table.keyspace, table: table.name, name, type }
  return { column, index, vector: prepareTerm(ordering.near!, receiver, scope) }
}

function checkRestrictions(table: Table, ordered: Column, where: RowRestrictions): void {
  if (where.hasKeyIn) throw invalid('ANN ordering does not support IN on the partition key')
  const { leading, slice } = where.clustering
  const ranges = where.keys === undefined ? [...leading, ...(slice ? [slice] : [])] : []
  const filters = [...where.partitionFilter, ...where.rowFilter, ...ranges]
  for (const { number, name } of filters.flatMap(({ columns }) => columns)) {
    if (number === ordered.number) {
      throw invalid(`${name} cannot be restricted by more than one relation in an ANN ordering`)
    }
    if (table.indexes.some(({ column }) => column.number === number)) continue
    throw invalid('ANN ordering by vector requires all restricted column(s) to be indexed')
  }
}

/**
 * Checks an execution, and returns the consistency level at which replicas search: ONE or
 * LOCAL_ONE. Unlike in Cassandra, the rows are still read at the execution's own consistency level.
 */
export function searchLevelOf(execution: Execution, limit: number): CqlLevel {
  const { level, pageSize } = execution
  if (limit > LIMIT_MAX) {
    throw invalid(
      `Use of ANN OF in an ORDER BY clause requires a LIMIT that is not greater than ${LIMIT_MAX}`,
    )
  }
  if (pageSize > 0 && pageSize < limit) {
    execution.warn(`Top-K queries do not support paging. The page size has been set to ${limit}.`)
  }
  if (level === CqlLevel.ONE || level === CqlLevel.LOCAL_ONE) return level
  if (level === CqlLevel.SERIAL || level === CqlLevel.LOCAL_SERIAL) {
    throw invalid('Top-K queries cannot be run with consistency level SERIAL or LOCAL_SERIAL.')
  }
  const lowered = level === CqlLevel.LOCAL_QUORUM ? 'LOCAL_ONE' : 'ONE'
  execution.warn(
    `Top-K queries search at ${lowered}, and may miss a new row. The rows that they find are read ` +
      'at the requested consistency level.',
  )
  return CqlLevel[lowered]
}
