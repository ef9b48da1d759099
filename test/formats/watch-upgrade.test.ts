import { Cleanup } from '../integration/world'
import { startMixedCluster } from './mixed-cluster'

const SEATS = 100
const cleanup = new Cleanup()
afterEach(() => cleanup.run())

test('processes: two replicas run 641741d: a view of the third node shows only winners', async () => {
  const plan = { release: '641741d', flags: ['--partition-bits', '10'] } as const
  const { cluster } = await startMixedCluster(cleanup, 2, plan)
  const client = await cluster.client()
  const seats = { tables: { seats: 'seat/' } }
  await client.sql.query('SELECT * FROM seats', [], seats)
  const winners: string[] = []
  for (let seat = 0; seat < SEATS; seat += 1) {
    const claims = cluster.nodes.map(async ({ address }, guest) => {
      const request = { method: 'PUT', headers: { 'If-None-Match': '*' }, body: `guest ${guest}` }
      const answer = await fetch(`http://${address}/v1/keys/seat/${seat}`, request)
      await answer.arrayBuffer()
      if (answer.ok) winners.push(`seat/${seat} "guest ${guest}"`)
    })
    await Promise.all(claims)
  }
  expect(winners).toHaveLength(SEATS)

  // The write proves through the earlier nodes that the view is current.
  await client.sql.applySchema('CREATE TABLE copies (line TEXT PRIMARY KEY) STRICT')
  await client.sql.write("INSERT INTO copies SELECT key || ' ' || value FROM seats", seats)
  const { rows } = await client.sql.queryValues('SELECT line FROM copies')
  expect(rows.flat().sort()).toEqual(winners.sort())
}, 120_000)
