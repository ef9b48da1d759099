import type { CassioClient } from '@cassiopeia/client'
import { KeyedRandom } from '@cassiopeia/env'
import type { CassioError } from '@cassiopeia/protocol'
import { seeds } from '../../../../../test/seed'
import { byTier, deepOnly, deepTest } from '../../../../../test/tiers'
import { connectClient, failure, withCluster } from '../../../../kv/test/node/support'
import type { SimulatedCluster, SimulatedClusterOptions } from '../../../src'
import { insert, Reader, SCHEMA } from './support'

const ALL = 'SELECT id, name FROM items ORDER BY id'
const FEW_PARTITIONS = { partitionBits: byTier(10, 12) }

/** The client sends its SQL to node 0 for as long as that works. */
function withSql(
  body: (client: CassioClient, cluster: SimulatedCluster) => Promise<void>,
  options: Omit<SimulatedClusterOptions, 'simulated'> = {},
) {
  return withCluster({ seed: 'sql', node: FEW_PARTITIONS, ...options }, async (cluster) => {
    const client = await clientOf(cluster, 0)
    await cluster.run(client.sql.applySchema(SCHEMA))
    await body(client, cluster)
  })
}

function clientOf(cluster: SimulatedCluster, node: number): Promise<CassioClient> {
  return connectClient(cluster, {
    name: `of-${node}`,
    contactPoints: [cluster.contactPoints[node]!],
  })
}

/** Records the threads of views that a node starts from now on. `kill` lets the last one die. */
function watchThreads(cluster: SimulatedCluster, node: number) {
  const { workers } = cluster.machine(node).ports
  const start = workers.start.bind(workers)
  const threads = { started: 0, closed: 0, kill: () => {}, freeze: () => {} }
  workers.start = (entry) => {
    const handle = start(entry)
    if (entry.name !== 'runSqlView') return handle
    threads.started += 1
    let isDead = false
    let kill = () => {}
    return {
      run: (job, options) =>
        new Promise((resolve, reject) => {
          kill = () => {
            isDead = true
            reject(new Error('EWORKER: the thread died'))
          }
          threads.kill = kill
          let isFrozen = false
          threads.freeze = () => {
            isFrozen = true
          }
          const onStart = (send: (message: unknown) => void) =>
            options?.onStart?.((message) => isFrozen || send(message))
          handle.run(job, { ...options, onStart }).then(resolve, reject)
        }),
      cancel: (graceMs) => (graceMs === undefined ? handle.cancel() : kill()),
      close: async () => {
        threads.closed += 1
        if (!isDead) await handle.close()
      },
    }
  }
  return threads
}

describe('sql: through the SDK', () => {
  test('sql: values of all types: come back as they were written', () =>
    withSql(async (client, cluster) => {
      const row = { id: 2n ** 62n, name: "Zoë'; --", data: Buffer.from([0, 255]) }
      const written = await cluster.run(
        client.sql.write(['INSERT INTO items VALUES (:id, :name, :data) RETURNING id', row]),
      )
      expect(written.results).toMatchObject([{ rowsAffected: 1, rows: [[row.id]] }])
      expect(await cluster.run(client.sql.query('SELECT * FROM items'))).toEqual([row])
      const twice = await failure(cluster.run(client.sql.query('SELECT id, id FROM items')))
      expect(twice.advice).toContain('AS')
      const wrong = await failure(cluster.run(insert(client, 1).then(() => insert(client, 1))))
      expect(wrong).toMatchObject({ code: 'CASSIO_INVALID', applied: 'none' })
      const large = await failure(cluster.run(insert(client, 2, 'x'.repeat(2_000_000))))
      expect(large.code).toBe('CASSIO_REFUSED')
    }))

  test('sql: the node fails after a write: the next query sees the write, as does `after`', () =>
    withSql(async (client, cluster) => {
      const other = await clientOf(cluster, 1)
      await cluster.run(other.sql.query(ALL))
      const { seen } = await cluster.run(insert(client, 1))
      expect(await cluster.run(other.sql.query(ALL, [], { after: seen }))).toHaveLength(1)
      await cluster.run(insert(client, 2))
      cluster.kill(0)
      expect(await cluster.run(client.sql.query(ALL))).toHaveLength(2)
    }))

  test.each([1, 6, ...deepOnly(0, 3)])(
    'sql: its node dies %i ms into a write: it never runs twice',
    (ms) =>
      withSql(async (client, cluster) => {
        await cluster.run(client.sql.write('INSERT INTO wages VALUES (1, 0)'))
        const outcome = client.sql.write('UPDATE wages SET amount = amount + 1').then(
          () => [1],
          (error: CassioError) => (error.applied === 'unknown' ? [0, 1] : [0]),
        )
        await cluster.advance(ms)
        cluster.kill(0)
        const allowed = await cluster.run(outcome)
        await cluster.advance(15_000)
        const [row] = await cluster.run(client.sql.query('SELECT amount FROM wages'))
        expect(allowed).toContain(row!.amount)
      }),
  )

  test.each([4, ...deepOnly(1, 2, 3, 6)])(
    'sql: its node stops in order %i ms into a write: the write succeeds',
    (ms) =>
      withSql(async (client, cluster) => {
        await cluster.run(client.sql.write('INSERT INTO wages VALUES (1, 0)'))
        const written = client.sql.write('UPDATE wages SET amount = amount + 1')
        await cluster.advance(ms)
        await cluster.run(Promise.all([written, cluster.node(0).close()]))
        const rows = await cluster.run(client.sql.query('SELECT amount FROM wages'))
        expect(rows).toEqual([{ amount: 1 }])
      }),
  )

  deepTest('sql: the node of a subscription dies: only the differences are reported', () =>
    withSql(async (client, cluster) => {
      for (const id of [1, 2, 3]) await cluster.run(insert(client, id))
      const keyed = new Reader(client.sql.subscribe(ALL, [], { key: 'id' }))
      const plain = new Reader(client.sql.subscribe(ALL))
      const other = await clientOf(cluster, 1)
      // With its view filled, the other node writes before the subscriptions have moved.
      await cluster.run(other.sql.query(ALL))
      await cluster.advance(1_000)
      cluster.pause(0)
      const changes = ['DELETE FROM items WHERE id = 1', "UPDATE items SET name = 'b' WHERE id = 2"]
      await cluster.run(other.sql.write(...changes))
      await cluster.advance(15_000)
      expect(keyed.events.map(({ type }) => type)).toEqual(['rows', 'delete', 'update'])
      expect(keyed.events[2]).toMatchObject({ before: { name: 'item 2' }, isLast: true })
      expect(plain.events.map(({ type }) => type)).toEqual(['rows', 'delete', 'delete', 'insert'])
      expect(plain.rows).toEqual(await cluster.run(other.sql.query(ALL)))
      cluster.resume(0)
    }),
  )

  test.each(seeds(byTier(1, 2)))(
    'sql: seed %i: subscriptions equal their queries after kills',
    (seed) =>
      withSql(
        async (client, cluster) => {
          const random = new KeyedRandom(seed, 'changes')
          const queries = [ALL, 'SELECT count(*) AS id FROM items', `${ALL} LIMIT 3`]
          const readers = queries.map((sql) => new Reader(client.sql.subscribe(sql)))
          for (let round = 0; round < byTier(2, 3); round += 1) {
            for (let step = 0; step < 12; step += 1) {
              if (step === 6) cluster.kill(round)
              const id = random.u32() % 8
              const sql =
                random.unit() < 0.3
                  ? `DELETE FROM items WHERE id = ${id}`
                  : `REPLACE INTO items (id, name) VALUES (${id}, '${round} ${step}')`
              await cluster.run(client.sql.write(sql).catch(() => {}))
            }
            await cluster.run(cluster.restart(round))
            await cluster.advance(20_000)
            for (const [i, sql] of queries.entries()) {
              expect(readers[i]!.rows).toEqual(await cluster.run(client.sql.query(sql)))
            }
          }
          expect(readers[0]!.events.length).toBeGreaterThan(10)
        },
        { seed },
      ),
  )

  deepTest('sql: a node is cut off from the cluster, not from the client: subscriptions move', () =>
    withSql(async (client, cluster) => {
      const reader = new Reader(client.sql.subscribe(ALL))
      const other = await clientOf(cluster, 1)
      await cluster.advance(1_000)
      cluster.partition([[0], [1, 2]])
      await cluster.run(insert(other, 1))
      await cluster.advance(30_000)
      expect(reader.rows).toHaveLength(1)
    }),
  )

  test('sql: more subscriptions than calls on a connection: each gets its own rows', () =>
    withSql(async (client, cluster) => {
      const sql = 'SELECT id FROM items WHERE id = ?'
      const readers = Array.from(
        { length: 300 },
        (_, i) => new Reader(client.sql.subscribe(sql, [i])),
      )
      const wrong = new Reader(client.sql.subscribe('SELECT nothing FROM items'))
      await cluster.advance(1_000)
      await cluster.run(insert(client, 299))
      await cluster.advance(1_000)
      expect(readers.flatMap(({ events }) => events)).toHaveLength(301)
      expect(readers[299]!.rows).toEqual([{ id: 299 }])
      expect(wrong.error).toMatchObject({ code: 'CASSIO_INVALID' })
      await cluster.run(client.disconnect())
      expect(readers[0]!.error).toBeUndefined()
    }))

  deepTest(
    'sql: a view: opens with the first request, and closes ten minutes after its last use',
    () =>
      withCluster({ nodes: 1, node: FEW_PARTITIONS }, async (cluster) => {
        const threads = watchThreads(cluster, 0)
        const client = await connectClient(cluster)
        await cluster.run(client.set('a', 1))
        expect(threads.started).toBe(0)
        const subscription = client.sql.subscribe('SELECT 1')
        await cluster.run(subscription.next())
        await cluster.advance(620_000)
        subscription.close()
        await cluster.advance(580_000)
        expect(threads).toMatchObject({ started: 1, closed: 0 })
        await cluster.advance(40_000)
        expect(threads).toMatchObject({ started: 1, closed: 1 })
        expect(await cluster.run(client.sql.query('SELECT 1 AS one'))).toEqual([{ one: 1 }])
      }),
  )

  test('sql: the thread dies: a new one takes over, and subscriptions continue', () =>
    withCluster({ nodes: 1, node: FEW_PARTITIONS }, async (cluster) => {
      const threads = watchThreads(cluster, 0)
      const client = await connectClient(cluster)
      await cluster.run(client.sql.applySchema(SCHEMA))
      const reader = new Reader(client.sql.subscribe(ALL))
      await cluster.advance(1_000)
      threads.kill()
      await cluster.run(insert(client, 1))
      await cluster.advance(3_000)
      expect(reader.events.map(({ type }) => type)).toEqual(['rows', 'insert'])
      expect(threads.started).toBe(2)
    }))

  test('sql: the thread is stuck in a statement: it is ended, and a new one takes over', () =>
    withCluster({ nodes: 1, node: FEW_PARTITIONS }, async (cluster) => {
      const threads = watchThreads(cluster, 0)
      const client = await connectClient(cluster)
      await cluster.run(client.sql.query('SELECT 1'))
      threads.freeze()
      expect((await failure(cluster.run(client.sql.query('SELECT 1')))).code).toBe('CASSIO_TIMEOUT')
      await cluster.advance(40_000)
      expect(await cluster.run(client.sql.query('SELECT 1 AS one'))).toEqual([{ one: 1 }])
      expect(threads).toMatchObject({ started: 2, closed: 1 })
    }))

  test('sql: a read-only contact point: answers queries, and writes go to another node', () =>
    withSql(async (_, cluster) => {
      cluster.kill(1)
      await cluster.run(cluster.restart(1, { readOnly: true, sql: true }))
      await cluster.advance(3_000)
      const client = await clientOf(cluster, 1)
      await cluster.run(insert(client, 1))
      expect(await cluster.run(client.sql.query(ALL))).toHaveLength(1)
      const params = { statements: [{ sql: 'DELETE FROM items' }] }
      const node = cluster.node(1)
      const refusal = await failure(node.onClientCall('sql-write', params, node.nowMs() + 1_000))
      expect(refusal.message).toContain('read-only')
    }))
})
