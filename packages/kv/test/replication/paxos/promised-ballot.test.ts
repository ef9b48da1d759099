import { RespClient } from '../../../../redis/test/resp-client'
import { withCluster } from '../../node/support'
import { recordSteps } from './steps/steps'

afterEach(() => jest.restoreAllMocks())

test('promised ballot: commands on a busy key, one after the other: each takes one round', async () => {
  await withCluster({ nodes: 3, seed: 1 }, async (cluster) => {
    const client = await RespClient.dial(cluster)
    for (let i = 0; i < 6; i += 1) await cluster.run(client.ask('RPUSH', 'q', i))
    await cluster.advance(50)
    const steps = recordSteps()
    for (let i = 0; i < 10; i += 1) await cluster.run(client.ask('RPUSH', 'q', i))
    const cells = new Set(steps('accept').map(({ cell }) => cell!.toString('hex')))
    expect([cells.size, steps('prepare').length]).toEqual([10, 0])
  })
})

test.each([3, 2])(
  'promised ballot: %i of 3 nodes run, plain writes come between increments: no outcome is unknown',
  async (running) => {
    await withCluster({ nodes: 3, seed: 1 }, async (cluster) => {
      const clients = [await RespClient.dial(cluster), await RespClient.dial(cluster, 1)]
      await cluster.run(clients[0]!.ask('INCR', 'first'))
      if (running === 2) cluster.kill(2)
      await cluster.advance(100)
      for (let round = 0; round < 8; round += 1) {
        expect(await cluster.run(clients[round % 2]!.ask('SET', 'n', 100))).toBe('OK')
        for (let i = 1; i <= 3; i += 1) {
          expect(await cluster.run(clients[0]!.ask('INCR', 'n'))).toBe(100 + i)
        }
      }
    })
  },
)
