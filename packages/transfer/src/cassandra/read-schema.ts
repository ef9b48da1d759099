/** Reads a keyspace from `system_schema`, which Cassandra has had since version 3.0. */
import { CqlError, CqlErrorCode, CqlLevel, type CqlSession, quoteString } from '@cassiopeia/cql'

export interface FoundColumn {
  readonly name: string
  /** The type in the syntax of CQL. A custom type is the quoted name of its class. */
  readonly type: string
  readonly kind: 'partition_key' | 'clustering' | 'static' | 'regular'
  readonly position: number
  readonly isDescending: boolean
  readonly isMasked: boolean
}

export interface FoundIndex {
  readonly name: string
  readonly isCustom: boolean
  /** They have the `target`, and for a custom index the `class_name`. */
  readonly options: ReadonlyMap<string, string>
}

export interface FoundTable {
  readonly name: string
  readonly flags: readonly string[]
  /** The table's row in `system_schema.tables`, which has its options. */
  readonly row: Row
  /** The primary key comes first, in its order. */
  readonly columns: readonly FoundColumn[]
  readonly indexes: readonly FoundIndex[]
  readonly triggers: readonly string[]
  readonly views: readonly FoundView[]
}

/** Its `row` is that in `system_schema.views`. */
export type FoundView = Pick<FoundTable, 'name' | 'row' | 'columns'>

export interface FoundType {
  readonly name: string
  readonly fields: readonly (readonly [name: string, type: string])[]
}

export interface FoundKeyspace {
  readonly name: string
  readonly replication: ReadonlyMap<string, string>
  readonly tables: readonly FoundTable[]
  readonly types: readonly FoundType[]
  /** User-defined functions and aggregates. */
  readonly functions: readonly string[]
}

type Row = Readonly<Record<string, unknown>>

const KINDS = ['partition_key', 'clustering', 'static', 'regular']

/** @returns undefined if there is no such keyspace. */
export async function readKeyspace(
  session: CqlSession,
  name: string,
): Promise<FoundKeyspace | undefined> {
  const read = (table: string): Promise<Row[]> =>
    session.run(
      `SELECT * FROM system_schema.${table} WHERE keyspace_name = ${quoteString(name)}`,
      [],
      { level: CqlLevel.ONE, isIdempotent: true },
    )
  const [keyspace] = await read('keyspaces')
  if (keyspace === undefined) return undefined
  // Masks came with Cassandra 5.0.
  const masks = await read('column_masks').catch((error: unknown) => {
    if (error instanceof CqlError && error.code === CqlErrorCode.invalid) return []
    throw error
  })
  const ofTable = (rows: Row[], table: unknown, field = 'table_name') =>
    rows.filter((row) => row[field] === table)
  const [columns, indexes] = [await read('columns'), await read('indexes')]
  const [triggers, views] = [await read('triggers'), await read('views')]
  const columnsOf = (table: unknown) => {
    const masked = ofTable(masks, table).map((mask) => mask.column_name)
    return ofTable(columns, table)
      .map((column) => columnOf(column, masked.includes(column.column_name)))
      .sort((a, b) => KINDS.indexOf(a.kind) - KINDS.indexOf(b.kind) || a.position - b.position)
  }
  const tables = (await read('tables')).map((row): FoundTable => {
    const table = row.table_name as string
    return {
      name: table,
      flags: [...((row.flags ?? []) as string[])],
      row,
      columns: columnsOf(table),
      indexes: ofTable(indexes, table).map((index) => ({
        name: index.index_name as string,
        isCustom: index.kind === 'CUSTOM',
        options: index.options as Map<string, string>,
      })),
      triggers: ofTable(triggers, table).map((trigger) => trigger.trigger_name as string),
      views: ofTable(views, table, 'base_table_name').map((view) => ({
        name: view.view_name as string,
        row: view,
        columns: columnsOf(view.view_name),
      })),
    }
  })
  const functions = [...(await read('functions')), ...(await read('aggregates'))]
  return {
    name,
    replication: keyspace.replication as Map<string, string>,
    tables,
    types: (await read('types')).map((row) => ({
      name: row.type_name as string,
      fields: (row.field_names as string[]).map(
        (field, at) => [field, (row.field_types as string[])[at]!] as const,
      ),
    })),
    functions: [
      ...new Set(functions.map((row) => String(row.function_name ?? row.aggregate_name))),
    ],
  }
}

function columnOf(row: Row, isMasked: boolean): FoundColumn {
  return {
    name: row.column_name as string,
    type: row.type as string,
    kind: row.kind as FoundColumn['kind'],
    position: row.position as number,
    isDescending: row.clustering_order === 'desc',
    isMasked,
  }
}
