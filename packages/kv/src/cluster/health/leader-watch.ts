import { machineAddress } from '@cassiopeia/protocol'
import type { Authority } from '../topology/authority'
import type { ClusterView } from '../topology/cluster-view'
import { reachesVoters } from '../topology/confirm-map'
import { votersOf } from '../topology/voters'
import type { Finding } from './own-problems'
import { silentDatacenters } from './silent-datacenters'

/** An election takes 2 to 4 s, so a usual one causes no call. */
const ASK_EVERY_MS = 5_000
/** Several elections in a row may fail, and a restart of all nodes takes a while. */
const REPORTED_AFTER_MS = 30_000

export interface LeaderWatchParts {
  readonly authority: () => Pick<Authority, 'leader' | 'isLeader' | 'isBehind'>
  /** Resolves with the epoch of the leader's log. Any voter forwards the call to the leader. */
  readonly askLeader: (deadlineMs: number) => Promise<number>
}

/**
 * Notices that the Raft voters have no working leader. A leader works if it has committed an entry
 * of its term, and its log has the newest map.
 *
 * A healthy cluster causes no calls. Only a node that has doubts asks the leader, because its own
 * view is no proof: it may have lost its vote, or just its link to the leader. A node that does not
 * vote has doubts only if most voters are down. Otherwise it relies on the voters' reports.
 */
export class LeaderWatch {
  /** Since when nothing shows that a leader works; undefined without doubts. */
  private doubtedMs: number | undefined
  private askAtMs = 0
  /** Whether the last call has failed. A pause of this process alone thus causes no report. */
  private hasFailed = false

  constructor(private readonly parts: LeaderWatchParts) {}

  /** Call it about once a second. @param nowMs By the monotonic clock. */
  check(view: ClusterView, nowMs: number): Finding[] {
    if (!this.hasDoubts(view)) {
      this.doubtedMs = undefined
      return []
    }
    if (this.doubtedMs === undefined) {
      this.doubtedMs = nowMs
      this.askAtMs = nowMs + ASK_EVERY_MS
      this.hasFailed = false
    }
    const sinceMs = Math.round(nowMs - this.doubtedMs)
    if (nowMs >= this.askAtMs) void this.ask(view.map.epoch, nowMs)
    if (!this.hasFailed || sinceMs < REPORTED_AFTER_MS) return []
    return [{ kind: 'no-leader', node: '', sinceMs, ...describe(view) }]
  }

  private hasDoubts(view: ClusterView): boolean {
    const { isLeader, isBehind, leader } = this.parts.authority()
    if (isLeader) return isBehind
    const own = view.map.seats[view.ownIndex]!
    if (!votersOf(view.map).includes(own)) return !reachesVoters(view)
    return leader === undefined || leader === own || isBehind
  }

  private async ask(epoch: number, nowMs: number): Promise<void> {
    this.askAtMs = nowMs + ASK_EVERY_MS
    this.hasFailed = (await this.parts.askLeader(this.askAtMs).catch(() => 0)) < epoch
    if (!this.hasFailed) this.doubtedMs = undefined
  }
}

function describe(view: ClusterView): Pick<Finding, 'message' | 'advice'> {
  const seats = votersOf(view.map).map((id) => view.seatOf(id))
  const down = seats.filter((seat) => seat >= 0 && !view.isLive(seat))
  const names = down.map((seat) => machineAddress(view.memberAt(seat)!)).join(', ')
  const cause =
    down.length === 0
      ? 'the voters answer, but have no working leader'
      : `there is no working leader, and ${down.length} of ${seats.length} voters do not answer`
  const message = `${cause}: members, users and keyspaces cannot change, and no replica is rebuilt`
  const recover = `once with --recover ${view.map.epoch}`
  if (down.length === 0) {
    const advice = `If a voter's disk is full, free space. Otherwise restart one voter ${recover}.`
    return { message, advice }
  }
  const silence = silentDatacenters(view)
  const remedy = silence ? `type: ${silence.command}` : `restart a node that is left ${recover}.`
  const advice =
    `Start these nodes again, or restore the link to them: ${names}. If they are lost for good, ` +
    `make sure that they are stopped, and ${remedy}`
  return { message, advice }
}
