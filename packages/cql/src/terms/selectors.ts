/** The drafts of columns, of their fields, elements and slices, and of their times. */
import type { ResultValue } from '../common/bytes'
import { invalid } from '../common/errors'
import { CellVersion, columnValue, type LiveElement, type LiveValue } from '../rows'
import type { Column } from '../schema'
import {
  type ColumnSpec,
  type CqlType,
  compareValues,
  hasElements,
  ITEM_COST,
  integerValue,
  itemType,
  joinCollection,
  joinParts,
  type MapType,
  NATIVE,
  type SetType,
  splitCollection,
  splitParts,
  splittingCost,
  typeText,
  type Value,
} from '../types'
import type { Context, Selection } from './calls'
import {
  type Bindings,
  combine,
  type Draft,
  type Evaluate,
  type Expression,
  ownType,
  type SelectedRow,
  typedDraft,
} from './expression'

type Cells = ReturnType<NonNullable<Expression['cells']>>

/** The size of an item in the list that `writetime` returns. */
const TIME_BYTES = 12

/** Any column's value, be it a part of the key, static or regular. */
export function selectedValue(column: Column, row: SelectedRow): Value {
  if (column.kind === 'partition') return row.key[column.position] ?? null
  if (column.kind === 'clustering') return row.row?.clustering[column.position] ?? null
  return columnValue(column, column.kind === 'static' ? row.statics : row.row?.content)
}

/** Like `selectedValue`, but leaves a stored value in its cell. */
export function resultValue(column: Column, row: SelectedRow): ResultValue {
  const found = (column.kind === 'static' ? row.statics : row.row?.content)?.[column.index]
  return found instanceof CellVersion ? found : selectedValue(column, row)
}

/** Binds a draft to a type that no column or parameter dictates. */
export function bindAs(draft: Draft, type: CqlType, { keyspace, table }: Context): Expression {
  return draft.bind({ keyspace, table, name: '[selection]', type })
}

export function columnDraft(name: string, { table, columns }: Selection): Draft {
  const column = table.columnsByName.get(name)
  if (column === undefined) {
    throw invalid(`Undefined column name ${name} in table ${table.keyspace}.${table.name}`)
  }
  columns.add(column)
  const { type } = column
  const evaluate: Evaluate = ({ work }, row) => {
    const value = row === undefined ? null : selectedValue(column, row)
    work?.countBytes(value?.length ?? 0)
    return value
  }
  const cells: Evaluate<Cells> = ({ work }, row) => {
    const stored = (column.kind === 'static' ? row?.statics : row?.row?.content)?.[column.index]
    if (!isList(stored)) return stored
    work?.countBytes(TIME_BYTES * (type.kind === 'user' ? type.parts.length : stored.length))
    if (type.kind !== 'user') return stored
    const fields = Array<LiveValue | undefined>(type.parts.length).fill(undefined)
    for (const field of stored as LiveElement[]) fields[field.path.readUInt16BE(0)] = field
    return fields
  }
  const isKey = column.kind === 'partition' || column.kind === 'clustering'
  const expression = isKey ? { evaluate } : { evaluate, cells }
  const text = (): string => name
  return typedDraft(type, text, () => expression)
}

function isList(cells: Cells): cells is readonly (LiveValue | undefined)[] {
  return Array.isArray(cells)
}

/** A part of a single cell has the times of that cell. `pick` chooses among many cells. */
function withCells(
  part: Expression,
  { cells }: Expression,
  pick: (list: readonly (LiveValue | undefined)[], bindings: Bindings) => Cells,
): Expression {
  if (cells === undefined) return part
  return {
    evaluate: part.evaluate,
    cells(bindings, row) {
      const all = cells(bindings, row)
      if (isList(all)) return pick(all, bindings)
      return part.evaluate(bindings, row) ? all : undefined
    },
  }
}

export function fieldDraft(of: Draft, name: string, context: Context): Draft {
  const type = ownType(of)
  if (type.kind !== 'user') {
    throw invalid(
      `Invalid field selection: ${of.text()} of type ${typeText(type)} is not a user type`,
    )
  }
  const index = type.fieldNames.indexOf(name)
  if (index < 0) throw invalid(`${of.text()} of type ${type.name} has no field ${name}`)
  const bind = (): Expression => {
    const whole = bindAs(of, type, context)
    const part = combine([whole], name, ([value]) => (value && splitParts(value)[index]) ?? null)
    return withCells(part, whole, (fields) => fields[index])
  }
  return typedDraft(type.parts[index] as CqlType, () => `${of.text()}.${name}`, bind)
}

function keyedType(of: Draft, what: 'Element' | 'Slice'): SetType | MapType {
  const type = ownType(of)
  if (type.kind === 'set' || type.kind === 'map') return type
  throw invalid(
    `${what} selection is only allowed on sets and maps, but ${of.text()} is a ${typeText(type)}`,
  )
}

/** Selects the items whose keys lie between two bounds. A missing bound is no limit. */
function bindRange(
  of: Draft,
  type: SetType | MapType,
  bounds: readonly (Draft | undefined)[],
  context: Context,
  result: (items: Buffer[]) => Value,
  pick: (cells: readonly LiveValue[]) => Cells,
): Expression {
  const whole = bindAs(of, type, context)
  const { keyspace, table } = context
  const name = `${type.kind === 'map' ? 'key' : 'value'}(${of.text()})`
  const receiver: ColumnSpec = { keyspace, table, name, type: itemType(type, 0) }
  const keys = bounds.map((bound) => bound?.bind(receiver))
  const rangeOf = (bindings: Bindings): ((key: Buffer) => boolean) => {
    const values = keys.map((key) => key?.evaluate(bindings))
    if (values.includes(null)) throw invalid(`Invalid null value for selection on ${of.text()}`)
    if (values.length === 1 && values[0] === undefined) {
      throw invalid(`Invalid unset value for element selection on ${of.text()}`)
    }
    const [from, to] = [values[0], values.at(-1)]
    const { work } = bindings
    for (const bound of values) if (bound) work?.countCost(splittingCost(receiver.type, bound))
    return (key) => {
      work?.countCost(ITEM_COST)
      return (
        (!from || compareValues(receiver.type, from, key, work) <= 0) &&
        (!to || compareValues(receiver.type, key, to, work) <= 0)
      )
    }
  }
  const step = type.kind === 'map' ? 2 : 1
  const evaluate: Evaluate = (bindings, row, totals) => {
    const contains = rangeOf(bindings)
    const value = whole.evaluate(bindings, row, totals)
    if (!value) return null
    // Any other value was counted when it was made.
    if (whole.constant !== undefined) bindings.work?.countBytes(value.length)
    const items = splitCollection(type, value)
    return result(items.filter((_, i) => contains(items[i - (i % step)] as Buffer)))
  }
  return withCells({ evaluate }, whole, (cells, bindings) => {
    const contains = rangeOf(bindings)
    return pick((cells as LiveElement[]).filter(({ path }) => contains(path)))
  })
}

export function elementDraft(of: Draft, key: Draft, context: Context): Draft {
  const type = keyedType(of, 'Element')
  const result = (items: Buffer[]): Value => items.at(-1) ?? null
  const bind = (): Expression => bindRange(of, type, [key], context, result, (cells) => cells[0])
  return typedDraft(itemType(type, 1), () => `${of.text()}[${key.text()}]`, bind)
}

export function sliceDraft(
  of: Draft,
  from: Draft | undefined,
  to: Draft | undefined,
  context: Context,
): Draft {
  const type = keyedType(of, 'Slice')
  const result = (items: Buffer[]): Value =>
    items.length === 0 && !type.isFrozen ? null : joinCollection(type, items)
  const pick = (cells: readonly LiveValue[]): Cells => (cells.length > 0 ? cells : undefined)
  const text = (): string => `${of.text()}[${from?.text() ?? ''}..${to?.text() ?? ''}]`
  return typedDraft(type, text, () => bindRange(of, type, [from, to], context, result, pick))
}

/** For a column with elements, `writetime` and `ttl` return a list, which may hold nulls. */
export function cellTimeDraft(
  kind: 'writetime' | 'maxwritetime' | 'ttl',
  of: Draft,
  context: Context,
): Draft {
  const { cells } = bindAs(of, ownType(of), context)
  if (cells === undefined) {
    throw invalid(`Cannot use selection function ${kind} on PRIMARY KEY part ${of.text()}`)
  }
  const timeOf = (
    cell: LiveValue | undefined,
    { wallMs, ttlClockMs = wallMs }: Bindings,
  ): Value => {
    if (cell === undefined) return null
    if (kind !== 'ttl') return integerValue(cell.timestamp, 8)
    const left = cell.expiry - Math.floor(ttlClockMs / 1000)
    return left > 0 ? integerValue(BigInt(left), 4) : null
  }
  const evaluate: Evaluate = (bindings, row) => {
    const found = cells(bindings, row)
    if (!isList(found)) return timeOf(found, bindings)
    if (kind === 'maxwritetime') return timeOf(found.reduce(laterCell, undefined), bindings)
    const times = joinParts(found.map((cell) => timeOf(cell, bindings)))
    return Buffer.concat([integerValue(BigInt(found.length), 4), times])
  }
  const element = kind === 'ttl' ? NATIVE.int : NATIVE.bigint
  const isMany = kind !== 'maxwritetime' && hasElements(ownType(of))
  const type: CqlType = isMany ? { kind: 'list', element, isFrozen: false } : element
  const text = (): string => `${kind}(${of.text()})`
  return typedDraft(type, text, () => ({ evaluate }))
}

function laterCell(a: LiveValue | undefined, b: LiveValue | undefined): LiveValue | undefined {
  return a === undefined || (b !== undefined && b.timestamp > a.timestamp) ? b : a
}
