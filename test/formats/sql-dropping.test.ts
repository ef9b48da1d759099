import type { ValueKind } from '@cassiopeia/protocol'
import { failure, inWorld } from '../../packages/sql/test/world'
import { frozen } from './frozen'

const SCHEMA = ['a', 'b'].map((name) => `CREATE TABLE ${name} (id INTEGER PRIMARY KEY) STRICT;`)

/** Returns the keys after a drop of both tables has stored the schema, but deleted no row. */
async function make() {
  const keys: [key: string, kind: ValueKind, hex: string][] = []
  await inWorld(
    async (world) => {
      const { store } = world
      for (const name of ['a', 'b']) await world.write(`INSERT INTO ${name} VALUES (1)`)
      const { commit } = store
      store.commit = (params) =>
        params.writes[0]!.value ? commit.call(store, params) : Promise.reject(new Error('lost'))
      await failure(world.sql.applySchema({ sql: '', drop: true }))
      for (const [key, { value }] of store.keys) {
        if (value) keys.push([key, value.kind, value.bytes.toString('hex')])
      }
    },
    { schema: SCHEMA.join('') },
  )
  return keys
}

test('formats: the note of an interrupted SQL drop: its rows do not return', async () => {
  const keys = await frozen('sql-dropping-1', make)
  await inWorld(
    async (world) => {
      const writes = keys.map(([key, kind, hex]) => ({
        key: Buffer.from(key),
        value: { kind, bytes: Buffer.from(hex, 'hex'), expiryMs: 0 },
      }))
      await world.store.commit({ reads: [], writes })
      await world.sleep(100)
      const apply = (sql: string, drop = false) => failure(world.sql.applySchema({ sql, drop }))
      for (const sql of SCHEMA) expect(await apply(sql)).toMatch(/drop of . is not finished/)
      expect(await apply(SCHEMA.join(''), true)).toBe('no error')
      await world.sleep(100)
      expect(await world.rows('SELECT * FROM a UNION ALL SELECT * FROM b')).toEqual([])
    },
    { schema: '' },
  )
})
