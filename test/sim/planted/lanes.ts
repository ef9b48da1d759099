import type { ClusterMember } from '@cassiopeia/protocol'
import * as refusals from '../../../packages/kv/src/cluster/members/plan/plan-refusals'
import * as starts from '../../../packages/kv/src/cluster/members/plan-lanes'
import { MachineRule } from '../../../packages/kv/src/cluster/members/rebalance/machine-rule'
import { Machine } from '../../../packages/kv/src/services/reports/machine'
import type { Plan } from '../plan'
import { around, type PlantedBug, replaceStatic } from './planted-bug'

/** Three machines, most with two lanes, and three replicas, with plain calls and no newcomers. */
function fits({ lanes, node, seed, kinds }: Plan): boolean {
  if (seed % 10 < 6 || kinds.some((kind) => /^(add|join|fullNewcomer|replace)$/.test(kind)))
    return false
  return /^2,2,[12]$/.test(lanes!.cores.toSorted().reverse().join()) && node.replicationFactor === 3
}

const IN_SEEDS = { kind: 'lanes', fits, seedsMax: 12 } as const

export const LANE_BUGS: readonly PlantedBug[] = [
  {
    name: 'lanes: a lane takes a row from a holder on another machine',
    ...IN_SEEDS,
    needs: [],
    rules: ['machine-replicas'],
    plant: around(MachineRule, 'siblingAmong', () => undefined),
  },
  {
    name: 'lanes: a factor is checked against members',
    ...IN_SEEDS,
    needs: ['drain'],
    rules: ['machine-factor'],
    plant: () =>
      replaceStatic(refusals, 'refuseTooFew', (refuse) => (goal, earlier) => {
        const members = goal.members.map((each: ClusterMember) => ({ ...each, machine: each.id }))
        refuse({ ...goal, members }, earlier)
      }),
  },
  {
    name: 'lanes: a lane with data is not started after a restart with fewer cores',
    ...IN_SEEDS,
    needs: ['fewerCores'],
    rules: ['lane-start'],
    plant: () =>
      replaceStatic(starts, 'planLanes', (planLanes) => (cores, stored, id) => {
        const plan: starts.LanePlan = planLanes(cores, stored, id)
        return { ...plan, start: plan.start.filter((lane) => lane < cores) }
      }),
  },
  {
    name: 'lanes: a lane answers /ready for itself alone',
    ...IN_SEEDS,
    needs: ['laneKill'],
    rules: ['machine-ready'],
    plant: around(Machine, 'unreadiness', async (self, _, level) => self.parts.unreadiness(level)),
  },
]
