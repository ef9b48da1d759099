import { AutopilotCore } from '../../../packages/kv/src/cluster/members/autopilot/autopilot-core'
import type { Plan } from '../plan'
import { around, type ClusterBug, type PlantedBug } from './planted-bug'

/** Short plans with one fault, which nothing else hides. */
function inPlans(
  need: ClusterBug['needs'][number],
  fits: (plan: Plan) => boolean = () => true,
): Pick<ClusterBug, 'kind' | 'needs' | 'fits' | 'seedsMax'> {
  return {
    kind: 'autopilot',
    needs: [need],
    fits: (plan) => plan.faults.length === 1 && plan.operations.length <= 4 && fits(plan),
    seedsMax: 12,
  }
}

/** With three racks, most nodes are the last of theirs, and are never removed. */
const hasFewRacks = ({ racks }: Plan) => racks !== 3

export const AUTOPILOT_BUGS: readonly PlantedBug[] = [
  {
    name: 'autopilot: the outages of a flapping node add up',
    ...inPlans('flap', (plan) => hasFewRacks(plan) && plan.autopilot!.removeDeadAfterMs > 4_000),
    rules: ['careful'],
    plant: around(AutopilotCore, 'next', (self, next, ...args) => {
      const before: Map<string, number> = self.deadMs
      const decisions = next(...args)
      self.deadMs = new Map([...before, ...self.deadMs])
      return decisions
    }),
  },
  {
    name: 'autopilot: a node is dead if the leader does not reach it',
    ...inPlans('blindLeader', (plan) => hasFewRacks(plan) && plan.faults[0]!.forMs > 8_000),
    rules: ['careful'],
    plant: around(AutopilotCore, 'isSilent', (_, __, machine) => !machine.isAlive),
  },
  {
    // A leader that wakes usually steps down, or finds all nodes away. Both hide the bug.
    rig: 'tests',
    name: "autopilot: the leader's pause counts as a node's silence",
    suites: ['packages/kv/test/cluster/members/autopilot/autopilot-core'],
    plant: around(AutopilotCore, 'hasLostTrack', () => false),
  },
  {
    name: 'autopilot: a node is removed while its rack is away',
    ...inPlans('rackDown', ({ racks, nodes }) => racks === 3 && nodes >= 5),
    rules: ['careful'],
    plant: around(AutopilotCore, 'outageOf', () => undefined),
  },
  {
    name: 'autopilot: the last node of a rack is removed',
    ...inPlans('longDeath', ({ racks, nodes }) => racks === 3 && nodes === 4),
    rules: ['careful'],
    plant: around(AutopilotCore, 'whyNoRemoval', () => undefined),
  },
  {
    name: 'autopilot: a drained node takes a share again',
    ...inPlans('drain'),
    rules: ['careful'],
    plant: around(AutopilotCore, 'whyNoShare', () => undefined),
  },
  {
    name: 'autopilot: a dead node is never removed',
    ...inPlans('remove', ({ nodes }) => nodes === 4),
    rules: ['acts'],
    plant: around(AutopilotCore, 'hasLostTrack', () => true),
  },
]
