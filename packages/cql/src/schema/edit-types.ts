import { invalid } from '../common/errors'
import type { Alteration, ColumnSyntax } from '../syntax'
import { checkNameLength, checkTable } from './check-table'
import { type KeyspaceDraft, withViews } from './keyspace-draft'
import { containsType, namesUserType } from './keyspace-types'
import type { StoredUserType } from './stored'

type Fields = StoredUserType['fields']

export function createType(
  draft: KeyspaceDraft,
  name: string,
  fields: readonly ColumnSyntax[],
): void {
  checkNameLength(name)
  const type = { name, fields: withFields(draft, [], fields, false) }
  draft.setUserTypes([...draft.keyspace.types, type])
}

export function alterType(
  draft: KeyspaceDraft,
  type: StoredUserType,
  alteration: Alteration,
): void {
  let fields: Fields
  if (alteration.kind === 'add') {
    fields = withFields(draft, type.fields, alteration.columns, alteration.isOptional)
    if (fields.length > type.fields.length) refuseInPartitionKey(draft, type.name)
  } else if (alteration.kind === 'rename') {
    fields = renamedFields(type, alteration.names, alteration.isOptional)
  } else {
    throw invalid('Altering field types is no longer supported')
  }
  if (JSON.stringify(fields) === JSON.stringify(type.fields)) return
  draft.setUserTypes(
    draft.keyspace.types.map((each) => (each === type ? { name: type.name, fields } : each)),
  )
  for (const table of draft.allTables) checkTable(table, draft.types)
}

export function dropType(draft: KeyspaceDraft, { name }: StoredUserType): void {
  const refuse = (what: string, users: readonly { readonly name: string }[]) => {
    if (users.length === 0) return
    const names = users.map((user) => user.name).join(', ')
    throw invalid(
      `Cannot drop user type '${draft.name}.${name}' as it is still used by ${what} ${names}`,
    )
  }
  const { types } = draft.keyspace
  refuse(
    'user types',
    types.filter(({ fields }) => fields.some(([, type]) => namesUserType(type, name))),
  )
  refuse(
    'tables',
    draft.allTables.filter(({ columns }) => columns.some(({ type }) => namesUserType(type, name))),
  )
  draft.setUserTypes(types.filter((type) => type.name !== name))
}

/** With another field, the same key would have two serialized forms, and so two tokens. */
export function refuseInPartitionKey(draft: KeyspaceDraft, name: string): void {
  const tables = draft.allTables
    .flatMap(withViews)
    .filter(({ columns }) =>
      columns.some(
        ({ kind, type }) =>
          kind === 'partition' &&
          containsType(
            draft.types.resolve(type),
            (each) => each.kind === 'user' && each.name === name,
          ),
      ),
    )
  if (tables.length === 0) return
  throw invalid(
    `Cannot add new field to user type ${name} as the type is being used in partition key by the ` +
      `following tables: ${tables.map((table) => table.name).join(', ')}`,
  )
}

function withFields(
  draft: KeyspaceDraft,
  before: Fields,
  added: readonly ColumnSyntax[],
  isOptional: boolean,
): Fields {
  const fields = new Map(before)
  for (const { name, type: syntax } of added) {
    checkNameLength(name)
    if (fields.has(name)) {
      if (isOptional) continue
      throw invalid(`Duplicate field name '${name}': a field with that name already exists`)
    }
    const stored = draft.types.store(syntax)
    const type = draft.types.resolve(stored)
    if (type.kind === 'counter') throw invalid('A user type cannot contain counters')
    if (type.kind === 'user' && !type.isFrozen) {
      throw invalid('A user type cannot contain non-frozen UDTs')
    }
    fields.set(name, stored)
  }
  return [...fields]
}

function renamedFields(
  type: StoredUserType,
  names: readonly (readonly [from: string, to: string])[],
  isOptional: boolean,
): Fields {
  const known = new Map(type.fields)
  for (const [from, to] of names) {
    checkNameLength(to)
    if (!known.has(from) && !isOptional) {
      throw invalid(`Unknown field ${from} in user type ${type.name}`)
    }
  }
  const renamed = new Map(names)
  const fields = type.fields.map(([name, field]) => [renamed.get(name) ?? name, field] as const)
  if (new Map(fields).size < fields.length) {
    throw invalid(`Duplicate field name in type ${type.name}`)
  }
  return fields
}
