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
 * before the voters were asked. `--recover` and `--lost` make a map without the voters, so the
 * operator must stop the nodes that these commands give up.
 *
 * Rejected: requiring a majority of the replicas. At RF 2, backups and mirrors would then stop
 * whenever a node is down.
 */
import type { PeerCalls } from '../../base/transport/peer-calls'
import type { Authority } from './authority'
import type { ClusterView } from './cluster-view'
import { votersOf } from './voters'

/** A voter that has not answered within this time counts as not confirming. */
const TIMEOUT_MS = 1_000
/** `MapConfirmations` waits this long after a failure, however many watches need it. */
const RETRY_MS = 200
const NEVER = Number.NEGATIVE_INFINITY

export interface ConfirmParts {
  readonly authority: Pick<Authority, 'restingEpoch'>
  readonly calls: Pick<PeerCalls, 'call'>
}

/** Resolves to true if the view's map was the newest when this function was called. */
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

/** Confirms the map whenever a caller needs that. One confirmation is in flight at a time. */
export class MapConfirmations {
  private latest = { epoch: 0, atMs: NEVER }
  /** When the voters may be asked again. */
  private nextMs = NEVER

  /** @param onConfirmed Called after each success, so that callers can ask again. */
  constructor(
    private readonly parts: ConfirmParts,
    private readonly nowMs: () => number,
    private readonly onConfirmed: () => void,
  ) {}

  /**
   * Returns the latest time at which the view's map is known to have been the newest. If that is
   * before `neededMs`, the voters are asked.
   */
  confirmedMs(view: ClusterView, neededMs: number): number {
    const knownMs = this.latest.epoch === view.map.epoch ? this.latest.atMs : NEVER
    if (knownMs < neededMs && this.nowMs() >= this.nextMs) void this.ask(view)
    return knownMs
  }

  private async ask(view: ClusterView): Promise<void> {
    const atMs = this.nowMs()
    this.nextMs = Number.POSITIVE_INFINITY
    const isNewest = await confirmMap(view, this.parts)
    this.nextMs = isNewest ? NEVER : this.nowMs() + RETRY_MS
    if (!isNewest) return
    this.latest = { epoch: view.map.epoch, atMs }
    this.onConfirmed()
  }
}
