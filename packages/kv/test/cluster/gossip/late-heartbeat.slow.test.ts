import type { SimulatedCluster } from '@cassiopeia/server'
import type { Stamper } from '../../../src/base/clock/stamper'
import { withCluster } from '../../node/support'

const node = { partitionBits: 10, antiEntropy: false }

function stamperOf(cluster: SimulatedCluster, index: number): Stamper {
  return cluster.node(index).coordinator.shared.stamper as Stamper
}

/** Collects why any node would refuse a write, after each report of a peer's clocks. */
function refusalsOf(cluster: SimulatedCluster): Set<string> {
  const refusals = new Set<string>()
  for (const index of [0, 1, 2]) {
    const stamper = stamperOf(cluster, index)
    const onPeerClocks = stamper.onPeerClocks.bind(stamper)
    stamper.onPeerClocks = (...report) => {
      onPeerClocks(...report)
      const refusal = stamper.refusal()
      if (refusal !== undefined) refusals.add(refusal.message)
    }
  }
  return refusals
}

describe('late heartbeats', () => {
  it.each([1, 2, 3])(
    'a node is stalled again and again: no clock counts as wrong (seed %d)',
    async (seed) => {
      await withCluster({ nodes: 3, seed, node }, async (cluster) => {
        const refusals = refusalsOf(cluster)
        for (const [stalledMs, runsMs] of [
          [6_000, 1],
          [12_000, 3],
          [7_000, 300],
          [30_000, 3_000],
        ]) {
          cluster.pause(0)
          await cluster.advance(stalledMs!)
          cluster.resume(0)
          await cluster.advance(runsMs!)
        }
        expect([...refusals]).toEqual([])
      })
    },
  )

  it('a clock is set ahead while its node is stalled: it still counts as wrong', async () => {
    await withCluster({ nodes: 3, node }, async (cluster) => {
      cluster.pause(0)
      await cluster.advance(20_000)
      cluster.skewClock(0, 6_000)
      cluster.resume(0)
      await cluster.advance(3_000)
      // The estimate may be a millisecond short, and durations are rounded down.
      expect(stamperOf(cluster, 0).servingRefusal?.message).toMatch(
        /is (5\.9|6)s ahead of most others/,
      )
      expect(stamperOf(cluster, 1).refusal()).toBeUndefined()
    })
  })

  it('a process is stalled between its two clocks: that is no jump', async () => {
    await withCluster({ nodes: 3, node }, async (cluster) => {
      const { clock } = cluster.machine(0).ports
      const [wallMs, monotonicMs] = [clock.wallMs(), clock.monotonicMs()]
      let stalledMs = 0
      const spies = [
        jest.spyOn(clock, 'monotonicMs').mockImplementation(() => monotonicMs + stalledMs),
        jest.spyOn(clock, 'wallMs').mockImplementation(() => {
          stalledMs = 900
          return wallMs + stalledMs
        }),
      ]
      const refusal = stamperOf(cluster, 0).refusal()
      for (const spy of spies) spy.mockRestore()
      expect([stalledMs, refusal]).toEqual([900, undefined])
    })
  })
})
