/**
 * A value in Cassandra's serialized form, as frames of versions 3 to 5 have it. Values stay in this
 * form from the request to the disk and back. An empty buffer is a value, also for a number.
 */
export type Value = Buffer | null

/** A value that a client has bound to a marker. Undefined means "not set". */
export type BoundValue = Value | undefined

export type NativeName =
  | ('ascii' | 'text' | 'blob' | 'boolean' | 'inet' | 'uuid' | 'timeuuid')
  | ('tinyint' | 'smallint' | 'int' | 'bigint' | 'counter' | 'varint')
  | ('float' | 'double' | 'decimal')
  | ('timestamp' | 'date' | 'time' | 'duration')

export interface NativeType {
  readonly kind: NativeName
}

export interface ListType {
  readonly kind: 'list'
  readonly element: CqlType
  readonly isFrozen: boolean
}

export interface SetType {
  readonly kind: 'set'
  readonly element: CqlType
  readonly isFrozen: boolean
}

export interface MapType {
  readonly kind: 'map'
  readonly key: CqlType
  readonly value: CqlType
  readonly isFrozen: boolean
}

export interface TupleType {
  readonly kind: 'tuple'
  readonly parts: readonly CqlType[]
}

/** A value may have fewer parts than its type, because `ALTER TYPE` adds fields at the end. */
export interface UserType {
  readonly kind: 'user'
  readonly keyspace: string
  readonly name: string
  readonly fieldNames: readonly string[]
  readonly parts: readonly CqlType[]
  readonly isFrozen: boolean
}

/** A fixed number of elements, none of them null. A vector is always written as a whole. */
export interface VectorType {
  readonly kind: 'vector'
  /** As it was declared. Whether it is frozen changes only how the type is printed. */
  readonly element: CqlType
  readonly dimensions: number
}

export type CollectionType = ListType | SetType | MapType
export type CqlType = NativeType | CollectionType | TupleType | UserType | VectorType

/** Describes a column of a result, or a bind marker. */
export interface ColumnSpec {
  readonly keyspace: string
  readonly table: string
  readonly name: string
  readonly type: CqlType
}

/** Whether a column of this type is stored as separate elements, which are written one by one. */
export function hasElements(type: CqlType): boolean {
  return 'isFrozen' in type && !type.isFrozen
}

export function isCollectionType(type: CqlType): type is CollectionType {
  return type.kind === 'list' || type.kind === 'set' || type.kind === 'map'
}

/** Returns the type of the item at `index` of `splitCollection`. */
export function itemType(type: CollectionType, index: number): CqlType {
  if (type.kind !== 'map') return type.element
  return index % 2 === 0 ? type.key : type.value
}

/** Whether the empty buffer is an ordinary value of the type, and not the lack of a value. */
export function isStringOrBlob(type: CqlType): boolean {
  return type.kind === 'text' || type.kind === 'ascii' || type.kind === 'blob'
}
