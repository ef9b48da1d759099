import { FeatureLevel, type MembersRequest } from '@cassiopeia/protocol'
import type { NodeSettings } from '../../base/common/options'
import type { MemberLoads } from '../gossip/member-loads'
import type { Membership } from '../topology/membership'
import {
  type DatacenterSurvey,
  refuseAnswering,
  type SurveyAnswer,
  surveyFacts,
} from './datacenter-survey'
import { type PlanFacts, parseRequest, usesDatacenters } from './plan/plan-input'

export interface FactSources {
  readonly settings: Pick<
    NodeSettings,
    'moveBytesPerSecondMax' | 'remoteBytesPerSecondMax' | 'diskReserveBytes'
  >
  readonly membership: Membership
  readonly loads: MemberLoads
  /** Measures the keyspaces, and returns their sizes by id. Never rejects. */
  readonly keyspaceSizes: () => Promise<ReadonlyMap<number, number>>
}

export interface GatheredFacts {
  readonly facts: PlanFacts
  /** How each member sees the other datacenters. Empty if all members are in one datacenter. */
  readonly answers: readonly SurveyAnswer[]
}

/**
 * Asks the members for the facts that are needed to plan a change of members: their loads, the
 * sizes of the keyspaces, and how they see other datacenters.
 *
 * @throws CassioError if the request is malformed, needs a higher feature level, or declares a
 * datacenter lost that still answers.
 */
export async function gatherFacts(
  { settings, membership, loads, keyspaceSizes }: FactSources,
  survey: DatacenterSurvey,
  requested: MembersRequest,
): Promise<GatheredFacts> {
  const { features } = membership
  const view = membership.view!
  const { members, scheme, keyspaces } = view.map
  if (usesDatacenters(view.map, parseRequest(requested))) {
    features.require(FeatureLevel.datacenters, 'datacenters')
  }
  const isSpread = members.some(({ datacenter }) => datacenter !== members[0]!.datacenter)
  const isAsked = isSpread && features.has(FeatureLevel.datacenters)
  const [answers, keyspaceBytes] = await Promise.all([
    isAsked ? survey.askAll(view) : [],
    keyspaces && keyspaceSizes(),
    loads.refresh(),
  ])
  if (scheme !== undefined) refuseAnswering(answers, requested.lost ?? [])
  const {
    moveBytesPerSecondMax: bytesPerSecondMax,
    remoteBytesPerSecondMax,
    diskReserveBytes,
  } = settings
  const isLive = (seat: number) => membership.view!.isLive(seat)
  const far = isAsked && { ...surveyFacts(answers), remoteBytesPerSecondMax }
  return {
    facts: { isLive, load: loads.of, bytesPerSecondMax, diskReserveBytes, keyspaceBytes, ...far },
    answers,
  }
}
