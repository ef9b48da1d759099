import { RespClient } from '../../../../redis/test/resp-client'
import { PeerLink } from '../../../src/base/transport/peer-link'
import { withCluster } from '../../node/support'

afterEach(() => jest.restoreAllMocks())

test('reads: the link to the chosen replica is full: another replica is asked', async () => {
  await withCluster({ nodes: 3, seed: 1 }, async (cluster) => {
    const client = await RespClient.dial(cluster)
    await cluster.run(client.ask('SET', 'key', 'value'))
    await cluster.advance(100)
    const hasBudget = jest.spyOn(PeerLink.prototype, 'hasBudgetFor').mockReturnValueOnce(false)
    expect(await cluster.run(client.ask('GET', 'key'))).toBe('value')
    expect(new Set(hasBudget.mock.contexts).size).toBe(2)
  })
})
