import type { ClusterTraffic } from '@cassiopeia/protocol'
import { insideOf } from '../../../../../test/inside'
import { connectClient, withCluster } from '../../../../kv/test/node/support'
import type { SimulatedCluster } from '../../../src'
import { ask } from './http-client'

async function trafficOf(cluster: SimulatedCluster): Promise<ClusterTraffic> {
  const answer = await ask(cluster, 'GET', '/v1/traffic')
  expect(answer.status).toBe(200)
  const { atMs, members } = JSON.parse(answer.body) as ClusterTraffic
  return { atMs, members: [...members].sort((a, b) => (a.address < b.address ? -1 : 1)) }
}

function sumOf({ members }: ClusterTraffic, name: 'requests' | 'reads' | 'writes' | 'failures') {
  return members.reduce((sum, member) => sum + member[name]!, 0)
}

describe('http: traffic', () => {
  test('http: traffic: sums the client requests of all nodes', async () => {
    await withCluster({ nodes: 3, seed: 'traffic' }, async (cluster) => {
      const before = await trafficOf(cluster)
      expect(before.members.map(({ address }) => address)).toEqual(cluster.contactPoints)
      expect([sumOf(before, 'requests'), before.members[0]!.readMs]).toEqual([
        0,
        { p50: null, p99: null },
      ])

      const client = await connectClient(cluster)
      const keys = Array.from({ length: 60 }, (_, i) => `key ${i}`)
      await cluster.run(client.setMany(keys.map((key) => [key, 1])))
      await cluster.run(client.getMany(keys))
      await cluster.run(client.set('once', 1, { ifAbsent: true }))
      // Through the gateway, and of a verb of its own.
      await ask(cluster, 'GET', '/v1/keys?limit=1')
      await cluster.advance(1_500)

      const after = await trafficOf(cluster)
      expect([sumOf(after, 'reads'), sumOf(after, 'writes')]).toEqual([60, 61])
      expect(sumOf(after, 'requests')).toBeGreaterThan(121)
      const at = after.members.findIndex(({ writes }) => writes! > 1)
      const member = after.members[at]
      expect(member!.uptimeMs).toBeGreaterThan(before.members[at]!.uptimeMs!)
      expect(member!.keys).toBeGreaterThan(50)
      // Other machines were asked: that takes its time.
      expect(member!.writeMs!.p50).toBeGreaterThan(0.1)
      expect(member!.writeMs!.p99).toBeGreaterThanOrEqual(member!.writeMs!.p50!)

      await cluster.advance(12_000)
      const later = await trafficOf(cluster)
      expect([later.members[at]!.writeMs, sumOf(later, 'writes')]).toEqual([
        { p50: null, p99: null },
        61,
      ])
      await cluster.run(client.disconnect())
    })
  })

  test('http: traffic: a member refuses, or does not answer: no figures', async () => {
    await withCluster({ nodes: 3, seed: 'traffic of some' }, async (cluster) => {
      const services = insideOf(cluster.node(1))
      const old = services.nodeCalls
      const answer = old.answerPeer.bind(old)
      jest
        .spyOn(old, 'answerPeer')
        .mockImplementation((from, method, ...rest) =>
          answer(from, method === 'traffic' ? 'unheard-of' : method, ...rest),
        )
      cluster.pause(2)
      const { members } = await trafficOf(cluster)
      const figures = members.map(({ address, requests, readMs }) => [address, requests, readMs])
      const [first, second, third] = cluster.contactPoints
      expect(figures).toEqual([
        [first, 0, { p50: null, p99: null }],
        [second, null, null],
        [third, null, null],
      ])

      await cluster.advance(10_000)
      expect((await trafficOf(cluster)).members.map(({ address }) => address)).toEqual([
        first,
        second,
      ])
      cluster.resume(2)
    })
  })

  test('http: traffic: too few replicas: counted as failures', async () => {
    await withCluster({ nodes: 3, seed: 'failing traffic' }, async (cluster) => {
      cluster.kill(1)
      cluster.kill(2)
      for (const method of ['PUT', 'GET']) {
        const { status } = await ask(cluster, method, '/v1/keys/k?timeout=1s')
        expect(status).toBe(503)
      }
      const traffic = await trafficOf(cluster)
      expect([traffic.members.length, sumOf(traffic, 'failures')]).toEqual([1, 2])
    })
  })
})
