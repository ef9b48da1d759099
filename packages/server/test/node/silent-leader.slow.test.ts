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
