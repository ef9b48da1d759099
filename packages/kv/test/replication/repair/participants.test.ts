import { PeerCalls } from '../../../src/base/transport/peer-calls'
import { RepairService } from '../../../src/replication/repair/repair-service'

test('repair: a member is not connected yet: this node does not compare with itself instead', async () => {
  const ownSide = { name: 'a:1', peer: {} }
  const parts = { calls: new PeerCalls({} as never, {} as never) }
  const view = { ownIndex: 0, peers: [undefined, undefined], addressOf: () => 'b:1' }
  const participant = (member: number) =>
    RepairService.prototype.participant.call({ parts, ownSide } as never, view as never, member)
  expect(participant(0)).toBe(ownSide)
  const call = participant(1).peer.begin({ epoch: 1, partitions: [1], cutoffMs: 0 })
  await expect(call).rejects.toMatchObject({ code: 'CASSIO_CONNECTION' })
})
