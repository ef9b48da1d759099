import { invalid } from '@cassiopeia/protocol'
import type { Database } from '../database'
import { formatKibOrMib, refused } from '../errors'
import { SQL_BYTES_MAX } from '../options'
import { parseSchema } from './parse-schema'
import { fillOf } from './read-table'
import type { Schema } from './schema'

/**
 * Encodes the schema as the value of the key `sql/.schema`: see docs/internals/formats/sql.md.
 *
 * Format version 1 is the schema's plain text. Format version 2 also has the schema's history, as
 * JSON in its last line. It is used if there is a history, or if the text looks like version 2.
 */

const VERSION = 2
const HEAD = /^-- cassio schema, version (\d+)\n/
/** The second line of version 2. Readers skip it. */
const GUARD =
  "CREATE TABLE upgrade_needed (id TEXT PRIMARY KEY, CHECK (id <> '' COLLATE " +
  '"the SQL schema needs Cassiopeia 0.3.0 or later: upgrade this program")) STRICT;'
/** The limit for the value. The rest of `SQL_BYTES_MAX` is left for the value's key. */
const STORED_BYTES_MAX = SQL_BYTES_MAX - 1024

interface Stored {
  readonly sql: string
  /** The columns whose default has changed, each with its original default. */
  readonly firstDefaults: readonly (readonly [table: string, column: string, sql: string | null])[]
  /** The tables whose `hasLaterChecks` is set. */
  readonly laterChecks: readonly string[]
}

/** @throws CassioError CASSIO_INVALID if the encoded schema is too large. */
export function encodeSchema(schema: Schema): Buffer {
  const stored = storedOf(schema)
  const hasHistory = stored.firstDefaults.length + stored.laterChecks.length > 0
  if (!hasHistory && !HEAD.test(schema.sql)) return Buffer.from(schema.sql)
  const json = JSON.stringify(stored)
  const bytes = Buffer.from(`-- cassio schema, version ${VERSION}\n${GUARD}\n-- ${json}`)
  if (bytes.length <= STORED_BYTES_MAX) return bytes
  throw invalid(`a schema may have ${formatKibOrMib(STORED_BYTES_MAX)} when it is stored as JSON`)
}

/**
 * @param scratch An empty database.
 * @throws CassioError CASSIO_INVALID if the value is not a schema; CASSIO_REFUSED if a later
 * release wrote it.
 */
export function decodeSchema(bytes: Buffer, scratch: Database): Schema {
  const text = bytes.toString('utf8')
  const version = HEAD.exec(text)?.[1]
  if (version === undefined) return parseSchema(text, scratch)
  if (Number(version) !== VERSION) {
    const message = `the SQL schema has version ${version}, and this release reads up to ${VERSION}`
    throw refused(message, 'Upgrade this program.')
  }
  const { sql, firstDefaults, laterChecks } = storedIn(text)
  const schema = parseSchema(sql, scratch)
  const tables = new Map(schema.tables)
  for (const table of schema.tables.values()) {
    const own = firstDefaults.filter(([name]) => name === table.name)
    const columns = table.columns.map((column) => {
      const first = own.find(([, name]) => name === column.name)
      return first === undefined ? column : { ...column, ...fillOf(column, first[2], scratch) }
    })
    const hasLaterChecks = table.hasLaterChecks || laterChecks.includes(table.name)
    tables.set(table.name, { ...table, columns, hasLaterChecks })
  }
  return { ...schema, tables }
}

function storedOf({ sql, tables }: Schema): Stored {
  const all = [...tables.values()]
  return {
    sql,
    firstDefaults: all.flatMap(({ name, columns }) =>
      columns
        .filter((column) => column.firstDefault !== column.default)
        .map((column) => [name, column.name, column.firstDefault] as const),
    ),
    laterChecks: all.filter((table) => table.hasLaterChecks).map(({ name }) => name),
  }
}

function storedIn(text: string): Stored {
  try {
    const stored = JSON.parse(text.slice(text.lastIndexOf('\n-- ') + 4)) as Stored
    const { sql, firstDefaults, laterChecks } = stored
    const hasLists = Array.isArray(laterChecks) && firstDefaults.every(Array.isArray)
    if (typeof sql === 'string' && hasLists) return stored
  } catch {
    // Reported below.
  }
  throw invalid('its last line is damaged', 'Apply the schema again.')
}
