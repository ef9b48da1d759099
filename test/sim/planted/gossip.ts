import { Stamper } from '../../../packages/kv/src/base/clock/stamper'
import { HeldMessages } from '../../../packages/kv/src/base/transport/held-messages'
import { GossipService } from '../../../packages/kv/src/cluster/gossip/gossip-service'
import { MemberLoads } from '../../../packages/kv/src/cluster/gossip/member-loads'
import { RestingLinks } from '../../../packages/kv/src/cluster/gossip/resting-links'
import { SeatCounters } from '../../../packages/kv/src/cluster/gossip/seat-counters'
import type { FAULTS } from '../gossip/faults'
import { NODES } from '../gossip/world'
import { type PlantedBug, replace } from './planted-bug'

export interface GossipBug {
  readonly name: string
  /** The fault of `test/sim/gossip` that shows it, and the rule that it breaks. */
  readonly fault: keyof typeof FAULTS
  readonly rule: string
  plant(): () => void
}

/** Bugs in seat counters and resting links. */
export const GOSSIP_WORLD_BUGS: readonly GossipBug[] = [
  {
    name: 'a node ignores a later counter of its own seat',
    fault: 'stale counters',
    rule: 'false-suspicion',
    plant: () => replace(SeatCounters, 'continueFrom', () => () => {}),
  },
  {
    name: 'a counter does not wrap',
    fault: 'counters wrap',
    rule: 'false-suspicion',
    plant: () =>
      replace(
        SeatCounters,
        'set',
        (set) =>
          function (this: SeatCounters, seat: number, counter: number) {
            if (counter > this.encoded.readUInt16BE(2 * seat)) set.call(this, seat, counter)
          },
      ),
  },
  {
    name: 'a link that wakes loses its messages',
    fault: 'use',
    rule: 'served',
    plant: () => replace(HeldMessages, 'take', () => () => []),
  },
  {
    name: 'the status asks no other node',
    fault: 'use',
    rule: 'loads-shown',
    plant: () => replace(MemberLoads, 'refresh', () => async () => {}),
  },
  {
    name: 'a member that others have lost is not checked',
    fault: 'kill',
    rule: 'dead-noticed',
    plant: () => replace(RestingLinks, 'onUnused', () => () => {}),
  },
  {
    name: 'a node waits for the clocks of members whose links rest',
    fault: 'clock jumps',
    rule: 'clock-confirmed',
    plant: () =>
      replace(
        Stamper,
        'setPeers',
        (setPeers) =>
          function (this: Stamper, peers) {
            setPeers.call(this, peers, NODES - 1)
          },
      ),
  },
  {
    name: 'a link rests while the one in the other direction is used',
    fault: 'one-sided use',
    rule: 'links-paired',
    plant: () =>
      replace(
        GossipService,
        'onMessage',
        (onMessage) =>
          function (this: GossipService, sender, body) {
            sender.hasAsked = false
            onMessage.call(this, sender, body)
          },
      ),
  },
]

/** The same for `npm run simulate:sensitivity`. */
export const GOSSIP_BUGS: readonly PlantedBug[] = GOSSIP_WORLD_BUGS.map((bug) => ({
  name: `gossip: ${bug.name}`,
  plant: bug.plant,
  rig: 'tests',
  suites: ['test/sim/gossip/gossip'],
  tests: 'seeds',
}))
