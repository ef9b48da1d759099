/**
 * The rows of `system.size_estimates` and `system.table_estimates`. A node of Cassandra lists its
 * own ranges of tokens, and programs divide the sum by the share of the ring that these cover. Here
 * every node lists one range, which is the whole ring.
 */
import {
  listedRowsReader,
  NATIVE,
  type RowPage,
  type Schema,
  serialize,
  type Table,
  type TableReader,
  type Value,
} from '@cassiopeia/cql'
import type { Login } from '@cassiopeia/kv'
import type { TableSize } from '../../sizes/measure-table'
import { maySeeSize, type TableSizes } from '../../sizes/table-sizes'

const RING = Object.freeze({ range_start: `${-(2n ** 63n)}`, range_end: `${2n ** 63n - 1n}` })
const RANGE_TYPES = ['local_primary', 'primary'] as const
const UNKNOWN: TableSize = Object.freeze({ bytes: 0, cqlPartitions: 0 })

export function hasEstimates({ keyspace, name }: Table): boolean {
  return keyspace === 'system' && (name === 'size_estimates' || name === 'table_estimates')
}

/** Reads each page twice: first without sizes, to find the tables that must be measured. */
export function estimatesReader(sizes: TableSizes, schema: Schema, login: Login): TableReader {
  const shown = schema.tables.filter((table) => maySeeSize(login, table))
  const found = new Map<Table, TableSize | undefined>()
  const listed = listedRowsReader((system) =>
    shown.flatMap((table) => rowsOf(system, table, found.get(table) ?? UNKNOWN)),
  )
  const withSizes = async (read: () => Promise<RowPage>): Promise<RowPage> => {
    const named = (await read()).partitions.flatMap(({ partitionKey, rows }) =>
      rows.map(({ clustering }) => schema.table(`${partitionKey}`, `${clustering[0]}`)),
    )
    const wanted = [...new Set(named)].filter((table) => !found.has(table))
    for (const [at, size] of (await sizes.of(wanted)).entries()) found.set(wanted[at]!, size)
    return read()
  }
  return {
    readPartition: (read, execution) => withSizes(() => listed.readPartition(read, execution)),
    readTokens: (read, execution) => withSizes(() => listed.readTokens(read, execution)),
  }
}

function rowsOf(system: Table, table: Table, { bytes, cqlPartitions }: TableSize): Value[][] {
  const texts = { ...RING, keyspace_name: table.keyspace, table_name: table.name }
  const mean = cqlPartitions === 0 ? 0 : Math.round(bytes / cqlPartitions)
  const numbers: Record<string, number> = {
    mean_partition_size: mean,
    partitions_count: cqlPartitions,
  }
  return RANGE_TYPES.slice(system.name === 'table_estimates' ? 0 : 1).map((type) => {
    const all: Record<string, string> = { ...texts, range_type: type }
    return system.columns.map(({ name }) =>
      name in all ? Buffer.from(all[name]!) : serialize(NATIVE.bigint, BigInt(numbers[name]!)),
    )
  })
}
