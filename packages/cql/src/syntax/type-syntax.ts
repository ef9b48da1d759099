import type { Cursor } from './cursor'
import { leftOut } from './left-out'
import type { QualifiedName, TypeSyntax } from './tree'
import { isReservedTypeName, NATIVE_TYPE_WORDS } from './words'

export function typeSyntax(cursor: Cursor): TypeSyntax {
  const { kind, key } = cursor.token
  if (kind === 'string') throw leftOut('customType')
  const next = cursor.peek(1).key
  if (next === '<') {
    if (key === 'vector') return vectorType(cursor)
    if (key === 'frozen' || key === 'list' || key === 'set' || key === 'map' || key === 'tuple') {
      return { kind: key, parts: typeParts(cursor) }
    }
  }
  if (next !== '.' && NATIVE_TYPE_WORDS.has(key)) return nativeType(cursor)
  return { kind: 'user', name: userTypeName(cursor) }
}

function typeParts(cursor: Cursor): TypeSyntax[] {
  const { key } = cursor.take()
  cursor.expect('<')
  cursor.enter()
  const parts = key === 'tuple' ? cursor.list(typeSyntax) : [typeSyntax(cursor)]
  if (key === 'map') {
    cursor.expect(',')
    parts.push(typeSyntax(cursor))
  }
  cursor.leave()
  const [first] = parts
  if (key === 'frozen' && first?.kind === 'native') {
    throw cursor.error(
      `frozen<> is only allowed on collections, tuples, and user-defined types (got ${first.name})`,
    )
  }
  cursor.expect('>')
  return parts
}

function vectorType(cursor: Cursor): TypeSyntax {
  cursor.take()
  cursor.expect('<')
  cursor.enter()
  const element = typeSyntax(cursor)
  cursor.leave()
  cursor.expect(',')
  const dimensions = Number(cursor.token.text)
  if (cursor.token.kind !== 'integer' || dimensions !== (dimensions | 0)) {
    throw cursor.unexpected('the number of dimensions')
  }
  cursor.take()
  cursor.expect('>')
  return { kind: 'vector', parts: [element], dimensions }
}

export function nativeType(cursor: Cursor): TypeSyntax {
  if (!NATIVE_TYPE_WORDS.has(cursor.token.key)) throw cursor.unexpected('a type such as int')
  const { key } = cursor.take()
  return { kind: 'native', name: key === 'varchar' ? 'text' : key }
}

export function userTypeName(cursor: Cursor): QualifiedName {
  const { key } = cursor.peek(cursor.peek(1).key === '.' ? 2 : 0)
  if (isReservedTypeName(key)) throw cursor.error(`Invalid (reserved) user type name ${key}`)
  return cursor.qualifiedName('a type')
}
