import { TransferProgress } from '@cassiopeia/protocol'
import { Admission } from '../../../packages/client/src/dispatch/admission'
import { NodeDelays } from '../../../packages/client/src/dispatch/node-delays'
import { LagMeter } from '../../../packages/kv/src/cluster/health/lag-meter'
import { RequestGate } from '../../../packages/kv/src/replication/coordinator/admission/request-gate'
import { WriteConflicts } from '../../../packages/kv/src/replication/coordinator/write-conflicts'
import type { Transfers } from '../slow-nodes/transfers'
import type { Scene } from '../slow-nodes/world'
import { all, around, replace } from './planted-bug'

export interface SlowNodeBug<Drawn = Scene> {
  readonly name: string
  /** Only scenes of `test/sim/slow-nodes` with these values can show it. */
  readonly needs: Partial<Drawn>
  plant(): () => void
}

const nothing = () => () => {}

/** Bugs in how clients and nodes avoid slow nodes. */
export const SLOW_NODE_BUGS: readonly SlowNodeBug[] = [
  {
    name: 'the SDK does not time its nodes',
    needs: { harmed: 'minority', fault: 'delay' },
    plant: () =>
      all(...['onCall', 'onPong', 'onLag'].map((name) => replace(NodeDelays, name, nothing))),
  },
  {
    name: 'a node does not report its disk',
    needs: { harmed: 'minority', fault: 'full disk' },
    plant: around(LagMeter, 'tick', (_, tick, view, _diskMs, lateMs) => tick(view, 0, lateMs)),
  },
  {
    name: 'requests at ONE queue behind those that wait for silent replicas',
    needs: { fault: 'pause', crowdPerSecond: 2_000 },
    plant: around(RequestGate, 'admits', (gate) => gate.isOpen),
  },
  {
    name: 'a write waits for the stalled disk of its coordinator',
    needs: { harmed: 'coordinator', fault: 'stalling disk' },
    plant: around(WriteConflicts, 'mayHandOver', () => false),
  },
]

/** Bugs with large values on slow links. */
export const TRANSFER_BUGS: readonly SlowNodeBug<Transfers>[] = [
  {
    name: 'a frame that grows counts as stalled',
    needs: { call: 'get', bytes: 1_000_000, bytesPerMs: 45 },
    plant: around(TransferProgress, 'hasAdvanced', (_, hasAdvanced, messages) =>
      hasAdvanced(messages, 0),
    ),
  },
  {
    name: 'a call that lacks replicas stays in its window',
    needs: { away: 'kill', stuck: 'set', sharesKeys: false, bytes: 300_000, bytesPerMs: 2_000 },
    plant: () => replace(Admission, 'suspend', nothing),
  },
]
