import type { Logger } from '@cassiopeia/env'
import {
  type CassioError,
  type ClusterMap,
  type ClusterMember,
  type MapChange,
  machineAddress,
  machinesOf,
  mayPass,
} from '@cassiopeia/protocol'
import type { LoopTime } from '../../base/transport/loop-time'
import type { ClusterView } from '../topology/cluster-view'
import type { DatacenterSurvey } from './datacenter-survey'
import { type FactSources, gatherFacts } from './gather-facts'
import type { MapProposer } from './map-proposer'
import { planChange } from './plan/plan'
import type { PlanFacts } from './plan/plan-input'

/** The pause after a refused plan, such as one for a full disk. */
const RETRY_MS = 10_000

/**
 * Lets the leader do `members --add` for each founding machine whose lanes have all joined. The
 * first map marks these machines with `awaitsLanes`, so any later leader can continue. The change
 * that adds the lanes also removes the mark, so a cancelled change does not begin again.
 */
export class FoundingLanes {
  private nextMs = Number.NEGATIVE_INFINITY

  constructor(
    private readonly parts: FactSources & { readonly time: LoopTime; readonly logger: Logger },
    private readonly proposer: MapProposer,
    private readonly survey: DatacenterSurvey,
  ) {}

  /** Called regularly on the leader. Never rejects. */
  async tick(view: ClusterView): Promise<void> {
    const { time, logger } = this.parts
    if (time.nowMs < this.nextMs || completeMachines(view.map, view).length === 0) return
    this.nextMs = Number.POSITIVE_INFINITY
    try {
      const { facts } = await gatherFacts(this.parts, this.survey, {})
      await this.proposer.change((map) => addLanes(map, facts))
      this.nextMs = time.nowMs
    } catch (error) {
      const { code, message } = error as CassioError
      if (!mayPass(code)) logger.warn('the lanes cannot get their shares yet', { reason: message })
      this.nextMs = time.nowMs + (mayPass(code) ? 0 : RETRY_MS)
    }
  }
}

/** The lanes of each marked machine on which all of them answer. */
function completeMachines(map: ClusterMap, facts: Pick<PlanFacts, 'isLive'>): ClusterMember[][] {
  const live = map.members.filter(({ id }) => facts.isLive(map.seats.indexOf(id)))
  return [...machinesOf(live).values()].filter(
    (lanes) => lanes[0]!.awaitsLanes && lanes.length >= lanes[0]!.cores!,
  )
}

function addLanes(map: ClusterMap, facts: PlanFacts): MapChange | undefined {
  const machines = completeMachines(map, facts)
  if (machines.length === 0) return undefined
  // An operator may have added or drained a machine meanwhile.
  const add = machines
    .filter(([first, second]) => first!.phase === undefined && second?.phase === 'joined')
    .map(([first]) => machineAddress(first!))
  const change: MapChange =
    add.length > 0 ? planChange(map, { add }, facts).change : { epoch: map.epoch }
  const members = (change.members ?? map.members).map((member) => {
    const { awaitsLanes: _, ...unmarked } = member
    return machines.some(([first]) => first!.id === member.id) ? unmarked : member
  })
  return { ...change, members }
}
