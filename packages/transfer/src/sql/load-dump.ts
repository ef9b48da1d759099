import { asciiUpper, invalid, sqlNameOf, tokenizeSql } from '@cassiopeia/protocol'
import { DatabaseError, quoted } from '@cassiopeia/sql'
import { explainStaging, type Staging } from './staging'
import { type DumpStatement, definitionsIn, StatementSplitter, tablesUsedBy } from './statements'

/** These concern a file of SQLite, and change no row. */
const IGNORED = new Set(['ANALYZE', 'VACUUM', 'REINDEX'])
const ADVICE = "A dump must be in SQLite's dialect, as `sqlite3 FILE .dump` writes it."

/**
 * Stages SQL text by running it.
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
  // If statements end with CRLF, Windows has also changed the line ends within values.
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
    // This is how a dump declares a virtual table. The values are a row of sqlite_schema.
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
      // Statistics, and counters for which no table has a use.
      if (/^(no such table|object name reserved for internal use): sqlite_/.test(message)) return
      const table = asciiUpper(/^no such table: (?:main\.)?(.*)$/s.exec(message)?.[1] ?? '')
      if (!this.borrow(table)) throw explainStaging(error, `line ${line}`, ADVICE)
      this.run(statement)
    }
    if (this.staging.borrowed.size > 0) this.refuseOtherUse(statement)
  }

  /** Creates an empty table like the cluster's. @returns false if that has none. */
  private borrow(table: string): boolean {
    const { staging, schema } = this
    if (staging.borrowed.has(table) || !definitionsIn(schema).has(table)) return false
    staging.borrow(schema, table)
    const id = staging.idColumn(table)
    if (id === undefined) return true
    // The empty table would number a row from 1, and so give it the key of one in the cluster. A
    // trigger sees -1 for a number that is not chosen yet.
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

  /** Other statements than INSERT are meant for the rows in the cluster, which they do not see. */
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
