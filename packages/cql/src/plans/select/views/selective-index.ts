/** Puts the constants of a view's `WHERE` clause into the definition of its index. */
import { CqlError } from '../../../common/errors'
import {
  BEHIND_HEX,
  comparableOf,
  type DefinedIndex,
  definedIndexes,
  definedView,
  type KeyCondition,
  type ValueSpan,
  type ViewIndex,
  withConditions,
} from '../../../rows'
import type { Schema, Table } from '../../../schema'
import { type Bindings, TermScope } from '../../../terms'
import { type CollectionType, itemType } from '../../../types'
import { type Bound, firstColumn, type Restriction } from '../../where/restriction'
import { constantBindings, restrictionsOfView } from './view-where'

const kept = new WeakMap<Table, DefinedIndex<ViewIndex>>()

/** Returns what replicas keep for a table: `definedIndexes`, with the conditions of its views. */
export function keptIndexes(table: Table, schema: Schema): DefinedIndex[] {
  const indexes = definedIndexes(table).slice(0, table.indexes.length)
  return [...indexes, ...table.views.map((view) => keptView(view, schema))]
}

export function keptView(view: Table, schema: Schema): DefinedIndex<ViewIndex> {
  if (!kept.has(view)) {
    const [whole, conditions] = [definedView(view), conditionsOfView(view, schema)]
    kept.set(view, conditions.length === 0 ? whole : withConditions(whole, conditions))
  }
  return kept.get(view)!
}

function conditionsOfView(view: Table, schema: Schema): KeyCondition[] {
  try {
    const where = restrictionsOfView(view, new TermScope(schema, []))
    const bindings = constantBindings()
    const all = where === undefined ? [] : [...where.partition, ...where.clustering]
    return all.flatMap((restriction) => conditionsOf(restriction, bindings))
  } catch (error) {
    // `checkViewFilters` does not evaluate the values behind an empty `IN`.
    if (error instanceof CqlError) return []
    throw error
  }
}

function conditionsOf(restriction: Restriction, bindings: Bindings): KeyCondition[] {
  const types = restriction.columns.map(({ type }) => type)
  const columns = { from: firstColumn(restriction).index, types }
  const equalTo = (values: readonly Buffer[], of = types): ValueSpan => {
    const text = comparableOf(of, values)
    return [text, text + BEHIND_HEX]
  }
  switch (restriction.kind) {
    case 'equal':
      return [{ ...columns, spans: [equalTo(restriction.values(bindings))] }]
    case 'in':
      return [{ ...columns, spans: restriction.choices(bindings).map((each) => equalTo(each)) }]
    case 'slice': {
      const { lower, upper } = restriction
      const edge = (bound: Bound, isBehind: boolean) =>
        equalTo(bound.values(bindings))[isBehind ? 1 : 0]
      const start = lower ? edge(lower, !lower.isInclusive) : ''
      const end = upper ? edge(upper, upper.isInclusive) : BEHIND_HEX
      return [{ ...columns, spans: [[start, end]] }]
    }
    case 'contains':
      return restriction.members.map(({ part, values }) => {
        const items = part === 'keys' ? 'keys' : 'values'
        const type = itemType(types[0] as CollectionType, items === 'keys' ? 0 : 1)
        return { ...columns, items, spans: [equalTo(values(bindings), [type])] }
      })
  }
}
