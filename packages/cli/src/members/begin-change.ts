import { CassioError, type MembersAnswer, type MembersRequest } from '@cassiopeia/protocol'
import type { CallRequest, VerbClient } from '../verbs/client'
import { askVoters } from './ask-voters'

/** Limits the attempts to begin a change. An attempt fails if the cluster map has changed. */
const ATTEMPTS_MAX = 20

/**
 * Begins a membership change that the user has agreed to. A plan is valid for one epoch of the
 * cluster map, and the map changes often while data moves. If the plan is stale, the change is
 * planned again, and begins only if the new plan is similar to the agreed one.
 *
 * @returns undefined if the new plan differs too much.
 */
export async function beginChange(
  client: Pick<VerbClient, 'members'>,
  requested: MembersRequest,
  agreed: MembersAnswer,
  request: CallRequest,
): Promise<MembersAnswer | undefined> {
  let { epoch } = agreed
  for (let attempt = 1; ; attempt += 1) {
    try {
      return await askVoters(client, { action: 'change', change: requested, epoch }, request)
    } catch (error) {
      if (!(error instanceof CassioError) || error.code !== 'CASSIO_STALE_MAP' || error.isFinal)
        throw withAdviceIfUnknown(error)
      // If the nodes refuse the change itself, this call throws their error.
      const planned = await askVoters(client, { action: 'plan', change: requested }, request)
      if (planned.epoch === epoch || attempt === ATTEMPTS_MAX) throw error
      if (!isAlike(planned, agreed)) return undefined
      epoch = planned.epoch
    }
  }
}

/** Whether `now` has the members of `agreed`, moves little more data, and adds no data loss. */
function isAlike({ plan: now }: MembersAnswer, { plan: agreed }: MembersAnswer): boolean {
  if (now!.lost !== undefined && now!.lost !== agreed!.lost) return false
  const before = new Map(agreed!.members.map((member) => [member.id, member]))
  const slackBytes = agreed!.bytes / 10
  return now!.members.every((member) => {
    const same = before.get(member.id)
    return same?.isMember === member.isMember && member.in <= same.in + slackBytes
  })
}

/** Adds advice to an error that leaves it unknown whether the change has begun. */
export function withAdviceIfUnknown(error: unknown): unknown {
  if (!(error instanceof CassioError) || error.applied !== 'unknown') return error
  const { code, message, applied, causes } = error
  const advice = 'The change may have begun. Check with: cassio members'
  return new CassioError(code, message, { applied, causes, advice }, { cause: error })
}
