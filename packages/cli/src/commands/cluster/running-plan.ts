import { shellWord } from '@cassiopeia/env'
import { CassioError } from '@cassiopeia/protocol'
import { findFoundings } from '../../local-cluster/founding'
import type { ClusterPlan } from '../../local-cluster/node-arguments'
import { type ClusterState, readState } from '../../local-cluster/state-file'
import { isNodeRunning } from '../../local-cluster/stop-processes'
import { configError } from '../secret'
import { type PlanFlags, planCluster } from './plan'

export interface RunningPlan {
  readonly plan: ClusterPlan
  readonly state: ClusterState
}

/** Returns a running cluster's plan (its nodes and settings). @throws CassioError CASSIO_CONFIG */
export async function runningPlan(flags: PlanFlags): Promise<RunningPlan> {
  const state = readState(flags.data)
  if (state === undefined || !state.nodes.some(isNodeRunning)) {
    const advice = `start it first: cassio cluster start --detach --data ${shellWord(flags.data)}`
    throw configError(`no cluster runs in ${flags.data}`, advice)
  }
  const listed = state.nodes.map(({ port }) => port)
  const plan = planCluster(flags, state, await findFoundings(flags.data, listed))
  if (plan.known !== undefined) return { plan, state }
  throw new CassioError('CASSIO_UNAVAILABLE', `the cluster in ${flags.data} has not formed yet`)
}
