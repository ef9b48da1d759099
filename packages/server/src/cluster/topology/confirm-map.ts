/**
 * Proves that a cluster map is still the newest, by asking the Raft voters.
 *
 * Backups and watches may rely on half of an even number of replicas, since every write at QUORUM
 * is on one of them. But the other half is enough to end a move, after which other replicas
 * acknowledge writes. So half of the replicas count only while the map is confirmed.
 *
 * Proof: a voter confirms an epoch only if it has applied its whole log, and the result is a map
 * with that epoch whose voters are those of the log. The next entry needs a majority of these
 * voters. If a majority confirms, one of them would have that entry. So no later map was decided
 * before the voters were asked.
 *
 * Rejected: requiring a majority of the replicas. That would stop backups and mirrors whenever one
 * of two replicas is down.
 */
import type { PeerCalls } from '../../base/transport/peer-calls'
import type { Authority } from './authority'
import type { ClusterView } from './cluster-view'
import { votersOf } from './voters'

const TIMEOUT_MS = 1_000
/** `MapConfirmations` asks at most this often, however many watches need it. */
const ASK_EVERY_MS = 200

export interface ConfirmParts {
  readonly authority: Pick<Authority, 'restingEpoch'>
  readonly calls: Pick<PeerCalls, 'call'>
}

/**
 * Resolves to true if the view's map was the newest when this function was called. Voters of
 * earlier releases do not know the call, and so never confirm.
 */
export function confirmMap(
  view: ClusterView,
  { authority, calls }: ConfirmParts,
): Promise<boolean> {
  const seats = votersOf(view.map).map((id) => view.seatOf(id))
  const ask = async (seat: number): Promise<unknown> =>
    seat === view.ownIndex
      ? authority.restingEpoch
      : calls.call(view.peers[seat], 'resting-epoch', {}, TIMEOUT_MS).catch(() => undefined)
  return new Promise((resolve) => {
    let [confirmed, failed] = [0, 0]
    const count = (epoch: unknown): void => {
      if (epoch === view.map.epoch) confirmed += 1
      else failed += 1
      if (2 * confirmed > seats.length) resolve(true)
      else if (2 * failed >= seats.length) resolve(false)
    }
    for (const seat of seats) void ask(seat).then(count)
  })
}

/** Whether a majority of the voters is live, so that this node would soon get a newer map. */
export function reachesVoters(view: ClusterView): boolean {
  const voters = votersOf(view.map)
  return 2 * voters.filter((id) => view.isLive(view.seatOf(id))).length > voters.length
}

/** Confirms the map again and again, for as long as some caller needs that. */
export class MapConfirmations {
  private latest = { epoch: 0, atMs: Number.NEGATIVE_INFINITY }
  private askedMs = Number.NEGATIVE_INFINITY

  constructor(
    private readonly parts: ConfirmParts,
    private readonly nowMs: () => number,
  ) {}

  /** Returns the latest time at which the view's map is known to have been the newest. */
  confirmedMs(view: ClusterView): number {
    const { epoch } = view.map
    const atMs = this.nowMs()
    if (atMs >= this.askedMs + ASK_EVERY_MS) {
      this.askedMs = atMs
      void confirmMap(view, this.parts).then((isNewest) => {
        if (isNewest && atMs > this.latest.atMs) this.latest = { epoch, atMs }
      })
    }
    return this.latest.epoch === epoch ? this.latest.atMs : Number.NEGATIVE_INFINITY
  }
}
