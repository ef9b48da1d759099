import { Cursor, isName, keyspaceName } from './cursor'
import { leftOut } from './left-out'
import type { TokenTally } from './lexer'
import { roleStatement } from './role-statements'
import { batch, modification, select } from './row-statements'
import { acceptTable, alter, create, drop, truncate } from './schema-statements'
import type { DescribeStatement, ParsedStatement, Statement, TypeSyntax } from './tree'
import { typeSyntax } from './type-syntax'

/** @throws CqlError `syntax`; `invalid` for a feature that is left out, or beyond a limit. */
export function parseStatement(text: string, tally?: TokenTally): ParsedStatement {
  const cursor = new Cursor(text, tally)
  const statement = anyStatement(cursor)
  while (cursor.is(';')) cursor.take()
  if (cursor.token.kind !== 'end') throw cursor.unexpected('the end of the statement')
  return { statement, markers: cursor.markers }
}

/** @throws CqlError as `parseStatement` does. */
export function parseType(text: string): TypeSyntax {
  const cursor = new Cursor(text)
  const type = typeSyntax(cursor)
  if (cursor.token.kind !== 'end') throw cursor.unexpected('the end of the type')
  return type
}

function anyStatement(cursor: Cursor): Statement {
  if (cursor.accept('select')) return select(cursor)
  const modified = modification(cursor)
  if (modified !== undefined) return modified
  if (cursor.accept('begin')) return batch(cursor)
  if (cursor.accept('use')) return { kind: 'use', keyspace: keyspaceName(cursor) }
  const ofRoles = roleStatement(cursor)
  if (ofRoles !== undefined) return ofRoles
  if (cursor.accept('create')) return create(cursor)
  if (cursor.accept('alter')) return alter(cursor)
  if (cursor.accept('drop')) return drop(cursor)
  if (cursor.accept('truncate')) return truncate(cursor)
  if (cursor.accept('describe') || cursor.accept('desc')) return description(cursor)
  if (cursor.acceptPair('add', 'identity')) throw leftOut('identity')
  throw cursor.unexpected('a statement such as SELECT, INSERT, UPDATE, DELETE or CREATE')
}

function description(cursor: Cursor): DescribeStatement {
  const [subject, name] = described(cursor)
  const withInternals = cursor.accept('with')
  if (withInternals) cursor.expect('internals')
  return { kind: 'describe', subject, name, withInternals }
}

function described(cursor: Cursor): [DescribeStatement['subject'], DescribeStatement['name']] {
  const named = (): DescribeStatement['name'] => cursor.qualifiedName('a name')
  const keyspace = (): DescribeStatement['name'] =>
    isName(cursor.token) ? { keyspace: undefined, name: keyspaceName(cursor) } : undefined

  if (cursor.acceptPair('full', 'schema')) return ['fullSchema', undefined]
  if (cursor.accept('schema')) return ['schema', undefined]
  if (cursor.acceptPair('only', 'keyspace')) return ['onlyKeyspace', keyspace()]
  if (cursor.accept('keyspace')) return ['keyspace', keyspace()]
  if (acceptTable(cursor)) return ['table', named()]
  if (cursor.accept('index')) return ['index', named()]
  if (cursor.acceptPair('materialized', 'view')) return ['view', named()]
  // The remaining words are not reserved, so each may also be the name of a keyspace or table.
  if (cursor.peek(1).key === '.') return ['any', named()]
  if (cursor.accept('columnfamilies')) return ['tables', undefined]
  for (const subject of LISTED_SUBJECTS) if (cursor.accept(subject)) return [subject, undefined]
  for (const subject of NAMED_SUBJECTS) {
    if (isName(cursor.peek(1)) && cursor.accept(subject)) return [subject, named()]
  }
  return ['any', named()]
}

const LISTED_SUBJECTS = [
  'cluster',
  'keyspaces',
  'tables',
  'types',
  'functions',
  'aggregates',
] as const
const NAMED_SUBJECTS = ['type', 'function', 'aggregate'] as const
