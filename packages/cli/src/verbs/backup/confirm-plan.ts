import type { Proposal, RepositorySource, RestorePlan, SavedPoint } from '@cassiopeia/backup'
import { formatDuration } from '../../output/units'
import type { VerbCall } from '../verb'
import { askerOf } from './point-choice'
import { proposalToJson, renderProposals, undecided } from './render-plan'
import { renderChanges } from './render-restore'

/**
 * Prints warnings about the backup (the "point") to restore, and then the proposals. A proposal is
 * a choice that the user must confirm, such as using an earlier backup.
 */
export function showPlan(
  { note }: VerbCall,
  source: RepositorySource,
  { clockAheadMs, lacking = [] }: SavedPoint,
  proposals: readonly Proposal[],
  ownId: string | undefined,
): void {
  const warn = (warning: string) => note(`warning: ${warning}`)
  if (lacking.length > 0) {
    const names = lacking.map(({ name }) => name).join(', ')
    warn(`the restore point lacks the keys of ${names}: too many replicas were down`)
  }
  if (clockAheadMs !== undefined) {
    const side = clockAheadMs > 0 ? 'earlier' : 'later'
    const gap = `${formatDuration(Math.abs(clockAheadMs))} ${side}`
    warn(
      `the restore point's time may be wrong: by the clock of the backup's machine it was taken ${gap}`,
    )
  }
  if (source.markProblem !== undefined) {
    warn(`--keep may delete the restore point while it is read: ${source.markProblem.message}`)
  }
  if (proposals.length === 0) return
  const json = { proposals: proposals.map((proposal) => proposalToJson(proposal, ownId)) }
  note(renderProposals(proposals, ownId), json)
}

/**
 * Asks the user to confirm a restore. `--accept` confirms the plan's proposals in advance, and
 * `--yes` confirms the plan's changes to existing data.
 * @throws CassioError if something is still unconfirmed, and there is no terminal to ask on.
 */
export async function confirmPlan(call: VerbCall, plan: RestorePlan): Promise<boolean> {
  const { input, client } = call
  const proposals = input.flag('accept') ? [] : plan.proposals
  const changes = input.flag('yes') ? undefined : plan.changes && renderChanges(plan.changes, false)
  if (proposals.length === 0 && changes === undefined) return true
  const ask = askerOf(call)
  if (ask === undefined) {
    throw undecided(proposals, changes?.replaceAll('\n', '; ').replaceAll('  ', ' '))
  }
  const how = proposals.length > 0 ? ' as proposed' : ''
  const question =
    changes === undefined
      ? 'Restore as proposed?'
      : `${changes}\nChange the cluster of ${client.clusterMap().members[0]!.address}${how}?`
  return (await ask(`${question} Type yes to continue: `)).trim().toLowerCase() === 'yes'
}
