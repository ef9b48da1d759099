import { Simulation } from '@cassiopeia/env'
import { partitionOf } from '@cassiopeia/placement'
import { isTombstone, keyHash } from '@cassiopeia/protocol'
import { Counters } from '../../../src/base/common/counters'
import { LocalRepairPeer } from '../../../src/replication/repair/local-repair-peer'
import { PartitionDigests } from '../../../src/replication/repair/partition-digests'
import type { RepairPeer } from '../../../src/replication/repair/repair-calls'
import { RepairSession } from '../../../src/replication/repair/repair-session'
import { LocalReplica } from '../../../src/replication/replica/local-replica'
import { RepairCutoffs } from '../../../src/replication/replica/repair-cutoffs'
import { makeCell } from './cells'
import { MODEL_BITS, ModelStore } from './model-store'

const PARTITION = partitionOf(keyHash(Buffer.from('key'), 0, 3), MODEL_BITS)
const HOUR = 3_600_000
const NOW_MS = Date.UTC(2025, 0, 1)
/** Stamps are ahead of the clocks by a day. */
const CUTOFF_MS = NOW_MS + 24 * HOUR

test('repair: stamps are ahead, and a replica of an earlier version judges expiry by them: live values stay', async () => {
  const simulation = new Simulation({ seed: 1, epochMs: NOW_MS })
  const replicas = ['new', 'old'].map((name) => {
    const { ports } = simulation.process(name)
    const value = makeCell('key', {
      ms: CUTOFF_MS - HOUR,
      value: 'v',
      expiryMs: NOW_MS + 12 * HOUR,
    })
    const cells = new Map([['key', value]])
    const store = new ModelStore(cells, ports.timers, () => 1)
    const cutoffs = new RepairCutoffs(2 ** MODEL_BITS)
    cutoffs.raise(PARTITION, CUTOFF_MS)
    cutoffs.prove(PARTITION, CUTOFF_MS - HOUR)
    const peer = new LocalRepairPeer({
      store,
      local: new LocalReplica(store, cutoffs, new Counters(), undefined),
      state: {
        save: async () => {},
        verify: () => false,
        onBegun: () => {},
        isFullDue: () => false,
        markFullDue: () => {},
      } as never,
      digests: new PartitionDigests(store, cutoffs),
      notifier: { moved: () => {} },
      stamper: { isTooFarAhead: () => false, mayClose: () => true, observe: () => {} } as never,
      counters: new Counters(),
      partitionBits: MODEL_BITS,
      generation: 1,
      wallMs: () => ports.clock.wallMs(),
      monotonicMs: () => ports.clock.monotonicMs(),
    })
    return { name, cells, peer }
  })
  const [own, other] = replicas as [(typeof replicas)[0], (typeof replicas)[0]]
  const earlier = new Proxy<RepairPeer>(other.peer, {
    get:
      (peer, name: keyof RepairPeer) =>
      ({ judgedMs: _, ...call }: { judgedMs?: number }) =>
        peer[name](call as never),
  })
  const plan = {
    epoch: 1,
    partitions: [PARTITION],
    others: [[{ name: 'old', peer: earlier, judgesByCutoff: true }]],
    complete: true,
    cutoffMs: CUTOFF_MS,
    judgedMs: NOW_MS,
  }
  const watch = { onDiffered: () => {}, onCopied: () => {} }
  const session = new RepairSession(own, plan, watch)
  const [outcome] = await simulation.run(session.run())
  expect(replicas.map(({ cells }) => isTombstone(cells.get('key')!, 0))).toEqual([false, false])
  expect(outcome!.state).toBe('verified')
})
