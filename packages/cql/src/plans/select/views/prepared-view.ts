import { CqlError, invalid } from '../../../common/errors'
import type { DefinedIndex, ViewIndex } from '../../../rows'
import type { Schema, Table } from '../../../schema'
import { TermScope } from '../../../terms'
import type { Execution } from '../../plan'
import { divideClustering, isInRanges, rangesOf } from '../../where/clustering-ranges'
import type { Restrictions } from '../../where/restriction'
import { bindFilter } from '../../where/row-filter'
import { keptView } from './selective-index'
import { constantBindings, restrictionsOfView } from './view-where'

/** Tests the primary key of a row of the table. A view's `WHERE` restricts no other column. */
export type KeyTest = (key: readonly Buffer[], clustering: readonly Buffer[]) => boolean

export interface PreparedView {
  readonly view: Table
  readonly table: Table
  readonly index: DefinedIndex<ViewIndex>
  /** Undefined if the view's `WHERE` has only `IS NOT NULL`. */
  readonly bindTest: ((execution: Execution) => KeyTest) | undefined
}

const NO_CURSOR = Buffer.alloc(0)

export function prepareView(view: Table, scope: TermScope): PreparedView {
  const { table } = view.viewOf!
  const where = restrictionsOfView(view, scope)
  const index = keptView(view, scope.schema)
  return { view, table, index, bindTest: where && prepareTest(table, where) }
}

/** @throws CqlError `invalid` if the `WHERE` clause of a view does not fit its table. */
export function checkViewFilters(schema: Schema, keyspace: string): void {
  const views = [...schema.keyspaces.get(keyspace)!.tables.values()].flatMap((table) => {
    const { filling } = table.stored
    return table.views.concat(filling ? schema.fillingByNumber(filling.number)!.views : [])
  })
  for (const view of views) {
    try {
      prepareView(view, new TermScope(schema, [])).bindTest?.(constantBindings())
    } catch (error) {
      if (!(error instanceof CqlError)) throw error
      throw invalid(`The WHERE clause of the view ${view.name} would be invalid: ${error.message}`)
    }
  }
}

function prepareTest(table: Table, restrictions: Restrictions): PreparedView['bindTest'] {
  const parts = divideClustering(restrictions.clustering)
  return (execution) => {
    const ranges = rangesOf(parts, execution)
    const test = bindFilter(table, [...restrictions.partition, ...parts.filtered], execution)
    return (key, clustering) => {
      if (!isInRanges(table.clustering, ranges, clustering)) return false
      const row = { clustering, content: [], cursor: NO_CURSOR }
      return test?.({ key, statics: undefined, row }) ?? true
    }
  }
}
