import {
  abbreviate,
  asciiUpper,
  CassioError,
  invalid,
  nearest,
  type SqlSchemaAnswer,
  type SqlValue,
} from '@cassiopeia/protocol'
import { quoted, type Statement } from '@cassiopeia/sql'
import { COLUMNS_ADVICE, indexOfName, PLAIN_LAYOUT, signOfInfinity } from '../formats/file-layout'
import { type CsvRow, readTable, type TableOptions } from '../formats/read-csv'
import { withApostrophe } from '../formats/table-notation'
import { affinityOf, explainStaging, type StagedColumn, type Staging } from './staging'

export interface CsvTarget extends TableOptions {
  /** The name of the table in the cluster. Case is ignored. */
  readonly table: string
  readonly schema: SqlSchemaAnswer
  /** `cassio sql --csv` writes this mark. Files without it keep all their apostrophes. */
  readonly hasByteOrderMark: boolean
  /** Returns the id that the cluster's table would give this row, without keeping the row. */
  nextId(table: string, insert: string, values: readonly SqlValue[]): Promise<bigint>
}

const NUMBER = /^\s*[+-]?(\d+\.?\d*|\.\d+)(e[+-]?\d+)?\s*$/i
const INTEGER = /^\s*[+-]?\d+\s*$/
const THOUSANDS = /^\s*[+-]?[1-9]\d{0,2}\.\d{3}\s*$/
const BYTES = /^x'((?:[0-9a-f]{2})*)'$/i

/**
 * Loads CSV rows into the staging database, an in-memory SQLite from which they are later copied to
 * the cluster. Cells are passed as text, and SQLite converts them by column type. An empty cell is
 * NULL, or empty text in a text column that is NOT NULL. In any text column, `""` is empty text.
 *
 * Rows without a value for their INTEGER PRIMARY KEY are numbered here, from the id that the
 * cluster would assign next. If the cluster numbered them, sending a batch again after a lost
 * answer would insert its rows twice.
 *
 * @throws CassioError CASSIO_INVALID naming the line.
 */
export async function loadCsv(
  staging: Staging,
  chunks: AsyncIterable<Buffer>,
  head: string,
  target: CsvTarget,
): Promise<void> {
  const name = tableName(target)
  staging.borrow(target.schema.sql, name)
  const known = target.schema.tables.find((table) => table.name === name)!.columns
  const names = known.map((column) => column.name)
  const isHeader = (cells: readonly string[]) =>
    2 * cells.filter((cell) => indexOfName(names, cell) >= 0).length > cells.length
  let loader: RowLoader | undefined
  staging.db.run('BEGIN')
  for await (const batch of readTable(chunks, head, { ...target, emptyIsNull: true }, isHeader)) {
    const given = batch.names.filter((each): each is string => Boolean(each))
    loader ??= new RowLoader(staging, name, columnsFor(given, name, staging, names, target), target)
    loader.namelessAt = batch.names.indexOf('')
    for (const { row, line } of batch.rows) {
      try {
        await loader.add(row, line)
      } catch (error) {
        if (target.badLines === undefined) throw error
        target.badLines.add(error)
      }
    }
  }
  staging.db.run('COMMIT')
  loader?.finish()
}

function tableName({ table, schema }: CsvTarget): string {
  const names = schema.tables.map(({ name }) => name)
  const found = names.find((name) => asciiUpper(name) === asciiUpper(table))
  if (found !== undefined) return found
  const near = nearest(table, names)
  throw invalid(
    `there is no table ${abbreviate(table)} for the rows of the file`,
    `${near === undefined ? 'Name one with --into TABLE' : `Try --into ${near}`}, or create it first: cassio sql --schema FILE`,
  )
}

/**
 * Maps the file's column names to the table's columns, skipping generated ones.
 * @param known The names of all the table's columns, including generated ones.
 */
function columnsFor(
  given: readonly string[],
  table: string,
  staging: Staging,
  known: readonly string[],
  { layout = PLAIN_LAYOUT }: CsvTarget,
): Map<string, StagedColumn> {
  const columns = staging.columns(table)
  const found = new Map<string, StagedColumn>()
  const unknown = given.filter((name) => indexOfName(known, name) < 0)
  if (unknown.length > 0) {
    throw invalid(
      `the file has a column ${abbreviate(unknown[0])}, but the table ${table} has only ${columns.map((each) => each.name).join(', ')}`,
      `${layout.adviceOnUnknown(unknown)} ${COLUMNS_ADVICE}`,
    )
  }
  for (const name of given) {
    const column = columns.find((each) => each.name === known[indexOfName(known, name)])
    if (column === undefined) continue
    if ([...found.values()].includes(column)) throw invalid(`the file has the column ${name} twice`)
    found.set(name, column)
  }
  if (found.size === 0) throw invalid(`the file has no column that ${table} could store`)
  return found
}

class RowLoader {
  /** The position of the file's column without a name; -1 if there is none. */
  namelessAt = -1
  private readonly insert: string
  private readonly statement: Statement
  /** The position of the INTEGER PRIMARY KEY among the values; -1 if there is none. */
  private readonly idAt: number
  /** The highest value of the INTEGER PRIMARY KEY so far. */
  private highestId: bigint | undefined
  /** The first and last id given to rows that had no key. */
  private numbered: [first: bigint, last: bigint] | undefined
  private hasNameless = false
  /** The numeric columns that have not yet caused a warning. Each warns only once. */
  private readonly trusted: Set<StagedColumn>

  constructor(
    private readonly staging: Staging,
    private readonly table: string,
    private readonly columns: ReadonlyMap<string, StagedColumn>,
    private readonly target: CsvTarget,
  ) {
    const given = [...columns.values()]
    const key = staging.columns(table).filter(({ keyPosition }) => keyPosition > 0)
    const id = staging.idColumn(table)
    const names = [...new Set([...given.map(({ name }) => name), ...(id ? [id] : [])])]
    this.idAt = id === undefined ? -1 : names.indexOf(id)
    this.insert = `INSERT INTO ${quoted(table)} (${names.map(quoted)}) VALUES (${names.map(() => '?')})`
    this.statement = staging.db.prepare(this.insert)
    this.trusted = new Set(given.filter(({ type }) => !/TEXT|BLOB/.test(affinityOf(type))))
    // Copy only these columns, and let the cluster compute the other defaults. Key columns are
    // always copied, because a retry must not give a row another key.
    staging.givenColumns.set(asciiUpper(table), new Set([...names, ...key.map(({ name }) => name)]))
  }

  async add(row: CsvRow, line: number): Promise<void> {
    const values: SqlValue[] = []
    for (const [name, column] of this.columns) values.push(this.valueOf(row[name]!, column, line))
    if (row[''] !== undefined && !this.hasNameless) {
      this.hasNameless = true
      const example = `${abbreviate(row[''])} in line ${line}`
      this.target.warnings.add(
        `A column without a name was left out, with values like ${example}. ` +
          `--rename column${this.namelessAt + 1}=COLUMN imports it.`,
      )
    }
    try {
      if (this.idAt >= 0) await this.number(values)
      this.statement.each(values)
    } catch (error) {
      const advice = this.adviceOn(values)
      if (error instanceof CassioError && error.code === 'CASSIO_INVALID') {
        throw invalid(`line ${line}: ${error.message}`, `Nothing was imported. ${advice}`)
      }
      const hint = this.numbered && ` Rows without a key have got ${this.numbered.join(' to ')}.`
      throw explainStaging(error, `line ${line}`, `${advice}${hint ?? ''}`)
    }
  }

  finish(): void {
    if (this.numbered === undefined) return
    this.target.warnings.add(
      `Rows without a key got numbers from ${this.numbered.join(' to ')}. Another import would add them again.`,
    )
  }

  private adviceOn(values: readonly SqlValue[]): string {
    const given = [...this.columns.values()].map(({ name }) => name)
    const key = this.staging
      .columns(this.table)
      .find(({ name, keyPosition }) => keyPosition > 0 && !given.includes(name))
    if (this.hasNameless && this.idAt < 0 && key !== undefined) {
      const flag = `--rename column${this.namelessAt + 1}=${key.name}`
      return `If the column without a name is the key, add ${flag}.`
    }
    return this.target.layout?.adviceOnNull(values) ?? 'Correct the row.'
  }

  /** If the row has no id, gives it one above all ids in the cluster and in earlier rows. */
  private async number(values: SqlValue[]): Promise<void> {
    const { idAt, highestId } = this
    const given = values[idAt] ?? null
    if (given !== null) {
      const id = INTEGER.test(given as string) ? BigInt(given as string) : undefined
      if (id !== undefined && id > (highestId ?? 0n)) this.highestId = id
      return
    }
    const { origin } = this.staging
    values[idAt] = null
    origin.firstId ??= String(await this.target.nextId(this.table, this.insert, values))
    const first = BigInt(origin.firstId)
    const id = highestId === undefined || highestId < first ? first : highestId + 1n
    values[idAt] = id
    this.highestId = id
    this.numbered = [this.numbered?.[0] ?? id, id]
  }

  private valueOf(cell: string | null, column: StagedColumn, line: number): SqlValue {
    if (!cell) {
      const isText = cell === '' || (!column.isNullable && !this.target.layout?.flags.null)
      return isText && affinityOf(column.type) === 'TEXT' ? '' : null
    }
    if (this.target.hasByteOrderMark && cell[0] === "'" && withApostrophe(cell.slice(1)) === cell) {
      this.target.warnings.removedApostrophes()
      return cell.slice(1)
    }
    const sign = signOfInfinity(cell)
    // SQLite has no word for infinity, but reads a number beyond its range as one.
    if (sign !== undefined && isForNumbers(column.type)) return `${sign}9e999`
    const hex = column.type === 'BLOB' ? BYTES.exec(cell)?.[1] : undefined
    if (hex !== undefined) return Buffer.from(hex, 'hex')
    const doubt = this.trusted.has(column) ? doubtAbout(cell, column.type) : undefined
    if (doubt !== undefined) {
      this.trusted.delete(column)
      this.target.warnings.add(
        `The column ${column.name} has ${abbreviate(cell)} in line ${line}. ${doubt}`,
      )
    }
    return cell
  }
}

/** Returns a warning if a numeric column may store this cell differently than intended. */
function doubtAbout(cell: string, type: string): string | undefined {
  if (!NUMBER.test(cell)) {
    return isForNumbers(type) ? 'It is for numbers, but SQLite keeps that as text.' : undefined
  }
  if (THOUSANDS.test(cell) && affinityOf(type) === 'INTEGER') {
    return 'The point is read as a decimal point, not as a separator of thousands.'
  }
  const isExact = cell.length <= 15 || !isRounded(cell, type)
  return isExact ? undefined : 'It keeps only about 15 digits; a TEXT column would keep all.'
}

/** Whether the cell is an integer that a numeric column of this type would round. */
function isRounded(cell: string, type: string): boolean {
  if (!INTEGER.test(cell)) return false
  const integer = BigInt(cell)
  if (affinityOf(type) !== 'REAL' && BigInt.asIntN(64, integer) === integer) return false
  return !Number.isFinite(Number(cell)) || BigInt(Number(cell)) !== integer
}

/** Whether a type is meant for numbers. DATE also has numeric affinity, but holds text. */
function isForNumbers(type: string): boolean {
  return ['INTEGER', 'REAL'].includes(affinityOf(type)) || /^(NUM|DEC|BOOL)/.test(type)
}
