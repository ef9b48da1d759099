import type { Timers } from '@cassiopeia/env'
import { type ClusterView, downCause, type Membership, type Row, votersOf } from '@cassiopeia/kv'
import {
  CassioError,
  type ClusterMap,
  type Keyspace,
  keyspaceNumber,
  type NodeCause,
  type ReadGroup,
} from '@cassiopeia/protocol'
import { type CutPeer, type Held, type Prepared, QUICK_STEP_MS, SLOW_STEP_MS } from './cut-peer'
import { oldestProof, oldestProofIn, partitionsOf } from './cut-proofs'
import {
  countingSeats,
  type HeldEpochs,
  heldGroupsOf,
  readGroupsOf,
  withIntactNodes,
} from './cut-quorum'
import { HOLD_LIMIT_MS, LONGER_MS_MAX } from './cut-replica'
import { gather } from './gather'

/**
 * How long each step of a *cut*, a snapshot of all nodes for a backup, waits for the remaining
 * nodes once a quorum has answered. Those nodes are not needed, but the backup can read from them
 * if a node dies. In the step `hold`, which pauses the nodes' commits, this wait delays all writes.
 */
const PREPARE_GRACE_MS = 1_000
const HOLD_GRACE_MS = 20
const RELEASE_GRACE_MS = 200
/** `hold` ends at most this long after the first node answers, before that node's pause expires. */
const HOLD_PATIENCE_MS = HOLD_LIMIT_MS - 15
/** A round trip may take this many times its average. */
const ROUND_TRIP_MARGIN = 1.25

export interface CutAttemptParts {
  readonly membership: Membership
  readonly timers: Timers
  readonly peerAt: (seat: number) => CutPeer
  /** See `confirmMap`. */
  readonly confirmMap: (view: ClusterView) => Promise<boolean>
  /** @throws CassioError CASSIO_UNAVAILABLE if the clock may be wrong. */
  readonly wallMs: () => number
}

/** A node whose commits were paused at the moment of the cut. */
export interface HeldNode extends HeldEpochs, Pick<Held, 'tombstones'> {
  readonly heldMs: number
}

/** The part of a cut that concerns one keyspace, whose partitions form a *block*. */
export interface HeldBlock {
  /** For each partition of the keyspace: the nodes to read from, by *seat* (index in the map). */
  readonly groups: readonly (readonly ReadGroup[])[]
  /** Before the pause, repair had shown that the keyspace's replicas agree up to this time. */
  readonly provenMs: number
}

/** The inherited `groups` and `provenMs` describe keyspace 0. */
export interface ValidCut extends HeldBlock {
  readonly takenAtMs: number
  /** By seat. */
  readonly nodes: ReadonlyMap<number, HeldNode>
  /** The other keyspaces, also dropped ones. */
  readonly keyspaces: readonly (HeldBlock & { readonly keyspace: Keyspace })[]
  /** The keyspaces that were left out for lack of a quorum. Dropped keyspaces are not listed. */
  readonly lacking: readonly Keyspace[]
  /** Whether no majority of the Raft voters answered. Only possible with datacenters. */
  readonly lacksVoters: boolean
  /** A map with the keyspaces and the CQL schema of the cut's moment. */
  readonly map: ClusterMap
}

/**
 * One attempt at a cut: a snapshot ("pin") of the stores of all nodes at the same moment.
 *
 * 1. **Prepare.** The nodes catch up with the cluster map, and report up to which time repair has
 *    shown their partitions to agree. If a partition lacks a quorum, the attempt ends here, and no
 *    write has waited.
 * 2. **Hold.** Each node in a *home* datacenter, one that counts for QUORUM, pauses its commits,
 *    pins its store, and answers.
 * 3. **Release.** The nodes resume. A node counts if its answer came before this step began, and it
 *    was still held when the release arrived. So all nodes that count were held at the moment when
 *    this step began, whatever their clocks say.
 * 4. **Judge**, by `cut-quorum.ts`. The keyspaces must not have changed during the attempt.
 *    Otherwise data about one keyspace could be mistaken for that of a new one with the same
 *    number. Nor may the CQL schema have changed since step 1, because it tells which cells are
 *    a table's: after `TRUNCATE`, the sweep removes those of the former number.
 *
 * A keyspace that the caller does not need is left out if it lacks a quorum in step 1. No other
 * keyspace depends on it: a transaction across keyspaces has its record in keyspace 0.
 *
 * A node leads the attempt. If the client did, its distance and pauses would lengthen the holds.
 */
export class CutAttempt {
  /** Why nodes do not count, by seat. */
  private readonly causes = new Map<number, NodeCause>()
  /** The ids of the keyspaces that are left out. */
  private lacking: ReadonlySet<number> = new Set()
  /** Whether half of an even number of replicas suffices in the present step. */
  private trustsHalves = true
  /** Whether the voters were asked to confirm the map, and did not. */
  private isUnconfirmed = false

  /** @param needsOnly If given, only these keyspaces and keyspace 0 must be in the cut. */
  constructor(
    private readonly parts: CutAttemptParts,
    private readonly id: string,
    private readonly needsOnly?: readonly string[],
  ) {}

  private get view(): ClusterView {
    return this.parts.membership.view!
  }

  /**
   * @param to The backup repository. The nodes report which tombstones they keep for it.
   * @throws CassioError CASSIO_UNAVAILABLE. The caller must then end the pins.
   */
  async run(to: string | undefined): Promise<ValidCut> {
    const { id } = this
    const { membership, wallMs } = this.parts
    const keyspacesBefore = keyspacesText(this.view)
    const prepared = await this.prepare(to)
    const before = this.view
    const counting = before.hasDatacenters ? countingSeats(this.neededRows) : prepared
    const seats = [...prepared.keys()].filter((seat) => counting.has(seat))
    const longerMs = roundTripMs(before, seats)
    const hold = (peer: CutPeer) => peer.hold({ id, to, longerMs })
    // If a majority is ready, wait for it, so that the cut does not depend on the voters.
    this.trustsHalves = this.lacksMajority(prepared)
    const held = await this.step(seats, hold, HOLD_GRACE_MS, HOLD_PATIENCE_MS + longerMs)
    const takenAtMs = Math.floor(wallMs())
    const nodes = await this.release(seats, held)
    await membership.reach(
      Math.max(0, ...[...nodes.values()].map(({ last }) => last)),
      QUICK_STEP_MS,
    )
    const { view } = this
    if (keyspacesText(view) !== keyspacesBefore) {
      throw this.failure('a keyspace was created or dropped meanwhile', 'Try again.')
    }
    if (!isSameSchema(view.map, before.map)) {
      throw this.failure('a table was changed meanwhile', 'Try again.')
    }
    const { neededKeyspaces } = this
    const isNewest = await this.confirmHalves(nodes)
    const maps = { view, before, isNewest }
    const groups = this.judge(0, maps, nodes, prepared)
    const keyspaces = neededKeyspaces.map((keyspace) => ({
      keyspace,
      groups: this.judge(keyspace.id, maps, nodes, prepared),
      provenMs: oldestProofIn(keyspace.id, before, prepared),
    }))
    const provenMs = oldestProof(prepared, groups.length)
    const voters = votersOf(before.map)
    const answered = voters.filter((voter) => prepared.has(before.seatOf(voter)))
    const lacksVoters = before.hasDatacenters && 2 * answered.length <= voters.length
    const lacking = (view.map.keyspaces ?? []).filter(
      (each) => this.lacking.has(each.id) && !each.isDropped,
    )
    return { takenAtMs, nodes, groups, provenMs, keyspaces, lacking, lacksVoters, map: view.map }
  }

  private get neededKeyspaces(): readonly Keyspace[] {
    return (this.view.map.keyspaces ?? []).filter(({ id }) => !this.lacking.has(id))
  }

  private get neededRows(): readonly Row[] {
    const { view } = this
    if (this.lacking.size === 0) return view.allRows
    const ids = [0, ...this.neededKeyspaces.map(({ id }) => id)]
    return ids.flatMap((id) => view.rowsOfBlock(keyspaceNumber(id)))
  }

  /** Leaves out the keyspaces that are not needed and have no quorum among the nodes that count. */
  private settleFor(counts: (seat: number) => boolean): void {
    const { view, needsOnly } = this
    if (needsOnly === undefined) return
    const lacks = ({ id, name, isDropped }: Keyspace) =>
      (isDropped || !needsOnly.includes(name)) &&
      view.rowsOfBlock(keyspaceNumber(id)).some((row) => !this.isEnoughFor(row, counts))
    this.lacking = new Set(view.map.keyspaces?.filter(lacks).map(({ id }) => id))
  }

  private async prepare(to: string | undefined): Promise<ReadonlyMap<number, Prepared>> {
    const { view } = this
    const live = view.everyone.filter((seat) => view.isLive(seat))
    for (const seat of view.everyone) {
      if (!live.includes(seat)) this.causes.set(seat, downCause(view, seat))
    }
    this.settleFor((seat) => live.includes(seat))
    const prepare = (peer: CutPeer) => peer.prepare({ epoch: view.map.epoch, to })
    const prepared = await this.step(live, prepare, PREPARE_GRACE_MS, SLOW_STEP_MS)
    // Any node may know of a new keyspace whose home is elsewhere, so get the newest map first.
    const latest = Math.max(0, ...[...prepared.values()].map(({ epoch }) => epoch))
    await this.parts.membership.reach(latest, QUICK_STEP_MS)
    if (this.view.map.epoch < latest) {
      throw this.failure('this node has an old cluster map', 'See cassio status.')
    }
    this.settleFor((seat) => prepared.has(seat))
    await this.confirmHalves(prepared)
    this.settleFor((seat) => prepared.has(seat))
    if (!this.isEnough(prepared)) throw this.tooFew('are ready', prepared)
    return prepared
  }

  /**
   * Asks the voters if these nodes are only half of some partition's replicas.
   * @returns whether they were asked, and have confirmed the present map.
   */
  private async confirmHalves(seats: ReadonlyMap<number, unknown>): Promise<boolean> {
    this.trustsHalves = true
    if (!this.lacksMajority(seats) || !this.isEnough(seats)) return false
    this.trustsHalves = await this.parts.confirmMap(this.view)
    this.isUnconfirmed = !this.trustsHalves
    return this.trustsHalves
  }

  private lacksMajority(seats: ReadonlyMap<number, unknown>): boolean {
    return this.neededRows.some((row) => !readGroupsOf(row, (seat) => seats.has(seat), false))
  }

  private async release(
    seats: readonly number[],
    held: ReadonlyMap<number, Held>,
  ): Promise<Map<number, HeldNode>> {
    const release = async (peer: CutPeer, seat: number): Promise<HeldNode> => {
      const released = await peer.release({ id: this.id })
      const answer = held.get(seat)
      if (released === null || answer === undefined) {
        throw new CassioError('CASSIO_TIMEOUT', 'it was not held at the same time as the others')
      }
      const { epoch: last, heldMs } = released
      return { first: answer.epoch, last, heldMs, tombstones: answer.tombstones }
    }
    return new Map(await this.step(seats, release, RELEASE_GRACE_MS, QUICK_STEP_MS))
  }

  /** Returns the read groups of each partition. Partitions with the same rows share the result. */
  private judge(
    keyspaceId: number,
    maps: { readonly view: ClusterView; readonly before: ClusterView; readonly isNewest: boolean },
    nodes: ReadonlyMap<number, HeldNode>,
    prepared: ReadonlyMap<number, Prepared>,
  ): ReadGroup[][] {
    const isIncomplete = (seat: number) => prepared.get(seat)!.isIncomplete === true
    const judged = new Map<Row, { readonly before: Row; readonly groups: ReadGroup[] }>()
    return partitionsOf(maps.view, keyspaceId).map((partition) => {
      const now = maps.view.rowOf(partition)
      const before = maps.before.rowOf(partition)
      const known = judged.get(now)
      if (known?.before === before) return known.groups
      const rows = [
        { row: now, epoch: maps.view.map.epoch, isNewest: maps.isNewest },
        { row: before, epoch: maps.before.map.epoch },
      ]
      const held = heldGroupsOf(rows, nodes)
      if (held === undefined) {
        const what = this.isEnough(nodes) ? 'had the same cluster map' : 'were held together'
        throw this.tooFew(what, nodes)
      }
      const groups = withIntactNodes(now, held, isIncomplete)
      if (groups === undefined) {
        const why = 'some partitions have only replicas that are incomplete after accept-damage'
        throw this.failure(why, 'Start all nodes, and type: cassio repair --full')
      }
      judged.set(now, { before, groups })
      return groups
    })
  }

  private step<Answer>(
    seats: readonly number[],
    ask: (peer: CutPeer, seat: number) => Promise<Answer>,
    graceMs: number,
    patienceMs: number,
  ): Promise<ReadonlyMap<number, Answer>> {
    const { timers, peerAt } = this.parts
    const { isEnough, onError } = this
    const rules = { isEnough, onError, graceMs, patienceMs }
    return gather(timers, seats, (seat) => ask(peerAt(seat), seat), rules)
  }

  private readonly isEnough = (seats: ReadonlyMap<number, unknown>): boolean =>
    this.neededRows.every((row) => this.isEnoughFor(row, (seat) => seats.has(seat)))

  private isEnoughFor(row: Row, counts: (seat: number) => boolean): boolean {
    return readGroupsOf(row, counts, this.trustsHalves) !== undefined
  }

  private readonly onError = (seat: number, error: Error): void => {
    if (this.causes.has(seat)) return
    const code = error instanceof CassioError ? error.code : 'CASSIO_TIMEOUT'
    this.causes.set(seat, { node: this.view.addressOf(seat), code, message: error.message })
  }

  private tooFew(what: string, seats: ReadonlyMap<number, unknown>): CassioError {
    const { view } = this
    const lacks = (at: number) => !this.isEnoughFor(view.rowOf(at), (seat) => seats.has(seat))
    const names = this.neededKeyspaces
      .filter(({ id }) => partitionsOf(view, id).some(lacks))
      .map(({ name, isDropped }) => (isDropped ? `${name} (dropped, but not purged)` : name))
    const where = names.length === 0 ? '' : `, in these keyspaces: ${names.join(', ')}`
    const whose = view.hasDatacenters ? "home's replicas" : 'replicas'
    const orHalf = this.isUnconfirmed ? ', or half of them and a majority of the voters' : ''
    const advice = `See cassio status. A backup needs a majority of the ${whose} of each partition${orHalf}.`
    return this.failure(`too few replicas of some partitions ${what}${where}`, advice)
  }

  private failure(why: string, advice: string): CassioError {
    // `isFinal` leaves retries to the caller. Without it, the SDK would try the next node at once.
    const details = { causes: [...this.causes.values()], advice, isFinal: true }
    return new CassioError('CASSIO_UNAVAILABLE', `no cut was made: ${why}`, details)
  }
}

/** Returns the extra time that a hold needs if some of these nodes are in other datacenters. */
function roundTripMs(view: ClusterView, seats: readonly number[]): number {
  const remote = seats.filter((seat) => view.isRemote(seat))
  const ms = Math.max(0, ...remote.map((seat) => view.peers[seat]?.latencyMs ?? 0))
  return Math.min(LONGER_MS_MAX, Math.ceil(ms * ROUND_TRIP_MARGIN))
}

/** `lastNumber` also shows a table that was created and dropped again. */
function isSameSchema({ cqlSchema: a }: ClusterMap, { cqlSchema: b }: ClusterMap): boolean {
  if (a === undefined || b === undefined) return a === b
  return a.lastNumber === b.lastNumber && a.content.equals(b.content)
}

function keyspacesText({ map }: ClusterView): string {
  return (map.keyspaces ?? []).map(({ id, isDropped }) => `${id} ${isDropped}`).join()
}
