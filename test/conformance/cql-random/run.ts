/**
 * A case is one random table with random statements. Cassandra answers them first, and the answers
 * are recorded. Another server must then give the same answers.
 */
import {
  type ColumnSpec,
  CqlError,
  CqlErrorCode,
  type CqlType,
  hasElements,
  type Value,
} from '@cassiopeia/cql'
import { KeyedRandom } from '@cassiopeia/env'
import { drawSelect } from './draw-selects'
import { type DrawnColumn, type DrawnTable, drawTable } from './draw-table'
import { pick, TermWriter } from './draw-values'
import { WriteDrawer } from './draw-writes'
import type { Server } from './servers'

/** A statement. It is plain JSON, so that it can be kept. */
export interface Step {
  readonly text: string
  readonly kind: 'define' | 'write' | 'select'
  /** In hexadecimal; or null; or 'unset'. */
  readonly values?: readonly (string | null)[]
  readonly isPrepared?: boolean
  readonly pageSize?: number
  readonly timestamp?: number
}

export interface Answer {
  readonly variables?: string
  readonly columns?: string
  /** The rows of each page, in hexadecimal. The last page is the one without a paging state. */
  readonly pages?: readonly (readonly string[])[]
  readonly error?: number
  /** Not compared. */
  readonly message?: string
}

export type RecordedCase = readonly { readonly step: Step; readonly answer: Answer }[]

/** A server that never ends its pages must not hang the test. */
const PAGES_MAX = 500

/** Matches the message of the one server that refuses a statement, where that is known. */
const KNOWN_REFUSALS = {
  ours: [
    // Cassandra also takes null in a key's filter, and in a slice whose other bound is a tuple.
    /^Invalid null value in condition/,
    // Cassandra notices this only if the range has room for a row.
    /^Range deletions are not supported for specific columns/,
    // Cassandra parses any constant as the text of a tuple or user type.
    /^Invalid [A-Z]+ constant .* of type (frozen<)?(tuple|point|shape)/s,
  ],
  cassandras: [
    // The column is a descending frozen collection.
    /^Cannot use CONTAINS( KEY)? on non-(collection|map) column [cC]/,
    // SAI takes neither these names nor blobs.
    /contains non-alphanumeric-underscore characters|^Unsupported type: blob/,
    // SAI takes the index of a collection of vectors for an index of a vector.
    /^SAI ANN indexes are only allowed on vector columns with float elements/,
  ],
}

function hasFailedCondition({ columns, pages }: Answer): boolean {
  return columns?.startsWith('[applied]') === true && /^00(,|$)/.test(pages?.[0]?.[0] ?? '')
}

/**
 * Cassandra tests conditions in the order of a hash table, and stops at the first that fails. So
 * it is a matter of chance whether it notices an invalid one.
 */
function overlooksCondition({ text }: Step, ours: Answer, cassandras: Answer): boolean {
  const isInvalid =
    /^Invalid ('unset' value in condition|comparison with null|negative list|.* element access$)/
  const hasSeveral = / IF .* (AND|IF) /s.test(text)
  return hasSeveral && isInvalid.test(ours.message ?? '') && hasFailedCondition(cassandras)
}

/**
 * A failed condition on static columns alone also shows the partition's first row. Cassandra does
 * not read the regular columns for that, and so overlooks the rows that no `INSERT` has written.
 */
function showsAnotherRow({ text }: Step, ours: Answer, cassandras: Answer): boolean {
  if (/\bc0\b|\bC 0\b/.test(text)) return false
  if (!hasFailedCondition(ours) || !hasFailedCondition(cassandras)) return false
  const keyAndStatics = ({ columns, pages }: Answer): string => {
    const values = pages![0]![0]!.split(',')
    const shown = columns!.split('; ').map((column, at) => `${column} ${values[at]}`)
    return shown.filter((column) => /^[ks]/i.test(column)).join()
  }
  // Cassandra shows no columns at all if it has overlooked every row, and finds no static value.
  const hasNoRow = !cassandras.columns!.includes(';')
  const isSame = hasNoRow || keyAndStatics(ours) === keyAndStatics(cassandras)
  return isSame && ours.variables === cassandras.variables
}

function isKnownRefusal(ours: Answer, cassandras: Answer): boolean {
  const { message = '' } = ours.error === undefined ? cassandras : ours
  if (ours.error !== undefined) {
    return cassandras.error === undefined && KNOWN_REFUSALS.ours.some((one) => one.test(message))
  }
  return KNOWN_REFUSALS.cassandras.some((one) => one.test(message))
}

/** Cassandra accepts an unset bound of a column if the slice's other bound is a tuple. */
function overlooksUnsetBound({ text, values }: Step, ours: Answer, cassandras: Answer): boolean {
  const name = /^Invalid unset value for column (.+)/.exec(ours.message ?? '')?.[1]
  if (name === undefined || cassandras.error !== undefined) return false
  const hasBothForms = /[^)] [<>]=? [?:]/.test(text) && /\) [<>]=? /.test(text)
  return hasBothForms && /^c/i.test(name) && values?.includes('unset') === true
}

/** Cassandra leaves an unset tuple out of a filter's `IN`. */
function overlooksUnsetItem({ text }: Step, ours: Answer, cassandras: Answer): boolean {
  const name = /^Invalid unset value for column (.+)/.exec(ours.message ?? '')?.[1]
  const isTuple = cassandras.variables?.includes(`${name} tuple<`) === true
  return isTuple && text.includes(`${name} IN (`) && text.endsWith('ALLOW FILTERING')
}

/** Cassandra ignores the items of a filter's `IN` that follow a null. */
function endsAtNull({ text, values }: Step, ours: Answer, cassandras: Answer): boolean {
  const hasNull = /\bnull\b/i.test(text) || values?.includes(null) === true
  const isFilter = / "?[^kc\W][\w ]*"? IN \(.*ALLOW FILTERING$/is.test(text)
  return hasNull && isFilter && ours.error === undefined && cassandras.error === undefined
}

/** Cassandra takes an empty string or blob in `(a, b) IN …` for a value that is not set. */
function mistakesEmptyValue({ text, values }: Step, { message = '' }: Answer): boolean {
  const isRefused = message.startsWith('Invalid unset value for column')
  // An assignment may be unset, so only the values after `WHERE` can justify the refusal.
  const markersBefore = text.split(' WHERE ')[0]!.split('?').length - 1
  return isRefused && text.includes(') IN ') && !values?.includes('unset', markersBefore)
}

/** Before Java 19, some large floats and doubles are printed with more digits than they need. */
function printsMoreDigits(ours: Answer, cassandras: Answer): boolean {
  const parsed = (digits: string): string =>
    `${digits.indexOf('E') <= 10 ? Math.fround(Number(digits)) : Number(digits)}`
  const textOf = (hex: string): string | null =>
    hex === '-' ? null : Buffer.from(hex, 'hex').toString('latin1')
  const normal = (answer: Answer): string => {
    const rowOf = (row: string): string =>
      JSON.stringify(row.split(',').map(textOf)).replace(/\d\.\d{6,}E\d+/g, parsed)
    return compared({ ...answer, pages: (answer.pages ?? []).map((page) => page.map(rowOf)) })
  }
  return normal(ours) === normal(cassandras)
}

/** Whether Cassandra may return wrong rows for a `SELECT` that follows these steps. */
export function selectsWrongly(
  table: DrawnTable,
  select: string,
  earlier: readonly Step[],
): boolean {
  const where = select.split(' WHERE ')[1] ?? ''
  // Cassandra sorts these rows by their JSON, which it takes for a value of the ordering column.
  const hasKeyIn = table.partitionKey.some(({ name }) => where.includes(`${name} IN `))
  if (select.startsWith('SELECT JSON *') && hasKeyIn && where.includes('ORDER BY')) return true
  const named = table.partitionKey.filter(({ name }) => new RegExp(`${name} (=|IN) `).test(where))
  const isScan = named.length < table.partitionKey.length
  // `token` makes Cassandra forget that it has no index for `IN`, and it fails at the first row.
  if (isScan && hasKeyIn && where.includes('token(') && table.indexed.length > 0) return true
  // The index of a part of the key loses a deleted partition that has got new static values.
  const usesKeyIndex = isScan && named.some((one) => table.indexed.includes(one))
  const deletesPartition = ({ text }: Step): boolean =>
    /DELETE {2}FROM((?!c0|C 0)[^;])*(;|$)/.test(text)
  if (usesKeyIndex && table.statics.length > 0 && earlier.some(deletesPartition)) return true
  // SAI compares IPv4 with IPv6 addresses in another order than the table and its filters do.
  const slicesAddress = ({ name, type }: DrawnColumn): boolean =>
    type.kind === 'inet' && new RegExp(`${name}\\)? [<>]`).test(where)
  const hasSai = table.create.at(-1)!.includes("'sai'")
  if (hasSai && table.indexed.some(slicesAddress)) return true
  // SAI finds no element in a frozen collection. Without the index, Cassandra finds it.
  const searchesFrozen = ({ name, type }: DrawnColumn): boolean =>
    !hasElements(type) && where.includes(`${name} CONTAINS`)
  if (hasSai && table.columns.some(searchesFrozen)) return true
  const namesRows = table.clustering.some(({ name }) => where.includes(name))
  return table.statics.some((column) => {
    const { name, type } = column
    if (!where.includes(name)) return false
    // The index of a static column loses rows if the clustering is restricted too.
    if (namesRows && table.indexed.includes(column)) return true
    // Filters also find the deleted elements of a static collection.
    const mayDelete = ({ kind, text }: Step): boolean =>
      kind === 'write' && (text.includes(`${name} - `) || text.includes(`${name}[`))
    return hasElements(type) && earlier.some(mayDelete)
  })
}

export function drawCase(seed: number, stepCount: number, indexedShare?: number): Step[] {
  const random = new KeyedRandom(seed, 'cql-random')
  const table = drawTable(random, `t${seed}`, indexedShare)
  const steps: Step[] = table.create.map((text) => ({ text, kind: 'define' }))
  for (let at = 1; at <= stepCount; at++) {
    const isWrite = random.chance(at < stepCount / 4 ? 0.9 : 0.35)
    const terms = new TermWriter(random, pick(random, [0, 0.5, 1]), pick(random, [0, 0, 0, 0.06]))
    const writer = new WriteDrawer(terms, table, at)
    const { text, values } = terms.finish(isWrite ? writer.draw() : drawSelect(terms, table))
    // Cassandra refuses its own paging state for groups in a table without clustering columns, and
    // overfills the pages of distinct groups. It loses rows between the pages of a static index.
    const canPageGroups = table.clustering.length > 0 && !text.includes('DISTINCT')
    const canPage =
      (canPageGroups || !text.includes('GROUP BY')) &&
      !table.statics.some((column) => table.indexed.includes(column))
    const step: Step = {
      text,
      kind: isWrite ? 'write' : 'select',
      values: values.map(hexOf),
      isPrepared: random.chance(0.6),
      pageSize: canPage ? pick(random, [0, 0, 1, 2, 3, 5, 100]) : 0,
      timestamp: at,
    }
    if (!(isWrite ? writer.isMishandled : selectsWrongly(table, text, steps))) steps.push(step)
    // A wrong write should show soon after it.
    if (at % 10 === 0) steps.push({ text: `SELECT * FROM ${table.name}`, kind: 'select' })
  }
  return steps
}

/** Returns a bound value as a `Step` has it. */
export function hexOf(value: Value | undefined): string | null {
  return value === undefined ? 'unset' : (value?.toString('hex') ?? null)
}

/** Frames do not say what is frozen. */
function typeName(type: CqlType): string {
  if ('parts' in type) return `${'name' in type ? type.name : 'tuple'}<${type.parts.map(typeName)}>`
  if (type.kind === 'map') return `map<${typeName(type.key)},${typeName(type.value)}>`
  if (type.kind === 'vector') return `vector<${typeName(type.element)},${type.dimensions}>`
  return 'element' in type ? `${type.kind}<${typeName(type.element)}>` : type.kind
}

function specsText(specs: readonly ColumnSpec[]): string {
  return specs.map(({ name, type }) => `${name} ${typeName(type)}`).join('; ')
}

/** The sign of a NaN that Cassandra computes depends on the processor. */
function valueText(value: Value, { kind }: CqlType): string {
  const hex = value?.toString('hex') ?? '-'
  if (kind === 'float' && hex === 'ffc00000') return '7fc00000'
  return kind === 'double' && hex === 'fff8000000000000' ? '7ff8000000000000' : hex
}

export async function answerOf(server: Server, step: Step): Promise<Answer> {
  const { text, isPrepared = false, pageSize } = step
  const values = (step.values ?? []).map((hex) =>
    hex === 'unset' ? undefined : hex === null ? null : Buffer.from(hex, 'hex'),
  )
  try {
    if (step.kind === 'define') {
      await server.define(text)
      return {}
    }
    let variables = ''
    if (isPrepared) {
      const prepared = await server.prepare(text)
      // Cassandra may take the columns of a batch's key from different statements.
      const keyIndexes = text.startsWith('BEGIN') ? [] : prepared.partitionKeyIndexes
      variables = `${specsText(prepared.variables)} [${keyIndexes}]`
    }
    const timestamp = BigInt(step.timestamp ?? 0)
    const pages: string[][] = []
    let columns = ''
    let pagingState: Buffer | undefined
    do {
      const page = await server.run(text, values, { isPrepared, pageSize, timestamp, pagingState })
      columns = specsText(page?.columns ?? [])
      const rowText = (row: readonly Value[]): string =>
        row.map((value, at) => valueText(value, page!.columns[at]!.type)).join()
      pages.push((page?.rows ?? []).map(rowText))
      pagingState = page?.pagingState
    } while (pagingState !== undefined && pages.length < PAGES_MAX)
    return { variables, columns, pages }
  } catch (error) {
    if (error instanceof CqlError) return { error: error.code, message: error.message }
    throw new Error(`${text}\n${(error as Error).stack}`)
  }
}

export async function record(cassandra: Server, steps: readonly Step[]): Promise<RecordedCase> {
  const recorded: RecordedCase[number][] = []
  for (let step of steps) {
    let answer = await answerOf(cassandra, step)
    // A full cache of Cassandra may drop a statement as soon as it is prepared.
    if (answer.error === CqlErrorCode.unprepared) {
      step = { ...step, isPrepared: false }
      answer = await answerOf(cassandra, step)
    }
    // Where Cassandra fails with an exception of Java, there is no right answer.
    if (answer.error === CqlErrorCode.server || answer.error === CqlErrorCode.readFailure) continue
    // A write that fails in that way may be applied in part, so the data is no longer known.
    // Cassandra's outcome is also unknown after a timeout.
    if (answer.error === CqlErrorCode.writeFailure || answer.error === CqlErrorCode.writeTimeout)
      break
    if (!mistakesEmptyValue(step, answer)) recorded.push({ step, answer })
  }
  // This also empties the cache of prepared statements.
  await cassandra.define(`DROP TABLE IF EXISTS ${steps[0]!.text.split(' ')[2]}`)
  return recorded
}

/** Cassandra may take several empty pages to scan for no row at all, as with `c IN ()`. */
function compared({ variables, columns, pages, error }: Answer): string {
  return JSON.stringify([variables, columns, pages?.flat().length === 0 ? [] : pages, error])
}

/** Leaves out what the other answer has too. */
function shortened(answer: Answer, other: Answer): object {
  const otherRows = other.pages?.flat() ?? []
  return {
    error: answer.error,
    message: answer.message,
    variables: answer.variables === other.variables ? undefined : answer.variables,
    columns: answer.columns === other.columns ? undefined : answer.columns,
    pageSizes: answer.pages?.map((page) => page.length),
    rows: answer.pages?.flat().filter((row, at) => row !== otherRows[at]),
  }
}

/** Returns a description of each difference. It stops when the servers' data may differ. */
export async function replay(server: Server, recorded: RecordedCase): Promise<string[]> {
  const hasStatics = recorded[0]!.step.text.includes(' STATIC')
  const differences: string[] = []
  for (const { step, answer: expected } of recorded) {
    const answer = await answerOf(server, step)
    if (compared(answer) === compared(expected)) continue
    if (hasStatics && showsAnotherRow(step, answer, expected)) continue
    if (overlooksCondition(step, answer, expected) || printsMoreDigits(answer, expected)) continue
    if (overlooksUnsetItem(step, answer, expected) || endsAtNull(step, answer, expected)) continue
    if (isKnownRefusal(answer, expected) || overlooksUnsetBound(step, answer, expected)) {
      if (step.kind === 'select' || hasFailedCondition(expected)) continue
      break
    }
    differences.push(
      [
        ...recorded.filter((one) => one.step.kind === 'define').map((one) => one.step.text),
        JSON.stringify(step),
        `Cassandra: ${JSON.stringify(shortened(expected, answer))}`,
        `we:        ${JSON.stringify(shortened(answer, expected))}`,
      ].join('\n'),
    )
    const hasOtherEffect =
      (answer.error === undefined) !== (expected.error === undefined) ||
      `${answer.pages}` !== `${expected.pages}`
    if (step.kind === 'select' ? step.values === undefined : hasOtherEffect) break
  }
  return differences
}
