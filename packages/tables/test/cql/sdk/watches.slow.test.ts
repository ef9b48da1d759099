import type { TableEvent } from '@cassiopeia/client'
import { CassioError, COLOCATED_KEY_PREFIX } from '@cassiopeia/protocol'
import { failure } from '../../../../kv/test/node/support'
import { ask, linesOf } from '../../../../server/test/protocols/http/http-client'
import { basic, PASSWORD, SECRET } from '../../../../server/test/protocols/http/users-support'
import { RowStore } from '../../../src/rows/row-store'
import { INSERT, withSdk } from './support'

/** Collects a watch's events, and then its error. */
function follow<Event>(watch: AsyncIterable<Event>): Event[] {
  const events: Event[] = []
  const read = async () => {
    for await (const event of watch) events.push(event)
  }
  read().catch((error) => events.push(error))
  return events
}

const row = (v: string | null) => ({ type: 'row', key: { p: 1, c: 1 }, row: v && { v } })
const PARTITION = { type: 'partition', key: { p: 1 } }
const ROW = 'WHERE p = 1 AND c = 1'

test('cql.watch: each kind of change gives its event, also while a node is dead', () =>
  withSdk({ nodes: 3 }, async ({ cluster, client }) => {
    const { cql } = client
    const [rows, counts] = [follow(cql.watch('T')), follow(cql.watch('ks.n'))]
    const ofKeys = [client, client.keyspace('default')].flatMap((each) =>
      ['', COLOCATED_KEY_PREFIX].map((prefix) => follow(each.watch({ prefix }))),
    )
    await cluster.advance(1_000)
    cluster.kill(2)
    await cluster.advance(3_000)
    const steps: readonly (readonly [string, object])[] = [
      [`UPDATE t SET v = 'a' ${ROW}`, row('a')],
      [`UPDATE t USING TIMESTAMP 1 SET v = 'loses' ${ROW}`, row('a')],
      [`UPDATE t SET v = 'b' ${ROW} IF v = 'a'`, row('b')],
      ['UPDATE t SET s = 1 WHERE p = 1', PARTITION],
      [`DELETE FROM t ${ROW}`, row(null)],
      ['DELETE FROM t WHERE p = 1 AND c > 0', PARTITION],
      ['DELETE FROM t WHERE p = 1', PARTITION],
      ['UPDATE n SET n = n + 2 WHERE p = 1', { key: { p: 1 }, row: { n: 2n } }],
      ['DELETE FROM n WHERE p = 1', { type: 'row', row: null }],
      ['TRUNCATE t', { type: 'gap' }],
      [`BEGIN BATCH UPDATE t SET v = 'c' ${ROW} APPLY BATCH`, row('c')],
      ['DROP TABLE t', { code: 'CASSIO_INVALID' }],
    ]
    for (const [text, event] of steps) {
      // As in Cassandra, this needs all nodes.
      if (text === 'TRUNCATE t')
        await cluster.run(cluster.restart(2)).then(() => cluster.advance(3_000))
      await cluster.run(cql.execute(text))
      await cluster.advance(300)
      expect([text, ...rows.splice(0), ...counts.splice(0)]).toMatchObject([text, event])
    }
    expect(ofKeys.flat()).toEqual([])
  }))

test('cql.watch: it ends with unread events: staleMs does not pass their writes', () =>
  withSdk({}, async ({ cluster, client: { cql } }) => {
    const watch = cql.watch('t')
    await cluster.run(watch.started)
    for (const p of [1, 2]) await cluster.run(cql.execute(INSERT, [p, 1, 'a']))
    await cluster.advance(3_000)
    await cluster.run(watch.next())
    await cluster.run(watch.return())
    expect(watch.staleMs).toBeGreaterThanOrEqual(3_000)
  }))

test('cql.watch: a node returns, and gets hints and repairs: no event', () =>
  withSdk({ nodes: 3 }, async ({ cluster, client: { cql } }) => {
    cluster.kill(2)
    await cluster.advance(3_000)
    await cluster.run(cql.execute(INSERT, [1, 1, 'a']))
    const events = follow(cql.watch('t'))
    await cluster.advance(1_000)
    await cluster.run(cluster.restart(2))
    await cluster.advance(15_000)
    await cluster.run(cql.execute('SELECT * FROM t', [], { consistency: 'ALL' }))
    await cluster.advance(1_000)
    expect(events).toEqual([])
  }))

test('cql.watch: reads fail: the row is read again, or in the end reported by its partition', () =>
  withSdk({}, async ({ cluster, client: { cql } }) => {
    const events = follow(cql.watch('t'))
    await cluster.advance(1_000)
    for (const failingMs of [1_000, 12_000]) {
      const read = jest.spyOn(RowStore.prototype, 'readPartition')
      read.mockRejectedValue(new CassioError('CASSIO_TIMEOUT', 'late'))
      await cluster.run(cql.execute(INSERT, [1, 1, 'a']))
      await cluster.advance(failingMs)
      read.mockRestore()
      await cluster.advance(1_000)
    }
    expect(events).toMatchObject([row('a'), PARTITION])
  }))

test('cql.watch: slow readers, cursors, large rows and wrong names', () =>
  withSdk({}, async ({ cluster, client: { cql } }) => {
    const watch = cql.watch('t')
    await cluster.run(watch.started)
    const next = async (v: string, c: number) => {
      await cluster.run(cql.execute(INSERT, [1, c, v]))
      return (await cluster.run(watch.next())).value as TableEvent
    }
    const { cursor } = await next('a', 1)
    await cluster.advance(90_000)
    expect(await next('b', 2)).toMatchObject({ row: { v: 'b' } })
    const lines = linesOf(
      await ask(cluster, 'GET', `/v1/watch?table=ks.t&timeout=1s&from=${cursor}`),
    )
    expect(lines).toContainEqual({
      event: 'row',
      id: expect.any(String),
      key: { p: 1, c: 2 },
      row: { p: 1, c: 2, s: null, v: 'b' },
    })
    const large = 'x'.repeat(2_200_000)
    await cluster.run(cql.execute('ALTER TABLE t ADD w text'))
    await cluster.run(cql.execute(`UPDATE t SET w = ? ${ROW}`, [large]))
    expect((await next(large, 1)).type).toBe('partition')

    await cluster.run(cql.execute('TRUNCATE t'))
    expect((await cluster.run(cql.watch('t', { from: cursor }).next())).value?.type).toBe('gap')
    const wrong = [
      cql.watch('t', { from: 'x' }),
      ...['missing', 'system.local', 'a b'].map((name) => cql.watch(name)),
    ]
    for (const each of wrong)
      expect((await failure(cluster.run(each.started))).code).toBe('CASSIO_INVALID')
    expect((await ask(cluster, 'GET', '/v1/watch?table=ks.t&prefix=a')).status).toBe(400)
  }))

test('cql.watch: no row without the grant, or after its revocation', () =>
  withSdk({ node: { secret: SECRET } }, async ({ cluster, client, connect }) => {
    const grant = { kind: 'read-table', prefix: 't', keyspace: 'ks' } as const
    const grants = [grant, { kind: 'read', prefix: '', keyspace: 'ks' }] as const
    await cluster.run(client.access.addUser('ann', { password: PASSWORD, grants }))
    const { cql } = await connect({
      user: 'ann',
      password: PASSWORD,
      tls: { ca: await cluster.ca() },
    })
    const get = (table: string) =>
      ask(cluster, 'GET', `/v1/watch?keyspace=ks&table=${table}`, { headers: basic('ann') })
    expect((await failure(cluster.run(cql.watch('n').started))).code).toBe('CASSIO_FORBIDDEN')
    expect((await get('n')).status).toBe(403)
    const events = follow(cql.watch('t'))
    const change = async () => {
      await cluster.simulation.sleep(2_000)
      await client.cql.execute(INSERT, [1, 1, 'open'])
      await cluster.simulation.sleep(500)
      await client.access.revoke('ann', grant)
      await client.cql.execute(INSERT, [1, 1, 'secret'])
    }
    const changing = change()
    const { body } = await get('t')
    await cluster.run(changing)
    await cluster.advance(1_000)
    expect(events).toMatchObject([row('open'), { code: 'CASSIO_FORBIDDEN' }])
    expect(body.match(/open|secret|(?<="code":")\w+/g)).toEqual(['open', 'CASSIO_FORBIDDEN'])
  }))

test('cql.watch: at LOCAL_QUORUM: goes on during a cut, and then shows the writes from afar', () => {
  const replication = "{'class': 'NetworkTopologyStrategy', 'east': 1, 'west': 1}"
  return withSdk(
    { datacenters: { east: 1, west: 1 }, node: { home: 'east' }, replication },
    async ({ cluster, connect }) => {
      const local = { consistency: 'LOCAL_QUORUM' } as const
      const clientIn = (datacenter: string) =>
        connect({ datacenter, ports: cluster.clientPorts(`app-${datacenter}`, datacenter) })
      const [east, west] = [await clientIn('east'), await clientIn('west')]
      cluster.cutDatacenter('west')
      const watch = west.cql.watch('t', local)
      await cluster.run(watch.started)
      await cluster.run(west.cql.execute(INSERT, [1, 1, 'near'], local))
      await cluster.run(east.cql.execute(INSERT, [1, 1, 'far'], local))
      expect((await cluster.run(watch.next())).value).toMatchObject(row('near'))
      cluster.heal()
      expect((await cluster.run(watch.next())).value).toMatchObject(row('far'))
    },
  )
})
