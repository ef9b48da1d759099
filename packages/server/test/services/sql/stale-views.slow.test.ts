import type { CassioClient, SqlView } from '@cassiopeia/client'
import { sqlite } from '@cassiopeia/sql'
import { byTier } from '../../../../../test/tiers'
import { connectClient, failure, withCluster } from '../../../../kv/test/node/support'
import type { SimulatedCluster } from '../../../src'
import { insert, SCHEMA } from './support'

type Writer = Pick<SqlView, 'write'>

/** `near` sends its SQL to node 0. `far` writes through another view: node 2's, or its own. */
function withViews(
  kind: string,
  body: (near: CassioClient, far: Writer, cluster: SimulatedCluster) => Promise<void>,
) {
  return withCluster(
    { seed: 'stale views', node: { partitionBits: byTier(10, 12) } },
    async (cluster) => {
      const connect = (name: string, node: number) =>
        connectClient(cluster, { name, contactPoints: [cluster.contactPoints[node]!] })
      const [near, far] = [await connect('near', 0), await connect('far', 2)]
      await cluster.run(near.sql.applySchema(SCHEMA))
      await cluster.advance(1_000)
      await cluster.run(far.sql.query('SELECT * FROM items'))
      await body(
        near,
        kind === 'a node' ? far.sql : await cluster.run(far.sql.view(sqlite)),
        cluster,
      )
    },
  )
}

describe.each(['a node', 'a client'])('sql: the view of %s', (kind) => {
  test('sql: it is cut off: a DELETE of a row that it lacks fails', () =>
    withViews(kind, async (near, far, cluster) => {
      cluster.partition([
        [0, 1, 'near'],
        [2, 'far'],
      ])
      await cluster.advance(10_000)
      await cluster.run(insert(near, 1))
      await cluster.advance(20_000)
      const error = await cluster.run(failure(far.write('DELETE FROM items WHERE id = 1')))
      expect(error).toMatchObject({ code: 'CASSIO_TIMEOUT', applied: 'none' })
      cluster.heal()
      await cluster.advance(10_000)
      const { results } = await cluster.run(far.write('DELETE FROM items WHERE id = 1'))
      expect(results[0]!.rowsAffected).toBe(1)
    }))

  test.each([
    ['all nodes run', undefined],
    ['a node is down', 1],
  ])('sql: %s: a write that changes nothing does not wait for a poll to end', (_, down) =>
    withViews(kind, async (_near, far, cluster) => {
      if (down !== undefined) cluster.kill(down)
      const { simulation } = cluster
      // One slow packet could take all of the time.
      simulation.setLink({ tailProbability: 0 })
      await cluster.advance(10_000)
      const beganMs = simulation.nowMs
      for (let i = 0; i < 10; i += 1) await cluster.run(far.write('DELETE FROM items WHERE id = 1'))
      expect(simulation.nowMs - beganMs).toBeLessThan(100)
    }),
  )
})

test("sql: a client's host sleeps and wakes offline: its view's staleMs counts the sleep", () =>
  withViews('a client', async (_near, far, cluster) => {
    const view = far as SqlView
    const host = cluster.simulation.processes.find(({ name }) => name === 'far')!
    cluster.partition([[0, 1, 2, 'near'], ['far']])
    host.suspend('wall')
    await cluster.advance(30_000)
    host.wake()
    expect(view.queryValues('SELECT * FROM items').staleMs).toBeGreaterThanOrEqual(30_000)
    expect(view.staleMs).toBeGreaterThanOrEqual(30_000)
    cluster.heal()
    await cluster.advance(20_000)
    expect(view.staleMs).toBeLessThan(10_000)
  }))
