/**
 * Gives a voter that has lost its Raft state a new one. The voter has sent nothing since the loss,
 * and asks *all* other voters for their states.
 *
 * If at least half of the voters have a state, the new state keeps all forgotten promises:
 *
 * - Every election and every commit has involved one of these voters.
 * - So no leader has had a term above their highest. This voter takes that term, and counts as
 *   having voted in it.
 * - If an entry is committed, or can still be, the most recent of their logs has it. This voter
 *   takes that log.
 *
 * If most voters have no state, no leader can be elected, and all logs may lack committed changes.
 * The newest cluster map of all members then replaces the log (`stateOfMap`). Each voter derives
 * the same state from that map, and the voters hold an ordinary election.
 *
 * After `accept-damage`, a voter does not wait for silent nodes. If they may be the only ones that
 * know a change, it skips epochs as `--recover` does. Otherwise a returning node could have another
 * map of the same epoch, or could replace all later changes by its own.
 *
 * Rejected: letting such a voter vote with an empty or old log. Two of them could elect a leader
 * that overwrites committed entries.
 *
 * @see Liskov and Cowling, "Viewstamped Replication Revisited", 2012, section 4.3.
 */
import type { ClusterMap } from '@cassiopeia/protocol'
import type { PeerCalls } from '../../base/transport/peer-calls'
import {
  type Authority,
  configurationOf,
  mapOfLog,
  type RaftState,
  stateOfMap,
  type VoterState,
} from './authority'
import type { ClusterView } from './cluster-view'
import { afterLostVoters } from './map-change'
import { isOnlyVoter, votersOf } from './voters'

const TIMEOUT_MS = 5_000

type Calls = Pick<PeerCalls, 'call'>
/** The answers to `voter-state`, by node id. Null: the node has no state. Undefined: no answer. */
type Answers = Map<string, VoterState | null | undefined>

/**
 * Does nothing while a node whose answer is needed is silent.
 * Silent nodes are left out after `--recover` on any member, or if the loss is accepted.
 * @param isAccepted Ignored for the only voter, because it cannot even start without acceptance.
 * @throws the disk's error.
 */
export async function relearnVotes(
  authority: Authority,
  view: ClusterView,
  calls: Calls,
  isAccepted: boolean,
): Promise<void> {
  const own = view.map.seats[view.ownIndex]!
  const voters = votersOf(view.map)
  const answers: Answers = new Map([[own, null]])
  await askVoters(view, calls, voters, answers)
  const silent = [...answers.keys()].filter((id) => answers.get(id) === undefined)
  const isMostLost = 2 * voters.filter((id) => answers.get(id) === null).length > voters.length
  // Another member may have become a voter since this map, or may have recovered.
  const members = view.map.members.map(({ id }) => id)
  if (isMostLost || silent.length > 0) await askVoters(view, calls, members, answers)
  const hasRecovered = [...answers.values()].some((answer) => answer?.hasRecovered)
  const isForced = hasRecovered || (isAccepted && !isOnlyVoter(view.map, own))
  // A silent lane of this machine may come from the same old copy, and wait for the leader's map.
  const isExcused = (seat: number) => isForced || (view.isOnOwnMachine(seat) && !view.isOneMachine)
  if (silent.length > 0 && !isForced) return
  const states = [...answers.values()].flatMap((answer) => answer?.state ?? [])
  if ((isMostLost || (silent.length > 0 && !hasRecovered)) && !isComplete(states, answers)) {
    // Otherwise the silent voters may have a leader.
    if (2 * voters.filter((id) => silent.includes(id)).length >= voters.length) return
    if (!(await isNewestOfAll(view, calls, isExcused))) return
    if (isForced && !hasRecovered && [...answers.values()].includes(undefined)) {
      return skipEpochs(authority, view.map, latestOf(states))
    }
    states.push(stateOfMap(view.map))
  }
  const latest = latestOf(states)
  if (latest === undefined) return
  const term = Math.max(...states.map((each) => each.term))
  await authority.adopt({ ...latest, term, vote: own })
}

/** Continues from the newer of a map and a log. The log's last change may have been committed. */
async function skipEpochs(authority: Authority, map: ClusterMap, log?: RaftState): Promise<void> {
  const logged = log && mapOfLog(log)
  const newest = logged !== undefined && logged.epoch > map.epoch ? logged : map
  if (!authority.hasLostState) return
  await authority.recover(afterLostVoters(newest, { epoch: newest.epoch }))
}

/** Adds the answers of these members, and of the further voters that the answers name. */
async function askVoters(
  view: ClusterView,
  calls: Calls,
  ids: readonly string[],
  answers: Answers,
): Promise<void> {
  const ask = async (id: string): Promise<void> => {
    if (answers.has(id) || view.seatOf(id) < 0) return
    answers.set(id, undefined)
    const asked = calls.call(view.peers[view.seatOf(id)], 'voter-state', {}, TIMEOUT_MS)
    const answer = (await asked.catch(() => undefined)) as VoterState | null | undefined
    answers.set(id, answer)
    await askVoters(view, calls, answer?.voters ?? [], answers)
  }
  await Promise.all(ids.map(ask))
}

function latestOf(states: readonly RaftState[]): RaftState | undefined {
  const endOf = ({ entries, snapshot }: RaftState) => entries.at(-1) ?? snapshot
  return states.toSorted(
    (a, b) => endOf(b).term - endOf(a).term || endOf(b).index - endOf(a).index,
  )[0]
}

/** Whether most voters of the latest log have a state. That log then has all committed entries. */
function isComplete(states: readonly RaftState[], answers: Answers): boolean {
  const latest = latestOf(states)
  if (latest === undefined) return false
  const { voters, next = voters } = configurationOf(latest)
  return [voters, next].every((ids) => 2 * ids.filter((id) => answers.get(id)).length > ids.length)
}

/** Whether all members, except silent ones that are excused, answer that they have no newer map. */
async function isNewestOfAll(
  view: ClusterView,
  calls: Calls,
  isExcused: (seat: number) => boolean,
): Promise<boolean> {
  const next = { epoch: view.map.epoch + 1 }
  const ask = (seat: number) =>
    calls.call(view.peers[seat], 'has-map', next, TIMEOUT_MS).catch(() => !isExcused(seat))
  const answers = await Promise.all(view.everyone.filter((at) => at !== view.ownIndex).map(ask))
  return answers.every((answer) => answer === false)
}

/**
 * Whether most voters of the view's map answer that their logs do not lead to that map. If the map
 * was committed, they have lost it.
 */
export async function haveVotersLostMap(
  authority: Authority,
  view: ClusterView,
  calls: Calls,
): Promise<boolean> {
  const voters = votersOf(view.map)
  const answers: Answers = new Map([[view.map.seats[view.ownIndex]!, authority.voterState]])
  await askVoters(view, calls, voters, answers)
  const lacksMap = (id: string): boolean => {
    const answer = answers.get(id)
    if (answer === undefined) return false
    return answer === null || (mapOfLog(answer.state)?.epoch ?? 0) < view.map.epoch
  }
  return 2 * voters.filter(lacksMap).length > voters.length
}
