import { CassioClient } from '@cassiopeia/client'
import { startCluster } from '@cassiopeia/server'
import { RespClient } from '../../../redis/test/resp-client'
import { withCluster } from './support'

describe('node', () => {
  test('node: its clock is an hour ahead: it stamps nothing, and no key becomes unreadable', async () => {
    const cluster = await startCluster({ simulated: true, seed: 'wrong-clock' })
    const client = new CassioClient({
      contactPoints: cluster.contactPoints,
      ports: cluster.clientPorts(),
    })
    await cluster.run(client.connect())
    cluster.skewClock(0, 3_600_000)
    await cluster.advance(2_000)

    // Whichever node each of these is sent to first, another one stamps it.
    const keys = Array.from({ length: 50 }, (_, i) => `key-${i}`)
    await cluster.run(Promise.all(keys.map((key) => client.set(key, key))))
    expect(await cluster.run(client.getMany(keys))).toEqual(keys)
    const asked = cluster.node(0).counters.requests
    expect(asked).toBeGreaterThan(0)

    const alone = new CassioClient({
      contactPoints: cluster.contactPoints,
      ports: cluster.clientPorts('alone'),
    })
    for (const other of [1, 2]) cluster.simulation.cut('alone', `node-${other}`)
    await cluster.run(alone.connect())
    const refused = { code: 'CASSIO_STAMP_AHEAD', applied: 'none' }
    await expect(cluster.run(alone.set('key-0', 'poison'))).rejects.toMatchObject(refused)
    // It cannot tell what has expired.
    await expect(cluster.run(alone.get('key-0'))).rejects.toMatchObject(refused)

    cluster.skewClock(0, -3_600_000)
    await cluster.advance(1_000)
    await cluster.run(alone.set('key-0', 'well'))
    expect(await cluster.run(client.get('key-0'))).toBe('well')
    await cluster.run(Promise.all([client.disconnect(), alone.disconnect()]))
    await cluster.close()
  })

  test('node: two replicas refuse a stamp as too far ahead: QUORUM reads the value before it', async () => {
    await withCluster({ nodes: 3, seed: 1 }, async (cluster) => {
      const clients = await Promise.all([0, 1, 2].map((node) => RespClient.dial(cluster, node)))
      await cluster.run(clients[0]!.ask('SET', 'key', 'old'))
      await cluster.advance(100)
      for (const node of [1, 2]) {
        cluster.node(node).coordinator.shared.stamper.isTooFarAhead = () => true
      }
      // This connection would be closed at its next command, because its write stays undecided.
      const writer = await RespClient.dial(cluster, 0)
      expect(await cluster.run(writer.ask('SET', 'key', 'ahead'))).toBeInstanceOf(Error)
      for (const client of [...clients, ...clients]) {
        expect(await cluster.run(client.ask('GET', 'key'))).toBe('old')
      }
      await cluster.run(clients[0]!.ask('CASSIO.CONSISTENCY', 'ONE'))
      expect(await cluster.run(clients[0]!.ask('GET', 'key'))).toBe('ahead')
    })
  })

  test('node: its clock is an hour ahead: SQL goes to another node', async () => {
    const cluster = await startCluster({ simulated: true, seed: 1, node: { partitionBits: 10 } })
    const client = new CassioClient({
      contactPoints: cluster.contactPoints.slice(0, 1),
      ports: cluster.clientPorts(),
    })
    await cluster.run(client.connect())
    cluster.skewClock(0, 3_600_000)
    await cluster.advance(3_000)
    expect([...(await cluster.run(client.sql.query('SELECT 1 AS one')))]).toEqual([{ one: 1 }])
    await cluster.run(client.disconnect())
    await cluster.close()
  })

  const YEARS_MS = 13 * 365 * 24 * 3_600_000

  test.each([
    [1, 3_600_000],
    [3, 3_600_000],
    [3, YEARS_MS],
  ])(
    'node: %d nodes on one machine, whose clock was %d ms ahead and is corrected: writes continue',
    async (nodes, aheadMs) => {
      const cluster = await startCluster({ simulated: true, nodes, seed: 'set-right' })
      const client = new CassioClient({
        contactPoints: cluster.contactPoints,
        ports: cluster.clientPorts(),
      })
      const skew = async (ms: number) => {
        for (let i = 0; i < nodes; i += 1) cluster.skewClock(i, ms)
        // Until the nodes have heard of each other's clocks.
        await cluster.advance(3_000)
      }
      await cluster.run(client.connect())
      await skew(aheadMs)
      const keys = Array.from({ length: 20 }, (_, i) => `key-${i}`)
      await cluster.run(Promise.all(keys.map((key) => client.set(key, 'from ahead'))))
      await cluster.run(client.del('key-0'))
      await skew(-aheadMs)

      expect(await cluster.run(client.get('key-0'))).toBeUndefined()
      expect(await cluster.run(client.get('key-1'))).toBe('from ahead')
      await cluster.run(Promise.all(keys.slice(2).map((key) => client.set(key, 'now'))))
      await cluster.run(client.del('key-2'))
      // All start again at once, by the right clock.
      for (let i = 0; i < nodes; i += 1) cluster.kill(i)
      await cluster.run(Promise.all(Array.from({ length: nodes }, (_, i) => cluster.restart(i))))
      await cluster.advance(3_000)
      await cluster.run(client.set('key-3', 'after the restart'))
      const expected = [undefined, 'from ahead', undefined, 'after the restart']
      const level = { consistency: 'ALL' } as const
      expect(await cluster.run(client.getMany(keys.slice(0, 5), level))).toEqual([
        ...expected,
        'now',
      ])
      await cluster.run(client.disconnect())
      await cluster.close()
    },
  )

  test('node: all on one machine, whose clock jumps: a write at that moment succeeds', async () => {
    const cluster = await startCluster({ simulated: true, seed: 'woken' })
    const client = new CassioClient({
      contactPoints: cluster.contactPoints,
      ports: cluster.clientPorts(),
    })
    await cluster.run(client.connect())
    for (const ms of [3_600_000, -3_600_000]) {
      for (let i = 0; i < 3; i += 1) cluster.skewClock(i, ms)
      await cluster.run(client.set('key', ms))
      expect(await cluster.run(client.get('key'))).toBe(ms)
    }
    await cluster.run(client.disconnect())
    await cluster.close()
  })

  // What replicas had agreed on was newer than the stamp that the change got: refused, for as long as it took.
  test('node: stamps are ahead of the clock: an old key can be given another time to live', async () => {
    const cluster = await startCluster({ simulated: true, seed: 'touch-ahead' })
    const client = new CassioClient({
      contactPoints: cluster.contactPoints,
      ports: cluster.clientPorts(),
    })
    await cluster.run(client.connect())
    for (const ms of [3_600_000, -3_600_000]) {
      for (const node of [0, 1, 2]) cluster.skewClock(node, ms)
      await cluster.advance(3_000)
      await cluster.run(client.set('key', 'value'))
    }
    await cluster.advance(30_000)
    await cluster.run(client.repair())
    expect(await cluster.run(client.touch('key', { ttlMs: 60_000 }))).toBe(true)
    expect(await cluster.run(client.ttl('key'))).toBeLessThanOrEqual(60_000)
    expect(await cluster.run(client.get('key'))).toBe('value')
    await cluster.run(client.disconnect())
    await cluster.close()
  })

  // Nobody had written meanwhile, so no stamp was above what replicas had closed: their keys took no write for years.
  test('node: replicas are compared while all clocks are years ahead for a moment: writes continue', async () => {
    const often = { partitionBits: 10, repairIntervalMs: 1_000, repairLagMs: 100, repairShare: 100 }
    const cluster = await startCluster({ simulated: true, seed: 'closed-ahead', node: often })
    const client = new CassioClient({
      contactPoints: cluster.contactPoints,
      ports: cluster.clientPorts(),
    })
    await cluster.run(client.connect())
    const verified = () =>
      [0, 1, 2].reduce((sum, node) => sum + cluster.node(node).counters.partitionsProven, 0)
    const before = verified()
    for (const node of [0, 1, 2]) cluster.skewClock(node, YEARS_MS)
    await cluster.advance(4_000)
    expect(verified()).toBeGreaterThan(before)
    for (const node of [0, 1, 2]) cluster.skewClock(node, -YEARS_MS)
    await cluster.advance(3_000)
    const keys = Array.from({ length: 50 }, (_, i) => `key-${i}`)
    await cluster.run(Promise.all(keys.map((key) => client.set(key, key, { consistency: 'ALL' }))))
    expect(await cluster.run(client.getMany(keys))).toEqual(keys)
    await cluster.run(client.disconnect())
    await cluster.close()
  })

  test('node: a lone node took writes with a clock years ahead: once corrected, the others follow it', async () => {
    const cluster = await startCluster({ simulated: true, seed: 'alone-ahead' })
    const client = new CassioClient({
      contactPoints: cluster.contactPoints,
      ports: cluster.clientPorts(),
    })
    await cluster.run(client.connect())
    for (const other of [1, 2]) cluster.kill(other)
    cluster.kill(0)
    cluster.skewClock(0, YEARS_MS)
    await cluster.run(cluster.restart(0))
    await cluster.advance(11_000)
    await cluster.run(client.set('key', 'of another year', { consistency: 'ONE' }))
    cluster.skewClock(0, -YEARS_MS)
    await cluster.run(Promise.all([cluster.restart(1), cluster.restart(2)]))
    await cluster.advance(5_000)
    expect(await cluster.run(client.get('key', { consistency: 'ALL' }))).toBe('of another year')
    await cluster.run(client.set('key', 'newer', { consistency: 'ALL' }))
    expect(await cluster.run(client.get('key'))).toBe('newer')
    await cluster.run(client.disconnect())
    await cluster.close()
  })
})
