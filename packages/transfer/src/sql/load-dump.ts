import { asciiUpper, invalid, sqlNameOf, tokenizeSql } from '@cassiopeia/protocol'
import { DatabaseError, quoted } from '@cassiopeia/sql'
import { explainStaging, type Staging } from './staging'
import { type DumpStatement, definitionsIn, StatementSplitter, tablesUsedBy } from './statements'

/** These statements are skipped: they only maintain an SQLite file, and change no rows. */
const IGNORED = new Set(['ANALYZE', 'VACUUM', 'REINDEX'])
const ADVICE = "A dump must be in SQLite's dialect, as `sqlite3 FILE .dump` writes it."

/**
 * Loads a dump by running its statements in the staging database.
 * @param head The beginning of the text.
 * @param schema The cluster's schema. A dump may use its tables without creating them.
 * @throws CassioError CASSIO_INVALID naming the line.
 */
export async function loadDump(
  staging: Staging,
  chunks: AsyncIterable<Buffer>,
  head: string,
  schema: string,
): Promise<void> {
  const splitter = new StatementSplitter()
  const runner = new DumpRunner(staging, schema)
  // If statements end with CRLF, assume that line ends in values were converted too. Undo both.
  const lineEnd = /;[ \t]*(\r?\n)/.exec(head)?.[1] ?? '\n'
  let rest = ''
  for await (const chunk of chunks) {
    const text = rest + chunk.toString()
    rest = text.endsWith('\r') ? '\r' : ''
    const whole = text.slice(0, text.length - rest.length).replaceAll(lineEnd, '\n')
    for (const statement of splitter.push(whole, false)) runner.run(statement)
  }
  for (const statement of splitter.push(rest, true)) runner.run(statement)
  if (staging.db.isInTransaction) {
    throw invalid('the dump is cut off: it has BEGIN, but no COMMIT', 'Copy the file again.')
  }
}

class DumpRunner {
  constructor(
    private readonly staging: Staging,
    private readonly schema: string,
  ) {}

  run(statement: DumpStatement): void {
    const { sql, begin, line } = statement
    const [verb, second, third] = begin.map(sqlNameOf)
    if (IGNORED.has(verb!) || (verb === 'PRAGMA' && second !== 'FOREIGN_KEYS')) return
    if (verb === 'ROLLBACK' && second !== 'TO' && third !== 'TO') {
      const advice = 'sqlite3 ends the dump of a damaged file like that. Try its .recover.'
      throw invalid(`line ${line}: the dump ends with ROLLBACK`, advice)
    }
    // A dump declares a virtual table by inserting its row into sqlite_schema.
    if (verb === 'INSERT' && /^SQLITE_(SCHEMA|MASTER)$/.test(third ?? '')) {
      const values = tokenizeSql(sql)
        .filter(({ kind }) => kind === 'literal')
        .map(({ from, to }) => sql.slice(from + 1, to - 1).replaceAll("''", "'"))
      this.staging.virtualTables.set(values[1] ?? '', values.at(-1) ?? '')
      return
    }
    try {
      this.staging.db.run(sql)
    } catch (error) {
      const message = error instanceof DatabaseError ? error.message : ''
      // Ignore SQLite's internal tables: statistics, and counters that no table uses.
      if (/^(no such table|object name reserved for internal use): sqlite_/.test(message)) return
      const table = asciiUpper(/^no such table: (?:main\.)?(.*)$/s.exec(message)?.[1] ?? '')
      if (!this.borrow(table)) throw explainStaging(error, `line ${line}`, ADVICE)
      this.run(statement)
    }
    if (this.staging.borrowed.size > 0) this.refuseOtherUse(statement)
  }

  /** Copies a cluster table's definition into staging. Returns false if there is none to copy. */
  private borrow(table: string): boolean {
    const { staging, schema } = this
    if (staging.borrowed.has(table) || !definitionsIn(schema).has(table)) return false
    staging.borrow(schema, table)
    const id = staging.idColumn(table)
    if (id === undefined) return true
    // Refuse rows without an id: the empty copy would number them from 1, and they would collide
    // with the cluster's rows. To detect such a row, compare its id in a BEFORE and an AFTER
    // trigger. The BEFORE trigger sees -1 if the row has no id.
    const [name, column, asked] = [table, id, `${table} asked`].map(quoted)
    const message = `the row has no value for ${id}, which an import needs`.replaceAll("'", "''")
    const statements = [
      `CREATE TEMP TABLE ${asked} AS SELECT 0 AS id`,
      `CREATE TEMP TRIGGER ${quoted(`${table} before`)} BEFORE INSERT ON ${name} BEGIN UPDATE ${asked} SET id = new.${column}; END`,
      `CREATE TEMP TRIGGER ${quoted(`${table} after`)} AFTER INSERT ON ${name} BEGIN SELECT RAISE(ABORT, '${message}') FROM ${asked} WHERE id <> new.${column}; END`,
    ]
    for (const sql of statements) staging.db.run(sql)
    return true
  }

  /** Refuses statements that need a cluster table's existing rows, which its empty copy lacks. */
  private refuseOtherUse({ sql, begin, line }: DumpStatement): void {
    const isInsert = /^(INSERT|REPLACE)$/.test(begin[0]!.text)
    if (isInsert && !/select/i.test(sql)) return
    if (!tablesUsedBy(sql).some((table) => this.staging.borrowed.has(table))) return
    throw invalid(
      `line ${line} reads or changes a table of the cluster, but an import only adds rows`,
      'Nothing was imported. Run such statements with: cassio sql --file FILE',
    )
  }
}
