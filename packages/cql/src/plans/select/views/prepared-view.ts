import { CqlError, invalid } from '../../../common/errors'
import { Work } from '../../../common/work'
import { type DefinedIndex, definedView, type ViewIndex } from '../../../rows'
import type { Schema, Table } from '../../../schema'
import { NOT_NULL, parseStatement, type SelectStatement, whereText } from '../../../syntax'
import { TermScope } from '../../../terms'
import type { Execution } from '../../plan'
import { divideClustering, isInRanges, rangesOf } from '../../where/clustering-ranges'
import { prepareRestrictions } from '../../where/restriction'
import { bindFilter } from '../../where/row-filter'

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
  const { table, stored } = view.viewOf!
  const filters = stored.where.filter(([, rest]) => rest !== NOT_NULL)
  const bindTest = filters.length > 0 ? prepareTest(table, whereText(filters), scope) : undefined
  return { view, table, index: definedView(view), bindTest }
}

/** @throws CqlError `invalid` if the `WHERE` clause of a view does not fit its table. */
export function checkViewFilters(schema: Schema, keyspace: string): void {
  const refuse = () => {
    throw invalid('its values must be constant')
  }
  const source = { timeUuid: refuse, randomUuid: refuse }
  const views = [...schema.keyspaces.get(keyspace)!.tables.values()].flatMap((table) => {
    const { filling } = table.stored
    return table.views.concat(filling ? schema.fillingByNumber(filling.number)!.views : [])
  })
  for (const view of views) {
    const bindings: Partial<Execution> = { values: [], source, work: new Work() }
    Object.defineProperty(bindings, 'wallMs', { get: refuse })
    try {
      prepareView(view, new TermScope(schema, [])).bindTest?.(bindings as Execution)
    } catch (error) {
      if (!(error instanceof CqlError)) throw error
      throw invalid(`The WHERE clause of the view ${view.name} would be invalid: ${error.message}`)
    }
  }
}

function prepareTest(table: Table, text: string, scope: TermScope): PreparedView['bindTest'] {
  const { where } = parseStatement(`SELECT * FROM t WHERE ${text}`).statement as SelectStatement
  const restrictions = prepareRestrictions(where, table, scope, () => true)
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
