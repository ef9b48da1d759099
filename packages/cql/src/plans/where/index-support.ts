/**
 * An index serves the queries that it would serve in Cassandra. The default index serves equality
 * and membership, and a query without `ALLOW FILTERING` uses only one of them. Storage-attached
 * indexes (SAI) also serve slices of most types, and work together.
 */
import { type ColumnIndex, type DefinedIndex, definedIndexes } from '../../rows'
import type { Column, Index, Table } from '../../schema'
import type { Restriction } from './restriction'

/** SAI serves no slices on these types, nor on frozen ones. */
const UNORDERED_TYPES: readonly string[] = ['text', 'ascii', 'boolean', 'uuid']

function isAttached({ className = '' }: Index): boolean {
  return /^sai$|(^|\.)StorageAttachedIndex$/i.test(className)
}

function serves(index: Index, column: Column, need: string): boolean {
  if (index.column.number !== column.number || column.type.kind === 'vector') return false
  const { type } = column
  const isComposite = 'isFrozen' in type || type.kind === 'tuple'
  if (need === 'slice') {
    return isAttached(index) && !isComposite && !UNORDERED_TYPES.includes(type.kind)
  }
  if ('isFrozen' in type && !type.isFrozen) return index.part === need
  return need === 'equal'
}

/**
 * Returns the index that decides how a column is compared. As in Cassandra, a default index comes
 * before SAI. @param need 'equal', 'slice', or the part of a `Member`.
 */
export function indexFor(
  table: Table,
  column: Column,
  need: string,
): DefinedIndex<ColumnIndex> | undefined {
  const serving = table.indexes.filter((index) => serves(index, column, need))
  const chosen = serving.find((index) => !isAttached(index)) ?? serving[0]
  return (
    chosen && (definedIndexes(table)[table.indexes.indexOf(chosen)] as DefinedIndex<ColumnIndex>)
  )
}

/** For each column or member of the restriction, whether one of the indexes serves it. */
function servedParts(restriction: Restriction, indexes: readonly Index[]): boolean[] {
  const needs: readonly string[] =
    restriction.kind === 'contains'
      ? restriction.members.map(({ part }) => part)
      : [restriction.kind]
  return restriction.columns.flatMap((column) =>
    needs.map((need) => indexes.some((index) => serves(index, column, need))),
  )
}

export function hasIndex(table: Table, restriction: Restriction): boolean {
  return table.indexes.length > 0 && servedParts(restriction, table.indexes).includes(true)
}

/** Whether Cassandra would serve all these restrictions by indexes, without `ALLOW FILTERING`. */
export function areAllIndexed(table: Table, restrictions: readonly Restriction[]): boolean {
  const attached = table.indexes.filter(isAttached)
  const isServedByAttached = (restriction: Restriction): boolean => {
    const served = servedParts(restriction, attached)
    return restriction.kind === 'contains' ? served.includes(true) : !served.includes(false)
  }
  if (restrictions.every(isServedByAttached)) return true
  if (restrictions.length > 1) return false
  const served = servedParts(restrictions[0] as Restriction, table.indexes)
  return served.length === 1 && served[0] === true
}
