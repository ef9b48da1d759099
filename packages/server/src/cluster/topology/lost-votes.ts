import type { PeerCalls } from '../../base/transport/peer-calls'
import type { Authority, RaftState, VoterState } from './authority'
import type { ClusterView } from './cluster-view'
import { isOnlyVoter, votersOf } from './voters'

const TIMEOUT_MS = 5_000
/** More than a node saves in one run. `RollbackDetector` needs a number above all earlier ones. */
const SAVES_PER_GENERATION = 1e8

/**
 * Gives a voter that has lost its Raft state one that keeps all its forgotten promises. It has sent
 * nothing since the loss, and asks *all* other voters:
 *
 * - Each of its votes went to one of them, whose term is at least that of the vote. So it takes the
 *   highest term, and counts as having voted in it.
 * - Each entry that it has acknowledged came from one of them, and each entry that it has committed
 *   is on one of them. If the entry is committed, or can still be, the most recent log has it.
 *
 * Does nothing unless all of them answer. @throws the disk's error.
 * @see Liskov and Cowling, "Viewstamped Replication Revisited", 2012, section 4.3.
 */
export async function relearnVotes(
  authority: Authority,
  view: ClusterView,
  calls: Pick<PeerCalls, 'call'>,
  generation: number,
): Promise<void> {
  const own = view.map.seats[view.ownIndex]!
  // The only voter starts only if an operator has accepted the loss. It continues from its map,
  // once all members have said that they have no newer one.
  if (isOnlyVoter(view.map, own)) {
    const next = { epoch: view.map.epoch + 1 }
    // A silent lane of this machine may come from the same old copy, and wait for the leader's map.
    const isExcused = (seat: number) => view.isOnOwnMachine(seat) && !view.isOneMachine
    const ask = (seat: number) =>
      calls.call(view.peers[seat], 'has-map', next, TIMEOUT_MS).catch(() => !isExcused(seat))
    const answers = await Promise.all(view.everyone.filter((at) => at !== view.ownIndex).map(ask))
    const isNewest = answers.every((answer) => answer === false)
    if (isNewest && authority.hasLostState) await authority.recover(view.map)
    return
  }
  const voters = new Set(votersOf(view.map))
  const states: RaftState[] = []
  for (const id of voters) {
    if (id === own || view.seatOf(id) < 0) continue
    const asked = calls.call(view.peers[view.seatOf(id)], 'voter-state', {}, TIMEOUT_MS)
    const answer = (await asked.catch(() => null)) as VoterState | null
    if (answer === null) return
    states.push(answer.state)
    for (const further of answer.voters) voters.add(further)
  }
  const endOf = ({ entries, snapshot }: RaftState) => entries.at(-1) ?? snapshot
  const [latest] = states.sort(
    (a, b) => endOf(b).term - endOf(a).term || endOf(b).index - endOf(a).index,
  )
  if (latest === undefined) return
  const term = Math.max(...states.map((each) => each.term))
  await authority.adopt({ ...latest, term, vote: own, saves: generation * SAVES_PER_GENERATION })
}
