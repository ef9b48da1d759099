import { viewAsTable } from './build-table'
import { KeyspaceTypes } from './keyspace-types'
import {
  NumberSource,
  type StoredKeyspace,
  type StoredSchema,
  type StoredTable,
  type StoredUserType,
  storedKeyspace,
  withKeyspace,
} from './stored'

/** One keyspace during an edit. The schema that the draft was made from is never changed. */
export class KeyspaceDraft {
  readonly numbers: NumberSource
  keyspace: StoredKeyspace
  types: KeyspaceTypes
  private readonly original: StoredKeyspace

  constructor(
    private schema: StoredSchema,
    id: number,
    readonly name: string,
  ) {
    this.numbers = new NumberSource(schema.lastNumber)
    this.original = storedKeyspace(schema, id)
    this.keyspace = this.original
    this.types = new KeyspaceTypes(name, this.keyspace.types)
  }

  /** The tables, and those that restores are filling. */
  get allTables(): StoredTable[] {
    return this.keyspace.tables.flatMap((table) => (table.filling ? [table, table.filling] : table))
  }

  table(name: string): StoredTable | undefined {
    return this.keyspace.tables.find((table) => table.name === name)
  }

  tableOfView(name: string): StoredTable | undefined {
    return this.keyspace.tables.find(({ views }) => views?.some((view) => view.name === name))
  }

  userType(name: string): StoredUserType | undefined {
    return this.keyspace.types.find((type) => type.name === name)
  }

  hasTableId(id: string): boolean {
    const has = (table: StoredTable) => [table, ...(table.views ?? [])].some((one) => one.id === id)
    return this.schema.keyspaces.some(({ tables }) => tables.some(has))
  }

  /**
   * Takes an id from the table or view of a dropped keyspace, which gets `spareId` instead. The
   * output of `DESCRIBE … WITH INTERNALS` can then run after `DROP KEYSPACE`.
   */
  releaseTableId(id: string, spareId: string, keyspaceIds: ReadonlyMap<string, number>): void {
    if (id === spareId) return
    const served = new Set(keyspaceIds.values())
    const swap = <One extends { readonly id: string }>(one: One): One =>
      one.id === id ? { ...one, id: spareId } : one
    const release = (table: StoredTable): StoredTable => ({
      ...swap(table),
      views: table.views?.map(swap),
      filling: table.filling && release(table.filling),
    })
    const keyspaces = this.schema.keyspaces.map((each) =>
      served.has(each.id) ? each : { ...each, tables: each.tables.map(release) },
    )
    this.schema = { ...this.schema, keyspaces }
  }

  /** Adds or replaces a table. */
  setTable(table: StoredTable): void {
    this.removeTable(table.name)
    this.keyspace = { ...this.keyspace, tables: [...this.keyspace.tables, table] }
  }

  removeTable(name: string): void {
    const tables = this.keyspace.tables.filter((table) => table.name !== name)
    this.keyspace = { ...this.keyspace, tables }
  }

  /** @throws CqlError `invalid` if the types do not fit together. */
  setUserTypes(types: readonly StoredUserType[]): void {
    this.types = new KeyspaceTypes(this.name, types)
    this.keyspace = { ...this.keyspace, types }
  }

  /** Returns the edited schema, or the very same schema if nothing was set or removed. */
  finish(): StoredSchema {
    if (this.keyspace === this.original) return this.schema
    return withKeyspace({ ...this.schema, lastNumber: this.numbers.last }, this.keyspace)
  }
}

/** Returns a table, and its views in the form of tables. */
export function withViews(table: StoredTable): StoredTable[] {
  return [table, ...(table.views ?? []).map((view) => viewAsTable(table, view))]
}
