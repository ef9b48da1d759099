import { invalid } from '../common/errors'
import { type DescribeStatement, quoteName } from '../syntax'
import { type ColumnSpec, type CqlType, NATIVE, serialize, type Value } from '../types'
import { byName } from './build-table'
import { indexText, keyspaceText, tableText, userTypeText, viewText } from './create-texts'
import type { Schema, SchemaKeyspace, Table } from './model'

export interface DescribeContext {
  /** The connection's keyspace. */
  readonly keyspace: string | undefined
  readonly clusterName: string
  /** For `DESCRIBE CLUSTER` within a keyspace: the replicas' addresses, by each range's end. */
  readonly rangeOwnership?: (keyspace: SchemaKeyspace) => Map<string, readonly string[]>
}

export interface Description {
  readonly columns: ColumnSpec[]
  readonly rows: Value[][]
}

/** One row of a description. Lists of names have no text. */
type Element = readonly [keyspace: string, type: string, name: string, text?: string]

const ELEMENT_COLUMNS = ['keyspace_name', 'type', 'name', 'create_statement'] as const
const MISSING = Object.freeze({
  table: 'Table',
  type: 'User defined type',
  index: 'Table for existing index',
  function: 'User defined function',
  aggregate: 'User defined aggregate',
  view: 'Materialized view',
})

export function describeSchema(
  statement: DescribeStatement,
  schema: Schema,
  context: DescribeContext,
): Description {
  const { subject } = statement
  if (subject === 'cluster') return describeCluster(schema, context)
  const listed = listNames(subject, schema, context.keyspace)
  const elements = listed ?? describeElements(statement, schema, context.keyspace)
  const names = ELEMENT_COLUMNS.slice(0, listed === undefined ? 4 : 3)
  return {
    columns: names.map((name) => columnSpec(name, NATIVE.text)),
    rows: elements.map(([keyspace, type, name, text]) => {
      const row = [quoteName(keyspace), type, quoteName(name), ...(text ? [text] : [])]
      return row.map((value) => Buffer.from(value))
    }),
  }
}

function describeCluster(schema: Schema, context: DescribeContext): Description {
  const columns = ['cluster', 'partitioner', 'snitch'].map((name) => columnSpec(name, NATIVE.text))
  const texts = [context.clusterName, 'Murmur3Partitioner', 'DynamicEndpointSnitch']
  const row: Value[] = texts.map((text) => Buffer.from(text))
  const keyspace = schema.keyspaces.get(context.keyspace ?? '')
  if (keyspace?.kind === 'user') {
    const value: CqlType = { kind: 'list', element: NATIVE.text, isFrozen: true }
    const type: CqlType = { kind: 'map', key: NATIVE.text, value, isFrozen: true }
    columns.push(columnSpec('range_ownership', type))
    row.push(serialize(type, context.rangeOwnership?.(keyspace) ?? new Map()))
  }
  return { columns, rows: [row] }
}

/** Returns undefined unless the subject is a plural, such as `DESCRIBE TABLES`. */
function listNames(
  subject: DescribeStatement['subject'],
  schema: Schema,
  current: string | undefined,
): Element[] | undefined {
  const scope = () =>
    current === undefined ? sorted(schema.keyspaces) : [findKeyspace(schema, current)]
  switch (subject) {
    case 'keyspaces':
      return sorted(schema.keyspaces).map(({ name }) => [name, 'keyspace', name])
    case 'tables':
      return scope().flatMap(({ name, tables }) =>
        sorted(tables).map((table): Element => [name, 'table', table.name]),
      )
    case 'types':
      return scope().flatMap(({ name, types }) =>
        sorted(types).map((type): Element => [name, 'type', type.name]),
      )
    case 'functions':
    case 'aggregates':
      return []
    default:
      return undefined
  }
}

function describeElements(
  { subject, name: given, withInternals }: DescribeStatement,
  schema: Schema,
  current: string | undefined,
): Element[] {
  if (subject === 'schema' || subject === 'fullSchema') {
    // Every cluster has the default keyspace. A script that creates it would only fail.
    const isShown = ({ kind, id, tables, types }: SchemaKeyspace) =>
      kind === 'user' ? id !== 0 || tables.size + types.size > 0 : subject === 'fullSchema'
    return sorted(schema.keyspaces)
      .filter(isShown)
      .flatMap((keyspace) => keyspaceElements(keyspace, withInternals))
  }
  const isBare = subject === 'any' && given?.keyspace === undefined
  const isKeyspace = isBare && (current === undefined || schema.hasKeyspace(given!.name))
  if (isKeyspace || subject === 'keyspace' || subject === 'onlyKeyspace') {
    const keyspace = findKeyspace(schema, given?.name ?? current)
    return keyspaceElements(keyspace, withInternals).slice(
      0,
      subject === 'onlyKeyspace' ? 1 : undefined,
    )
  }
  const keyspace = findKeyspace(schema, given!.keyspace ?? current)
  const { name } = given!
  const table = keyspace.tables.get(name)
  if (table !== undefined && (subject === 'table' || subject === 'any')) {
    return tableElements(table, withInternals)
  }
  const type = keyspace.types.get(name)
  if (type !== undefined && subject === 'type') {
    return [[keyspace.name, 'type', name, userTypeText(type)]]
  }
  if (subject === 'index' || subject === 'any') {
    const indexes = [...keyspace.tables.values()].flatMap(indexElements)
    const index = indexes.find((element) => element[2] === name)
    if (index !== undefined) return [index]
  }
  const view = keyspace.views.get(name)
  if (view !== undefined && (subject === 'view' || subject === 'any')) {
    return [viewElement(view, withInternals)]
  }
  const what = subject in MISSING ? `${MISSING[subject as keyof typeof MISSING]} ` : ''
  throw invalid(`${what}'${name}' not found in keyspace '${keyspace.name}'`)
}

function keyspaceElements(keyspace: SchemaKeyspace, withInternals: boolean): Element[] {
  const { name, types, tables } = keyspace
  return [
    [name, 'keyspace', name, keyspaceText(keyspace)],
    ...[...types.values()].map((type): Element => [name, 'type', type.name, userTypeText(type)]),
    ...sorted(tables).flatMap((table) => tableElements(table, withInternals)),
  ]
}

function tableElements(table: Table, withInternals: boolean): Element[] {
  const text = tableText(table, withInternals)
  const views = sorted(table.views).map((view) => viewElement(view, withInternals))
  return [[table.keyspace, 'table', table.name, text], ...indexElements(table), ...views]
}

function viewElement(view: Table, withInternals: boolean): Element {
  return [view.keyspace, 'materialized_view', view.name, viewText(view, withInternals)]
}

function indexElements(table: Table): Element[] {
  const indexes = sorted(table.stored.indexes)
  return indexes.map((index) => [table.keyspace, 'index', index.name, indexText(table, index)])
}

function findKeyspace(schema: Schema, name: string | undefined): SchemaKeyspace {
  if (name === undefined) throw invalid('No keyspace specified and no current keyspace')
  const keyspace = schema.keyspaces.get(name)
  if (keyspace === undefined) throw invalid(`'${name}' not found in keyspaces`)
  return keyspace
}

/** Descriptions are ordered without regard to case. */
function sorted<Item extends { readonly name: string }>(items: {
  values(): Iterable<Item>
}): Item[] {
  const folded = ({ name }: Item) => ({ name: name.toLowerCase() })
  return [...items.values()].sort((a, b) => byName(folded(a), folded(b)) || byName(a, b))
}

function columnSpec(name: string, type: CqlType): ColumnSpec {
  return { keyspace: 'system', table: 'describe', name, type }
}
