import { connectClient, withCluster } from './support'

test.each([
  [1, 450],
  [1, 3_000],
  [40, 50],
])('clock jump: %d times %d ms ahead: a first attempt loses to later writes', async (steps, ms) => {
  const node = { partitionBits: 10 }
  await withCluster({ nodes: 3, seed: 1, node }, async (cluster) => {
    const client = await connectClient(cluster)
    const keys = Array.from({ length: 30 }, (_, i) => `key-${i}`)
    await cluster.run(client.set('warm', 1))
    await cluster.advance(2_100)
    // The client gets no reading of the clock after its jump, and no answer to its first attempts.
    cluster.simulation.cut('node-0', 'client', 'one-way')
    for (let step = 0; step < steps; step += 1) {
      cluster.skewClock(0, ms)
      await cluster.advance(600 / steps)
    }
    for (const peer of ['node-1', 'node-2']) cluster.simulation.cut('node-0', peer)
    const { counters } = cluster.node(0).context
    const { writes } = counters
    await cluster.run(Promise.all(keys.map((key) => client.set(key, 'first'))))
    expect(counters.writes).toBeGreaterThan(writes)
    cluster.simulation.cut('node-0', 'client')
    await cluster.run(Promise.all(keys.map((key) => client.set(key, 'later'))))
    await cluster.advance(2_000)
    cluster.heal()
    await cluster.advance(5_000)
    const values = await cluster.run(client.getMany(keys, { consistency: 'ALL' }))
    expect(new Set(values)).toEqual(new Set(['later']))
    await cluster.run(client.disconnect())
  })
})
