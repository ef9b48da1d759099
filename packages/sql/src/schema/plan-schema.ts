import { asciiUpper, invalid, type SqlSchemaPlan, type SqlSchemaStep } from '@cassiopeia/protocol'
import { haveSameFill } from '../rows'
import type { Mistakes } from './mistakes'
import type { Column, Schema, StoredQuery, Table } from './schema'

const NEW_TABLE_ADVICE =
  'Create a table with another name, copy the rows, and then drop the old one.'
const NEW_COLUMN_ADVICE =
  'Add a column with another name, fill it by UPDATE, and then drop the old one.'

/**
 * Finds the steps from one schema to the next. No step changes the meaning of a stored row. So no
 * rows are rewritten, and nodes and clients with either schema can work side by side.
 * @param mistakes Receives each change that would alter the meaning of stored rows.
 */
export function planSchema(from: Schema, to: Schema, mistakes: Mistakes): SqlSchemaPlan {
  const steps = viewSteps('drop', from, to)
  checkCase([...from.tables.keys()], [...to.tables.keys()], mistakes)
  for (const name of from.tables.keys()) {
    if (!to.tables.has(name)) steps.push({ action: 'drop', kind: 'table', table: name, name })
  }
  for (const [name, table] of to.tables) {
    const old = from.tables.get(name)
    if (old === undefined) steps.push({ action: 'add', kind: 'table', table: name, name })
    else steps.push(...tableSteps(old, table, mistakes))
    steps.push(...indexSteps('drop', old, table), ...indexSteps('add', table, old))
  }
  steps.push(...viewSteps('add', to, from))
  return { steps, needsDrop: steps.some(dropsData) }
}

export function dropsData({ action, kind }: SqlSchemaStep): boolean {
  return action === 'drop' && (kind === 'table' || kind === 'column')
}

/**
 * Returns `to` with the history that stored rows need: the default that each column had when it was
 * added, and whether a CHECK was added to existing columns (`hasLaterChecks`).
 */
export function withHistory(from: Schema, to: Schema): Schema {
  const tables = new Map(to.tables)
  for (const [name, table] of to.tables) {
    const old = from.tables.get(name)
    if (old === undefined) continue
    const checks = new Set([...old.checks, ...old.columns.flatMap((column) => column.checks)])
    const isNew = (check: string) => !checks.has(check)
    let hasLaterChecks = old.hasLaterChecks || table.hasLaterChecks || table.checks.some(isNew)
    const hasChecks = [table, ...table.columns].some((each) => each.checks.length > 0)
    const columns = table.columns.map((column) => {
      const before = old.columns.find((each) => each.name === column.name)
      hasLaterChecks ||= before !== undefined && column.checks.some(isNew)
      // A CHECK on a generated column tests the columns that it is computed from.
      hasLaterChecks ||= hasChecks && column.isGenerated && before?.definition !== column.definition
      // `fill` is the value for stored rows that lack the column, so it must not change. If there
      // was no `fill`, such rows were never visible, so the new default can apply.
      if (before?.fill === undefined || haveSameFill(before, column)) return column
      const { fill, isFillReal, firstDefault } = before
      return { ...column, fill, isFillReal, firstDefault }
    })
    tables.set(name, { ...table, columns, hasLaterChecks })
  }
  return { ...to, tables }
}

/** Whether `next` has a CHECK that `old` lacks, or a new generated column for a CHECK to test. */
export function addsChecks(old: Table, next: Table): boolean {
  const rulesOf = ({ checks, columns }: Table) => [
    ...checks,
    ...columns.flatMap((each) =>
      each.isGenerated ? `${each.name} ${each.definition}` : each.checks,
    ),
  ]
  const known = new Set(rulesOf(old))
  return rulesOf(next).some((rule) => !known.has(rule))
}

/** Whether both tables give each row the same key. */
export function haveSameKey(a: Table, b: Table): boolean {
  const keyOf = ({ key, columns, keyCollations }: Table) =>
    JSON.stringify([key.map((at) => columns[at]!.name), keyCollations])
  return keyOf(a) === keyOf(b)
}

/** Whether both definitions of a column turn a stored value into the same SQL value. */
export function haveSameType(a: Column, b: Column): boolean {
  const typeOf = ({ affinity, isTyped, type, isGenerated }: Column) =>
    [affinity, isTyped && type !== 'ANY', isGenerated].join()
  return typeOf(a) === typeOf(b)
}

function tableSteps(old: Table, next: Table, mistakes: Mistakes): SqlSchemaStep[] {
  const table = next.name
  const names = ({ columns }: Table) => columns.map(({ name }) => name)
  checkCase(names(old), names(next), mistakes)
  const isSameKey = haveSameKey(old, next)
  if (!isSameKey || old.options !== next.options) {
    const part = isSameKey ? 'options' : 'primary key'
    mistakes.add(invalid(`the ${part} of ${table} cannot be changed`, NEW_TABLE_ADVICE))
    return []
  }
  const dropped = names(old).filter((name) => !names(next).includes(name))
  const steps = dropped.map(
    (name): SqlSchemaStep => ({ action: 'drop', kind: 'column', table, name }),
  )
  for (const column of next.columns) {
    const { name } = column
    const before = old.columns.find((each) => each.name === name)
    const mistake = before ? changeMistake(table, before, column) : newColumnMistake(table, column)
    if (mistake !== undefined) mistakes.add(mistake)
    else if (before?.definition !== column.definition) {
      steps.push({ action: before ? 'change' : 'add', kind: 'column', table, name })
    }
  }
  if (old.constraints !== next.constraints) {
    steps.push({ action: 'change', kind: 'table', table, name: table })
  }
  return steps
}

function changeMistake(table: string, old: Column, next: Column): Error | undefined {
  const column = `the column ${table}.${next.name}`
  if (!haveSameType(old, next) || old.collation !== next.collation) {
    const change = `from ${old.definition || 'no type'} to ${next.definition || 'no type'}`
    return invalid(`${column} cannot be changed ${change}`, NEW_COLUMN_ADVICE)
  }
  if (!old.isNullable || next.isNullable) return undefined
  // A row with NULL could still be written during the change, and would then have to be hidden.
  return invalid(
    `${column} cannot become NOT NULL`,
    `Add CHECK (${next.name} IS NOT NULL) instead.`,
  )
}

function newColumnMistake(table: string, column: Column): Error | undefined {
  const { name, fill, hasVaryingDefault, isGenerated } = column
  if (isGenerated || (fill !== undefined && !hasVaryingDefault)) return undefined
  return invalid(
    `the rows that ${table} already has would have no fixed value for the new column ${name}`,
    'Give the column a constant DEFAULT, or allow NULL and give it no default.',
  )
}

/** The steps for the indexes of `table` that `other` lacks. */
function indexSteps(
  action: SqlSchemaStep['action'],
  table: Table | undefined,
  other: Table | undefined,
): SqlSchemaStep[] {
  if (table === undefined) return []
  return table.indexes
    .filter((a) => !other?.indexes.some((b) => a.name === b.name && a.definition === b.definition))
    .map(({ name }) => ({ action, kind: 'index', table: table.name, name }))
}

/** The steps for the views of `schema` that `other` lacks. */
function viewSteps(
  action: SqlSchemaStep['action'],
  schema: Schema,
  other: Schema,
): SqlSchemaStep[] {
  const isLacking = ({ name, definition }: StoredQuery) =>
    other.views.get(name)?.definition !== definition
  const views = [...schema.views.values()].filter(isLacking)
  return views.map(({ name }) => ({ action, kind: 'view', table: name, name }))
}

/** Reports names that change only in case. SQL ignores case, but keys and stored rows do not. */
function checkCase(
  oldNames: readonly string[],
  names: readonly string[],
  mistakes: Mistakes,
): void {
  const known = new Map(oldNames.map((name) => [asciiUpper(name), name]))
  for (const name of names) {
    const old = known.get(asciiUpper(name)) ?? name
    if (old === name) continue
    mistakes.add(invalid(`${old} cannot be renamed to ${name}`, `Write it as ${old}.`))
  }
}
