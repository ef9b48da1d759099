/** Turns a type as it is written into a `CqlType`, and back. */
import { invalid } from '../common/errors'
import { type QualifiedName, quoteTypeName, type TypeSyntax } from '../syntax'
import type { CqlType, NativeName, NativeType, UserType } from './type'

const NATIVE_NAMES: readonly NativeName[] = [
  ...(['ascii', 'text', 'blob', 'boolean', 'inet', 'uuid', 'timeuuid'] as const),
  ...(['tinyint', 'smallint', 'int', 'bigint', 'counter', 'varint'] as const),
  ...(['float', 'double', 'decimal', 'timestamp', 'date', 'time', 'duration'] as const),
]

/** Limits the work for one value. The embeddings of today's models have a few thousand. */
const DIMENSIONS_MAX = 65_536

export const NATIVE = Object.freeze(
  Object.fromEntries(NATIVE_NAMES.map((kind) => [kind, Object.freeze({ kind })])),
) as Readonly<Record<NativeName, NativeType>>

/** Applies Cassandra's rules on nesting and freezing. `userType` throws for an unknown name. */
export function resolveType(
  syntax: TypeSyntax,
  userType: (name: QualifiedName) => UserType,
): CqlType {
  const resolve = (each: TypeSyntax, isFrozen: boolean): CqlType => {
    if (each.kind === 'native') {
      if (!Object.hasOwn(NATIVE, each.name)) throw invalid(`Unknown type ${each.name}`)
      return NATIVE[each.name as NativeName]
    }
    if (each.kind === 'user') return { ...userType(each.name), isFrozen }
    if (each.kind === 'vector') {
      const { dimensions } = each
      if (dimensions < 1) {
        throw invalid(`vectors may only have positive dimensions; given ${dimensions}`)
      }
      if (dimensions > DIMENSIONS_MAX) {
        throw invalid(`A vector may have at most ${DIMENSIONS_MAX} dimensions; given ${dimensions}`)
      }
      // In Cassandra, what is around a vector does not freeze its elements.
      return { kind: 'vector', element: resolve(each.parts[0], false), dimensions }
    }
    const freezes = isFrozen || each.kind === 'frozen' || each.kind === 'tuple'
    const parts = each.parts.map((part) => resolve(part, freezes))
    const [first, second] = parts as [CqlType, CqlType]
    if (each.kind === 'frozen') {
      if (innerTypes(first).length > 0) return first
      throw invalid(
        'frozen<> is only allowed on collections, tuples, and user-defined types ' +
          `(got ${first.kind})`,
      )
    }
    if (parts.some((part) => part.kind === 'counter')) {
      const holders = each.kind === 'tuple' ? 'tuples' : 'collections'
      throw invalid(`Counters are not allowed inside ${holders}`)
    }
    if (each.kind === 'tuple') return { kind: 'tuple', parts }
    const type: CqlType =
      each.kind === 'map'
        ? { kind: 'map', key: first, value: second, isFrozen }
        : { kind: each.kind, element: first, isFrozen }
    for (const part of parts) {
      if (!('isFrozen' in part) || part.isFrozen) continue
      const what = part.kind === 'user' ? 'UDTs' : 'collections'
      throw invalid(`Non-frozen ${what} are not allowed inside collections: ${typeText(type)}`)
    }
    if (each.kind !== 'list' && first.kind === 'duration') {
      const place = each.kind === 'set' ? 'inside sets' : 'as map keys'
      throw invalid(`Durations are not allowed ${place}: ${typeText(type)}`)
    }
    return type
  }
  return resolve(syntax, false)
}

/** Returns the types of which a type directly consists. */
export function innerTypes(type: CqlType): readonly CqlType[] {
  if ('parts' in type) return type.parts
  if ('element' in type) return [type.element]
  return type.kind === 'map' ? [type.key, type.value] : []
}

/** As `system_schema` and `DESCRIBE` print the type. */
export function typeText(type: CqlType): string {
  if (type.kind === 'tuple') return `frozen<tuple<${type.parts.map(typeText).join(', ')}>>`
  if (type.kind === 'vector') return `vector<${typeText(type.element)}, ${type.dimensions}>`
  if (!('isFrozen' in type)) return type.kind
  const text =
    type.kind === 'user'
      ? quoteTypeName(type.name)
      : `${type.kind}<${innerTypes(type).map(typeText).join(', ')}>`
  return type.isFrozen ? `frozen<${text}>` : text
}
