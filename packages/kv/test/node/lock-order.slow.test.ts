import type { SimulatedCluster } from '@cassiopeia/server'
import { connectClient, withCluster } from './support'

function connectFar(cluster: SimulatedCluster, latencyMs: number) {
  cluster.clientPorts('far')
  const link = { latencyMinMs: latencyMs, latencyMaxMs: latencyMs }
  for (const node of [0, 1, 2]) {
    cluster.simulation.setLink(link, 'far', cluster.machine(node))
    cluster.simulation.setLink(link, cluster.machine(node), 'far')
  }
  return connectClient(cluster, { name: 'far' })
}

test('lock: a caller 10 ms away, and four busy near ones: it waits one turn for each', async () => {
  await withCluster({ nodes: 3, seed: 1 }, async (cluster) => {
    const [near, far] = [await connectClient(cluster), await connectFar(cluster, 10)]
    let turns = 0
    let isOver = false
    const others = Array.from({ length: 4 }, async () => {
      while (!isOver) {
        const held = await near.coordination.lock('lock')
        turns += 1
        await held.release()
      }
    })
    const waits = await cluster.run(async () => {
      const counted: number[] = []
      for (let i = 0; i < 10; i += 1) {
        const before = turns
        const held = await far.coordination.lock('lock')
        counted.push(turns - before)
        await held.release()
      }
      isOver = true
      await Promise.all(others)
      return counted
    })
    // Some more turns may pass while its call is on the way.
    expect(Math.max(...waits)).toBeLessThanOrEqual(4 + 2)
  })
})

test('lock: 30 callers in one turn of the event loop: they get it in order, with rising fences', async () => {
  await withCluster({ nodes: 1, seed: 2 }, async (cluster) => {
    const client = await connectClient(cluster)
    const turns: { readonly caller: number; readonly fence: bigint }[] = []
    const callers = Array.from({ length: 30 }, (_, i) => i)
    const take = async (caller: number) => {
      const held = await client.coordination.lock('lock')
      turns.push({ caller, fence: held.fence })
      await held.release()
    }
    await cluster.run(Promise.all(callers.map(take)))
    expect(turns.map(({ caller }) => caller)).toEqual(callers)
    expect(turns.filter(({ fence }, i) => i > 0 && fence <= turns[i - 1]!.fence)).toEqual([])
  })
})

test('lock: a backlog of atomic calls outlasts its ttlMs: the heartbeats overtake them', () =>
  withCluster({ nodes: 1, seed: 1, node: { partitionBits: 10 } }, async (cluster) => {
    const client = await connectClient(cluster)
    const held = await cluster.run(client.coordination.lock('lock', { ttlMs: 1_500 }))
    cluster.simulation.setDistance('client', 'node-0', 150)
    await cluster.run(
      Promise.all(Array.from({ length: 1_200 }, (_, i) => client.increment(`${i}`))),
    )
    expect(held.signal.aborted).toBe(false)
  }))
