import { KeyedRandom } from '@cassiopeia/env'
import { testSeeds } from '../../../test/seed'
import { PAGE_LIMITS, type PageLimits, schemaFromStatements } from '../src'
import { MemoryTables, TINY_PAGES } from './memory-tables'
import { numbersOf, prepareIn, upTo } from './statements'

const SCHEMA = schemaFromStatements([
  'CREATE TABLE shop.t (k int, c int, v int, f int, PRIMARY KEY (k, c))',
])
const ROWS = 40

/** Makes a write before each request of a reader. */
class BusyTables extends MemoryTables {
  requests = 0
  private timestamp = 0n

  constructor(limits: PageLimits, nextWrite: () => string) {
    super(limits)
    const read = this.cells.read.bind(this.cells)
    this.cells.read = async (...request) => {
      this.requests += 1
      await this.run(nextWrite())
      return read(...request)
    }
  }

  run(text: string) {
    this.timestamp += 1n
    return prepareIn(SCHEMA, text)(this, { timestamp: this.timestamp })
  }
}

const set = (what: string, rows: unknown) => `UPDATE t SET ${what} WHERE k = 0 AND c IN (${rows});`
const remove = (from: number, to: number) =>
  `DELETE FROM t WHERE k = 0 AND c >= ${from} AND c <= ${to};`
const batch = (...texts: string[]) => `BEGIN BATCH ${texts.join(' ')} APPLY BATCH`

describe('isolation: a batch is written before each request of a read', () => {
  describe.each([
    'SELECT v FROM t WHERE k = 0',
    `SELECT v FROM t WHERE k = 0 ORDER BY c DESC LIMIT ${ROWS}`,
    `SELECT v FROM t WHERE k = 0 AND c IN (${upTo(ROWS)})`,
    'SELECT v FROM t WHERE k IN (0, 1) AND f = 1 ALLOW FILTERING',
    'SELECT sum(v) FROM t WHERE k = 0',
    'SELECT v FROM t',
  ])('%s', (text) => {
    testSeeds('the total stays, and the read ends', 2, async (seed) => {
      const random = new KeyedRandom(seed, 'isolation')
      const limits = { ...TINY_PAGES, snapshotBytesMax: PAGE_LIMITS.snapshotBytesMax }
      const store = new BusyTables(limits, () => {
        const [c, n] = [random.below(ROWS / 2), 1 + random.below(1_000)]
        const other = ROWS - 1 - c
        if (random.chance(0.3)) return batch(remove(c, c), remove(other, other))
        return batch(set(`v = ${n}`, c), set(`v = ${-n}`, other))
      })
      await store.run(set('f = 1', upTo(ROWS)))
      for (let reads = 0; reads < 6; reads += 1) {
        store.requests = 0
        const total = numbersOf(await store.run(text)).reduce((sum, [v]) => sum + (v ?? 0), 0)
        expect(total).toBe(0)
        expect(store.requests).toBeLessThan(20)
      }
    })
  })

  test('a busy queue with many deletes: its newest row costs few requests', async () => {
    let c = 0
    const next = () => batch(remove(c, c++), set(`v = ${c}`, c))
    const store = new BusyTables(PAGE_LIMITS, next)
    while (c < 200) await store.run(next())
    const result = await store.run('SELECT v FROM t WHERE k = 0 ORDER BY c DESC LIMIT 1')
    expect(numbersOf(result)).toEqual([[c]])
    expect(store.requests).toBeLessThan(5)
  })

  test('the partition is larger than a snapshot: each row is still whole', async () => {
    let n = 0
    const store = new BusyTables({ ...PAGE_LIMITS, snapshotBytesMax: 4_000 }, () => {
      n += 1
      const rows = n < 8 ? upTo(ROWS) : [0]
      return batch(set(`v = ${n}`, rows), set(`f = ${n}`, rows))
    })
    const rows = numbersOf(await store.run('SELECT v, f FROM t WHERE k = 0'))
    expect(rows).toHaveLength(ROWS)
    expect(store.requests).toBeGreaterThan(1)
    for (const [v, f] of rows) expect(v).toBe(f)
  })
})
