import { connectClient, withCluster } from './support'

test.each([
  [3, 1, 450],
  [3, 1, 3_000],
  [3, 40, 50],
  [5, 1, 3_000],
  [5, 40, 50],
])('clock jump: a minority of %d, %d times %d ms: later writes win', async (nodes, steps, ms) => {
  const names = Array.from({ length: nodes }, (_, i) => `node-${i}`)
  const jumping = names.slice(0, nodes >> 1)
  const node = { partitionBits: 10, replicationFactor: nodes }
  await withCluster({ nodes, seed: 1, node }, async (cluster) => {
    const client = await connectClient(cluster)
    const keys = Array.from({ length: 30 }, (_, i) => `key-${i}`)
    await cluster.run(client.set('warm', 1))
    await cluster.advance(2_100)
    // The client gets no reading of the clock after its jump, and no answer to its first attempts.
    for (const name of jumping) cluster.simulation.cut(name, 'client', 'one-way')
    for (let step = 0; step < steps; step += 1) {
      for (const index of jumping.keys()) cluster.skewClock(index, ms)
      await cluster.advance(600 / steps)
    }
    for (const name of jumping) {
      for (const peer of names.slice(jumping.length)) cluster.simulation.cut(name, peer)
    }
    const { counters } = cluster.node(0).context
    const { writes } = counters
    await cluster.run(Promise.all(keys.map((key) => client.set(key, 'first'))))
    expect(counters.writes).toBeGreaterThan(writes)
    for (const name of jumping) cluster.simulation.cut(name, 'client')
    await cluster.run(Promise.all(keys.map((key) => client.set(key, 'later'))))
    await cluster.advance(2_000)
    cluster.heal()
    await cluster.advance(5_000)
    const values = await cluster.run(client.getMany(keys, { consistency: 'ALL' }))
    expect(new Set(values)).toEqual(new Set(['later']))
    await cluster.run(client.disconnect())
  })
})

test('stamps: a node has just crashed: a delete with the present time follows an earlier set', () =>
  withCluster({ nodes: 1, seed: 1, node: { partitionBits: 10 } }, async (cluster) => {
    const { clock } = cluster.clientPorts('clock')
    cluster.kill(0)
    await cluster.run(cluster.restart(0))
    const client = await connectClient(cluster)
    await cluster.run(client.set('a', 1))
    await cluster.advance(50)
    const receipt = await cluster.run(client.del('a', { timestamp: Math.floor(clock.wallMs()) }))
    expect(receipt.superseded).toBe(false)
    expect(await cluster.run(client.get('a'))).toBeUndefined()
  }))
