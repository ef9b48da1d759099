import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import type { ValueKind } from '@cassiopeia/protocol'
import { inWorld, type World } from '../../packages/sql/test/world'

/** Keys, values in hex and a `seen`, as the first version with SQL wrote them. Never write it anew. */
const FIXTURE: {
  schema: string
  writes: string[][]
  keys: { key: string; kind: ValueKind; hex: string }[]
  seen: string
} = JSON.parse(readFileSync(join(__dirname, 'sql.json'), 'utf8'))

const ROWS = [
  [-(2n ** 63n), 'a/b é', Buffer.from([0, 255]), 0.5, null],
  [7, '', Buffer.alloc(0), 2, 'any'],
]

const rowKeys = ({ store }: World) => [...store.keys.keys()].filter((key) => key !== 'sql/.schema')

describe('formats: SQL', () => {
  test('formats: SQL, version 1: rows with and without a mark, and a deleted one, are read', () =>
    inWorld(
      async (world) => {
        const writes = FIXTURE.keys.map(({ key, kind, hex }) => ({
          key: Buffer.from(key),
          value: { kind, bytes: Buffer.from(hex, 'hex'), expiryMs: 0 },
        }))
        await world.store.commit({ reads: [], writes })
        const params = { sql: 'SELECT * FROM t ORDER BY i', after: FIXTURE.seen }
        expect((await world.open().query(params)).rows).toEqual(ROWS)
        await world.sleep(1_000)
        expect(world.sql.state().tables).toMatchObject([{ rows: 2, skipped: 0 }])
      },
      { schema: FIXTURE.schema },
    ))

  test('formats: SQL, version 1: the same statements write the same keys and values', () =>
    inWorld(
      async (world) => {
        for (const statements of FIXTURE.writes) await world.write(...statements)
        // The bytes of a mark are random, or a time.
        const masked = (hex: string) => hex.replace(/93c408.{16}02c4(00|10.{32})$/, 'MARK')
        expect(
          rowKeys(world).map((key) => [
            key,
            masked(world.store.find(key).value!.bytes.toString('hex')),
          ]),
        ).toEqual(FIXTURE.keys.map(({ key, hex }) => [key, masked(hex)]))
      },
      { schema: FIXTURE.schema },
    ))
})
