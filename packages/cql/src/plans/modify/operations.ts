import { type CqlError, invalid } from '../../common/errors'
import { checkedPoint, type Entry, scratchPointOf, vectorIndexOn } from '../../rows'
import type { Column, Table } from '../../schema'
import type { Assignment, ColumnPart, Term } from '../../syntax'
import {
  type Bindings,
  NUMBER_TYPES,
  type PreparedTerm,
  prepareTerm,
  type TermScope,
} from '../../terms'
import {
  type BoundValue,
  type CollectionType,
  type ColumnSpec,
  type CqlType,
  hasElements,
  type ListType,
  splitCollection,
  splitParts,
} from '../../types'
import type { Edit } from './change'
import { appendedPaths, prependedPaths } from './list-paths'
import { elementOf, fieldOf, partOf, specOf } from './receivers'

/** Adds the effect of one assignment or deletion. A value that is not set has no effect. */
export type Operation = (
  bindings: Bindings,
  expiry: number,
  entries: Entry[],
  edits: Edit[],
) => void

const EMPTY = Buffer.alloc(0)
const COUNTER_MIN = -(2n ** 63n)

/** @param hasConditions Whether the statement has an `IF` clause, and so reads its row. */
export function prepareAssignment(
  assignment: Omit<Assignment, 'column'>,
  column: Column,
  table: Table,
  scope: TermScope,
  hasConditions = false,
): Operation {
  const { operation, key, field, value } = assignment
  const { name, number, type } = column
  const whole = specOf(table, column)
  const prepare = (term: Term, receiver = whole) => prepareTerm(term, receiver, scope)
  if (field !== undefined) {
    const { path, receiver } = writableField(whole, field)
    return setElement(number, () => path, prepare(value, receiver))
  }
  if (key !== undefined) {
    const collection = writableCollection(column, `${name}[…] = …`)
    if (collection.kind === 'set') throw misfit(`${name}[…] = …`, 'set', column)
    const receivers = elementOf(whole, collection)
    const [given, item] = [prepare(key, receivers.key), prepare(value, receivers.value)]
    if (collection.kind === 'list') return setItem(number, given, item)
    return setElement(number, (bindings) => mapKey(given(bindings)), item)
  }
  if (operation === 'set') {
    if (type.kind !== 'counter') return setColumn(column, rankable(table, column, prepare(value)))
    throw invalid(
      `Cannot set the value of counter column ${name} (counters can only be ` +
        'incremented/decremented, not set)',
    )
  }
  if (operation === 'prepend') {
    const text = `${name} = … + ${name}`
    if (type.kind !== 'list') throw misfit(text, 'non list', column)
    writableCollection(column, text)
    return addItems('prepend', number, type, prepare(value))
  }
  if (type.kind === 'counter') return increment(number, prepare(value), operation === 'subtract')
  const text = `${name} = ${name} ${operation === 'add' ? '+' : '-'} …`
  if (!isCollection(type)) {
    if (operation !== 'add' || !hasConditions) throw misfit(text, 'non counter', column)
    if (isString(type) || NUMBER_TYPES.some(({ kind }) => kind === type.kind)) {
      return addToValue(column, prepare(value))
    }
    throw misfit(text, 'non-numeric and non-text', column)
  }
  writableCollection(column, text)
  if (type.kind === 'list') {
    const items = prepare(value)
    return operation === 'add' ? addItems('append', number, type, items) : discard(column, items)
  }
  if (operation === 'add') return addElements(column, prepare(value))
  const element = type.kind === 'map' ? type.key : type.element
  const paths: CollectionType = { kind: 'set', element, isFrozen: false }
  return removeElements(number, paths, prepare(value, { ...whole, type: paths }))
}

export function prepareDeletion(
  { key, field }: ColumnPart,
  column: Column,
  table: Table,
  scope: TermScope,
): Operation {
  const { name, number, type } = column
  const whole = specOf(table, column)
  if (field !== undefined) {
    const { path } = writableField(whole, field)
    return setElement(number, () => path, nothing)
  }
  if (key === undefined) {
    const entry: Entry = hasElements(type)
      ? { kind: 'clear', column: number, isReplaced: false }
      : { kind: 'value', column: number, value: null, expiry: 0 }
    return (_bindings, _expiry, entries) => void entries.push(entry)
  }
  const collection = writableCollection(column, `DELETE ${name}[…]`)
  if (collection.kind === 'set') {
    const element = prepareTerm(key, partOf(whole, 'value', collection.element), scope)
    return (bindings, _expiry, entries) => {
      const path = element(bindings)
      if (path === null) throw invalid('Invalid null set element')
      if (path !== undefined) entries.push(deletedElement(number, path))
    }
  }
  const given = prepareTerm(key, elementOf(whole, collection).key, scope)
  if (collection.kind === 'map') {
    return setElement(number, (bindings) => mapKey(given(bindings)), nothing)
  }
  return (bindings, _expiry, _entries, edits) => {
    const index = given(bindings)
    if (index === undefined) return
    edits.push({ kind: 'deleteItem', column: number, index: listIndex(index) })
  }
}

export function deletedElement(column: number, path: Buffer): Entry {
  return { kind: 'element', column, path, value: null, expiry: 0 }
}

export function isCollection(type: CqlType): type is CollectionType {
  return type.kind === 'list' || type.kind === 'set' || type.kind === 'map'
}

export function isString({ kind }: CqlType): boolean {
  return kind === 'text' || kind === 'ascii'
}

/** Like `splitCollection`. Null, a value that is not set, and no bytes at all have no items. */
export function itemsOf(type: CollectionType, value: BoundValue): Buffer[] {
  return value && value.length > 0 ? splitCollection(type, value) : []
}

function nothing(): null {
  return null
}

function misfit(operation: string, kind: string, { name }: Pick<Column, 'name'>): CqlError {
  return invalid(`Invalid operation (${operation}) for ${kind} column ${name}`)
}

function writableCollection(column: Column, operation: string): CollectionType {
  const { type } = column
  if (!isCollection(type)) throw misfit(operation, 'non collection', column)
  if (type.isFrozen) throw misfit(operation, 'frozen collection', column)
  return type
}

function writableField(whole: ColumnSpec, field: string): { path: Buffer; receiver: ColumnSpec } {
  const { index, value } = fieldOf(whole, field)
  if (!hasElements(whole.type)) throw misfit(value.name, 'frozen UDT', whole)
  return { path: fieldPath(index), receiver: value }
}

function fieldPath(index: number): Buffer {
  return Buffer.of(index >>> 8, index & 0xff)
}

function mapKey(key: BoundValue): Buffer {
  if (key) return key
  throw invalid(`Invalid ${key === null ? 'null' : 'unset'} map key`)
}

function listIndex(index: BoundValue): number {
  if (index && index.length > 0) return index.readInt32BE(0)
  throw invalid(`Invalid ${index === undefined ? 'unset' : 'null'} value for list index`)
}

/** Refuses a vector that the column's index could never find. */
function rankable(table: Table, column: Column, given: PreparedTerm): PreparedTerm {
  const space = vectorIndexOn(table, column)?.definition
  if (space === undefined) return given
  return (bindings) => {
    const value = given(bindings)
    if (value) checkedPoint(space, value, scratchPointOf(space))
    return value
  }
}

function setColumn(column: Column, given: PreparedTerm): Operation {
  const { number, type } = column
  if (!hasElements(type)) {
    return (bindings, expiry, entries) => {
      const value = given(bindings)
      if (value === undefined) return
      entries.push({ kind: 'value', column: number, value, expiry: value === null ? 0 : expiry })
    }
  }
  const clear: Entry = { kind: 'clear', column: number, isReplaced: true }
  return (bindings, expiry, entries) => {
    const value = given(bindings)
    if (value === undefined) return
    entries.push(clear)
    if (value !== null) pushElements(column, value, bindings, expiry, entries)
  }
}

function addElements(column: Column, given: PreparedTerm): Operation {
  return (bindings, expiry, entries) => {
    const value = given(bindings)
    if (value) pushElements(column, value, bindings, expiry, entries)
  }
}

/** Adds an entry for each element of a collection, or for each field of a user type. */
function pushElements(
  { number: column, type }: Column,
  whole: Buffer,
  bindings: Bindings,
  expiry: number,
  entries: Entry[],
): void {
  const push = (path: Buffer, value: Buffer) =>
    entries.push({ kind: 'element', column, path, value, expiry })
  if (!isCollection(type)) {
    for (const [index, part] of splitParts(whole).entries()) if (part) push(fieldPath(index), part)
    return
  }
  const items = itemsOf(type, whole)
  if (type.kind === 'set') for (const item of items) push(item, EMPTY)
  else if (type.kind === 'list') for (const item of items) push(bindings.source.timeUuid(), item)
  else for (let at = 0; at < items.length; at += 2) push(items[at]!, items[at + 1]!)
}

function removeElements(column: number, type: CollectionType, given: PreparedTerm): Operation {
  return (bindings, _expiry, entries) => {
    for (const path of itemsOf(type, given(bindings))) entries.push(deletedElement(column, path))
  }
}

function setElement(
  column: number,
  pathOf: (bindings: Bindings) => Buffer,
  given: PreparedTerm,
): Operation {
  return (bindings, expiry, entries) => {
    const path = pathOf(bindings)
    const value = given(bindings)
    if (value === null) entries.push(deletedElement(column, path))
    else if (value !== undefined) entries.push({ kind: 'element', column, path, value, expiry })
  }
}

function addItems(
  kind: 'append' | 'prepend',
  column: number,
  type: ListType,
  given: PreparedTerm,
): Operation {
  const pathsFor = kind === 'append' ? appendedPaths : prependedPaths
  return (bindings, expiry, _entries, edits) => {
    const values = itemsOf(type, given(bindings))
    if (values.length === 0) return
    edits.push({ kind, column, paths: pathsFor(values.length, bindings.source), values, expiry })
  }
}

function setItem(column: number, givenIndex: PreparedTerm, given: PreparedTerm): Operation {
  return (bindings, expiry, _entries, edits) => {
    const index = listIndex(givenIndex(bindings))
    edits.push({ kind: 'setItem', column, index, value: given(bindings), expiry })
  }
}

function discard({ number: column, type }: Column, given: PreparedTerm): Operation {
  return (bindings, _expiry, _entries, edits) => {
    const values = itemsOf(type as ListType, given(bindings))
    if (values.length > 0) edits.push({ kind: 'discard', column, values })
  }
}

function addToValue({ number: column, type }: Column, given: PreparedTerm): Operation {
  // Cassandra takes an unset string as empty, so the statement's time to live still applies.
  const ifUnset = isString(type) ? EMPTY : undefined
  return (bindings, expiry, _entries, edits) => {
    const bound = given(bindings)
    const value = bound === undefined ? ifUnset : bound
    if (value !== undefined) edits.push({ kind: 'add', column, value, expiry })
  }
}

function increment(column: number, given: PreparedTerm, isNegated: boolean): Operation {
  return (bindings, _expiry, _entries, edits) => {
    const value = given(bindings)
    if (value === undefined) return
    if (value === null || value.length === 0) {
      throw invalid('Invalid null value for counter increment/decrement')
    }
    const by = value.readBigInt64BE(0)
    if (isNegated && by === COUNTER_MIN) {
      throw invalid(
        `The negation of ${by} overflows supported counter precision (signed 8 bytes integer)`,
      )
    }
    edits.push({ kind: 'increment', column, by: isNegated ? -by : by })
  }
}
