import { sqlite } from '@cassiopeia/sql'
import { connectClient, withCluster } from '../../../../kv/test/node/support'
import { SCHEMA, untilHalfCommitted } from './support'

const TOTAL = 'SELECT count(*) AS n, sum(amount) AS total FROM wages'

describe.each([
  ['changes rows', 'UPDATE wages SET amount = 10 - amount', 2],
  ['inserts rows', 'INSERT INTO wages VALUES (3, 5), (4, -5)', 4],
])('sql: a node is lost during a write that %s', (_, statement, count) => {
  test.each(['a node', 'a client', 'a new client'])(
    'sql: the view of %s shows all or none',
    (kind) =>
      withCluster({ seed: 'whole writes', node: { partitionBits: 10 } }, async (cluster) => {
        const connect = (name: string, node: number) =>
          connectClient(cluster, { name, contactPoints: [cluster.contactPoints[node]!] })
        const [writer, reader] = [await connect('writer', 0), await connect('reader', 2)]
        await cluster.run(writer.sql.applySchema(SCHEMA))
        await cluster.run(writer.sql.write('INSERT INTO wages VALUES (1, 10), (2, 0)'))
        await cluster.advance(1_000)
        const open = async () => (kind === 'a node' ? reader.sql : reader.sql.view(sqlite))
        let view = kind === 'a new client' ? undefined : await cluster.run(open())
        const shown = new Set<string>()
        const look = async () => {
          view ??= await cluster.run(open())
          const [row] = await cluster.run(Promise.resolve(view.query(TOTAL)))
          shown.add(`${row!.n} rows, ${row!.total} in all`)
        }
        if (view !== undefined) await look()

        const halfway = untilHalfCommitted(cluster)
        writer.sql.write(statement).catch(() => {})
        const lost = await cluster.run(halfway)
        expect(lost).toBe(0)
        cluster.kill(lost)
        for (let i = 0; i < 40; i += 1) {
          await look()
          await cluster.advance(200)
        }
        const whole = new Set(['2 rows, 10 in all', `${count} rows, 10 in all`])
        expect([...shown].filter((each) => !whole.has(each))).toEqual([])
        // No other request has touched the keys, so the view has had the write completed.
        const rows = await cluster.run(Promise.resolve(view!.query('SELECT amount FROM wages')))
        expect(rows.map(({ amount }) => amount)).toEqual(count === 2 ? [0, 10] : [10, 0, 5, -5])
      }),
  )
})

test('sql: a node is lost during a write of 500 rows: its locks are awaited once, not in turn', () =>
  withCluster({ seed: 'whole writes', node: { partitionBits: 10 } }, async (cluster) => {
    const connect = (name: string, node: number) =>
      connectClient(cluster, { name, contactPoints: [cluster.contactPoints[node]!] })
    const [writer, other] = [await connect('writer', 0), await connect('other', 2)]
    await cluster.run(writer.sql.applySchema(SCHEMA))
    await cluster.run(other.sql.query(TOTAL))
    const halfway = untilHalfCommitted(cluster)
    const ids = 'WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 500)'
    writer.sql.write(`${ids} INSERT INTO wages SELECT i, 1 FROM n`).catch(() => {})
    cluster.kill(await cluster.run(halfway))
    await cluster.advance(2_500)
    expect(await cluster.run(other.sql.query(TOTAL))).toEqual([{ n: 500, total: 500 }])
  }))
