import { keyspaceId } from '@cassiopeia/protocol'
import { schemaFromStatements } from '../../src/schema/from-statements'
import { type SchemaSource, schemaOf } from '../../src/schema/map-schema'
import { encodeSchema, type StoredKeyspace } from '../../src/schema/stored'

test('schema: --lost skips numbers: an unchanged table takes them for dropped columns', () => {
  const { stored } = schemaFromStatements(['CREATE TABLE ks.t (k int PRIMARY KEY)']).tables[0]!
  const id = keyspaceId({ count: 1, number: 1 })
  const keyspace: StoredKeyspace = {
    id,
    isByDatacenter: false,
    isDurable: true,
    types: [],
    tables: [stored],
  }
  const mapWith = (lastNumber: number): SchemaSource => ({
    epoch: 1,
    members: [],
    replicationFactor: 1,
    keyspaces: [{ name: 'ks', id, replicationFactor: 1 }],
    cqlSchema: { lastNumber, content: encodeSchema([keyspace]), edits: Buffer.alloc(0) },
  })
  const after = schemaOf(mapWith(100_002), schemaOf(mapWith(2)))
  // Otherwise `mergeRow` refuses a column that only the lost voters knew, until a restart.
  expect(after.table('ks', 't').lastNumber).toBe(100_002)
})
