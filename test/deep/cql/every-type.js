/** A table with a column of every type, and a session that reads and writes serialized values. */
const { CqlLevel, loadClient } = require('@cassiopeia/cql')
const { nodePorts } = require('@cassiopeia/env')

/** Each type with literals that cqlsh and DSBulk can write, and then those that they lose. */
const TYPES = [
  ['ascii', ["'=1+1'", "'''=a'", "' a '", "'null'", "'#'"], ["''"]],
  [
    'text',
    [`'"é", 😀'`, "'C:\\new\\\\x\\'", "'a\r\nb\t\x01'", `'\\", \\'`, `'"a'`],
    ["''", "'\0'"],
  ],
  ['blob', ['0x00ff', '0xd3169b', '0x9ee965', '0x']],
  ['boolean', ['true', 'false']],
  ['inet', ["'127.0.0.1'", "'::1'"], ['blob_as_inet(0x00000000000000000000ffff7f000001)']],
  ['uuid', ['123e4567-e89b-42d3-a456-426614174000']],
  ['timeuuid', ['123e4567-e89b-12d3-a456-426614174000']],
  ['tinyint', ['-128', '127']],
  ['smallint', ['-32768', '1000']],
  ['int', ['-2147483648', '0'], ['blob_as_int(0x)']],
  ['bigint', ['-9223372036854775808', '9007199254740993']],
  ['varint', ['-123456789012345678901234567890', '128']],
  ['float', ['1.125', '-0.0', 'NaN', '1e20'], ['1e-45', '3.4028235e38']],
  ['double', ['0.1', '-0.0', 'NaN', '-Infinity'], ['5e-324', '0.30000000000000004']],
  ['decimal', ['1.500', '-12345678901234567890.123456789', '1.23E+20']],
  ['timestamp', ["'2026-12-31 23:59:59.123Z'", '0', '-1000'], ['9223372036854775807']],
  ['date', ["'2024-02-29'", "'1900-01-01'"], ['0']],
  ['time', ["'23:59:59.123456789'", "'00:00:00'"]],
  ['duration', ['1y2mo3d4h5ms', '-90m'], ['0s']],
  ['list<text>', [`['b', 'it''s', '', '"]\\,\n']`, "['a', 'a']"]],
  ['set<date>', ["{'2026-01-02', '2026-01-01'}"]],
  ['map<time, frozen<list<blob>>>', ["{'10:00:00': [0xcafe01], '11:00:00': []}"]],
  ['frozen<map<timestamp, bigint>>', ['{1000: 9007199254740993}', '{}']],
  ['tuple<int, text, double>', ["(1, 'a', 0.5)"], ["(null, 'b', null)"]],
  ['place', [`{"Name": 'a: b', zip: 1}`, '{zip: 2}']],
  ['vector<float, 2>', ['[0.5, -1]'], ['[NaN, -0.0]']],
].map(([type, common, rare = []]) => ({ name: `a_${/\w+/.exec(type)}`, type, common, rare }))

/** Creates the keyspace `files`, with `tables` that have these columns and a static one. */
async function createTables({ hosts, port }, columns, tables) {
  const addresses = hosts.map((host) => ({ host, port }))
  const options = { level: CqlLevel.QUORUM, timeoutMs: 60_000 }
  const session = new (loadClient().CqlSession)(nodePorts(), addresses, options)
  const replication = `{'class': 'SimpleStrategy', 'replication_factor': ${hosts.length}}`
  const definitions = columns.map(({ name, type }) => `${name} ${type}`)
  for (const text of [
    `CREATE KEYSPACE files WITH replication = ${replication}`,
    'USE files',
    'CREATE TYPE place ("Name" text, zip int)',
    ...tables.map(
      (table) =>
        `CREATE TABLE ${table} (k int, c int, s int STATIC, ${definitions}, PRIMARY KEY (k, c))`,
    ),
  ]) {
    await session.query(text)
    await session.awaitSchemaAgreement()
  }
  return session
}

/** Writes rows until each of `literalsOf(column)` is in one. */
async function insertLiterals(session, table, columns, literalsOf) {
  const lists = columns.map(literalsOf)
  for (let c = 0; lists.some((list) => c < list.length); c++) {
    const [names, values] = [
      columns.map(({ name }) => name),
      lists.map((list) => list[c % list.length]),
    ]
    await session.query(`INSERT INTO ${table} (k, c, s, ${names}) VALUES (0, ${c}, 1, ${values})`)
  }
}

module.exports = { TYPES, createTables, insertLiterals }
