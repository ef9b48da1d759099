import { insideOf } from '../../../../../test/inside'
import { summarise } from '../../../../console/src/cluster-summary'
import { connectClient, withCluster } from '../../../../kv/test/node/support'
import type { SimulatedCluster } from '../../../src'
import { ask } from './http-client'

const three = { nodes: 3, seed: 'console summary', node: { partitionBits: 10 } }

async function summaryOf(cluster: SimulatedCluster) {
  const summary = summarise(JSON.parse((await ask(cluster, 'GET', '/v1/status')).body))
  return { tone: summary.tone, text: JSON.stringify(summary) }
}

describe("http: the console's summary", () => {
  test('summary: a disk is full: warns, and names the node', () =>
    withCluster(three, async (cluster) => {
      expect((await summaryOf(cluster)).tone).toBe('good')
      const { store } = insideOf(cluster.node(1))
      jest.spyOn(store, 'stats').mockReturnValue({ ...store.stats(), diskFull: true })
      await cluster.advance(3_000)
      expect(await summaryOf(cluster)).toEqual({
        tone: 'warn',
        text: expect.stringMatching(/2\.invalid:9000: .*disk/),
      })
    }))

  test('summary: a node with the only replica of some keys dies: promises no quorum', () =>
    withCluster(three, async (cluster) => {
      const client = await connectClient(cluster)
      await cluster.run(client.keyspaces.create('cache', { replicationFactor: 1 }))
      await cluster.advance(3_000)
      cluster.kill(2)
      await cluster.advance(10_000)
      const { tone, text } = await summaryOf(cluster)
      expect(text).not.toContain('still work')
      expect([tone, text]).toEqual(['bad', expect.stringContaining('cache')])
    }))

  test('summary: a dead node cannot be removed automatically: says why', () =>
    withCluster(three, async (cluster) => {
      await cluster.run(cluster.members.ask('change', { removeDeadAfterMs: 60_000 }))
      cluster.kill(2)
      await cluster.advance(20_000)
      expect((await summaryOf(cluster)).text).toMatch(/annot remove 3\.invalid:9000 automatically/)
    }))
})
