import { partitionOfKey, partitionOfKeyAt } from '@cassiopeia/placement'
import {
  CassioError,
  CellFlag,
  ConsistencyLevel,
  cellValue,
  checkSizes,
  collectionSizeOf,
  compareStamps,
  type ExplainParams,
  type Explanation,
  formatStamp,
  isHeaderCell,
  isOfKind,
  keyHash,
  type PurgeState,
  type ReplicaVote,
  stampMs,
  type VerifiedState,
  VOTE_BYTES,
  type VoteParams,
  type VoteResult,
  versionOf,
  votesAgree,
  writeVote,
} from '@cassiopeia/protocol'
import type { CellStore } from '@cassiopeia/storage'
import type { PeerCalls } from '../../base/transport/peer-calls'
import { type ClusterView, quorumOf } from '../../cluster/topology/cluster-view'
import { leadingMember } from '../../cluster/topology/leadership'
import { seatsAmong } from '../../cluster/topology/row-levels'

/** Reports up to which time repair has compared each partition's replicas, as this node knows. */
export interface ProofSource {
  provenMs(partition: number): number
  verifiedState(partition: number): VerifiedState | undefined
}

/** The time limit for a replica's vote: its report of which version of a key it holds. */
const VOTE_TIMEOUT_MS = 1_000

export interface ExplainerPorts {
  nowMs(): number
  wallMs(): number
}

interface Ballot {
  readonly member: number
  readonly result: VoteResult | CassioError
  readonly latencyMs: number
}

/** Serves `explain`: asks all replicas which version of a key they hold. It repairs nothing. */
export class Explainer {
  constructor(
    private readonly store: CellStore,
    private readonly calls: PeerCalls,
    private readonly proofs: ProofSource,
    private readonly ports: ExplainerPorts,
  ) {}

  /** Returns this node's vote: which version of the key it holds. */
  async vote(view: ClusterView, key: Buffer): Promise<VoteResult> {
    const hash = keyHash(key, 0, key.length)
    const partition = partitionOfKeyAt(key, 0, key.length, hash, view.table.partitionBits)
    const ballot = await this.read(key, partition, hash)
    const provenMs = this.proofs.provenMs(partition)
    const verified = this.proofs.verifiedState(partition)
    return { ...ballot, provenMs, ...(verified === undefined ? {} : { verified }) }
  }

  private read(
    key: Buffer,
    partition: number,
    hash: number,
  ): Promise<Pick<VoteResult, 'vote' | 'valueStamp' | 'valueBytes'>> {
    return new Promise((resolve, reject) => {
      const sink = {
        onRead(_token: number, cell: Buffer | undefined, at: number): void {
          if (cell === undefined) {
            resolve({ vote: null, valueBytes: 0 })
            return
          }
          const vote = Buffer.alloc(VOTE_BYTES)
          writeVote(vote, 0, cell, at)
          const value = cellValue(cell, at)
          const isHeader = isHeaderCell(cell, at) && value.length > 0
          const valueBytes = isHeader ? collectionSizeOf(value).bytes : value.length
          const valueStamp = formatStamp(Buffer.from(versionOf(cell, at), 'hex'), 0)
          resolve({ vote, valueStamp, valueBytes })
        },
        onReadFailed(_token: number, error: CassioError): void {
          reject(error)
        },
      }
      this.store.read(key, 0, key.length, partition, hash, sink, 0)
    })
  }

  async explain(view: ClusterView, params: unknown, deadlineMs: number): Promise<Explanation> {
    const key = parseKey(params)
    const leftMs = deadlineMs - this.ports.nowMs()
    const timeoutMs = Math.max(1, Math.min(VOTE_TIMEOUT_MS, leftMs / 2))
    const { table, map, ownIndex } = view
    const partition = partitionOfKey(key, table.partitionBits)
    const row = view.rowOf(partition)
    const { holders: members } = row
    const ballots = await Promise.all(
      members.map((member) => this.collect(view, member, key, timeoutMs)),
    )
    const winner = findWinner(ballots)
    const wallMs = this.ports.wallMs()
    const votes = ballots.map((ballot) => describe(view, ballot, winner, wallMs))
    const { present } = quorumOf(row, ConsistencyLevel.QUORUM)
    const home = seatsAmong(row, present.replicas)
    const votesAtHome = ballots.filter(
      ({ member, result }) => 'vote' in result && home.includes(member),
    ).length
    return {
      partition,
      epoch: map.epoch,
      wallMs,
      coordinator: view.addressOf(ownIndex),
      votes,
      outcome: winner === undefined ? 'none' : stateOf(winner, wallMs),
      winner: winner === undefined ? null : formatStamp(winner, 0),
      rule: ruleOf(votes, votesAtHome, present.required),
      purge:
        winner !== undefined && stateOf(winner, wallMs) !== 'value'
          ? purgeOf(view, partition, ballots, winner)
          : null,
    }
  }

  private async collect(
    view: ClusterView,
    member: number,
    key: Buffer,
    timeoutMs: number,
  ): Promise<Ballot> {
    const startedMs = this.ports.nowMs()
    const params: VoteParams = { epoch: view.map.epoch, key }
    const peer = view.peers[member]
    let result: VoteResult | CassioError
    try {
      result =
        member === view.ownIndex
          ? await this.vote(view, key)
          : parseVote(await this.calls.call(peer, 'vote', params, timeoutMs))
    } catch (error) {
      result = error as CassioError
    }
    return { member, result, latencyMs: this.ports.nowMs() - startedMs }
  }
}

/**
 * Parses the key in the parameters of a request.
 * @throws CassioError CASSIO_INVALID, CASSIO_KEY_TOO_LARGE.
 */
export function parseKey(params: unknown): Buffer {
  const key = (params as Partial<ExplainParams> | null)?.key
  if (!(key instanceof Uint8Array)) {
    throw new CassioError('CASSIO_INVALID', 'the request names no key')
  }
  checkSizes(key)
  return Buffer.from(key)
}

function parseVote(result: unknown): VoteResult {
  const { vote, valueStamp, valueBytes, provenMs, verified } = (result ?? {}) as Partial<VoteResult>
  const isVote = vote === null || (vote instanceof Uint8Array && vote.length === VOTE_BYTES)
  if (!isVote || !Number.isInteger(valueBytes) || !Number.isFinite(provenMs)) {
    throw new CassioError('CASSIO_PROTOCOL', 'the replica sent no vote')
  }
  return {
    vote: vote === null ? null : Buffer.from(vote),
    ...(typeof valueStamp === 'string' ? { valueStamp } : {}),
    valueBytes: valueBytes!,
    provenMs: provenMs!,
    ...(isVerifiedState(verified) ? { verified } : {}),
  }
}

function isVerifiedState(verified: unknown): verified is VerifiedState {
  const state = verified as Partial<VerifiedState> | null | undefined
  return Number.isFinite(state?.verifiedMs) && Array.isArray(state?.blockers)
}

/** Returns whether a tombstone may be purged, and which nodes prevent it. */
function purgeOf(
  view: ClusterView,
  partition: number,
  ballots: readonly Ballot[],
  tombstone: Buffer,
): PurgeState {
  const received = ballots.flatMap(({ result }) => ('vote' in result ? [result] : []))
  const provenMs = received.reduce((most, result) => Math.max(most, result.provenMs), 0)
  const verified = received.find((result) => result.verified !== undefined)?.verified
  const leader = view.addressOf(leadingMember(view, partition))
  const verifiedMs = verified?.verifiedMs ?? -1
  if (stampMs(tombstone, 0) <= provenMs) {
    return { state: 'proven', leader, verifiedMs, blockers: [] }
  }
  const silent = ballots
    .filter(({ result }) => !('vote' in result))
    .map(({ member, result }) => ({
      node: view.addressOf(member),
      reason: (result as CassioError).message,
    }))
  const known = new Set(silent.map(({ node }) => node))
  const others = verified?.blockers.filter(({ node }) => !known.has(node)) ?? []
  const blockers = [...silent, ...others]
  if (blockers.length === 0) {
    blockers.push({ node: leader, reason: 'the replicas are not yet compared up to its stamp' })
  }
  return { state: 'waiting', leader, verifiedMs, blockers }
}

function voteOf(ballot: Ballot): Buffer | null {
  return 'vote' in ballot.result ? ballot.result.vote : null
}

function findWinner(ballots: readonly Ballot[]): Buffer | undefined {
  let winner: Buffer | undefined
  for (const ballot of ballots) {
    const vote = voteOf(ballot)
    if (vote === null) continue
    if (winner === undefined || compareStamps(vote, 0, winner, 0) > 0) winner = vote
  }
  return winner
}

function stateOf(vote: Buffer, wallMs: number): 'value' | 'tombstone' | 'expired' {
  const flags = vote[16]!
  if ((flags & CellFlag.tombstone) !== 0) return 'tombstone'
  return (flags & CellFlag.expires) !== 0 && vote.readUIntBE(18, 6) <= wallMs ? 'expired' : 'value'
}

function describe(
  view: ClusterView,
  ballot: Ballot,
  winner: Buffer | undefined,
  wallMs: number,
): ReplicaVote {
  const { result, member, latencyMs } = ballot
  const where = view.hasDatacenters ? { datacenter: view.datacenterOf(member)! } : {}
  const who = {
    node: view.map.seats[member]!,
    address: view.addressOf(member),
    ...where,
    latencyMs,
  }
  if (!('vote' in result)) {
    const state = isOfKind(result.code, 'silent') ? 'silent' : 'refused'
    const nothing = { stamp: null, valueBytes: 0, expiryMs: 0, provenMs: 0 }
    return { ...who, state, verdict: 'silent', ...nothing }
  }
  const { vote, valueBytes, provenMs } = result
  if (vote === null) {
    const verdict = winner === undefined ? 'newest' : 'stale'
    return { ...who, state: 'none', verdict, stamp: null, valueBytes, expiryMs: 0, provenMs }
  }
  const stamp = formatStamp(vote, 0)
  const { valueStamp = stamp } = result
  const state = stateOf(vote, wallMs)
  return {
    ...who,
    state,
    verdict: votesAgree(vote, 0, winner!, 0) ? 'newest' : 'stale',
    stamp,
    ...(state === 'tombstone' || valueStamp === stamp ? {} : { valueStamp }),
    valueBytes,
    expiryMs: vote.readUIntBE(18, 6),
    provenMs,
  }
}

/** @param counted How many of the votes count for QUORUM. */
function ruleOf(votes: readonly ReplicaVote[], counted: number, needed: number): string {
  const count = (verdict: ReplicaVote['verdict']): number =>
    votes.filter((vote) => vote.verdict === verdict).length
  const silent = count('silent')
  const received = votes.length - silent
  const stale = count('stale')
  const unheard = silent === 0 ? '' : `; ${silent} did not vote`
  if (received === 0) return 'no replica voted'
  if (counted < needed) return `too few votes for QUORUM, ${counted} of ${needed}${unheard}`
  if (stale === 0) return `all ${received} votes agree${unheard}`
  return (
    `the newest stamp wins; ${stale} of ${received} votes are older, and a read at QUORUM that ` +
    `meets one of them repairs it before it answers${unheard}`
  )
}
