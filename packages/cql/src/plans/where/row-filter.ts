import { invalid } from '../../common/errors'
import { type Folding, folded } from '../../rows'
import type { Column, Table } from '../../schema'
import { type Bindings, type SelectedRow, selectedValue } from '../../terms'
import {
  CONTAINS_COST,
  type CollectionType,
  type CqlType,
  compareValues,
  splitCollection,
} from '../../types'
import type { Execution } from '../plan'
import { indexFor } from './index-support'
import { distinctChoices } from './key-values'
import { type Bound, firstColumn, type Member, type Restriction } from './restriction'

/** Folding a text takes about this many times as long as computing a value of its size. */
const FOLDING_COST = 4

export type RowTest = (row: SelectedRow) => boolean
type Comparison = (value: Buffer) => number

/** Returns a test of all the restrictions, or undefined if there is none. Null passes no test. */
export function bindFilter(
  table: Table,
  restrictions: readonly Restriction[],
  bindings: Execution,
): RowTest | undefined {
  if (restrictions.length === 0) return undefined
  const tests = restrictions.flatMap((restriction) => testsOf(table, restriction, bindings))
  return tests.length === 1 ? tests[0] : (row) => tests.every((test) => test(row))
}

function testsOf(table: Table, restriction: Restriction, bindings: Execution): RowTest[] {
  const column = firstColumn(restriction)
  const foldingFor = (need: string) => indexFor(table, column, need)?.definition.folding
  switch (restriction.kind) {
    case 'equal': {
      const values = restriction.values(bindings)
      return restriction.columns.map((each, at) => {
        const compare = comparing(each.type, values[at] as Buffer, bindings, foldingFor('equal'))
        return testOf(each, (value) => compare(value) === 0)
      })
    }
    case 'in': {
      if (restriction.columns.length > 1) throw invalid('Multicolumn IN filters are not supported')
      const bind = (given: Bindings) =>
        distinctChoices(restriction.columns, restriction.choices(given), given.work)
      const choices = bindings.lists?.of(restriction, bindings, bind) ?? bind(bindings)
      return [testOf(column, (value) => isAmong(column, choices, value, bindings))]
    }
    case 'slice': {
      if (restriction.isTuple) {
        throw invalid('Multi-column slice restrictions cannot be used for filtering.')
      }
      const { lower, upper } = restriction
      const tests = lower === undefined ? [] : [boundTest(column, lower, 1, bindings)]
      return upper === undefined ? tests : [...tests, boundTest(column, upper, -1, bindings)]
    }
    case 'contains': {
      const type = column.type as CollectionType
      const tests = restriction.members.map((member) =>
        memberTest(type, member, bindings, foldingFor(member.part)),
      )
      return [
        testOf(column, (value) => {
          const items = value.length === 0 ? [] : splitCollection(type, value)
          return tests.every((test) => {
            bindings.work?.countCost(CONTAINS_COST * items.length)
            return test(items)
          })
        }),
      ]
    }
  }
}

function testOf(column: Column, test: (value: Buffer) => boolean): RowTest {
  return (row) => {
    const value = selectedValue(column, row)
    return value !== null && test(value)
  }
}

/** Compares stored values with a given one. */
function comparing(
  type: CqlType,
  given: Buffer,
  { work }: Bindings,
  folding?: Folding,
): Comparison {
  if (folding === undefined) return (value) => compareValues(type, value, given, work)
  const text = folded(given, folding)
  return (value) => {
    work?.countBytes(FOLDING_COST * value.length)
    return folded(value, folding).compare(text)
  }
}

function boundTest(column: Column, bound: Bound, sign: 1 | -1, bindings: Bindings): RowTest {
  const compare = comparing(column.type, bound.values(bindings)[0] as Buffer, bindings)
  return testOf(column, (value) => {
    const order = compare(value) * sign
    return order > 0 || (order === 0 && bound.isInclusive)
  })
}

/** @param sorted In the table's order. */
function isAmong(
  column: Column,
  sorted: readonly Buffer[][],
  value: Buffer,
  { work }: Bindings,
): boolean {
  const sign = column.isDescending ? -1 : 1
  let low = 0
  let high = sorted.length
  while (low < high) {
    const middle = (low + high) >>> 1
    const order = sign * compareValues(column.type, value, sorted[middle]![0]!, work)
    if (order === 0) return true
    if (order < 0) high = middle
    else low = middle + 1
  }
  return false
}

function memberTest(
  type: CollectionType,
  member: Member,
  bindings: Bindings,
  folding: Folding | undefined,
): (items: readonly Buffer[]) => boolean {
  const [first, second] = member.values(bindings) as [Buffer, Buffer]
  if (type.kind !== 'map') {
    const compare = comparing(type.element, first, bindings, folding)
    return (items) => items.some((item) => compare(item) === 0)
  }
  const key = member.part === 'values' ? undefined : comparing(type.key, first, bindings, folding)
  const given = member.part === 'values' ? first : (second as Buffer | undefined)
  const value = given && comparing(type.value, given, bindings, folding)
  return (items) => {
    for (let at = 0; at < items.length; at += 2) {
      if (key !== undefined && key(items[at] as Buffer) !== 0) continue
      if (value === undefined) return true
      if (value(items[at + 1] as Buffer) === 0) return true
    }
    return false
  }
}
