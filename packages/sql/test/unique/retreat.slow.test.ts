import { readSqliteBinary } from '@cassiopeia/env'
import { parseSchema } from '../../src/schema/parse-schema'
import { sqliteOpener } from '../../src/sqlite/sqlite-database'
import { retreatOf } from '../../src/unique/retreat'
import { inWorld } from '../world'

const table = (items: string) => `CREATE TABLE t (id INT PRIMARY KEY UNIQUE, a UNIQUE, ${items});`
const INDEX = 'CREATE UNIQUE INDEX i ON t (lower(b));'

test.each([
  [table('b CONSTRAINT "u" UNIQUE'), 'old'],
  [table('b, CONSTRAINT u UNIQUE (a, b), UNIQUE (b COLLATE NOCASE)'), 'old'],
  [table('b UNIQUE, UNIQUE (b) UNIQUE (b, a)'), 'old'],
  [`${table('b')} ${INDEX} CREATE INDEX j ON t (b)`, 'old'],
  [table('b UNIQUE, c, UNIQUE (c), CHECK (c > 0)'), table('b, c, CHECK (c > 0)')],
  [table('b, c') + INDEX, `${table('b, c')};`],
])('sql: after a duplicate, %s becomes %s', (sql, expected) =>
  inWorld(async ({ ports }) => {
    const open = sqliteOpener(readSqliteBinary(), ports)
    const old = parseSchema(table('b'), open())
    const retreat = retreatOf(old, parseSchema(sql, open()), open)
    const packed = (text: string) => text.replaceAll(' ', '')
    expect(retreat === old ? 'old' : packed(retreat.sql)).toBe(packed(expected))
  }),
)
