/** CQL tables with indexes, which the release creates and the present version has to build. */
import assert from 'node:assert/strict'
import type { Load } from './journal'
import type { Site } from './site'
import type { Check } from './stored'

const ROWS = 2_000
const COLOURS = ['red', 'green', 'blue', 'black']
const IDS = Array.from({ length: ROWS }, (_, id) => id)

type Execute = (text: string, values?: unknown[]) => Promise<number[]>

/**
 * Returns a function that runs idempotent statements, and returns their rows' ids. Nodes share an
 * IP address here, so the driver cannot fail over, and this function tries the next node itself.
 */
function connect(site: Site): Execute {
  // The third node may be in another datacenter.
  const addresses = site.cluster.addresses.slice(0, 2)
  const drivers: (ReturnType<Site['cql']> | undefined)[] = []
  let turn = 0
  return async (text, values = []) => {
    for (let attempt = 1, at = turn++; ; attempt += 1, at += 1) {
      at %= addresses.length
      const driver = drivers[at] ?? site.cql([addresses[at]!], 'dc1')
      drivers[at] = driver
      try {
        const { rows = [] } = await driver.execute(text, values, { fetchSize: 100 * ROWS })
        return rows.map(({ id }) => id).sort((a, b) => a - b)
      } catch (error) {
        if (attempt === 3) throw error
        // The driver would wait before it dials a restarted node again.
        if (drivers[at] === driver) drivers[at] = undefined
      }
    }
  }
}

/** Rows that were written, changed and deleted before the upgrade. */
export async function storeIndexedRows(site: Site): Promise<Check> {
  await site.cassio(
    'cql',
    `CREATE TABLE carts.items (id int PRIMARY KEY, colour text, price int, tags set<text>);
     CREATE INDEX ON carts.items (colour);
     CREATE INDEX ON carts.items (tags);
     CREATE INDEX ON carts.items (price) USING 'sai'`,
  )
  const execute = connect(site)
  const store = async (id: number) => {
    const row = [id, COLOURS[id % 4], id, [`tag${id % 50}`]]
    await execute('INSERT INTO carts.items (id, colour, price, tags) VALUES (?, ?, ?, ?)', row)
    if (id % 3 === 0) await execute("UPDATE carts.items SET colour = 'gold' WHERE id = ?", [id])
    if (id % 7 === 0) await execute('DELETE FROM carts.items WHERE id = ?', [id])
  }
  for (let at = 0; at < ROWS; at += 50) await Promise.all(IDS.slice(at, at + 50).map(store))
  const matches: Record<string, (id: number) => boolean> = {
    "colour = 'red'": (id) => id % 4 === 0 && id % 3 !== 0,
    "colour = 'gold'": (id) => id % 3 === 0,
    "tags CONTAINS 'tag9'": (id) => id % 50 === 9,
    'price >= 1900': (id) => id >= 1_900,
  }
  return async (from) => {
    const select = connect(from)
    for (const [where, isMatch] of Object.entries(matches)) {
      const expected = IDS.filter((id) => id % 7 !== 0 && isMatch(id))
      assert.deepEqual(await select(`SELECT id FROM carts.items WHERE ${where}`), expected, where)
    }
  }
}

/** Each row moves from one indexed value to another, and the index must show that immediately. */
export async function writeIndexedRows(site: Site): Promise<Load> {
  await site.cassio(
    'cql',
    'CREATE TABLE carts.orders (id int PRIMARY KEY, state text); CREATE INDEX ON carts.orders (state)',
  )
  const execute = connect(site)
  const byState = 'SELECT id FROM carts.orders WHERE state = ?'
  return {
    name: 'CQL rows with an index',
    pauseMs: 400,
    async write(n) {
      await execute('INSERT INTO carts.orders (id, state) VALUES (?, ?) IF NOT EXISTS', [n, 'new'])
      assert.deepEqual(await execute(byState, ['new']), [n])
      await execute("UPDATE carts.orders SET state = 'paid' WHERE id = ? IF state = 'new'", [n])
    },
    read: (from) => connect(from)(byState, ['paid']),
  }
}
