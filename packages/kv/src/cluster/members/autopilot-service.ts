import { type Logger, type Tuning, tuningOf, within } from '@cassiopeia/env'
import {
  type AutomaticChange,
  type CassioError,
  type ClusterMap,
  type MapChange,
  mayPass,
  type Problem,
  readProblems,
} from '@cassiopeia/protocol'
import type { AuditLog } from '../access/audit-log'
import { AutopilotCore, type Decision, STABLE_MS } from './autopilot/autopilot-core'
import type { DatacenterSurvey } from './datacenter-survey'
import { type FactSources, gatherFacts } from './gather-facts'
import type { MapProposer } from './map-proposer'
import { planChange } from './plan/plan'
import { refuse } from './plan/plan-input'

/** The pause before a refused change is planned again. Planning takes the leader's thread. */
const RETRY_MS = 10_000
/** The longest wait for the audit log. Its disk must not hold up the restoring of replicas. */
const AUDIT_WAIT_MS = 2_000
/**
 * A change is left to the operator if a disk seems too small by more than this factor. It would
 * probably stop halfway, with disks that are nearly full. A replacement gets the benefit of the
 * doubt: it burdens only an empty disk, and overwritten values inflate its estimate.
 */
const SHORTAGE_MAX = { add: 1, remove: 1, replace: 2 }

export interface AutopilotParts extends FactSources {
  readonly logger: Logger
  readonly audit: Pick<AuditLog, 'note' | 'settle'>
  readonly tuning?: Tuning | undefined
}

/** The planner's last word on a request. */
interface Trial {
  readonly atMs: number
  readonly refusal: string | undefined
}

/**
 * Makes the changes of members that need no operator. It runs on the Raft leader.
 * - `autopilot/autopilot-core.ts` decides on them.
 * - `autopilot/machines.ts` has the rules that the Kubernetes scaler uses too.
 *
 * A change is planned once in advance, so that `status` shows a refusal early. When it is due, it
 * is written to the audit log first, because the leader may die as soon as the voters have it. Then
 * it is proposed. If the map has changed meanwhile, it is decided and planned again.
 */
export class Autopilot {
  private readonly core: AutopilotCore
  private decisions: readonly Decision[] = []
  /** By `nameOf`. */
  private readonly trials = new Map<string, Trial>()
  private isBusy = false

  constructor(
    private readonly parts: AutopilotParts,
    private readonly proposer: MapProposer,
    private readonly survey: DatacenterSurvey,
  ) {
    this.core = new AutopilotCore(
      tuningOf(parts).threshold('autopilot.stable-ms', STABLE_MS, 1_000),
    )
  }

  /** What will happen when, or what stands in the way. */
  get changes(): AutomaticChange[] {
    return this.decisions.map((decision) => {
      const { request: _, ...change } = decision
      const obstacle = this.trials.get(nameOf(decision))?.refusal
      return obstacle === undefined ? change : { ...change, inMs: null, obstacle }
    })
  }

  /** Call it twice a second on the leader. */
  tick(map: ClusterMap): void {
    this.decisions = this.decide(map)
    const names = new Set(this.decisions.map(nameOf))
    for (const name of this.trials.keys()) if (!names.has(name)) this.trials.delete(name)
    const next = this.decisions.find((each) => this.needsTrial(each))
    if (next !== undefined && !this.isBusy) void this.attempt(next)
  }

  private decide(map: ClusterMap): Decision[] {
    const { membership, time, loads } = this.parts
    const view = membership.view!
    return this.core.next(map, {
      nowMs: time.refresh(),
      term: membership.changes.authority.term,
      isLive: (id) => view.isLive(view.seatOf(id)),
      isHeard: (id) => !view.suspected[view.seatOf(id)],
      isDamaged: (id) => readProblems(loads.of(id)?.problems).some(isDamage),
      isRefused: (request) => this.trials.get(nameOf({ request }))?.refusal !== undefined,
    })
  }

  private needsTrial(decision: Decision): boolean {
    if (decision.request === undefined) return false
    const trial = this.trials.get(nameOf(decision))
    if (trial === undefined) return true
    if (trial.refusal === undefined) return decision.inMs === 0
    return this.parts.time.nowMs >= trial.atMs + RETRY_MS
  }

  /** Plans a change, and makes it if it is due. Never rejects. */
  private async attempt(decision: Decision): Promise<void> {
    const { time, logger, membership, audit, timers } = this.parts
    const name = nameOf(decision)
    const subject = { action: decision.action, nodes: decision.nodes.join() }
    let refusal: string | undefined
    let isAudited = false
    this.isBusy = true
    try {
      const { facts } = await gatherFacts(this.parts, this.survey, {})
      let change: MapChange | undefined
      const changeIfDue = (map: ClusterMap): MapChange | undefined => {
        const current = this.decide(map).find((each) => nameOf(each) === name)
        const found = current && planChange(map, current.request!, facts)
        const shortage = found?.shortages.find(
          ({ factor }) => factor > SHORTAGE_MAX[current!.action],
        )
        if (shortage !== undefined) throw refuse(shortage.note)
        change = current?.inMs === 0 ? found!.change : undefined
        return change
      }
      const planned = membership.changes.authority.map!
      if (changeIfDue(planned) === undefined) return
      isAudited = true
      this.audit(decision, '', 'ok')
      await within(timers, AUDIT_WAIT_MS, audit.settle())
      const { epoch } = await this.proposer.change((map) =>
        map === planned ? change : changeIfDue(map),
      )
      if (change === undefined) this.audit(decision, ' (no longer due)', 'CASSIO_REFUSED')
      else logger.warn('the members change automatically', { epoch, ...subject })
    } catch (error) {
      const { code = 'CASSIO_INTERNAL', message } = error as CassioError
      // The next leader may still commit a proposal.
      if (isAudited) this.audit(decision, mayPass(code) ? ' (perhaps done)' : '', code)
      if (!mayPass(code)) refusal = message
      if (refusal !== undefined && this.trials.get(name)?.refusal === undefined) {
        logger.warn('an automatic change of members is refused', { ...subject, reason: message })
      }
    } finally {
      this.trials.set(name, { atMs: time.nowMs, refusal })
      this.isBusy = false
    }
  }

  private audit({ action, nodes }: Decision, note: string, outcome: string): void {
    const what = `members automatic ${action} ${nodes.join()}${note}`
    this.parts.audit.note({
      event: 'change',
      user: '',
      protocol: 'node',
      remote: '',
      what,
      outcome,
    })
  }
}

function isDamage({ kind }: Problem): boolean {
  return kind === 'data-damaged'
}

function nameOf({ request = {} }: Pick<Decision, 'request'>): string {
  return JSON.stringify(request)
}
