import { type MirrorSource, nameOfKey } from '@cassiopeia/mirror'
import { type CassioError, cellKey, cellValue, unpackCells } from '@cassiopeia/protocol'
import { formatKibOrMib, refused } from '../errors'
import { SCHEMA_KEY, tableIn } from '../rows'
import { ownKindOf } from '../unique/own-keys'

interface Size {
  rows: number
  /** The size of the keys and values in the cluster. */
  storedBytes: number
}

interface Refusal extends Size {
  /** The table's `storedBytes` when the view (the SQLite copy of all tables) became full. */
  readonly fullBytes: number
}

/** A table is loaded again once it has shrunk to this fraction of `fullBytes`. */
const RETRY_FRACTION = 0.8

/** The tables that exceed the view's memory limit. They are not loaded, only measured. */
export class OversizedTables {
  readonly tables = new Map<string, Refusal>()

  constructor(private readonly bytesMax: number) {}

  add(table: string, size: Size): void {
    this.tables.set(table, { ...size, fullBytes: size.storedBytes })
  }

  /** Whether the view keeps this key: the schema, or a key of a table that is not oversized. */
  accepts(key: Buffer): boolean {
    const name = nameOfKey(key)
    const table = tableIn(name)
    return table === '' ? name === SCHEMA_KEY : !this.tables.has(table)
  }

  /** @throws CassioError CASSIO_REFUSED if the table is oversized. */
  check(table: string): void {
    const size = this.tables.get(table)
    if (size === undefined) return
    const has = `${size.rows} rows with ${formatKibOrMib(size.storedBytes)} of keys and values`
    throw tooLarge(`the table ${table} has ${has}`, this.bytesMax)
  }

  /**
   * Wraps `source`, which delivers the keys of all tables, so that its scans measure the oversized
   * tables. Each scan yields the schema first, so that rows need not wait for their table's
   * definition.
   * @param onShrunk Called after a scan if a table may fit again.
   */
  measuring(source: MirrorSource, onShrunk: () => void): MirrorSource {
    const reads = source.reads!
    const { tables } = this
    async function* scan(signal: AbortSignal): AsyncGenerator<Buffer> {
      const sizes = new Map([...tables.keys()].map((name) => [name, { rows: 0, storedBytes: 0 }]))
      const schema = await reads.get(Buffer.from(SCHEMA_KEY), signal)
      if (schema !== undefined) yield schema
      for await (const cells of reads.scan(signal)) {
        if (sizes.size > 0) measure(cells, sizes)
        yield cells
      }
      let hasShrunk = false
      for (const [name, size] of sizes) {
        const refusal = Object.assign(tables.get(name)!, size)
        if (refusal.storedBytes < refusal.fullBytes * RETRY_FRACTION)
          hasShrunk = tables.delete(name)
      }
      if (hasShrunk) onShrunk()
    }
    return {
      watch: (signal) => source.watch(signal),
      expectsLogin: () => source.expectsLogin?.() ?? false,
      reads: { scan, get: (key, signal) => reads.get(key, signal) },
    }
  }
}

export function tooLarge(what: string, bytesMax: number): CassioError {
  return refused(
    `${what}, which do not fit into the ${formatKibOrMib(bytesMax)} that all tables may take`,
    'Raise --sql-bytes-max (in the SDK: bytesMax), or read the keys by scans instead.',
  )
}

function measure(cells: Buffer, sizes: ReadonlyMap<string, Size>): void {
  for (const cell of unpackCells(cells)) {
    const name = nameOfKey(cellKey(cell, 0))
    const size = sizes.get(tableIn(name))
    if (size === undefined) continue
    if (ownKindOf(name) === undefined) size.rows += 1
    size.storedBytes += name.length + cellValue(cell, 0).length
  }
}
