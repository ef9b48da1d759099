import { sha256Of } from '@cassiopeia/protocol'
import { type Column, type Index, similarityOf, type Table } from '../../schema'
import type { CqlType } from '../../types'
import type { TableId } from '../row-key'
import type { Folding } from './terms'
import type { VectorSpace } from './vectors'
import type { KeyCondition } from './view-selection'

/** Says where the cells of a table have the values of one column. */
export interface ColumnSource {
  readonly table: TableId
  readonly column: Pick<Column, 'number' | 'kind' | 'position'>
  readonly partitionKeyLength: number
  /** The clustering columns up to the indexed one; none if that is no clustering column. */
  readonly clustering: readonly Pick<Column, 'type' | 'isDescending'>[]
}

export interface ColumnIndex extends ColumnSource {
  readonly kind: 'column'
  /** What a term is made of: an entry's value, its path, or both. */
  readonly part: 'value' | 'path' | 'both'
  readonly types: readonly CqlType[]
  readonly folding?: Folding | undefined
}

export interface VectorIndex extends ColumnSource, VectorSpace {
  readonly kind: 'vector'
}

/**
 * `column` is the view's key column outside the table's key, if it has one. `clustering` is complete.
 * The view's key columns are indexes into the values that `viewKeyOf` takes.
 */
export interface ViewIndex extends ColumnSource {
  readonly kind: 'view'
  readonly viewPartitionKey: readonly number[]
  readonly viewClustering: readonly (ColumnSource['clustering'][0] & { readonly from: number })[]
  /** Only the rows that meet all of these get postings. */
  readonly conditions?: readonly KeyCondition[]
}

/** Plain data, which the catalogue stores as JSON. Equal definitions yield equal postings. */
export type IndexDefinition = ColumnIndex | VectorIndex | ViewIndex

export interface DefinedIndex<Definition = IndexDefinition> {
  readonly name: string
  /** The hash of the definition. Nodes name an index by it. */
  readonly id: string
  readonly definition: Definition
  /** For a definition with `conditions`: the id without them. That index can serve the view too. */
  readonly wholeId?: string
}

const defined = new WeakMap<Table, readonly DefinedIndex[]>()

/** Returns one item for each of `Table.indexes`, and then one without `conditions` for each view. */
export function definedIndexes(table: Table): readonly DefinedIndex[] {
  if (!defined.has(table)) {
    const define = (index: Index, at: number) =>
      named(index.name, indexOf(table, index, new Map(table.stored.indexes[at]!.options)))
    const views = table.views.map((view) => named(view.name, viewIndex(view)))
    defined.set(table, [...table.indexes.map(define), ...views])
  }
  return defined.get(table)!
}

export function definedView(view: Table): DefinedIndex<ViewIndex> {
  const isOwn = ({ name, definition }: DefinedIndex) =>
    definition.kind === 'view' && name === view.name
  return definedIndexes(view.viewOf!.table).find(isOwn) as DefinedIndex<ViewIndex>
}

export function withConditions(
  { name, id, definition }: DefinedIndex<ViewIndex>,
  conditions: readonly KeyCondition[],
): DefinedIndex<ViewIndex> {
  const selective = named(name, { ...definition, conditions }) as DefinedIndex<ViewIndex>
  return { ...selective, wholeId: id }
}

export function vectorIndexOn(table: Table, column: Column): DefinedIndex<VectorIndex> | undefined {
  if (column.type.kind !== 'vector') return undefined
  const at = table.indexes.findIndex((index) => index.column.number === column.number)
  return at < 0 ? undefined : (definedIndexes(table)[at] as DefinedIndex<VectorIndex>)
}

export function idOfIndex(definition: IndexDefinition): string {
  return sha256Of(Buffer.from(JSON.stringify(definition))).toString('hex', 0, 16)
}

/** Leaves out the names in user types, which can be huge and do not change any posting. */
function named(name: string, given: IndexDefinition): DefinedIndex {
  const withoutNames = (_key: string, value: CqlType | null) =>
    value?.kind === 'user' ? { kind: 'tuple', parts: value.parts } : value
  const definition: IndexDefinition = JSON.parse(JSON.stringify(given, withoutNames))
  return { name, id: idOfIndex(definition), definition }
}

function sourceOf(table: Table, { number, kind, position }: Column): ColumnSource {
  const clustering = table.clustering.slice(0, kind === 'clustering' ? position + 1 : 0)
  return {
    table: { keyspaceId: table.keyspaceId, number: table.number },
    column: { number, kind, position },
    partitionKeyLength: table.partitionKey.length,
    clustering: clustering.map(({ type, isDescending }) => ({ type, isDescending })),
  }
}

function indexOf(table: Table, index: Index, options: Map<string, string>): IndexDefinition {
  const { type } = index.column
  if (type.kind !== 'vector') return columnIndex(table, index, options)
  const space = { dimensions: type.dimensions, similarity: similarityOf([...options]) }
  return { kind: 'vector', ...sourceOf(table, index.column), ...space }
}

function columnIndex(table: Table, index: Index, options: Map<string, string>): ColumnIndex {
  const [part, ...types] = termParts(index)
  const is = (name: string, value: string) => options.get(name)?.toLowerCase() === value
  const steps = {
    lowersCase: is('case_sensitive', 'false'),
    normalizes: is('normalize', 'true'),
    toAscii: is('ascii', 'true'),
  }
  const isText = part !== 'both' && ['text', 'ascii'].includes(types[0]!.kind)
  const folds = isText && Object.values(steps).includes(true)
  // biome-ignore lint/style/noRestrictedGlobals: it names the tables of `normalize`, and is no setting.
  const folding = folds ? { ...steps, unicode: process.versions.unicode } : undefined
  return { kind: 'column', ...sourceOf(table, index.column), part, types, folding }
}

function termParts({ column: { type }, part }: Index): [ColumnIndex['part'], ...CqlType[]] {
  if (part === 'full') return ['value', type]
  if (type.kind === 'set') return ['path', type.element]
  if (type.kind !== 'map') return ['value', type.kind === 'list' ? type.element : type]
  if (part === 'entries') return ['both', type.key, type.value]
  return part === 'keys' ? ['path', type.key] : ['value', type.value]
}

function viewIndex({ viewOf, partitionKey, clustering }: Table): ViewIndex {
  const { table } = viewOf!
  const keyLength = table.partitionKey.length + table.clustering.length
  const inTable = ({ number }: Column) => table.columnsByNumber.get(number)!
  const fromOf = (column: Column) => Math.min(inTable(column).index, keyLength)
  const sorting = ({ type, isDescending }: Column) => ({ type, isDescending })
  const other = [...partitionKey, ...clustering].map(inTable).find(({ position }) => position < 0)
  return {
    kind: 'view',
    ...sourceOf(table, other ?? table.partitionKey[0]!),
    clustering: table.clustering.map(sorting),
    viewPartitionKey: partitionKey.map(fromOf),
    viewClustering: clustering.map((column) => ({ ...sorting(column), from: fromOf(column) })),
  }
}
