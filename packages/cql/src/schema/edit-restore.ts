/**
 * The edits that a restore makes. A restored table is filled beside the present one:
 *
 *   table ── fill ──> table + filling ── switch ──> the filling is the table
 *     ^──── abandon ─────────┘
 *
 * The filling has the source's definition and numbers of its own, so the source may even have
 * another primary key. Cells of a backup have the source's numbers of columns, and the restore
 * translates them by name. The numbers of whichever table is left behind are dead.
 */
// biome-ignore lint/style/noRestrictedImports: a hash reaches nothing outside.
import { createHash } from 'node:crypto'
import { invalid } from '../common/errors'
import type { CqlType } from '../types'
import { checkTable } from './check-table'
import { tableOfIndex } from './edit-indexes'
import { refuseInPartitionKey } from './edit-types'
import { KeyspaceDraft, withViews } from './keyspace-draft'
import { containsType } from './keyspace-types'
import { decodeSchema, type StoredSchema, type StoredTable, type StoredUserType } from './stored'

export type RestoreEdit = { readonly keyspaceId: number } & (
  | {
      /**
       * Both actions add the source's user types, and create its missing tables, which are empty.
       * 'fill' also gives each of the tables a new filling, which replaces any earlier filling.
       */
      readonly action: 'adopt' | 'fill'
      /** One keyspace, as `encodeSchema` returns it. */
      readonly source: Buffer
      /**
       * The schema's `lastNumber` before this attempt. If a table has a later number or filling, the
       * edit is refused. So a late attempt cannot replace the filling that another has made, and no
       * restore takes another's filling for its own.
       */
      readonly after?: number | undefined
    }
  /** `numbers` are those of fillings. To switch to one that is gone is refused. */
  | { readonly action: 'switch' | 'abandon'; readonly numbers: readonly number[] }
)

/**
 * Pure. Returns the very same schema if the edit changes nothing.
 * @param keyspace The present name of the keyspace `edit.keyspaceId`.
 * @throws CqlError `invalid`, for example if a user type contradicts that of the source.
 */
export function editForRestore(
  schema: StoredSchema,
  edit: RestoreEdit,
  keyspace: string,
): StoredSchema {
  const draft = new KeyspaceDraft(schema, edit.keyspaceId, keyspace)
  if ('numbers' in edit) {
    if (edit.action === 'switch') releaseNames(draft, edit.numbers)
    for (const number of edit.numbers) endFill(draft, number, edit.action)
    return draft.finish()
  }
  const [source] = decodeSchema(edit.source)
  if (source === undefined) return schema
  if (draft.keyspace.tables.length === 0 && !schema.keyspaces.includes(draft.keyspace)) {
    const { isByDatacenter, isDurable } = source
    draft.keyspace = { ...draft.keyspace, isByDatacenter, isDurable }
  }
  adoptTypes(draft, source.types)
  for (const table of source.tables.flatMap(withViews))
    checkPartitionKey(draft, table, source.types)
  for (const table of source.tables) {
    const found = draft.table(table.name)
    if (found && (found.filling ?? found).number > (edit.after ?? Infinity)) {
      throw invalid(`The table ${table.name} was changed while its restore began. Try again.`)
    }
    if (draft.tableOfView(table.name) !== undefined) {
      throw invalid(`A materialized view has the name of the table ${table.name}. Drop the view.`)
    }
    if (draft.table(table.name) === undefined) {
      draft.setTable(withFreeNames(draft, renumbered(draft, table, freeId(draft, table))))
    }
    if (edit.action !== 'fill') continue
    const present = draft.table(table.name)!
    draft.setTable({ ...present, filling: renumbered(draft, table, present.id) })
  }
  for (const table of draft.allTables) checkTable(table, draft.types)
  return draft.finish()
}

/** Values name their fields by position, so one type must begin with the fields of the other. */
function adoptTypes(draft: KeyspaceDraft, source: readonly StoredUserType[]): void {
  const types = new Map(draft.keyspace.types.map((type) => [type.name, type]))
  let isChanged = false
  for (const type of source) {
    const { name } = type
    const present = types.get(name)?.fields ?? []
    const isCompatible = present
      .slice(0, type.fields.length)
      .every(([, field], at) => JSON.stringify(field) === JSON.stringify(type.fields[at]![1]))
    if (!isCompatible) {
      throw invalid(
        `The type ${draft.name}.${name} has other fields than in the backup. Drop the type, or ` +
          'restore into another keyspace.',
      )
    }
    if (present.length >= type.fields.length) continue
    if (present.length > 0) refuseInPartitionKey(draft, name)
    types.set(name, { name, fields: [...present, ...type.fields.slice(present.length)] })
    isChanged = true
  }
  if (isChanged) draft.setUserTypes([...types.values()])
}

/** Refuses a partition key whose type has gained fields: lookups would compute another token. */
function checkPartitionKey(
  draft: KeyspaceDraft,
  table: StoredTable,
  source: readonly StoredUserType[],
): void {
  for (const { name, fields } of source) {
    if (draft.userType(name)!.fields.length === fields.length) continue
    const isType = (each: CqlType) => each.kind === 'user' && each.name === name
    const keys = table.columns.filter(({ kind }) => kind === 'partition')
    if (!keys.some(({ type }) => containsType(draft.types.resolve(type), isType))) continue
    throw invalid(
      `The type ${draft.name}.${name} has more fields than in the backup, and is in the ` +
        `partition key of ${table.name}. Drop the type, or restore into another keyspace.`,
    )
  }
}

/**
 * Removes the indexes and views that a switch will remove anyway. Another table of the same switch
 * may have had their names in the backup, and can then get them back.
 */
function releaseNames(draft: KeyspaceDraft, numbers: readonly number[]): void {
  for (const table of draft.keyspace.tables) {
    const { filling } = table
    if (filling === undefined || !numbers.includes(filling.number)) continue
    // `withFreeNames` takes the ids of the views that stay.
    const views = table.views?.filter(({ name }) => filling.views?.some((it) => it.name === name))
    draft.setTable({ ...table, indexes: [], views })
  }
}

function endFill(draft: KeyspaceDraft, number: number, action: 'switch' | 'abandon'): void {
  const { tables } = draft.keyspace
  const table = tables.find(({ filling }) => filling?.number === number)
  if (table !== undefined) {
    draft.setTable(
      action === 'switch' ? withFreeNames(draft, table.filling!) : { ...table, filling: undefined },
    )
  } else if (action === 'switch' && !tables.some((each) => each.number === number)) {
    throw invalid('A table was dropped, or another restore has begun, while it was restored.')
  }
}

function renumbered(draft: KeyspaceDraft, table: StoredTable, id: string): StoredTable {
  const number = draft.numbers.next()
  const columns = table.columns.map((column) => ({ ...column, number: draft.numbers.next() }))
  // No batch has written under the new number, and the source's stamps may be ahead of these.
  const { batchesFromMs: _, ...definition } = table
  return { ...definition, id, number, columns, filling: undefined }
}

/** Drivers tell tables apart by their ids, so a copy beside its source needs another id. */
function freeId(draft: KeyspaceDraft, { id }: { readonly id: string }): string {
  if (!draft.hasTableId(id)) return id
  return createHash('sha256').update(`${id} ${draft.numbers.last}`).digest('hex').slice(0, 32)
}

/** Renames the indexes and views whose names other tables of the keyspace have taken since the backup. */
function withFreeNames(draft: KeyspaceDraft, table: StoredTable): StoredTable {
  const indexes = table.indexes.map((index) => {
    const owner = tableOfIndex(draft, index.name)?.name ?? table.name
    return owner === table.name ? index : { ...index, name: `${index.name}_${table.number}` }
  })
  const views = table.views?.map((view) => {
    const owner = draft.tableOfView(view.name) ?? table
    const isFree = owner.name === table.name && draft.table(view.name) === undefined
    const name = isFree ? view.name : `${view.name}_${table.number}`
    const present = draft.table(table.name)?.views?.find((each) => each.name === name)
    return { ...view, name, id: present?.id ?? freeId(draft, view) }
  })
  return { ...table, indexes, views }
}
