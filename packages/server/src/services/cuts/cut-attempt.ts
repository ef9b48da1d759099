import type { Timers } from '@cassiopeia/env'
import { CassioError, type NodeCause, type ReadGroup } from '@cassiopeia/protocol'
import { type ClusterView, downCause } from '../../cluster/topology/cluster-view'
import type { Membership } from '../../cluster/topology/membership'
import {
  type CutPeer,
  type Held,
  PROOF_BYTES,
  type Prepared,
  QUICK_STEP_MS,
  SLOW_STEP_MS,
} from './cut-peer'
import { type HeldEpochs, heldGroupsOf, readGroupsOf } from './cut-quorum'
import { HOLD_LIMIT_MS } from './cut-replica'
import { gather } from './gather'

/**
 * Once a quorum has answered a step, the other nodes get this long. They are not needed, but the
 * reader can turn to them if a node dies. During `hold` all writes wait for them.
 */
const PREPARE_GRACE_MS = 1_000
const HOLD_GRACE_MS = 20
const RELEASE_GRACE_MS = 200
/** The release must reach the first node before that ends its hold itself. */
const HOLD_PATIENCE_MS = HOLD_LIMIT_MS - 15

export interface CutAttemptParts {
  readonly membership: Membership
  readonly timers: Timers
  readonly peerAt: (seat: number) => CutPeer
  readonly wallMs: () => number
}

/** A node that was held at the cut's moment. */
export interface HeldNode extends HeldEpochs, Pick<Held, 'tombstones'> {
  readonly heldMs: number
}

export interface ValidCut {
  readonly takenAtMs: number
  /** By seat. */
  readonly nodes: ReadonlyMap<number, HeldNode>
  /** By partition, with seats for nodes. */
  readonly groups: readonly (readonly ReadGroup[])[]
  /** The oldest proof of all partitions, known before the stores were held. */
  readonly provenMs: number
}

/**
 * One attempt to pin the stores of all nodes at the same moment:
 *
 * 1. **Prepare.** The nodes catch up with the map, and report their proofs. Without a quorum of
 *    each row the attempt ends here, and no write has waited.
 * 2. **Hold.** Each node stops its commits, pins its store, and answers.
 * 3. **Release.** A node counts if its answer came before this step began, and it was still held
 *    when the release arrived. So all that count were held when the step began, by no clock.
 * 4. **Judge**, by `cut-quorum.ts`.
 *
 * A node does this and not the client, whose distance and pauses would make the holds longer.
 */
export class CutAttempt {
  /** Why nodes do not count, by seat. */
  private readonly causes = new Map<number, NodeCause>()

  constructor(
    private readonly parts: CutAttemptParts,
    private readonly id: string,
  ) {}

  private get view(): ClusterView {
    return this.parts.membership.view!
  }

  /**
   * @param to The repository whose hold on tombstones the nodes report.
   * @throws CassioError CASSIO_UNAVAILABLE. The caller ends the pins then.
   */
  async run(to: string | undefined): Promise<ValidCut> {
    const { id } = this
    const { membership, wallMs } = this.parts
    const prepared = await this.prepare(to)
    const before = this.view
    const seats = [...prepared.keys()]
    const hold = (peer: CutPeer) => peer.hold({ id, to })
    const held = await this.step(seats, hold, HOLD_GRACE_MS, HOLD_PATIENCE_MS)
    const takenAtMs = Math.floor(wallMs())
    const nodes = await this.release(seats, held)
    await membership.reach(
      Math.max(0, ...[...nodes.values()].map(({ last }) => last)),
      QUICK_STEP_MS,
    )
    const groups = this.judge([this.view, before], nodes)
    return { takenAtMs, nodes, groups, provenMs: oldestProof(prepared, groups.length) }
  }

  private async prepare(to: string | undefined): Promise<ReadonlyMap<number, Prepared>> {
    const { view } = this
    const live = view.everyone.filter((seat) => view.isLive(seat))
    for (const seat of view.everyone) {
      if (!live.includes(seat)) this.causes.set(seat, downCause(view, seat))
    }
    const prepare = (peer: CutPeer) => peer.prepare({ epoch: view.map.epoch, to })
    const prepared = await this.step(live, prepare, PREPARE_GRACE_MS, SLOW_STEP_MS)
    if (!this.isEnough(prepared)) throw this.tooFew('are ready')
    return prepared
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

  private judge(
    views: readonly ClusterView[],
    nodes: ReadonlyMap<number, HeldNode>,
  ): ReadGroup[][] {
    return Array.from(this.view.map.versions, (_, partition) => {
      const rows = views.map((view) => ({ row: view.rowOf(partition), epoch: view.map.epoch }))
      const groups = heldGroupsOf(rows, nodes)
      if (groups !== undefined) return groups
      throw this.tooFew(this.isEnough(nodes) ? 'had the same cluster map' : 'were held together')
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
    this.view.allRows.every((row) => readGroupsOf(row, (seat) => seats.has(seat)) !== undefined)

  private readonly onError = (seat: number, error: Error): void => {
    if (this.causes.has(seat)) return
    const code = error instanceof CassioError ? error.code : 'CASSIO_TIMEOUT'
    this.causes.set(seat, { node: this.view.addressOf(seat), code, message: error.message })
  }

  private tooFew(what: string): CassioError {
    const message = `no cut was made: too few replicas of some partitions ${what}`
    const advice = 'See cassio status. A backup needs a majority of the replicas of each partition.'
    // The client decides when to try again. The SDK would ask the next node immediately.
    const details = { causes: [...this.causes.values()], advice, isFinal: true }
    return new CassioError('CASSIO_UNAVAILABLE', message, details)
  }
}

/** A proof that one replica knows holds for all. */
function oldestProof(prepared: ReadonlyMap<number, Prepared>, partitions: number): number {
  let oldestMs = Number.POSITIVE_INFINITY
  for (let at = 0; at < partitions * PROOF_BYTES; at += PROOF_BYTES) {
    let provenMs = 0
    for (const { proofs } of prepared.values()) {
      provenMs = Math.max(provenMs, proofs.readUIntBE(at, PROOF_BYTES))
    }
    oldestMs = Math.min(oldestMs, provenMs)
  }
  return oldestMs
}
