import type { SqlBatchTotals, SqlOptions, SqlWrite } from '@cassiopeia/client'
import {
  decodeText,
  invalid,
  type SqlParameter,
  type SqlRows,
  type SqlValue,
} from '@cassiopeia/protocol'
import { renderRows } from '../output/transfer'
import { formatBytes } from '../output/units'
import { renderMessage } from '../output/value'
import type { TextOrBytes } from '../shell/parse'
import { LAYOUT_OPTIONS } from '../verbs/transfer/layout-options'
import { interrupted } from '../verbs/transfer/progress'
import type { VerbCall, VerbInput, VerbOutcome } from '../verbs/verb'
import { cellText, csvLine, rowJson, tableLines } from './render-rows'
import { runSqlImport } from './run-import'
import { parameterOf, type Statement, splitStatements } from './statements'

/** The default timeout. It is long, because a node may first have to load the SQL tables. */
const TIMEOUT_MS = 60_000
/** Rows are printed in blocks of this many. */
const BLOCK_ROWS = 1_000
const TABLE = /^(\w+)=(.*)$/s
const IMPORT_FLAGS = [
  ...['resume', 'replace', 'dry-run', 'into', 'columns', 'separator', 'trim', 'encoding'],
  ...LAYOUT_OPTIONS.map(({ name }) => name),
]
/** Each of these options is valid only together with one of the options listed for it. */
const NEEDS: Readonly<Record<string, readonly string[]>> = {
  plan: ['schema', 'import'],
  drop: ['schema'],
  ...Object.fromEntries(IMPORT_FLAGS.map((name) => [name, ['import']])),
}

export async function runSql(call: VerbCall): Promise<VerbOutcome> {
  const { input, request } = call
  checkFlags(input)
  // `--table` takes all words up to the next option, which may include the statement.
  const given = input.values('table')
  const count = given.findIndex((word) => typeof word !== 'string' || !TABLE.test(word))
  if (count === 0) throw invalid('--table must be NAME=PREFIX, as users=user/')
  const pairs = given.slice(0, count < 0 ? undefined : count)
  const words = [...given.slice(pairs.length), ...input.operands]
  const limits = { timeoutMs: request.timeoutMs ?? TIMEOUT_MS, signal: request.signal }
  const file = input.text('file')
  const schema = input.text('schema')
  const imported = input.text('import')
  if (['schema', 'state', 'import'].some((name) => input.flag(name)) && words.length > 0) {
    throw invalid('give a statement, --schema, --import or --state, not several of them')
  }
  if (schema !== undefined) await changeSchema(call, await readSql(call, schema), limits)
  else if (imported !== undefined) await runSqlImport(call, imported, limits.timeoutMs)
  else if (input.flag('state')) await printState(call, limits)
  else if (file === undefined && words.length === 0) await printSchema(call, limits)
  else {
    const text = file === undefined ? textOf(words.shift()!) : await readSql(call, file)
    const tables = Object.fromEntries(pairs.map((pair) => TABLE.exec(pair as string)!.slice(1)))
    const options = pairs.length > 0 ? { ...limits, tables } : limits
    await runStatements(call, splitStatements(text), words.map(parameterOf), options)
  }
  return 'found'
}

function checkFlags(input: VerbInput): void {
  for (const [name, needed] of Object.entries(NEEDS)) {
    if (!input.flag(name) || needed.some((each) => input.flag(each))) continue
    throw invalid(`--${name} needs ${needed.map((each) => `--${each} FILE`).join(' or ')}`)
  }
  const exclusive = [
    ['csv', 'json'],
    ['schema', 'state', 'import', 'file'],
    ['schema', 'state', 'import', 'follow', 'batches'],
  ]
  for (const names of exclusive) {
    const [first, second] = names.filter((name) => input.flag(name))
    if (second !== undefined) throw invalid(`give --${first} or --${second}, not both`)
  }
}

async function runStatements(
  call: VerbCall,
  statements: readonly Statement[],
  params: readonly SqlParameter[],
  options: SqlOptions,
): Promise<void> {
  const [first] = statements
  if (first === undefined) throw invalid('the statement is empty')
  if (statements.some(({ verb }) => ['CREATE', 'ALTER', 'DROP'].includes(verb))) {
    const advice = 'Write all CREATE statements into a file, and type: cassio sql --schema FILE'
    throw invalid('a statement cannot change the schema', advice)
  }
  if (statements.length > 1 && params.length > 0) throw invalid('parameters need one statement')
  const isQuery = statements.length === 1 && !first.isWrite
  if (call.input.flag('follow') && !isQuery) throw invalid('--follow needs one SELECT')
  if (call.input.flag('batches') && statements.length > 1)
    throw invalid('--batches needs one statement')
  const { sql } = await call.connect()
  if (call.input.flag('batches')) return runBatches(call, first.sql, params, options)
  if (call.input.flag('follow')) return follow(call, first.sql, params, options)
  if (isQuery) return printRows(call, await sql.queryValues(first.sql, params, options))
  const writes = statements.map((each): SqlWrite => [each.sql, params])
  const { results, seen } = await sql.write(...writes, options)
  for (const result of results) if (result.columns.length > 0) await printRows(call, result)
  const rowsAffected = results.reduce((sum, result) => sum + result.rowsAffected, 0)
  const summary = `${rowsAffected} ${rowsAffected === 1 ? 'row' : 'rows'} changed`
  if (results.some(({ columns }) => columns.length > 0)) call.note(summary, { rowsAffected, seen })
  else await call.print(summary, { rowsAffected, seen })
}

async function runBatches(
  call: VerbCall,
  text: string,
  params: readonly SqlParameter[],
  options: SqlOptions,
): Promise<void> {
  let changed = 0
  const onProgress = ({ rowsAffected }: SqlBatchTotals) => {
    changed = rowsAffected
    if (call.isWatched) call.showProgress(`${renderRows(changed)} changed`)
  }
  try {
    const totals = await call.client.sql.writeInBatches(text, params, { ...options, onProgress })
    await call.print(`${renderRows(totals.rowsAffected)} changed`, totals)
  } catch (error) {
    if (!call.request.signal.aborted) throw error
    throw interrupted(call, undefined, `interrupted: at least ${renderRows(changed)} changed`)
  }
}

async function printRows(call: VerbCall, result: SqlRows): Promise<void> {
  const { input, request, style } = call
  const { columns, rows } = result
  if (input.flag('json')) {
    for (const row of rows) if (!request.signal.aborted) await call.print('', rowJson(columns, row))
    return
  }
  const lines = input.flag('csv')
    ? [csvHeader(columns), ...rows.map(csvLine)]
    : tableLines(result, style).map((line) => `${line}\n`)
  for (let at = 0; at < lines.length && !request.signal.aborted; at += BLOCK_ROWS) {
    await call.printRaw(Buffer.from(lines.slice(at, at + BLOCK_ROWS).join('')))
  }
}

/** Prints the rows, then each change. A line begins with the kind of change and the row's id. */
async function follow(
  call: VerbCall,
  text: string,
  params: readonly SqlParameter[],
  options: SqlOptions,
): Promise<void> {
  const { input, client, request, style } = call
  const onProblem = ({ message }: Error) => call.note(`trying again: ${renderMessage(message)}`)
  let columns: readonly string[] = []
  const print = (type: string, id: number, row: Readonly<Record<string, SqlValue>>) => {
    const values = columns.map((name) => row[name] as SqlValue)
    if (input.flag('csv')) return call.printRaw(Buffer.from(csvLine([type, id, ...values])))
    const line = [type, id, ...values].map(cellText).join('\t')
    return call.print(line, { type, id, row: rowJson(columns, values) })
  }
  try {
    for await (const event of client.sql.subscribe(text, params, { ...options, onProblem })) {
      if (event.type !== 'rows') {
        await print(event.type, event.id, event.row)
        continue
      }
      columns = event.columns
      const header = ['change', 'row', ...columns]
      if (input.flag('csv')) await call.printRaw(Buffer.from(csvHeader(header)))
      else
        await call.print(style.dim(header.map(cellText).join('\t')), { type: 'columns', columns })
      for (const [i, row] of event.rows.entries()) await print('row', event.ids[i]!, row)
      if (input.flag('json')) await call.print('', { type: 'ready' })
    }
  } catch (error) {
    if (!request.signal.aborted) throw error
  }
}

async function changeSchema(call: VerbCall, text: string, limits: SqlOptions): Promise<void> {
  const { input } = call
  const { sql } = await call.connect()
  const options = { ...limits, drop: input.flag('drop') }
  const isPlan = input.flag('plan')
  const plan = await (isPlan ? sql.planSchema(text, options) : sql.applySchema(text, options))
  const verbs = isPlan
    ? { add: 'would add', drop: 'would drop', change: 'would change' }
    : { add: 'added', drop: 'dropped', change: 'changed' }
  const lines = plan.steps.map(({ action, kind, table, name }) => {
    const whole = kind === 'column' ? `${table}.${name}` : name
    return `${verbs[action]} ${kind} ${cellText(whole)}`
  })
  if (isPlan && plan.needsDrop && !options.drop) lines.push('This needs --drop.')
  await call.print(lines.join('\n') || 'no table, column or index changes', plan)
  if (input.flag('json')) return
  for (const notice of plan.notices ?? []) call.note(`note: ${renderMessage(notice)}`)
}

async function printSchema(call: VerbCall, limits: SqlOptions): Promise<void> {
  if (['follow', 'table', 'batches'].some((name) => call.input.flag(name)))
    throw invalid('sql needs a statement')
  const schema = await (await call.connect()).sql.schema(limits)
  if (schema.tables.length === 0) call.note('There are no tables. Type: cassio sql --schema FILE')
  if (schema.tables.length === 0 && !call.input.flag('json')) return
  await call.print(renderMessage(schema.sql.replaceAll('\r\n', '\n').trim()), schema)
}

async function printState(call: VerbCall, limits: SqlOptions): Promise<void> {
  const { sql } = await call.connect()
  // This call waits until the node has loaded all tables into its SQLite view.
  await sql.schema(limits)
  const state = await sql.state(limits)
  const rows = state.tables.map(({ name, rows, bytes, isRefused, skipped }) => {
    return [name, rows, formatBytes(bytes) + (isRefused ? ', too large' : ''), skipped]
  })
  const lines = [
    ...tableLines({ columns: ['table', 'rows', 'memory', 'skipped'], rows }, call.style),
    `${formatBytes(state.bytes)} of ${formatBytes(state.bytesMax)} used`,
    ...state.tables.flatMap(({ examples }) =>
      examples.map(({ key, reason }) => `skipped ${cellText(key)}: ${renderMessage(reason)}`),
    ),
    ...(state.problem === undefined ? [] : [renderMessage(state.problem)]),
  ]
  await call.print(lines.join('\n'), state)
}

/** Formats the CSV header. It begins with a byte-order mark, so that Excel recognises UTF-8. */
function csvHeader(columns: readonly string[]): string {
  return `\ufeff${csvLine(columns)}`
}

/** Reads an SQL file. CRLF becomes LF, so that a schema does not depend on its line ends. */
async function readSql(call: VerbCall, path: string): Promise<string> {
  const text = decodeText(await call.readFile(path), { what: path, mayHaveZeros: true })
  return text.replaceAll('\r\n', '\n')
}

function textOf(word: TextOrBytes): string {
  if (typeof word === 'string') return word
  return decodeText(word, { what: 'the statement', mayHaveZeros: true })
}
