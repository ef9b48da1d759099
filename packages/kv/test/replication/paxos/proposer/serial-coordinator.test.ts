import { KeyQueue } from '../../../../src/replication/paxos/proposer/key-queue'
import { withCluster } from '../../../node/support'

test('serial coordinator: a sole replica has stalled beyond its reserved time: rounds wait for more', async () => {
  await withCluster({ nodes: 1, seed: 'reserved time' }, async (cluster) => {
    const rounds = jest.spyOn(KeyQueue.prototype, 'takeBefore')
    try {
      cluster.pause(0)
      await cluster.advance(60_000)
      const { keyService } = cluster.node(0).context
      cluster.resume(0)
      const deadlineMs = cluster.node(0).context.transport.time.refresh() + 5_000
      const reply = keyService.update(Buffer.from('k'), () => ({ reply: 'done' }), { deadlineMs })
      expect(await cluster.run(reply)).toBe('done')
      expect(rounds.mock.calls.length).toBeLessThan(100)
    } finally {
      rounds.mockRestore()
    }
  })
})
