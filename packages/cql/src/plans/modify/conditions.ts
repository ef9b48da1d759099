import { invalid } from '../../common/errors'
import type { Column, Table } from '../../schema'
import type { ColumnPart, Comparison, Operator } from '../../syntax'
import { type Bindings, type PreparedTerm, prepareTerm, type TermScope } from '../../terms'
import {
  type ColumnSpec,
  type CqlType,
  checkChoices,
  hasElements,
  type ListType,
  type Value,
} from '../../types'
import type { Condition } from './change'
import { isCollection, itemsOf } from './operations'
import { columnNamed, elementOf, fieldOf, isKeyColumn, partOf, specOf } from './receivers'

/** One comparison of an `IF` clause. */
export interface PreparedCondition {
  readonly column: Column
  /** Makes all checks that need no row. The leader refuses a condition only for its cost. */
  bind(bindings: Bindings): Condition
}

const UNSET = "Invalid 'unset' value in condition"

export function prepareCondition(
  syntax: ColumnPart & Comparison,
  table: Table,
  scope: TermScope,
): PreparedCondition {
  const column = columnNamed(table, syntax.column)
  const { name, type } = column
  if (isKeyColumn(column)) throw invalid(`PRIMARY KEY column '${name}' cannot have IF conditions`)
  if (type.kind === 'counter') throw invalid('Conditions on counters are not supported')
  let receiver = specOf(table, column)
  let keyOf: PreparedTerm | undefined
  let field: number | undefined
  if (syntax.key !== undefined) {
    if (type.kind !== 'list' && type.kind !== 'map') {
      const kind = type.kind === 'set' ? 'set' : 'non-collection'
      throw invalid(`Invalid element access syntax for ${kind} column ${name}`)
    }
    const element = elementOf(receiver, type)
    keyOf = prepareTerm(syntax.key, element.key, scope)
    receiver = element.value
  } else if (syntax.field !== undefined) {
    ;({ index: field, value: receiver } = fieldOf(receiver, syntax.field))
  }
  const isWhole = keyOf === undefined && field === undefined
  const { operator } = syntax
  if (operator.startsWith('CONTAINS')) receiver = containedIn(receiver, operator)
  if (isSlice(operator) && hasDuration(receiver.type)) {
    throw invalid(`Slice conditions ( ${operator} ) are not supported on durations`)
  }
  const valuesOf = prepareValues(syntax, receiver, scope)
  // A collection that is stored as elements cannot be empty: without elements, it is null.
  const emptyIsNull =
    isWhole && !operator.startsWith('CONTAINS') && isCollection(type) && hasElements(type)
  return {
    column,
    bind: (bindings) => {
      const key = keyOf && checkedKey(type, keyOf(bindings))
      let values = valuesOf(bindings)
      if (emptyIsNull) values = values.map((value) => (itemsOf(type, value).length ? value : null))
      if (values[0] === null && operator !== '=' && operator !== '!=' && operator !== 'IN') {
        const operand = emptyIsNull ? `null or an empty ${type.kind}` : 'null'
        throw invalid(`Invalid comparison with ${operand} for operator "${operator}"`)
      }
      return { column: column.number, key, field, operator, values }
    },
  }
}

function isSlice(operator: Operator | 'IN'): boolean {
  return operator[0] === '<' || operator[0] === '>'
}

function hasDuration(type: CqlType): boolean {
  if (type.kind === 'map') return hasDuration(type.key) || hasDuration(type.value)
  if ('element' in type) return hasDuration(type.element)
  return 'parts' in type ? type.parts.some(hasDuration) : type.kind === 'duration'
}

function containedIn(whole: ColumnSpec, operator: Operator | 'IN'): ColumnSpec {
  const { name, type } = whole
  if (operator === 'CONTAINS KEY') {
    if (type.kind === 'map') return partOf(whole, 'key', type.key)
    throw invalid(`Cannot use CONTAINS KEY on non-map column ${name}`)
  }
  if (!isCollection(type)) throw invalid(`Cannot use CONTAINS on non-collection column ${name}`)
  return partOf(whole, 'value', type.kind === 'map' ? type.value : type.element)
}

function checkedKey(type: CqlType, key: Value | undefined): Buffer {
  if (key === undefined) throw invalid(UNSET)
  if (key === null || (type.kind === 'list' && key.length === 0)) {
    throw invalid(`Invalid null value for ${type.kind} element access`)
  }
  const index = type.kind === 'list' ? key.readInt32BE(0) : 0
  if (index < 0) throw invalid(`Invalid negative list index ${index}`)
  return key
}

function prepareValues(
  comparison: Comparison,
  receiver: ColumnSpec,
  scope: TermScope,
): (bindings: Bindings) => Value[] {
  if (comparison.operator !== 'IN') {
    const given = prepareTerm(comparison.value, receiver, scope)
    return (bindings) => {
      const value = given(bindings)
      if (value === undefined) throw invalid(UNSET)
      return [value]
    }
  }
  if (!('kind' in comparison.values)) {
    const terms = comparison.values.map((term) => prepareTerm(term, receiver, scope))
    return (bindings) => terms.map((term) => term(bindings)).filter((each) => each !== undefined)
  }
  const element = 'isFrozen' in receiver.type ? { ...receiver.type, isFrozen: true } : receiver.type
  const type: ListType = { kind: 'list', element, isFrozen: false }
  const marker = comparison.values
  scope.countTerms(1)
  scope.declare(marker, partOf(receiver, 'in', type))
  return ({ values, work }) => {
    const list = values[marker.index]
    if (list === undefined) throw invalid(UNSET)
    if (list === null) throw invalid('Invalid null list in IN condition')
    return checkChoices(type, list, work)
  }
}
