import { connectClient, withCluster } from './support'

test.each([200, 400])(
  "atomic: a key's leader has just hung: a call with %d ms runs elsewhere",
  (timeoutMs) =>
    withCluster({ nodes: 3, seed: 1 }, async (cluster) => {
      const client = await connectClient(cluster)
      await cluster.advance(3_000)
      await cluster.run(client.increment('visits'))
      const { address } = client.where('visits').replicas[0]!
      const leader = cluster.contactPoints.indexOf(address)
      cluster.simulation.cut('client', `node-${leader}`)
      await cluster.advance(10_000)
      await cluster.run(client.increment('visits'))
      cluster.pause(leader)
      const call = client.increment('visits', 1, { timeoutMs }).catch(({ code }) => code)
      const outcome = await cluster.run(call)
      cluster.resume(leader)
      expect(outcome).toBe(3)
    }),
)

test.each([300, 800])(
  "atomic: a key's leader hangs with an answer on its way: a call with %d ms runs elsewhere",
  (timeoutMs) =>
    withCluster({ nodes: 3, seed: 1 }, async (cluster) => {
      const client = await connectClient(cluster)
      await cluster.advance(3_000)
      await cluster.run(client.increment('visits'))
      const leader = cluster.contactPoints.indexOf(client.where('visits').replicas[0]!.address)
      cluster.simulation.cut('client', `node-${leader}`)
      const link = { latencyMinMs: 10, latencyMaxMs: 11 }
      for (const i of [0, 1, 2].filter((i) => i !== leader)) {
        cluster.simulation.setLink(link, `node-${leader}`, `node-${i}`)
      }
      await cluster.advance(10_000)
      await cluster.run(client.increment('visits'))
      const others = []
      for (let i = 0; i < 30; i++) {
        others.push(client.set(`k${i}`, 1).catch(() => {}))
        await cluster.advance(1)
      }
      cluster.pause(leader)
      const outcome = await cluster.run(
        client.increment('visits', 1, { timeoutMs }).catch(({ code }) => code),
      )
      cluster.resume(leader)
      await cluster.run(Promise.all(others))
      expect(outcome).toBe(3)
    }),
)
