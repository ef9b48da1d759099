import { isObject } from '@cassiopeia/protocol'
import type { LoopTime } from '../../base/transport/loop-time'
import type { PeerCalls } from '../../base/transport/peer-calls'
import type { MemberLoads } from '../gossip/member-loads'
import type { ClusterView } from '../topology/cluster-view'
import type { Membership } from '../topology/membership'
import { fieldsOf, PeerInterface } from '../topology/peer-interface'
import { type PlanFacts, stillAnswers } from './plan/plan-input'

/** One datacenter as one node sees it. */
export interface DatacenterObservation {
  readonly datacenter: string
  /** The addresses of its live members. */
  readonly live: readonly string[]
  /** The shortest usual round trip to a live member; absent if none has been measured. */
  readonly roundTripMs?: number
  /** The time since one of its members' heartbeats arrived; absent if none has arrived yet. */
  readonly silentMs?: number
}

/** Announces that a member is about to take over from lost Raft voters: see `Takeover`. */
export interface TakeoverClaim {
  readonly seat: number
  readonly epoch: number
}

export interface SurveyAnswer {
  readonly seat: number
  readonly epoch: number
  readonly datacenter: string
  readonly isLeader: boolean
  readonly sightings: readonly DatacenterObservation[]
  /** Seats that claim a takeover at this epoch. The sender is listed only while taking over. */
  readonly candidates: readonly number[]
}

/** The call by which the node that plans a change of members asks another member what it sees. */
export interface SurveyPeer {
  look(call: TakeoverClaim | null): Promise<SurveyAnswer>
}

/** A member that has not answered within this time is left out. */
const TIMEOUT_MS = 2_000

export const SURVEY_PEERS = new PeerInterface<SurveyPeer>({
  look: {
    method: 'datacenters',
    timeoutMs: TIMEOUT_MS,
    isCall: ({ seat, epoch }) => seat === undefined || [seat, epoch].every(Number.isSafeInteger),
    isAnswer: isSurveyAnswer,
  },
})

export interface SurveyParts {
  readonly membership: Membership
  readonly calls: PeerCalls
  readonly loads: Pick<MemberLoads, 'arrivedMs'>
  readonly time: LoopTime
}

/**
 * Collects what the members know of the links between datacenters. A single node knows only its
 * own links: it cannot measure those between two other datacenters, and it may be the only one that
 * is cut off.
 */
export class DatacenterSurvey implements SurveyPeer {
  /**
   * By seat: when a heartbeat last arrived. It is noted only while the member is live, because
   * gossip also relays old states of dead members, which must not count as heartbeats.
   */
  private readonly heardMs: number[] = []
  /** By seat: the epoch of the member's last `TakeoverClaim`. */
  private readonly candidacies = new Map<number, number>()

  constructor(private readonly parts: SurveyParts) {}

  /** Call this regularly in a cluster that places replicas by datacenter. */
  tick(view: ClusterView): void {
    for (const seat of view.everyone) {
      if (view.isLive(seat)) this.heardMs[seat] = this.parts.loads.arrivedMs(view.map.seats[seat]!)
    }
  }

  /** The answers of this node and of all live members that answer in time. Never rejects. */
  async askAll(view: ClusterView, candidacy: TakeoverClaim | null = null): Promise<SurveyAnswer[]> {
    const asked = view.everyone
      .filter((seat) => view.isLive(seat))
      .map((seat) =>
        seat === view.ownIndex ? this : SURVEY_PEERS.remote(this.parts.calls, view.peers[seat]),
      )
    const results = await Promise.allSettled(asked.map((peer) => peer.look(candidacy)))
    return results.flatMap((result) => (result.status === 'fulfilled' ? [result.value] : []))
  }

  /** Drops this node's own claim. Other nodes learn that from this node's answers. */
  withdraw({ seat }: TakeoverClaim): void {
    this.candidacies.delete(seat)
  }

  async look(candidacy: TakeoverClaim | null): Promise<SurveyAnswer> {
    const { membership, time } = this.parts
    const { view } = membership
    if (view === undefined) throw membership.notFormed()
    if (candidacy?.seat !== undefined) this.candidacies.set(candidacy.seat, candidacy.epoch)
    const nameOf = (seat: number) => view.memberAt(seat)!.datacenter
    const sightings = [...new Set(view.everyone.map(nameOf))].map(
      (datacenter): DatacenterObservation => {
        const seats = view.everyone.filter((seat) => nameOf(seat) === datacenter)
        const live = seats.filter((seat) => view.isLive(seat))
        const roundTripMs = Math.min(...live.map((seat) => view.peers[seat]?.latencyMs || Infinity))
        const silentMs =
          time.nowMs - Math.max(...seats.map((seat) => this.heardMs[seat] ?? -Infinity))
        return {
          datacenter,
          live: live.map((seat) => view.addressOf(seat)),
          ...(Number.isFinite(roundTripMs) && { roundTripMs }),
          ...(Number.isFinite(silentMs) && { silentMs }),
        }
      },
    )
    const { isLeader } = membership.changes.authority
    const { epoch } = membership.latest!
    const candidates = [...this.candidacies].flatMap(([seat, from]) => (from < epoch ? [] : [seat]))
    const seat = view.ownIndex
    return { seat, epoch, datacenter: nameOf(seat), isLeader, sightings, candidates }
  }
}

/** Derives round trips and silences between datacenters from the answers, for the planner. Pure. */
export function surveyFacts(
  answers: readonly SurveyAnswer[],
): Required<Pick<PlanFacts, 'roundTripMs' | 'silentMs'>> {
  const least = (from: string | undefined, to: string, figure: 'roundTripMs' | 'silentMs') => {
    const seers = answers.filter(({ datacenter }) => from === undefined || datacenter === from)
    const found = Math.min(...sightingsOf(seers, to).map((each) => each[figure] ?? Infinity))
    return Number.isFinite(found) ? found : undefined
  }
  const roundTrips = new Map<string, number | undefined>()
  return {
    roundTripMs: (from, to) => {
      const pair = JSON.stringify([from, to])
      // Within a datacenter the default is 0, because a lone node has no neighbour to measure.
      const own = from === to ? 0 : undefined
      if (!roundTrips.has(pair)) roundTrips.set(pair, least(from, to, 'roundTripMs') ?? own)
      return roundTrips.get(pair)
    },
    silentMs: (datacenter) => least(undefined, datacenter, 'silentMs'),
  }
}

/** @throws CassioError CASSIO_REFUSED if any member still reaches a node of a lost datacenter. */
export function refuseAnswering(answers: readonly SurveyAnswer[], lost: readonly string[]): void {
  for (const name of lost) {
    const live = new Set(sightingsOf(answers, name).flatMap((each) => each.live))
    if (live.size > 0) throw stillAnswers(name, [...live].join(', '))
  }
}

function sightingsOf(answers: readonly SurveyAnswer[], name: string): DatacenterObservation[] {
  return answers.flatMap(({ sightings }) => sightings.filter((each) => each.datacenter === name))
}

function isSurveyAnswer(answer: unknown): boolean {
  const { epoch, sightings, candidates } = fieldsOf<SurveyAnswer>(answer)
  const isSighting = (each: unknown) => isObject(each) && Array.isArray(each.live)
  const areSightings = Array.isArray(sightings) && sightings.every(isSighting)
  return Number.isSafeInteger(epoch) && areSightings && Array.isArray(candidates)
}
