/**
 * The schema as the cluster map stores it: plain immutable data, and its encoding.
 * @see docs/internals/formats/cql-schema.md
 */
import { type ClusterMap, keyspaceById, pack, unpack } from '@cassiopeia/protocol'
import { invalid } from '../common/errors'
import type { ViewRelation } from '../syntax'

/** Every node rewrites the schema with each change of the cluster map, so it must stay small. */
export const SCHEMA_BYTES_MAX = 256 * 1024
/** The numbers above this one belong to system tables, and to the records of logged batches. */
export const NUMBER_MAX = 0xffff_0000

/** A built-in type is its name. A user type is always one of the same keyspace. */
export type StoredType =
  | string
  | readonly ['user', string]
  | readonly ['vector', element: StoredType, dimensions: number]
  | readonly ['frozen' | 'list' | 'set' | 'map' | 'tuple', ...StoredType[]]

export type ColumnKind = 'partition' | 'clustering' | 'static' | 'regular'
export type IndexPart = 'values' | 'keys' | 'entries' | 'full'

export type OptionMap = readonly (readonly [key: string, value: string])[]
/** The options that differ from their defaults, in canonical form. */
export type StoredOptions = readonly (readonly [name: string, value: string | OptionMap])[]

export interface StoredColumn {
  readonly name: string
  readonly number: number
  readonly type: StoredType
  readonly kind: ColumnKind
  readonly isDescending: boolean
}

/** Only for clients, and for Cassandra's rules on adding a name again. The number is dead. */
export interface DroppedColumn {
  readonly name: string
  readonly type: StoredType
  readonly isStatic: boolean
  /** The time of the drop, as a decimal number of microseconds since the Unix epoch. */
  readonly timestamp: string
}

export interface StoredIndex {
  readonly name: string
  /** The column's name. A column cannot be renamed while it has an index. */
  readonly column: string
  readonly part: IndexPart
  /** The class as it was written; empty for the default kind. */
  readonly className: string
  readonly options: OptionMap
}

/** A materialized view. It has no cells and no numbers, and names the columns of its table. */
export interface StoredView {
  readonly name: string
  readonly id: string
  readonly partitionKey: readonly string[]
  readonly clustering: readonly (readonly [name: string, isDescending: boolean])[]
  /** The selected columns outside the view's key; null for `*`, which includes later columns. */
  readonly regulars: readonly string[] | null
  readonly where: readonly ViewRelation[]
  readonly options: StoredOptions
}

export interface StoredTable {
  readonly name: string
  /** The UUID that clients see, as 32 hexadecimal digits. Unlike `number`, it never changes. */
  readonly id: string
  readonly number: number
  /** The columns of the primary key are in the order of the key. */
  readonly columns: readonly StoredColumn[]
  readonly options: StoredOptions
  readonly indexes: readonly StoredIndex[]
  readonly dropped: readonly DroppedColumn[]
  /** The table that a restore is filling, and that will replace this one. */
  readonly filling: StoredTable | undefined
  /**
   * Logged batches with stamps before this time were too old to be finished when `gc_grace_seconds`
   * was last raised, and stay so. Absent if it was never raised.
   */
  readonly batchesFromMs?: number | undefined
  readonly views?: readonly StoredView[] | undefined
}

export interface StoredUserType {
  readonly name: string
  readonly fields: readonly (readonly [name: string, type: StoredType])[]
}

/** What CQL adds to a keyspace of the cluster map. The name and the replicas are in the map. */
export interface StoredKeyspace {
  readonly id: number
  /** Whether `NetworkTopologyStrategy` was asked for. */
  readonly isByDatacenter: boolean
  readonly isDurable: boolean
  readonly types: readonly StoredUserType[]
  readonly tables: readonly StoredTable[]
}

export interface StoredSchema {
  /** The highest number that a table or column has had. */
  readonly lastNumber: number
  readonly keyspaces: readonly StoredKeyspace[]
}

const FORMAT = 1
/** Only a schema with views has this format. Earlier versions refuse it, and so lose no view. */
const FORMAT_WITH_VIEWS = 2
/** A column's role is stored as its index in this list. */
const ROLES = ['regular', 'static', 'partition', 'clustering', 'descending'] as const

type PackedColumn = readonly [name: string, number: number, type: StoredType, role: number]
type PackedView = readonly [
  name: string,
  id: Uint8Array,
  partitionKey: StoredView['partitionKey'],
  clustering: StoredView['clustering'],
  regulars: StoredView['regulars'],
  where: StoredView['where'],
  options: StoredOptions,
]
type PackedTable = readonly [
  name: string,
  id: Uint8Array,
  number: number,
  columns: readonly PackedColumn[],
  options: StoredOptions,
  indexes: readonly (readonly [string, string, IndexPart, string, OptionMap])[],
  dropped: readonly (readonly [string, StoredType, boolean, string])[],
  filling: PackedTable | null,
  batchesFromMs?: number | null,
  views?: readonly PackedView[],
]
type PackedKeyspace = readonly [
  id: number,
  isByDatacenter: boolean,
  isDurable: boolean,
  types: readonly (readonly [string, StoredUserType['fields']])[],
  tables: readonly PackedTable[],
]

/** Each edit reads the schema several times, but it is decoded only once. */
const decoded = new WeakMap<Buffer, readonly StoredKeyspace[]>()

/**
 * Returns the schema of a map. It lacks the keyspaces that have been purged, so their numbers are
 * dead. The first schema counts on from the map's epoch: a takeover raises the epoch, and so skips
 * the numbers of a first schema that only the lost voters have seen.
 */
export function storedSchemaOf(
  map: Pick<ClusterMap, 'epoch' | 'keyspaces' | 'cqlSchema'>,
): StoredSchema {
  if (map.cqlSchema === undefined) return { lastNumber: map.epoch, keyspaces: [] }
  const { content } = map.cqlSchema
  if (!decoded.has(content)) decoded.set(content, decodeSchema(content))
  const keyspaces = decoded
    .get(content)!
    .filter(({ id }) => id === 0 || keyspaceById(map, id) !== undefined)
  return { lastNumber: map.cqlSchema.lastNumber, keyspaces }
}

export function storedKeyspace(schema: StoredSchema, id: number): StoredKeyspace {
  const found = schema.keyspaces.find((each) => each.id === id)
  return found ?? { id, isByDatacenter: false, isDurable: true, types: [], tables: [] }
}

export function withKeyspace(schema: StoredSchema, keyspace: StoredKeyspace): StoredSchema {
  const others = schema.keyspaces.filter(({ id }) => id !== keyspace.id)
  return { ...schema, keyspaces: [...others, keyspace].sort((a, b) => a.id - b.id) }
}

/** Gives out the numbers of one edit. They are used up only if the edit is committed. */
export class NumberSource {
  constructor(public last: number) {}

  next(): number {
    if (this.last >= NUMBER_MAX) throw invalid('This cluster has used up its numbers for tables.')
    this.last += 1
    return this.last
  }
}

export function encodeSchema(keyspaces: readonly StoredKeyspace[]): Buffer {
  const packed = keyspaces.map(
    ({ id, isByDatacenter, isDurable, types, tables }): PackedKeyspace => [
      id,
      isByDatacenter,
      isDurable,
      types.map(({ name, fields }) => [name, fields]),
      tables.map(packTable),
    ],
  )
  return pack([haveViews(keyspaces) ? FORMAT_WITH_VIEWS : FORMAT, packed])
}

export function haveViews(keyspaces: readonly StoredKeyspace[]): boolean {
  const has = ({ views, filling }: StoredTable) => Boolean(views?.length || filling?.views?.length)
  return keyspaces.some(({ tables }) => tables.some(has))
}

/** @throws RangeError for a format of a later version. */
export function decodeSchema(content: Buffer): StoredKeyspace[] {
  const [format, keyspaces] = unpack(content) as [unknown, PackedKeyspace[]]
  if (format !== FORMAT && format !== FORMAT_WITH_VIEWS) {
    throw new RangeError(`the CQL schema has format ${format}, which belongs to a later version`)
  }
  return keyspaces.map(([id, isByDatacenter, isDurable, types, tables]) => ({
    id,
    isByDatacenter,
    isDurable,
    types: types.map(([name, fields]) => ({ name, fields })),
    tables: tables.map(unpackTable),
  }))
}

function packTable(table: StoredTable): PackedTable {
  return [
    table.name,
    Buffer.from(table.id, 'hex'),
    table.number,
    table.columns.map(({ name, number, type, kind, isDescending }) => [
      name,
      number,
      type,
      ROLES.indexOf(isDescending ? 'descending' : kind),
    ]),
    table.options,
    table.indexes.map((index) => [
      index.name,
      index.column,
      index.part,
      index.className,
      index.options,
    ]),
    table.dropped.map(({ name, type, isStatic, timestamp }) => [name, type, isStatic, timestamp]),
    table.filling === undefined ? null : packTable(table.filling),
    ...optionalFields(table),
  ]
}

function optionalFields({ batchesFromMs, views }: StoredTable): [(number | null)?, PackedView[]?] {
  if (views?.length) return [batchesFromMs ?? null, views.map(packView)]
  return batchesFromMs === undefined ? [] : [batchesFromMs]
}

function packView(view: StoredView): PackedView {
  const { name, id, partitionKey, clustering, regulars, where, options } = view
  return [name, Buffer.from(id, 'hex'), partitionKey, clustering, regulars, where, options]
}

function unpackView(packed: PackedView): StoredView {
  const [name, bytes, partitionKey, clustering, regulars, where, options] = packed
  const id = Buffer.from(bytes).toString('hex')
  return { name, id, partitionKey, clustering, regulars, where, options }
}

function unpackTable(packed: PackedTable): StoredTable {
  const [name, id, number, columns, options, indexes, dropped, filling, batchesFromMs, views] =
    packed
  return {
    name,
    id: Buffer.from(id).toString('hex'),
    number,
    columns: columns.map(unpackColumn),
    options,
    indexes: indexes.map(([name, column, part, className, options]) => ({
      name,
      column,
      part,
      className,
      options,
    })),
    dropped: dropped.map(([name, type, isStatic, timestamp]) => ({
      name,
      type,
      isStatic,
      timestamp,
    })),
    filling: filling === null ? undefined : unpackTable(filling),
    ...(typeof batchesFromMs === 'number' && { batchesFromMs }),
    ...(views && { views: views.map(unpackView) }),
  }
}

function unpackColumn([name, number, type, code]: PackedColumn): StoredColumn {
  const role = ROLES[code]!
  const isDescending = role === 'descending'
  return { name, number, type, kind: isDescending ? 'clustering' : role, isDescending }
}
