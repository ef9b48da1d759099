import type { Logger } from '@cassiopeia/env'
import { CassioError, type ClusterMap } from '@cassiopeia/protocol'
import type { ClusterView } from '../topology/cluster-view'
import { afterLostVoters } from '../topology/map-change'
import type { Membership } from '../topology/membership'
import { votersOf } from '../topology/voters'
import type { DatacenterSurvey, SurveyAnswer } from './datacenter-survey'
import type { LevelRaiser } from './feature-level-raiser'
import type { PlannedChange } from './plan/plan'
import { refuse } from './plan/plan-input'

/**
 * Returns the successor: the member that removes the `lost` datacenters if the surviving voters
 * cannot elect a leader. It is the live survivor with the lowest seat (number in the cluster map).
 * Returns undefined if the voters can elect a leader. Pure.
 */
export function successorOf(view: ClusterView, lost: readonly string[]): number | undefined {
  if (lost.length === 0) return undefined
  const survivors = survivorsOf(view, lost)
  const voters = votersOf(view.map)
  const left = voters.filter((id) => survivors.includes(view.seatOf(id)))
  if (left.length * 2 > voters.length) return undefined
  const live = survivors.filter((seat) => view.isLive(seat))
  return live.length === 0 ? undefined : Math.min(...live)
}

/** Each machine counts once, by its lane 0. */
function survivorsOf(view: ClusterView, lost: readonly string[]): number[] {
  return view.everyone.filter((seat) => {
    const { lane, datacenter } = view.memberAt(seat)!
    return !lane && !lost.includes(datacenter)
  })
}

export interface TakeoverParts {
  readonly membership: Membership
  readonly level: Pick<LevelRaiser, 'levelToRecover'>
  readonly survey: Pick<DatacenterSurvey, 'askAll' | 'withdraw'>
  readonly logger: Logger
}

/**
 * Removes lost datacenters that held the majority of the voters. No Raft leader can commit that
 * change, so one survivor (`successorOf`) makes it alone, and is the only voter afterwards, as with
 * the option `recover`. That successor then chooses further voters as any leader does.
 *
 * This replaces a vote, so it is done only if all of these hold:
 *
 * 1. The voters outside the lost datacenters are no majority, so they have no leader.
 * 2. No member that answers reaches a node of the lost datacenters: see `refuseAnswering`.
 * 3. Most surviving members answer, so two groups of survivors cannot both take over.
 * 4. No survivor has a newer map or is the leader. Otherwise the successor's map might not list the
 *    latest voters.
 * 5. It is certain that no other member has taken over already. If that member crashed just
 *    afterwards, only it would have the new map, and it would return as a second leader. So a
 *    successor first announces itself to most survivors, which remember the announcement until they
 *    restart. Any two majorities overlap, so a later successor learns of it.
 *
 * That the lost nodes have stopped cannot be checked; the operator confirms it. The new map bans
 * their ids, so they stop as soon as they reach a survivor.
 */
export class Takeover {
  private isRunning = false

  constructor(private readonly parts: TakeoverParts) {}

  /** @throws CassioError CASSIO_REFUSED or CASSIO_UNAVAILABLE if condition 3, 4 or 5 fails. */
  check(view: ClusterView, lost: readonly string[], answers: readonly SurveyAnswer[]): void {
    const survivors = survivorsOf(view, lost)
    const counted = answers.filter(({ seat }) => !view.memberAt(seat)?.lane)
    if (counted.length * 2 <= survivors.length) {
      const away = survivors.filter((seat) => !view.isLive(seat)).map((s) => view.addressOf(s))
      if (away.length * 2 < survivors.length) throw busy('some members have not answered')
      throw refuse(
        `most voters are lost, so most other members must answer: start ${away.join(', ')}, ` +
          'or start a surviving node with --recover',
      )
    }
    if (answers.some(({ isLeader }) => isLeader)) throw busy('a member still leads the voters')
    if (answers.some(({ epoch }) => epoch > view.map.epoch)) throw busy('a member has a newer map')
    for (const rival of new Set(answers.flatMap(({ candidates }) => candidates))) {
      if (rival === view.ownIndex || !survivors.includes(rival)) continue
      const begun = `${view.addressOf(rival)} has begun to take over from the lost voters`
      const own = answers.find(({ seat }) => seat === rival)
      if (own === undefined) {
        throw refuse(`${begun}: start it again. If it is lost, start another node with --recover`)
      }
      if (own.candidates.includes(rival)) throw busy(begun)
    }
  }

  /**
   * @param view The view that passed `check`, and for whose map the change was planned.
   * @param checkTime Throws if the caller has stopped waiting.
   */
  async commit(
    view: ClusterView,
    lost: readonly string[],
    { change, plan }: PlannedChange,
    checkTime: () => void,
  ): Promise<ClusterMap> {
    const { membership, level, survey, logger } = this.parts
    const candidacy = { seat: view.ownIndex, epoch: view.map.epoch }
    if (this.isRunning) throw busy('this node is taking over from the lost voters')
    this.isRunning = true
    try {
      const featureLevel = await level.levelToRecover(view)
      this.check(view, lost, await survey.askAll(view, candidacy))
      if (membership.latest !== view.map) throw busy('the cluster map has just changed')
      checkTime()
      const voters = [view.map.seats[view.ownIndex]!]
      const map = afterLostVoters(view.map, { ...change, voters, featureLevel })
      await membership.changes.authority.recover(map)
      logger.warn('this node decides on members from now on; a lost datacenter is removed', {
        epoch: map.epoch,
        losses: plan.lost ?? 'none',
      })
      return map
    } finally {
      survey.withdraw(candidacy)
      this.isRunning = false
    }
  }
}

function busy(reason: string): CassioError {
  return new CassioError('CASSIO_UNAVAILABLE', `${reason}: try again in a few seconds`)
}
