import { startCluster } from '@cassiopeia/server'
import { chooseSeed } from '../../../../test/seed'
import { CassioClient } from '../../src'

it('client: first reads or large writes of keys without a quorum: the other keys are served', async () => {
  const node = { partitionBits: 10, antiEntropy: false }
  const cluster = await startCluster({ simulated: true, seed: chooseSeed(), nodes: 5, node })
  const { contactPoints } = cluster
  const ports = cluster.clientPorts()
  const client = new CassioClient({ contactPoints, ports, inFlightBytesMax: 65_536 })
  const keys = Array.from({ length: 100 }, (_, n) => `k${n}`)
  await cluster.run(client.connect())
  for (const index of [0, 1]) cluster.kill(index)
  await cluster.advance(3_000)
  const hasQuorum = (key: string) =>
    client.where(key).replicas.filter(({ address }) => contactPoints.indexOf(address) > 1).length >
    1
  const expected = keys.map((key) => (hasQuorum(key) ? undefined : 'CASSIO_UNAVAILABLE'))
  expect(expected.filter(Boolean).length).toBeGreaterThan(4)
  const reads = keys.map((key) => client.get(key).catch(({ code }) => code))
  expect(await cluster.run(Promise.all(reads))).toEqual(expected)

  const blocked = client.set(keys.find((key) => !hasQuorum(key))!, Buffer.alloc(65_536))
  const refused = expect(blocked).rejects.toMatchObject({ code: 'CASSIO_UNAVAILABLE' })
  await cluster.run(client.set(keys.find(hasQuorum)!, 1, { timeoutMs: 1_000 }))
  await cluster.run(refused)
  await cluster.run(client.disconnect())
  await cluster.close()
})

it('client: calls wait for their window, and share a signal: an abort ends each once', async () => {
  const cluster = await startCluster({ simulated: true, seed: chooseSeed(), nodes: 1 })
  const { contactPoints } = cluster
  const ports = cluster.clientPorts()
  const client = new CassioClient({ contactPoints, ports, inFlightBytesMax: 65_536 })
  await cluster.run(client.connect())
  const aborter = new AbortController()
  const { signal } = aborter
  const writes = ['a', 'b', 'c'].map((key) =>
    client.set(key, Buffer.alloc(60_000), { signal }).catch(({ code }) => code),
  )
  aborter.abort()
  expect(await cluster.run(Promise.all(writes))).toEqual(new Array(3).fill('CASSIO_ABORTED'))
  await cluster.run(client.disconnect())
  await cluster.close()
})

it('client: a write at ALL lacks a replica: later calls that need fewer are served', async () => {
  const node = { partitionBits: 10, antiEntropy: false }
  const cluster = await startCluster({ simulated: true, seed: chooseSeed(), node })
  const { contactPoints } = cluster
  const client = new CassioClient({ contactPoints, ports: cluster.clientPorts() })
  const setAll = (key: string) =>
    client.set(key, 'all', { consistency: 'ALL' }).then(
      () => 'written',
      ({ applied }) => applied,
    )
  await cluster.run(client.connect())
  await cluster.advance(1_000)
  cluster.pause(2)
  const silent = [setAll('silent'), client.get('silent', { timeoutMs: 2_000 })]
  const [applied, read] = await cluster.run(Promise.all(silent))
  // A write whose outcome is unknown may be missing, as when it went to the paused node.
  expect(applied).toBe('unknown')
  expect(['all', undefined]).toContain(read)

  cluster.kill(2)
  await cluster.advance(3_000)
  const quick = { timeoutMs: 1_000 }
  const dead = [setAll('dead'), setAll('dead'), setAll('dead'), client.set('dead', 'last', quick)]
  expect(await cluster.run(Promise.all(dead))).toMatchObject(['none', 'none', 'none', {}])

  // A call that needs as many replicas lets the write wait for the node.
  const patient = Promise.all([setAll('dead'), client.get('dead', { consistency: 'ALL' })])
  await cluster.advance(500)
  await cluster.run(cluster.restart(2))
  expect(await cluster.run(patient)).toEqual(['written', 'all'])
  await cluster.run(client.disconnect())
  await cluster.close()
})

it('client: writes lack replicas: later writes and updates are served, and so is a write after the outage', async () => {
  const node = { partitionBits: 10, antiEntropy: false }
  const cluster = await startCluster({ simulated: true, seed: chooseSeed(), node })
  const { contactPoints } = cluster
  const client = new CassioClient({ contactPoints, ports: cluster.clientPorts() })
  const setAll = (key: string) =>
    client.set(key, 0, { consistency: 'ALL' }).catch(({ applied }) => applied)
  await cluster.run(client.connect())
  await cluster.advance(1_000)
  cluster.pause(2)
  const inFlight = setAll('k')
  await cluster.advance(100)
  cluster.kill(2)
  await cluster.run(client.set('k', 1))
  expect(await inFlight).toBe('unknown')
  const updated = [setAll('u'), client.update('u', () => 2, { timeoutMs: 1_000 })]
  expect(await cluster.run(Promise.all(updated))).toEqual(['none', 2])

  cluster.kill(1)
  await cluster.advance(2_000)
  const counted = client.increment('n').catch(({ applied }) => applied)
  await cluster.run(client.get('n', { consistency: 'ONE', timeoutMs: 1_000 }))
  expect(await counted).toBe('none')

  // The node that has refused the write many times hangs before the others return.
  const patient = client.set('late', 3, { timeoutMs: 20_000 })
  await cluster.advance(2_000)
  cluster.pause(0)
  await cluster.advance(600)
  await cluster.run(Promise.all([cluster.restart(1), cluster.restart(2), patient]))
  cluster.resume(0)
  await cluster.run(client.disconnect())
  await cluster.close()
})

it('client: a short outage: writes outlast it, also before a read at ONE or in a keyspace at ALL', async () => {
  const node = { partitionBits: 10, antiEntropy: false }
  const cluster = await startCluster({ simulated: true, seed: chooseSeed(), node })
  const { contactPoints } = cluster
  const client = new CassioClient({ contactPoints, ports: cluster.clientPorts() })
  await cluster.run(client.connect())
  await cluster.run(client.keyspaces.create('everywhere', { level: 'ALL' }))
  const everywhere = client.keyspace('everywhere')
  await cluster.run(everywhere.set('t', 1))
  for (const index of [1, 2]) cluster.kill(index)
  await cluster.advance(500)
  const writes = [1, 2, 3].flatMap((n) => [
    client.set('k', n),
    everywhere.increment('n'),
    everywhere.touch('t', { ttlMs: 1e6 }),
  ])
  const ended = Promise.allSettled(writes)
  await cluster.run(client.get('k', { consistency: 'ONE', timeoutMs: 500 }))
  await cluster.advance(300)
  await cluster.run(Promise.all([cluster.restart(1), cluster.restart(2)]))
  expect((await cluster.run(ended)).filter(({ status }) => status === 'rejected')).toEqual([])
  expect(await cluster.run(client.get('k'))).toBe(3)
  await cluster.run(client.disconnect())
  await cluster.close()
})

it('client: many commits lack their replicas: others go on, and all outlast the outage', async () => {
  const node = { partitionBits: 10, antiEntropy: false }
  const cluster = await startCluster({ simulated: true, seed: chooseSeed(), node })
  const { contactPoints } = cluster
  // At most four commits of 16 KiB are sent at a time.
  const ports = cluster.clientPorts()
  const client = new CassioClient({ contactPoints, ports, inFlightBytesMax: 80 * 1024 })
  await cluster.run(client.connect())
  await cluster.run(client.keyspaces.create('single', { replicationFactor: 1 }))
  const single = client.keyspace('single')
  const lost = Array.from({ length: 100 }, (_, n) => `k${n}`)
    .filter((key) => single.where(key).replicas[0]!.address === contactPoints[2])
    .slice(0, 8)
  cluster.kill(2)
  await cluster.advance(3_000)
  const value = Buffer.alloc(16 * 1024)
  const patient = Promise.all(
    lost.map((key) => single.transaction((t) => t.set(key, value), { timeoutMs: 20_000 })),
  )
  await cluster.run(client.transaction((t) => t.set('healthy', value), { timeoutMs: 1_000 }))
  await cluster.run(Promise.all([cluster.restart(2), patient]))
  await cluster.run(client.disconnect())
  await cluster.close()
})

it('client: many transactions read keys without a quorum: others go on, and all outlast the outage', async () => {
  const node = { partitionBits: 10, antiEntropy: false }
  const cluster = await startCluster({ simulated: true, seed: chooseSeed(), node })
  const { contactPoints } = cluster
  // There are more transactions than `inFlightMax` allows calls.
  const client = new CassioClient({ contactPoints, ports: cluster.clientPorts(), inFlightMax: 9 })
  const add = (key: string, timeoutMs: number) =>
    client.transaction(async (t) => t.set(key, ((await t.get<number>(key)) ?? 0) + 1), {
      timeoutMs,
    })
  await cluster.run(client.connect())
  await cluster.run(client.keyspaces.create('single', { replicationFactor: 1 }))
  const single = client.keyspace('single')
  const lost = Array.from({ length: 100 }, (_, n) => `k${n}`)
    .filter((key) => single.where(key).replicas[0]!.address === contactPoints[2])
    .slice(0, 12)
  cluster.kill(2)
  await cluster.advance(3_000)
  const read = (key: string, timeoutMs: number) =>
    single.transaction((t) => t.get(key), { timeoutMs })
  const patient = Promise.all(lost.map((key) => read(key, 20_000)))
  const hasty = read(lost[0]!, 500).catch(({ code }) => code)
  await cluster.run(Promise.all(lost.map((key) => add(key, 1_000))))
  expect(await cluster.run(hasty)).toBe('CASSIO_UNAVAILABLE')
  await cluster.run(Promise.all([cluster.restart(2), patient]))
  await cluster.run(client.disconnect())
  await cluster.close()
})
