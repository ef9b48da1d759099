import type { IndexStatus } from '@cassiopeia/protocol'
import { askJson } from './ask'

export interface TableColumn {
  readonly name: string
  readonly type: string
  readonly kind: 'partition' | 'clustering' | 'static' | 'regular'
}

/** A CQL table. */
export interface TableLine {
  readonly keyspace: string
  readonly name: string
  readonly columns: readonly TableColumn[]
  readonly definition: string
  /** Estimates. They are absent until the table has been measured. */
  readonly bytes?: number
  readonly partitions?: number
  readonly indexes?: readonly IndexStatus[]
}

/** A value as text. A long value has only its beginning, and its size. */
export type TableValue = null | string | { readonly text: string; readonly bytes: number }

export interface RowPage {
  readonly columns: readonly TableColumn[]
  readonly rows: readonly (readonly TableValue[])[]
  /** Where the next page begins; absent on the last page. */
  readonly next?: string
}

/** @throws Problem. */
export async function listTables(
  withSizes: boolean,
  signal: AbortSignal,
): Promise<readonly TableLine[]> {
  const path = withSizes ? '/v1/tables?sizes' : '/v1/tables'
  return (await askJson<{ readonly tables: readonly TableLine[] }>(path, { signal })).tables
}

/** @param partition The texts of a partition key, if only its rows are wanted. @throws Problem. */
export function readRows(
  { keyspace, name }: TableLine,
  partition: readonly string[] | undefined,
  after: string | undefined,
  signal: AbortSignal,
): Promise<RowPage> {
  const query = new URLSearchParams({ keyspace })
  if (partition !== undefined) query.set('partition', JSON.stringify(partition))
  if (after !== undefined) query.set('after', after)
  return askJson(`/v1/tables/${encodeURIComponent(name)}/rows?${query}`, { signal })
}
