import { type CqlError, invalid } from '../../common/errors'
import type { Column, Table } from '../../schema'
import type { SelectStatement } from '../../syntax'
import type { TermScope } from '../../terms'
import { type ClusteringParts, divideClustering } from './clustering-ranges'
import { areAllIndexed, hasIndex } from './index-support'
import { type PreparedPredicate, preparePredicates } from './predicates'
import { clusteringGap } from './restrict-keys'
import { firstColumn, prepareRestrictions, type Restriction } from './restriction'

/** The `WHERE` clause of a `SELECT`, divided by how each restriction is served. */
export interface RowRestrictions {
  readonly partitionKeyIndexes: readonly number[]
  /** `=` or `IN` for each column of the partition key. Undefined if a range of tokens is read. */
  readonly keys: readonly Restriction[] | undefined
  readonly token: Restriction | undefined
  readonly clustering: ClusteringParts
  /** Tested once for each partition: on its key and its static columns. */
  readonly partitionFilter: readonly Restriction[]
  readonly rowFilter: readonly Restriction[]
  readonly hasKeyIn: boolean
  readonly restrictsPartitionKey: boolean
  /**
   * Whether a clustering or regular column is restricted. If not, a partition that has only static
   * columns counts as one row.
   */
  readonly restrictsRows: boolean
  /** Whether Cassandra would use an index, which rules out `ORDER BY`. */
  readonly usesIndex: boolean
  /** What the indexes are asked. The filters test these restrictions too. */
  readonly predicates: readonly PreparedPredicate[]
  /** The columns of the primary key that `=` restricts. */
  readonly fixedColumns: ReadonlySet<Column>
}

function filteringNeeded(): CqlError {
  return invalid(
    'Cannot execute this query as it might involve data filtering and thus may have ' +
      'unpredictable performance. If you want to execute this query despite the performance ' +
      'unpredictability, use ALLOW FILTERING',
  )
}

export function restrictRows(
  statement: SelectStatement,
  table: Table,
  scope: TermScope,
  selectsOnlyStatics: boolean,
): RowRestrictions {
  const isIndexed = (restriction: Restriction): boolean => hasIndex(table, restriction)
  const { token, partition, clustering, others, partitionKeyIndexes } = prepareRestrictions(
    statement.where,
    table,
    scope,
    (restriction) => statement.allowsFiltering || isIndexed(restriction),
  )
  if (selectsOnlyStatics && clustering.length > 0) {
    throw invalid('Cannot restrict clustering columns when selecting only static columns')
  }
  const parts = divideClustering(clustering)
  const namesKeys =
    partition.length === table.partitionKey.length &&
    partition.every(({ kind }) => kind === 'equal' || kind === 'in')
  const partitionFilter = namesKeys ? [] : partition
  const hasKeyIn = partition.some(({ kind }) => kind === 'in')
  const isAnyIndexed = [partition, clustering, others].some((list) => list.some(isIndexed))

  // A scan with an index must find the clustering by indexes too, unless `token` bounds the scan.
  const scansByIndex =
    !namesKeys &&
    (clustering.some(isIndexed) || (isAnyIndexed && (token === undefined || partition.length > 0)))
  const filtersClustering = scansByIndex || parts.filtered.length > 0
  const usesIndex = isAnyIndexed && (filtersClustering || others.length > 0)
  if (usesIndex && hasKeyIn) {
    throw invalid(
      'Select on indexed columns and with IN clause for the PRIMARY KEY are not supported',
    )
  }
  if (!statement.allowsFiltering) {
    if (parts.filtered.length > 0 && !isAnyIndexed && partitionFilter.length === 0) {
      const hasContains = parts.filtered.some(({ kind }) => kind === 'contains')
      throw hasContains ? filteringNeeded() : clusteringGap(table, parts)
    }
    const unserved = [...partitionFilter, ...(filtersClustering ? clustering : []), ...others]
    const needsFiltering =
      unserved.length > 0 ? !areAllIndexed(table, unserved) : !namesKeys && clustering.length > 0
    // Cassandra's virtual tables are small, and may be filtered without permission.
    if (needsFiltering && table.keyspace !== 'system_virtual_schema') throw filteringNeeded()
  }
  // Cassandra filters by an indexed clustering column and all behind it. Some tuples cannot be
  // filters, so these are made filters here too, in order to be refused alike.
  const firstIndexed = filtersClustering ? clustering.findIndex(isIndexed) : -1
  const tuples = firstIndexed < 0 ? [] : clustering.slice(firstIndexed).filter((one) => one.isTuple)
  const regulars = others.filter((one) => firstColumn(one).kind === 'regular')
  const statics = others.filter((one) => firstColumn(one).kind === 'static')
  const fixed = [...partition, ...clustering].filter(({ kind }) => kind === 'equal')
  const sought = namesKeys
    ? [...parts.filtered, ...regulars]
    : [...partition, ...clustering, ...others]
  return {
    partitionKeyIndexes,
    keys: namesKeys ? partition : undefined,
    token,
    clustering: parts,
    partitionFilter: [...partitionFilter, ...statics],
    rowFilter: [...new Set([...tuples, ...parts.filtered]), ...regulars],
    hasKeyIn,
    restrictsPartitionKey: partition.length > 0 || token !== undefined,
    restrictsRows: clustering.length > 0 || regulars.length > 0,
    usesIndex,
    predicates: usesIndex ? preparePredicates(table, sought) : [],
    fixedColumns: new Set(fixed.flatMap(({ columns }) => columns)),
  }
}
