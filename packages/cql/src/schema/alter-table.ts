import { invalid } from '../common/errors'
import type { Alteration } from '../syntax'
import { typeText } from '../types'
import { hasCounters } from './build-table'
import { checkTable, isKeyColumn } from './check-table'
import { refuseWithViews, withRenamedColumns } from './edit-views'
import type { KeyspaceDraft } from './keyspace-draft'
import { propertiesByName } from './properties'
import { configError } from './refusals'
import {
  type DroppedColumn,
  SCHEMA_BYTES_MAX,
  type StoredColumn,
  type StoredOptions,
  type StoredTable,
  type StoredType,
} from './stored'
import { batchWindowMs, optionOf, TABLE_OPTION_NAMES, withOptions } from './table-options'

type Of<Kind> = Extract<Alteration, { kind: Kind }>

interface EditTimes {
  readonly wallMs: number
  readonly stampTimeMs?: number | undefined
}

/** Cassandra lets a dropped column of the second type come back with the first type. */
const WIDENINGS: readonly string[] = Object.freeze([
  'text ascii',
  'blob ascii',
  'blob text',
  'blob varint',
  'blob decimal',
  'blob inet',
  'uuid timeuuid',
  'bigint timestamp',
  'timestamp bigint',
])

export function alterTable(
  draft: KeyspaceDraft,
  table: StoredTable,
  alteration: Alteration,
  times: EditTimes,
): void {
  const altered = alteredTable(draft, table, alteration, times)
  if (JSON.stringify(altered) === JSON.stringify(table)) return
  checkTable(altered, draft.types)
  draft.setTable(altered)
}

function alteredTable(
  draft: KeyspaceDraft,
  table: StoredTable,
  alteration: Alteration,
  { wallMs, stampTimeMs = wallMs }: EditTimes,
): StoredTable {
  switch (alteration.kind) {
    case 'add':
      return addColumns(draft, table, alteration)
    case 'drop':
      return dropColumns(draft, table, alteration, wallMs)
    case 'rename':
      return renameColumns(table, alteration)
    case 'retype':
      throw invalid('Altering column types is no longer supported')
    case 'options': {
      const given = propertiesByName(alteration.properties, [...TABLE_OPTION_NAMES, 'id'])
      if (given.has('id')) throw configError('Cannot alter table id.')
      return withNewOptions(table, withOptions(table.options, given), stampTimeMs)
    }
  }
}

/** A longer grace period does not bring back the deletes that were swept under the shorter one. */
function withNewOptions(table: StoredTable, options: StoredOptions, nowMs: number): StoredTable {
  const [was, is] = [table.options, options].map((each) =>
    batchWindowMs(Number(optionOf(each, 'gc_grace_seconds'))),
  ) as [number, number]
  if (is <= was) return { ...table, options }
  const batchesFromMs = Math.max(table.batchesFromMs ?? 0, Math.ceil(nowMs - was))
  return { ...table, options, batchesFromMs }
}

/** A column gets a new number even if its name was dropped before, so no old value comes back. */
function addColumns(draft: KeyspaceDraft, table: StoredTable, adding: Of<'add'>): StoredTable {
  const columns = byName(table.columns)
  const dropped = byName(table.dropped)
  const isOfCounters = hasCounters(table)
  for (const { name, type: syntax, isStatic } of adding.columns) {
    const type = draft.types.store(syntax)
    draft.types.resolve(type)
    if (columns.has(name)) {
      if (adding.isOptional) continue
      throw invalid(`Column with name '${name}' already exists`)
    }
    const former = dropped.get(name)
    if (former !== undefined) checkAddedAgain(draft, former, type, isStatic)
    if (isOfCounters !== (type === 'counter')) {
      const [column, kind] = isOfCounters ? ['non counter', 'counter'] : ['counter', 'non counter']
      throw configError(`Cannot have a ${column} column ("${name}") in a ${kind} table`)
    }
    const kind = isStatic ? 'static' : 'regular'
    columns.set(name, { name, number: draft.numbers.next(), type, kind, isDescending: false })
  }
  return { ...table, columns: [...columns.values()] }
}

/** These rules protect Cassandra's files. They hold here too, so that schemas stay portable. */
function checkAddedAgain(
  draft: KeyspaceDraft,
  former: DroppedColumn,
  type: StoredType,
  isStatic: boolean,
): void {
  const refusal = `Cannot re-add previously dropped column '${former.name}'`
  const textOf = (each: StoredType) => typeText(draft.types.resolve(each))
  const [was, is] = [textOf(former.type), textOf(type)]
  if (was !== is && !WIDENINGS.includes(`${is} ${was}`)) {
    throw invalid(`${refusal} of type ${is}, incompatible with previous type ${was}`)
  }
  if (former.isStatic !== isStatic) {
    throw invalid(`${refusal}: it was ${former.isStatic ? 'static' : 'not static'}`)
  }
  if (type === 'counter') throw invalid(`${refusal}: it was a counter`)
}

function dropColumns(
  draft: KeyspaceDraft,
  table: StoredTable,
  dropping: Of<'drop'>,
  wallMs: number,
): StoredTable {
  const columns = byName(table.columns)
  const dropped = byName(table.dropped)
  const timestamp = dropping.timestamp ?? String(Math.floor(wallMs) * 1000)
  if (!/^-?\d{1,19}$/.test(timestamp) || BigInt.asIntN(64, BigInt(timestamp)) !== BigInt(timestamp))
    throw invalid('The timestamp must be an integer of 64 bits.')
  let typesLength = 0
  for (const name of dropping.columns) {
    const column = columns.get(name)
    if (column === undefined) {
      if (dropping.isOptional) continue
      throw invalid(`Column ${name} was not found in table '${draft.name}.${table.name}'`)
    }
    if (isKeyColumn(column)) throw invalid(`Cannot drop PRIMARY KEY column ${name}`)
    if (typeof column.type !== 'string' && column.type[0] === 'user') {
      throw invalid(`Cannot drop non-frozen column ${name} of user type ${column.type[1]}`)
    }
    refuseIndexed(table, column, 'drop')
    refuseWithViews(table, `drop column ${name}`)
    columns.delete(name)
    const type = withoutUserTypes(draft, column.type)
    typesLength += JSON.stringify(type).length
    if (typesLength > SCHEMA_BYTES_MAX) {
      throw invalid(
        'The schema would become too large, because it keeps the types of dropped columns with ' +
          'their user types written out. Drop fewer columns, or the whole table.',
      )
    }
    dropped.set(name, { name, type, isStatic: column.kind === 'static', timestamp })
  }
  return { ...table, columns: [...columns.values()], dropped: [...dropped.values()] }
}

function renameColumns(table: StoredTable, { names, isOptional }: Of<'rename'>): StoredTable {
  const columns = [...table.columns]
  const positions = new Map(columns.map(({ name }, at) => [name, at]))
  for (const [from, to] of names) {
    const at = positions.get(from)
    if (at === undefined) {
      if (isOptional) continue
      throw invalid(`Column ${from} was not found in table ${table.name}`)
    }
    const column = columns[at]!
    if (!isKeyColumn(column)) throw invalid(`Cannot rename non PRIMARY KEY column ${from}`)
    if (positions.has(to)) {
      throw invalid(
        `Cannot rename column ${from} to ${to}; another column with that name already exists`,
      )
    }
    refuseIndexed(table, column, 'rename')
    columns[at] = { ...column, name: to }
    positions.delete(from)
    positions.set(to, at)
  }
  const renamed = new Map(table.columns.map(({ name }, at) => [name, columns[at]!.name]))
  const views = table.views?.map((view) => withRenamedColumns(view, (name) => renamed.get(name)!))
  return { ...table, columns, views }
}

function refuseIndexed(table: StoredTable, { name }: StoredColumn, verb: string): void {
  const indexes = table.indexes.filter(({ column }) => column === name).map((index) => index.name)
  if (indexes.length === 0) return
  throw invalid(
    `Cannot ${verb} column ${name} because it has dependent secondary indexes (${indexes.join()})`,
  )
}

/** Writes user types out as tuples, so that the record of a dropped column outlives them. */
function withoutUserTypes(draft: KeyspaceDraft, type: StoredType): StoredType {
  if (typeof type === 'string') return type
  const expand = (part: StoredType) => withoutUserTypes(draft, part)
  if (type[0] === 'user') {
    return ['tuple', ...draft.userType(type[1])!.fields.map(([, field]) => expand(field))]
  }
  if (type[0] === 'vector') return ['vector', expand(type[1]), type[2]]
  const parts = type.slice(1).map(expand)
  // A tuple is frozen anyway. Leaving the word out bounds the depth of the stored type.
  return type[0] === 'frozen' && parts[0]![0] === 'tuple' ? parts[0]! : [type[0], ...parts]
}

function byName<Item extends { readonly name: string }>(items: readonly Item[]): Map<string, Item> {
  return new Map(items.map((item) => [item.name, item]))
}
