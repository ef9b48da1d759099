import { type Keyspace, keyspaceId } from '@cassiopeia/protocol'
import { invalid } from '../common/errors'
import { parseStatement } from '../syntax'
import { editSchema, keyspaceOfStatement } from './edit-schema'
import { parseKeyspaceOptions, withKeyspaceOptions } from './keyspace-options'
import { keyspaceIdsOf, type SchemaSource, schemaOf } from './map-schema'
import type { Schema } from './model'
import { encodeSchema, type StoredSchema } from './stored'

const ONLY_MEMBER = Object.freeze({
  id: '',
  address: '',
  rack: 'rack1',
  datacenter: 'datacenter1',
  weight: 1,
  state: 'normal',
})

/**
 * Runs `USE`, `CREATE KEYSPACE` and statements about tables, types and indexes on an empty schema,
 * without a cluster. A keyspace is created when it is first named, and has one replica. For tests
 * and tools.
 */
export function schemaFromStatements(statements: readonly string[]): Schema {
  return schemaOf(mapAfter(statements))
}

/** Returns the size of the schema that these statements create; see `SCHEMA_BYTES_MAX`. */
export function schemaBytesOf(statements: readonly string[]): number {
  return mapAfter(statements).cqlSchema!.content.length
}

function mapAfter(statements: readonly string[]): SchemaSource {
  const keyspaces: Keyspace[] = []
  const map: SchemaSource = { epoch: 1, members: [ONLY_MEMBER], replicationFactor: 1, keyspaces }
  const ensure = (name: string): number => {
    const number = keyspaces.length + 1
    const id = keyspaceIdsOf(map).get(name) ?? keyspaceId({ count: number, number })
    if (!keyspaceIdsOf(map).has(name)) keyspaces.push({ name, id, replicationFactor: 1 })
    return id
  }
  let schema: StoredSchema = { lastNumber: 0, keyspaces: [] }
  let keyspace: string | undefined
  for (const [at, text] of statements.entries()) {
    const { statement } = parseStatement(text)
    if (statement.kind === 'use') {
      keyspace = statement.keyspace
    } else if (statement.kind === 'createKeyspace') {
      const options = parseKeyspaceOptions(statement.properties)
      schema = withKeyspaceOptions(schema, ensure(statement.keyspace), options)
    } else if ('isOptional' in statement && !('keyspace' in statement || 'role' in statement)) {
      ensure(keyspaceOfStatement(statement, keyspace))
      const tableId = at.toString(16).padStart(32, '0')
      const context = { keyspaceIds: keyspaceIdsOf(map), keyspace, wallMs: 0, tableId, warn() {} }
      schema = editSchema(schema, statement, context).schema
    } else {
      throw invalid(
        `This statement needs a cluster: ${'role' in statement ? statement.kind : text}`,
      )
    }
  }
  const content = encodeSchema(schema.keyspaces)
  const cqlSchema = { lastNumber: schema.lastNumber, content, edits: Buffer.alloc(0) }
  return { ...map, cqlSchema }
}
