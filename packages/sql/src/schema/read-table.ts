import {
  asciiUpper,
  invalid,
  type SqlToken,
  type SqlValue,
  splitTokens,
  sqlNameOf,
  textOfTokens,
  tokenizeSql,
} from '@cassiopeia/protocol'
import { type Database, DatabaseError, quoted } from '../database'
import { prefixOf } from '../rows'
import type { Affinity, Collation, Column, Table, Unique } from './schema'
import { scratchGuard } from './scratch'

/** Builds a `Table` from its SQL, and from the pragmas of a scratch database with that table. */

const CONSTRAINTS = ['CONSTRAINT', 'PRIMARY', 'CHECK', 'UNIQUE', 'FOREIGN']
/** The functions that SQLite allows in a CHECK, although their results vary. */
const VARYING = /\bCURRENT_(DATE|TIME)|\b(RANDOM(BLOB)?|LAST_INSERT_ROWID|(TOTAL_)?CHANGES) \(/

/** Reports a mistake that does not stop the rest of the table from being read. */
export type Report = (mistake: Error) => void

type ColumnRow = [
  name: string,
  type: string,
  notNull: number,
  given: string | null,
  keyPosition: number,
  hidden: number,
]

/** The value that a constant DEFAULT puts into its column. */
interface Constant {
  readonly value: SqlValue
  readonly isReal: boolean
}

export function readTable(name: string, sql: string, scratch: Database, report: Report): Table {
  const tokens = tokenizeSql(sql)
  const options = definitionOf(tokens.slice(tokens.findLastIndex(({ text }) => text === ')') + 1))
  const isStrict = /\bSTRICT\b/.test(options)
  const inner = tokens.filter(({ depth }) => depth > 0)
  const items = splitTokens(inner, ',', 1)
  const fields = 'name, type, "notnull", dflt_value, pk, hidden'
  const rows = scratch.run(`SELECT ${fields} FROM pragma_table_xinfo(?)`, [name]) as ColumnRow[]
  const key = [...rows.keys()].filter((i) => rows[i]![4] !== 0)
  key.sort((a, b) => rows[a]![4] - rows[b]![4])
  if (key.length === 0) {
    const advice = "Add one, such as `id INTEGER PRIMARY KEY`: it becomes the row's key."
    report(invalid(`the table ${name} has no primary key`, advice))
  }
  const indexes = scratch.run('SELECT name, origin FROM pragma_index_list(?)', [name]) as string[][]
  const keyIndex = indexes.find(([, origin]) => origin === 'pk')?.[0]
  const columns = rows.map((row, i) => {
    const isRowId = keyIndex === undefined && row[4] !== 0
    return readColumn(row, items[i]!, isStrict || isRowId, scratch, report)
  })
  const keyParts = keyIndex === undefined ? [] : partsOf(keyIndex, scratch)
  const words = inner.filter(({ kind }) => kind === 'word')
  const own = items.filter(([first]) => CONSTRAINTS.includes(first!.text))
  const parents = 'SELECT DISTINCT "table" FROM pragma_foreign_key_list(?) ORDER BY id DESC'
  return {
    name,
    prefix: prefixOf(name),
    sql,
    columns,
    key,
    keyCollations: key.map((at) => keyParts.find((p) => p.column === at)?.collation ?? 'BINARY'),
    constraints: own.map(definitionOf).join(', '),
    checks: own.flatMap(checksIn),
    hasLaterChecks: checksIn(inner).some((check) => VARYING.test(check)),
    options,
    indexes: [],
    uniques: indexes
      .filter(([, origin]) => origin === 'u')
      .map(([index]) => ({ index: undefined, parts: partsOf(index!, scratch), where: undefined }))
      .reverse(),
    isAutoincrement: words.some(({ text }) => text === 'AUTOINCREMENT'),
    references: scratch.run(parents, [name]).flat() as string[],
  }
}

export function withIndex(table: Table, name: string, sql: string, scratch: Database): Table {
  const tokens = tokenizeSql(sql)
  const isUnique = tokens[1]!.text === 'UNIQUE'
  const target = definitionOf(tokens.slice(tokens.findIndex(({ text }) => text === 'ON')))
  const definition = isUnique ? `UNIQUE ${target}` : target
  const indexes = [...table.indexes, { name, sql, definition, isUnique }]
  if (!isUnique) return { ...table, indexes }
  const [head, where] = splitTokens(tokens, 'WHERE', 0)
  const inner = head!.filter(({ depth }) => depth > 0)
  const terms = splitTokens(inner, ',', 1).map((term) =>
    textOfTokens(sql, /^(ASC|DESC)$/.test(term.at(-1)!.text) ? term.slice(0, -1) : term),
  )
  const parts = partsOf(name, scratch, terms)
  const unique = { index: name, parts, where: where && textOfTokens(sql, where) }
  return { ...table, indexes, uniques: [...table.uniques, unique] }
}

/** Normalizes tokens for comparison: single spaces, upper case, no comments or name quotes. */
export function definitionOf(tokens: readonly SqlToken[]): string {
  return tokens.map((token) => (token.kind === 'name' ? sqlNameOf(token) : token.text)).join(' ')
}

/** Computes `Column.fill` (the value for stored rows that lack the column) and related fields. */
export function fillOf(
  column: Pick<Column, 'type' | 'isTyped' | 'isNullable' | 'affinity'>,
  firstDefault: string | null,
  scratch: Database,
): Pick<Column, 'fill' | 'isFillReal' | 'firstDefault' | 'hasVaryingDefault'> {
  const constant =
    firstDefault === null
      ? { value: null, isReal: false }
      : constantOf(firstDefault, column, scratch)
  const value = constant?.value ?? null
  return {
    fill: value === null && !column.isNullable ? undefined : value,
    isFillReal: constant?.isReal ?? false,
    firstDefault,
    hasVaryingDefault: constant === undefined,
  }
}

function readColumn(
  [name, written, notNull, given, keyPosition, hidden]: ColumnRow,
  tokens: readonly SqlToken[],
  isTyped: boolean,
  scratch: Database,
  report: Report,
): Column {
  if (name === '') report(invalid('a column cannot be named ""', 'Choose another name.'))
  const type = asciiUpper(written)
  const collateAt = tokens.findLastIndex(({ text, depth }) => text === 'COLLATE' && depth === 1)
  const column = {
    name,
    type,
    isNullable: notNull === 0 && keyPosition === 0,
    default: given,
    definition: definitionOf(tokens.slice(1)),
    checks: checksIn(tokens),
    affinity: isTyped && type === 'ANY' ? 'BLOB' : affinityOf(type),
    collation: (collateAt < 0 ? 'BINARY' : sqlNameOf(tokens[collateAt + 1]!)) as Collation,
    isTyped,
    isGenerated: hidden !== 0,
  }
  try {
    const filled = { ...column, ...fillOf(column, given, scratch) }
    return keyPosition === 0 ? filled : { ...filled, fill: undefined }
  } catch (error) {
    if (scratch.isBroken) throw error
    report(error as Error)
    return { ...column, ...fillOf(column, null, scratch) }
  }
}

function checksIn(tokens: readonly SqlToken[]): string[] {
  const endOf = (from: number) =>
    tokens.findIndex(({ text, depth }, i) => i > from && text === ')' && depth === 1)
  return tokens.flatMap(({ text }, at) =>
    text === 'CHECK' ? [definitionOf(tokens.slice(at + 2, endOf(at)))] : [],
  )
}

/** @see https://sqlite.org/datatype3.html#determination_of_column_affinity */
function affinityOf(type: string): Affinity {
  if (type.includes('INT')) return 'INTEGER'
  if (/CHAR|CLOB|TEXT/.test(type)) return 'TEXT'
  if (type === '' || type.includes('BLOB')) return 'BLOB'
  return /REAL|FLOA|DOUB/.test(type) ? 'REAL' : 'NUMERIC'
}

/** Evaluates a default. Returns undefined if it does not always yield the same value. */
function constantOf(
  expression: string,
  { type, isTyped, affinity }: Pick<Column, 'type' | 'isTyped' | 'affinity'>,
  scratch: Database,
): Constant | undefined {
  const { clockReads } = scratch
  let isRandom = false
  const guard = scratchGuard((name) => {
    isRandom ||= /random|changes|rowid/.test(name)
  })
  const layout = isTyped ? `(value ${type}) STRICT` : `(value ${affinity})`
  scratch.run(`CREATE TEMP TABLE cassio_default ${layout}`)
  try {
    const text = textOfName(expression)
    const given = text === undefined ? expression : '?'
    const insert = `INSERT INTO cassio_default VALUES ((${given}\n))`
    scratch.guarded(guard, () => scratch.run(insert, [text ?? null]))
    if (isRandom || scratch.clockReads > clockReads) return undefined
    const [value, storageClass] = scratch.run('SELECT value, typeof(value) FROM cassio_default')[0]!
    return { value: value!, isReal: storageClass === 'real' }
  } catch (error) {
    if (!(error instanceof DatabaseError)) throw error
    const advice = "Give a value of the column's type; text goes in single quotes."
    const fault = isTyped ? `is not a value of the type ${type}` : `fails: ${error.message}`
    throw invalid(`the default ${expression} ${fault}`, advice)
  } finally {
    if (!scratch.isBroken) scratch.run('DROP TABLE cassio_default')
  }
}

/** SQLite treats an identifier after DEFAULT as text, as in `DEFAULT ""`. Returns that text. */
export function textOfName(expression: string): string | undefined {
  const [token, more] = tokenizeSql(expression)
  if (token === undefined || more !== undefined) return undefined
  if (token.kind === 'word') {
    return /^(NULL|TRUE|FALSE|CURRENT_(DATE|TIME|TIMESTAMP))$/.test(token.text)
      ? undefined
      : expression
  }
  if (token.kind !== 'name') return undefined
  const closer = token.text.at(-1)!
  return token.text.slice(1, -1).replaceAll(closer + closer, closer)
}

/** Lists an index's columns. A column that is an expression takes its SQL from `terms`. */
function partsOf(index: string, scratch: Database, terms: readonly string[] = []): Unique['parts'] {
  const sql = 'SELECT cid, name, upper(coll) FROM pragma_index_xinfo(?) WHERE key ORDER BY seqno'
  const rows = scratch.run(sql, [index]) as [number, string | null, Collation][]
  return rows.map(([column, name, collation], i) =>
    name === null
      ? { column: undefined, sql: terms[i]!, collation }
      : { column, sql: quoted(name), collation },
  )
}
