import { type Internal, insideOf } from '../../../../../test/inside'
import type { RepairPeer } from '../../../src/replication/repair/repair-calls'
import { withCluster } from '../../node/support'

const HOUR_MS = 3_600_000

test('repair: a cutoff lies far ahead, or the clock is wrong: the replica closes nothing', () =>
  withCluster({ nodes: 3, seed: 1, node: { partitionBits: 10 } }, async (cluster) => {
    await cluster.advance(1_000)
    const node = cluster.node(0)
    const peer: RepairPeer = (insideOf(node) as Internal).repair.own
    const nowMs = Math.floor(cluster.machine(0).ports.clock.wallMs())
    const begin = (cutoffMs: number) =>
      cluster.run(peer.begin({ epoch: node.epoch, partitions: [0], cutoffMs }))
    const refusal = { code: 'CASSIO_STAMP_AHEAD' }
    await expect(begin(nowMs + HOUR_MS)).rejects.toMatchObject(refusal)
    await begin(nowMs)

    cluster.skewClock(0, HOUR_MS)
    await cluster.advance(2_000)
    await expect(begin(nowMs + 1_000)).rejects.toMatchObject(refusal)
    expect(node.coordinator.shared.local.cutoffs.cutoffOf(0)).toBe(nowMs)
  }))
