import { PackedBinary, PackedMap, pack, storableForm, unpack } from '@cassiopeia/protocol'
import type { CqlStatement } from './cql-types'

/** The size of an answer bounds a row, so its elements need no limit. */
const ROW_LIMITS = Object.freeze({ elementsMax: Number.POSITIVE_INFINITY, depthMax: 1_000 })

/** Copies the statements into `CqlParams.statements`. @throws TypeError. */
export function packStatements(statements: readonly CqlStatement[]): Buffer {
  const checked = statements.map(({ query, values = [] }) => {
    if (typeof query !== 'string') throw new TypeError('a statement must be text')
    const isNamed = typeof values === 'object' && values !== null && !(Symbol.iterator in values)
    if (isNamed || Array.isArray(values)) return { query, values }
    throw new TypeError('values must be an array, or an object with the names of the markers')
  })
  return pack(withZerosAsText(storableForm(checked)))
}

/** @param names May be more than the row has values. */
export function unpackRow<Row>(names: readonly string[], bytes: Buffer): Row {
  const values = unpack(bytes, ROW_LIMITS) as unknown[]
  return Object.fromEntries(values.map((value, i) => [names[i], withZeros(value)]))
}

/** The packer would drop the sign of -0. Nodes accept any number as text. */
function withZerosAsText(value: unknown): unknown {
  if (typeof value !== 'object' || value === null) return Object.is(value, -0) ? '-0' : value
  if (Array.isArray(value) || value instanceof Set) return Array.from(value, withZerosAsText)
  if (value instanceof PackedMap) return new PackedMap(value.keysAndValues.map(withZerosAsText))
  const isRecord = Object.prototype.toString.call(value) === '[object Object]'
  if (!isRecord || value instanceof PackedBinary) return value
  return Object.fromEntries(Object.entries(value).map(([name, it]) => [name, withZerosAsText(it)]))
}

/** See `CqlPage`. */
function withZeros(value: unknown): unknown {
  if (Array.isArray(value)) return value.map(withZeros)
  if (value instanceof Map) return new Map(withZeros([...value]) as [unknown, unknown][])
  return value === undefined ? -0 : value
}
