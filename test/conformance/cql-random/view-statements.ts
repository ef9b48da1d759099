const VIEW = 'CREATE MATERIALIZED VIEW'
const ALTER = 'ALTER MATERIALIZED VIEW'
const KEYS = 'k IS NOT NULL AND c IS NOT NULL AND d IS NOT NULL'
const ALL = `${KEYS} AND v IS NOT NULL`
const KEY = 'PRIMARY KEY (v, k, c, d)'
const USUAL = `AS SELECT * FROM t WHERE ${ALL} ${KEY}`

const CATALOGUE = [
  'DESCRIBE TABLE t',
  'DESCRIBE TABLES',
  ...[
    'view_name, base_table_name, include_all_columns, where_clause, comment FROM system_schema.views',
    'table_name FROM system_schema.tables',
    'table_name, column_name, kind, position, type FROM system_schema.columns',
  ].map((text) => `SELECT ${text} WHERE keyspace_name = 'drawn'`),
]

/** What may follow the name of a new view. */
const DEFINITIONS = [
  ...['v, k, c, d, s, w, w', 'w', 'v, k, c, d, no', 'v, k, c, d AS e', 'v, k, c, d, ttl(w)'].map(
    (columns) => `AS SELECT ${columns} FROM t WHERE ${ALL} ${KEY}`,
  ),
  ...['no', 'system.t', 'by_v', 'counts', 'statics', 'graceless'].map(
    (table) => `AS SELECT * FROM ${table} WHERE k > 0 AND c > 0 PRIMARY KEY (c, k)`,
  ),
  ...['(v, k), d, c', 'k, c, d', 'v, k, c', 'v, w, k, c, d', 'v, v, k, c, d', 'no, k, c, d'].map(
    (key) => `AS SELECT * FROM t WHERE ${ALL} AND w IS NOT NULL PRIMARY KEY (${key})`,
  ),
  ...['s', 'e'].map(
    (one) => `AS SELECT * FROM t WHERE ${KEYS} AND ${one} IS NOT NULL PRIMARY KEY (${one},k,c,d)`,
  ),
  ...[
    ...[
      'k=1',
      'k in (1,2)',
      'k>1 and (k<=5)',
      'd = -1',
      'c > 1 AND d < 2',
      '(c,d)>(1,2)',
      'c IN ()',
    ],
    ...['(c,d) IN ((1,2),(3,4))', "v = 'a'", 'w > 1', 's CONTAINS 1', "k = 'a'", 'k = ?', 'k != 1'],
    ...['token(k) > 0', 'no IS NOT NULL', 'k = 1 AND k = 2', 'k IS NULL'],
  ].map((relation) => `AS SELECT * FROM t WHERE ${ALL} AND ${relation} ${KEY}`),
  `AS SELECT * FROM t WHERE ${KEYS} ${KEY}`,
  `AS SELECT * FROM t ${KEY}`,
  `AS SELECT * FROM t WHERE ${ALL}`,
  ...[
    ...['k DESC, c ASC, d DESC', 'k DESC', 'c ASC, k ASC, d ASC'].map(
      (order) => `CLUSTERING ORDER BY (${order})`,
    ),
    ...['default_time_to_live = 1', 'default_time_to_live = 0', 'gc_grace_seconds = 0'],
    ...["comment = 'a'", 'no = 1', 'COMPACT STORAGE'],
  ].map((clause) => `${USUAL} WITH ${clause}`),
]

/** Statements about materialized views, most of which Cassandra refuses. They run in this order. */
export const VIEW_STATEMENTS: readonly string[] = [
  'CREATE TYPE pair (a int)',
  `CREATE TABLE t (k int, c int, d int, v text, w int, s set<int>, e duration, p frozen<pair>,
    PRIMARY KEY (k, c, d)) WITH CLUSTERING ORDER BY (c DESC, d ASC)`,
  'CREATE TABLE counts (k int, c int, n counter, PRIMARY KEY (k, c))',
  'CREATE TABLE statics (k int, c int, s int STATIC, PRIMARY KEY (k, c))',
  'CREATE TABLE graceless (k int, c int, PRIMARY KEY (k, c)) WITH gc_grace_seconds = 0',
  ...['by_v', 'by_v', 'IF NOT EXISTS by_v', 't', 'IF NOT EXISTS t', 'no.x', '"a b"'].map(
    (name) => `${VIEW} ${name} ${USUAL}`,
  ),
  ...DEFINITIONS.flatMap((text) => [
    `${VIEW} x ${text}`,
    'DESCRIBE MATERIALIZED VIEW x',
    'DROP MATERIALIZED VIEW IF EXISTS x',
  ]),
  `${VIEW} by_p AS SELECT p, k, c, d FROM t WHERE ${KEYS} AND p IS NOT NULL PRIMARY KEY (p,k,c,d)`,
  `${VIEW} some AS SELECT k, c, d, v FROM t WHERE ${ALL} AND c > 1 AND w IS NOT NULL ${KEY}`,
  ...["1, 1, 1, 'a'", "1, 2, 1, 'a'", "2, 2, 1, ''", '3, 2, 1, null'].map(
    (values) => `INSERT INTO t (k, c, d, v) VALUES (${values})`,
  ),
  ...['by_v', 'some', "by_v WHERE v = ''", 'by_v WHERE k = 1', 't WHERE v IS NOT NULL'].map(
    (rest) => `SELECT * FROM ${rest}`,
  ),
  ...['w', 'writetime(v)'].map((selector) => `SELECT ${selector} FROM some`),
  "SELECT * FROM by_v WHERE token(v) > token('')",
  "INSERT INTO by_v (v, k, c, d) VALUES ('a', 1, 1, 1)",
  "BEGIN BATCH DELETE FROM by_v WHERE v = 'a' APPLY BATCH",
  ...['TRUNCATE', 'DROP TABLE', 'DROP TABLE IF EXISTS', 'DESCRIBE', 'DESCRIBE TABLE'].map(
    (verb) => `${verb} by_v`,
  ),
  ...['CREATE INDEX ON by_v (w)', 'ALTER TABLE by_v ADD z int', 'DROP TABLE t', 'DROP TYPE pair'],
  ...['ALTER TYPE pair ADD b int', 'DROP MATERIALIZED VIEW t', 'DESCRIBE MATERIALIZED VIEW t'],
  ...['t', 'no', 'IF EXISTS no', 'by_v'].map((name) => `${ALTER} ${name} WITH comment = 'b'`),
  ...['gc_grace_seconds = 0', 'default_time_to_live = 1', 'default_time_to_live = 0', 'no = 1'].map(
    (option) => `${ALTER} by_v WITH ${option}`,
  ),
  ...['DROP e', 'DROP v', 'WITH gc_grace_seconds = 0', 'ADD z int', 'ADD y int STATIC'].map(
    (change) => `ALTER TABLE t ${change}`,
  ),
  'ALTER TABLE t RENAME c TO b',
  ...CATALOGUE,
  ...['SELECT * FROM by_v', 'SELECT * FROM some', 'TRUNCATE t', 'SELECT * FROM by_v'],
  ...['by_v', 'by_p', 'some', 'some'].map((name) => `DROP MATERIALIZED VIEW ${name}`),
  ...['SELECT * FROM by_v', 'ALTER TABLE t DROP v', 'DROP TABLE t'],
]
