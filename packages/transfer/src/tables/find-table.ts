import {
  type BoundValue,
  type CqlPorts,
  type CqlSession,
  type CqlType,
  isCollectionType,
  joinPartitionKey,
  quoteName,
  tokenOf,
} from '@cassiopeia/cql'
import { abbreviate, invalid } from '@cassiopeia/protocol'
import { type FoundColumn, readKeyspace } from '../cassandra/read-schema'
import type { Side } from '../cassandra/table-side'
import type { Progress } from '../common/progress'

export interface FileColumn extends Pick<FoundColumn, 'name' | 'kind'> {
  readonly type: CqlType
}

export interface FileTable {
  /** With its keyspace, as in a statement. */
  readonly name: string
  readonly id: string
  /** The primary key in its order, and then the other columns by name, as cqlsh writes them. */
  readonly columns: readonly FileColumn[]
}

export interface TableTransfer extends Side {
  readonly ports: CqlPorts
  readonly table: FileTable
  readonly signal: AbortSignal
  readonly onProgress: (progress: () => Progress) => void
}

export function isKey({ kind }: Pick<FileColumn, 'kind'>): boolean {
  return kind === 'partition_key' || kind === 'clustering'
}

/** @param given A table or view, as `KEYSPACE.TABLE` or as a name in `usualKeyspace`. */
export async function findTable(
  session: CqlSession,
  given: string,
  usualKeyspace: string,
): Promise<FileTable> {
  if (!/^(?:(?:\w+|"\w+")\.)?(?:\w+|"\w+")$/.test(given)) {
    throw invalid(`--table needs one table, as shop.orders, not ${abbreviate(given)}`)
  }
  const name = given.includes('.') ? given : `${quoteName(usualKeyspace)}.${given}`
  const { resultColumns } = await session.prepare(`SELECT * FROM ${name}`)
  const { keyspace, table } = resultColumns[0]!
  const found = (await readKeyspace(session, keyspace))?.tables
    .flatMap((each) => [each, ...each.views])
    .find((each) => each.name === table)
  const types = new Map(resultColumns.map((column) => [column.name, column.type]))
  if (!found?.columns.every((column) => types.has(column.name))) {
    throw invalid(`${name} is a virtual table, or has just been changed`)
  }
  const columns = found.columns.map(({ name, kind }) => ({ name, kind, type: types.get(name)! }))
  const others = columns.filter((each) => !isKey(each)).sort((a, b) => (a.name < b.name ? -1 : 1))
  return { name, id: String(found.row.id), columns: [...columns.filter(isKey), ...others] }
}

export function tokenOfRow({ columns }: FileTable, values: readonly unknown[]): bigint {
  const key = values.filter((_, at) => columns[at]!.kind === 'partition_key')
  return tokenOf(joinPartitionKey(key as Buffer[]))
}

/** Whether the values are those of a partition that has static columns, but no row. */
export function hasOnlyStatics(
  columns: readonly FileColumn[],
  values: readonly BoundValue[],
): boolean {
  // DSBulk writes an empty collection for a null one.
  const isSet = ({ type, kind }: FileColumn, at: number) =>
    values[at] && !(kind === 'regular' && isCollectionType(type) && values[at].length === 4)
  const has = (kind: FileColumn['kind']) => columns.some((c, at) => c.kind === kind && isSet(c, at))
  return !has('clustering') && has('static') && !has('regular')
}
