import { type KeyMap, KeySet } from '@cassiopeia/protocol'
import { invalid } from '../../common/errors'
import type { Work } from '../../common/work'
import type { Entry, LiveElement, LiveValue, RowContent } from '../../rows'
import type { Column, Table } from '../../schema'
import { addNumbers } from '../../terms'
import { type NativeType, operandCost, type Value } from '../../types'
import { type Edit, type Effects, type PartitionChange, rowName } from './change'
import { pathsAfter, pathsBefore } from './list-paths'
import { deletedElement, isString } from './operations'

type ListEdit = Exclude<Edit, { kind: 'increment' | 'add' }>
type Addition = Extract<Edit, { kind: 'append' | 'prepend' }>
type Item = Pick<LiveElement, 'path' | 'value'>

/** The outermost path that a request has added so far, for each end of each list. */
export type ListEnds = KeyMap<Buffer>

/** Whether an edit needs the stored row. An append is only placed more exactly with it. */
export function needsRow({ kind }: Edit): boolean {
  return kind !== 'append' && kind !== 'prepend'
}

/** @throws CqlError if the column was dropped while the statement was on its way. */
export function columnNumbered(table: Table, number: number): Column {
  const column = table.columnsByNumber.get(number)
  if (column !== undefined) return column
  throw invalid(`A column of the statement has just been dropped from the table ${table.name}`)
}

/**
 * Returns all entries of a write, with those that its edits make of the stored row. As in
 * Cassandra, each edit sees the effects of the edits before it.
 * @param work Counts the additions of the whole change. Plain writes have none.
 * @throws CqlError if a list lacks an index, or an addition is not possible.
 */
export function completeEntries(
  { table, partitionKey }: Pick<PartitionChange, 'table' | 'partitionKey'>,
  { target, entries: given, edits }: Effects,
  content: RowContent | undefined,
  ends: ListEnds,
  work?: Work,
): readonly Entry[] {
  if (edits.length === 0) return given
  const entries = [...given]
  const lists = new Map<number, Item[]>()
  const totals = new Map<number, bigint>()
  const sums = new Map<number, Entry & { kind: 'value' }>()
  let row: string | undefined
  for (const edit of edits) {
    const { column } = edit
    const definition = columnNumbered(table, column)
    const stored = content?.[definition.index]
    if (edit.kind === 'increment') {
      const before = totals.get(column) ?? (stored as LiveValue)?.value.readBigInt64BE(0) ?? 0n
      totals.set(column, before + edit.by)
    } else if (edit.kind === 'add') {
      const before = sums.get(column)?.value ?? (stored as LiveValue | undefined)?.value
      const value = before && sumOf(definition, before, edit.value, work!)
      if (value) sums.set(column, { kind: 'value', column, value, expiry: edit.expiry })
    } else {
      const items = lists.get(column) ?? [...((stored as readonly LiveElement[]) ?? [])]
      row ??= target.kind === 'row' ? rowName(table, target.clustering) : ''
      const end = `${edit.kind} ${table.number} ${column} ${partitionKey.toString('hex')} ${row}`
      const placed = 'paths' in edit ? placedAt(end, items, edit, ends) : edit
      lists.set(column, editList(items, placed, entries))
    }
  }
  for (const [column, total] of totals) {
    const value = Buffer.allocUnsafe(8)
    // A counter wraps around, as in Cassandra.
    value.writeBigInt64BE(BigInt.asIntN(64, total))
    entries.push({ kind: 'value', column, value, expiry: 0 })
  }
  for (const sum of sums.values()) entries.push(sum)
  return entries
}

/** Returns undefined if the stored number is empty. Like null, it then stays as it is. */
function sumOf({ name, type }: Column, stored: Buffer, added: Value, work: Work) {
  const isNumber = !isString(type)
  if (isNumber && stored.length === 0) return undefined
  if (added === null || (isNumber && added.length === 0)) {
    throw invalid(`Invalid null value for an addition to column ${name}`)
  }
  work.countBytes(stored.length + added.length)
  work.countCost(operandCost(type, stored) + operandCost(type, added))
  return isNumber ? addNumbers(type as NativeType, stored, added) : Buffer.concat([stored, added])
}

/** Places new items beyond `items`, and beyond those that earlier statements of a batch add. */
function placedAt(end: string, items: readonly Item[], edit: Addition, ends: ListEnds): Addition {
  const [beyond, outermost] = edit.kind === 'append' ? [pathsAfter, -1] : [pathsBefore, 0]
  let { paths } = edit
  for (const bound of [ends.get(end), items.at(outermost)?.path]) {
    if (bound !== undefined) paths = beyond(bound, paths)
  }
  ends.set(end, paths.at(outermost)!)
  return { ...edit, paths }
}

/** Adds the edit's entries, and returns the list as it is afterwards. It may change `items`. */
function editList(items: Item[], edit: ListEdit, entries: Entry[]): Item[] {
  const { column } = edit
  if (edit.kind === 'discard') {
    const discarded = new KeySet(edit.values.map((value) => value.toString('latin1')))
    return items.filter(({ path, value }) => {
      const stays = !discarded.has(value.toString('latin1'))
      if (!stays) entries.push(deletedElement(column, path))
      return stays
    })
  }
  if (edit.kind === 'setItem' || edit.kind === 'deleteItem') {
    const { path } = itemAt(items, edit.index, edit.kind)
    if (edit.kind === 'setItem' && edit.value === undefined) return items
    if (edit.kind === 'setItem' && edit.value) {
      entries.push({ kind: 'element', column, path, value: edit.value, expiry: edit.expiry })
      items[edit.index] = { path, value: edit.value }
    } else {
      entries.push(deletedElement(column, path))
      items.splice(edit.index, 1)
    }
    return items
  }
  const { kind, paths, values, expiry } = edit
  const added = paths.map((path, at) => ({ path, value: values[at]! }))
  for (const { path, value } of added)
    entries.push({ kind: 'element', column, path, value, expiry })
  return kind === 'append' ? items.concat(added) : added.concat(items)
}

function itemAt(items: readonly Item[], index: number, kind: 'setItem' | 'deleteItem'): Item {
  if (items.length === 0) {
    const attempt = kind === 'setItem' ? 'set an element on' : 'delete an element from'
    throw invalid(`Attempted to ${attempt} a list which is null`)
  }
  const item = items[index]
  if (item !== undefined) return item
  throw invalid(`List index ${index} out of bound, list has size ${items.length}`)
}
