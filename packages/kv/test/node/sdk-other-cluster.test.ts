import { CassioClient, type CassioError } from '@cassiopeia/client'
import { startCluster, startNode } from '@cassiopeia/server'

test('client: an empty cluster takes the place of its own: all calls fail, until its own is back', async () => {
  const cluster = await startCluster({ simulated: true, nodes: 1, seed: 1 })
  const { contactPoints, simulation } = cluster
  const ports = cluster.clientPorts()
  const client = new CassioClient({ contactPoints, ports })
  const failure = (call: Promise<unknown>) => call.then(String, ({ code }: CassioError) => code)
  await cluster.run(async () => {
    await client.connect()
    await client.increment('invoice', 1_000)
    const held = await client.coordination.lock('held')
    const lease = await client.lease('mine', { ttlMs: 5_000 })
    const watch = client.watch()
    await watch.started
    const watching = failure(watch.next())
    const problems: unknown[] = []
    const mirror = client.mirror('inv', { onProblem: (error) => problems.push(error) })
    await mirror.ready

    cluster.kill(0)
    const listen = contactPoints[0]!
    const settings = { listen, members: [listen], dataDirectory: '/empty' }
    await (await startNode({ ...settings, ports: cluster.machine(0).restart() })).formed
    await simulation.sleep(2_000)

    const beganMs = ports.clock.monotonicMs()
    const calls = [
      client.get('invoice'),
      client.set('invoice', 0),
      client.increment('invoice'),
      client.update('invoice', () => 0),
      client.transaction((t) => t.get('invoice')),
      client.scan().next(),
      client.watch().started,
      client.coordination.lock('free'),
      client.lease('other'),
      client.listAt('list').push('a'),
      client.sql.query('SELECT 1'),
      client.cql.execute('SELECT * FROM system.local'),
      client.files.put(Buffer.from('a')),
      client.status(),
    ]
    const ends = calls.map(async (call) => [
      await failure(call),
      ports.clock.monotonicMs() - beganMs < 1_000,
    ])
    expect(await Promise.all(ends)).toEqual(calls.map(() => ['CASSIO_IDENTITY', true]))
    expect(await watching).toBe('CASSIO_IDENTITY')
    await simulation.sleep(30_000)
    const refusal = { code: 'CASSIO_IDENTITY', advice: expect.stringContaining('restart') }
    expect([held.signal.reason, lease.signal.reason, problems.at(-1)]).toMatchObject(
      Array(3).fill(refusal),
    )
    expect(mirror.get('invoice')).toBe(1_000)

    cluster.kill(0)
    await cluster.restart(0)
    await simulation.sleep(2_000)
    expect(await client.increment('invoice')).toBe(1_001)
    await simulation.sleep(30_000)
    expect(mirror.get('invoice')).toBe(1_001)
    await client.disconnect()
  })
  await cluster.close()
})
