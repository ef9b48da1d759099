import { type Predicate, type TermBound, termOf } from '../../rows'
import type { Table } from '../../schema'
import type { Bindings } from '../../terms'
import { indexFor } from './index-support'
import { type Bound, firstColumn, type Restriction } from './restriction'

/** Further restrictions of a query are left to its filter. */
const PREDICATES_MAX = 8

export interface PreparedPredicate {
  readonly isRange: boolean
  bind(bindings: Bindings): Predicate
}

/** Returns the parts of the restrictions that indexes serve, equalities first. */
export function preparePredicates(
  table: Table,
  restrictions: readonly Restriction[],
): PreparedPredicate[] {
  return restrictions
    .flatMap((restriction) => predicatesOf(table, restriction))
    .sort((a, b) => Number(a.isRange) - Number(b.isRange))
    .slice(0, PREDICATES_MAX)
}

function predicatesOf(table: Table, restriction: Restriction): PreparedPredicate[] {
  const column = firstColumn(restriction)
  if (restriction.kind === 'equal') {
    return restriction.columns.flatMap((each, at) =>
      equality(indexFor(table, each, 'equal'), (bindings) => [restriction.values(bindings)[at]!]),
    )
  }
  if (restriction.kind === 'contains') {
    const { members } = restriction
    return members.flatMap(({ part, values }) => equality(indexFor(table, column, part), values))
  }
  const index = indexFor(table, column, 'slice')
  if (restriction.kind !== 'slice' || restriction.isTuple || index === undefined) return []
  const bind = (bindings: Bindings): Predicate => {
    const boundOf = (bound: Bound | undefined): TermBound | null => {
      if (bound === undefined) return null
      const term = termOf(index.definition, bound.values(bindings)[0]!)
      return { term, isInclusive: bound.isInclusive }
    }
    return { index: index.id, lower: boundOf(restriction.lower), upper: boundOf(restriction.upper) }
  }
  return [{ isRange: true, bind }]
}

function equality(
  index: ReturnType<typeof indexFor>,
  values: Bound['values'],
): PreparedPredicate[] {
  if (index === undefined) return []
  const bind = (bindings: Bindings): Predicate => {
    const [first, second] = values(bindings)
    const bound = { term: termOf(index.definition, first!, second), isInclusive: true }
    return { index: index.id, lower: bound, upper: bound }
  }
  return [{ isRange: false, bind }]
}
