import type { KeyedRandom } from '@cassiopeia/env'
import type { SqlParameter, SqlStatement } from '@cassiopeia/protocol'

export const SCHEMA = `
  CREATE TABLE accounts (id INTEGER PRIMARY KEY, balance INTEGER NOT NULL) STRICT;
  CREATE TABLE counters (id INTEGER PRIMARY KEY, a INTEGER NOT NULL, b INTEGER NOT NULL) STRICT;
  CREATE TABLE users (id INTEGER PRIMARY KEY, name TEXT COLLATE NOCASE, score INTEGER) STRICT;
  CREATE TABLE apps (user_id INTEGER, n TEXT, state TEXT, size REAL, PRIMARY KEY (user_id, n)) STRICT;
  CREATE INDEX apps_by_state ON apps (state);`
export const TABLES = ['accounts', 'counters', 'users', 'apps']
export const TOTAL = 1_000
const ACCOUNTS = 6
const USERS = 5

export const FIRST_ROWS: SqlStatement[] = [
  { sql: `INSERT INTO accounts VALUES (0, ${TOTAL}), (1, 0)` },
  { sql: 'INSERT INTO counters VALUES (1, 0, 0)' },
]

const query = (sql: string, ...params: SqlParameter[]): SqlStatement => ({ sql, params })

/** Queries of each kind. Those with a LIMIT have a total order. */
export const QUERIES: readonly SqlStatement[] = [
  query('SELECT * FROM apps'),
  ...[1, 2, '2', 2.5, null].map((id) => query('SELECT n, state FROM apps WHERE user_id = ?', id)),
  query('SELECT a.size FROM apps a WHERE a.size > ?2 AND a.state = ?1 ORDER BY 1 -- x', 'on', 2),
  query('SELECT n FROM apps WHERE size < 3 OR size > 7 AND state = ?', 'off'),
  query('SELECT n FROM apps WHERE size BETWEEN 1 AND user_id = ?', 1),
  query('SELECT n FROM apps WHERE NOT user_id = ?', 1),
  query('SELECT score AS id FROM users WHERE name = ?', 'ADA'),
  query('SELECT max(score, 3) FROM users WHERE id IN (1, 2)'),
  query('SELECT count(*), sum(size) FROM apps WHERE user_id = ?', 1),
  query('SELECT max(score) FROM users'),
  query('SELECT state, count(*) FROM apps GROUP BY state HAVING count(*) > 1'),
  query('SELECT DISTINCT state FROM apps'),
  query('SELECT id, rank() OVER (ORDER BY score) FROM users'),
  query('SELECT id, score FROM users ORDER BY score DESC, id LIMIT 2'),
  query('SELECT name, n FROM users JOIN apps ON id = user_id WHERE state = ?', 'on'),
  query('SELECT id, n FROM users LEFT JOIN apps ON id = user_id'),
  query('SELECT a.id, b.id FROM users a, users b WHERE a.score < b.score'),
  query('SELECT id FROM users WHERE NOT EXISTS (SELECT 1 FROM apps WHERE user_id = id)'),
  query('SELECT id FROM users WHERE score > (SELECT avg(score) FROM users)'),
  query('SELECT id FROM users WHERE (id + 1, name, score) NOT IN users'),
  query('SELECT id FROM users UNION SELECT user_id FROM apps'),
  query('SELECT id, balance FROM accounts'),
]

/** Moves money. Accounts come and go, so that deletes must appear together with updates, too. */
export function transfer(random: KeyedRandom): SqlStatement[] {
  const from = random.below(ACCOUNTS)
  const to = (from + 1 + random.below(ACCOUNTS - 1)) % ACCOUNTS
  const add = 'ON CONFLICT DO UPDATE SET balance = balance + excluded.balance'
  // A write of one row has no mark, but carries on what an earlier write has done to that row.
  if (random.chance(0.25))
    return [query('UPDATE accounts SET balance = balance WHERE id = ?', from)]
  if (random.chance(0.3)) {
    return [
      query(`INSERT INTO accounts SELECT ?, balance FROM accounts WHERE id = ? ${add}`, to, from),
      query('DELETE FROM accounts WHERE id = ?', from),
    ]
  }
  const amount = 1 + random.below(50)
  return [query(`INSERT INTO accounts VALUES (?, ?), (?, ?) ${add}`, from, -amount, to, amount)]
}

export function anyChange(random: KeyedRandom): SqlStatement[] {
  const of = <Item>(...items: Item[]) => items[random.below(items.length)]!
  const draw = () => {
    const [id, n, size] = [random.below(USERS), of('a', 'b/é', ''), random.below(10)]
    const state = of('on', 'off', null)
    return of(
      query('REPLACE INTO users VALUES (?, ?, ?)', id, of('ada', 'Bob', null), random.below(6)),
      query('REPLACE INTO apps VALUES (?, ?, ?, ?)', id, n, state, size),
      query('INSERT OR IGNORE INTO apps VALUES (?, ?, ?, ?)', id, n, state, size),
      query('UPDATE apps SET state = ? WHERE size <= ?', state, size),
      query('UPDATE OR REPLACE apps SET user_id = ? WHERE size = ?', id, size),
      query('UPDATE users SET score = (score + 1) % 6 WHERE id = ?', id),
      query('DELETE FROM users WHERE id = ?', id),
      query('DELETE FROM apps WHERE user_id = ? AND n <> ?', id, n),
    )
  }
  return Array.from({ length: 1 + random.below(2) }, draw)
}
