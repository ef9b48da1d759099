import { backoffMs, sleep, type Timers, within } from '@cassiopeia/env'
import { partitionOfKey } from '@cassiopeia/placement'
import {
  CassioError,
  CELL_STAMP_AT,
  type ConsistencyCode,
  ConsistencyLevel,
  cellKey,
  isOfKind,
  isSerial,
  type NodeCause,
  precedenceOf,
  type StampText,
  stampText,
  versionOf,
} from '@cassiopeia/protocol'
import type { ClusterView } from '../../../cluster/topology/cluster-view'
import { seatsAmong } from '../../../cluster/topology/row-levels'
import { askQuorum } from '../proposer/phase'
import { newestOf } from '../proposer/round'
import { type Acceptor, askReplica, Step, StepKind, stepWith } from '../steps/step'
import { outsideQuorumOf, quorumAmong } from './home-replicas'

/** The pause between two attempts begins at the first value, and doubles up to the second. */
const REST_MS_MIN = 2
const REST_MS_MAX = 64

export interface OutsideReplicasParts {
  readonly view: () => ClusterView
  readonly acceptorAt: (view: ClusterView, seat: number) => Acceptor
  /** Returns a cell of the key that has just been decided. @throws CassioError. */
  readonly decideAgain: (key: Buffer, deadlineMs: number) => Promise<Buffer>
  readonly timers: Timers
  readonly time: { refresh(): number }
  readonly isClosed: () => boolean
}

/**
 * Reads and writes the replicas outside the home (the datacenters that run Paxos), as far as a
 * client's consistency level requires them. This implements rules 1 and 2 of `home.ts`.
 */
export class OutsideReplicas {
  constructor(private readonly parts: OutsideReplicasParts) {}

  /**
   * Rule 1: reads a key at `level`, and returns its newest plain cell. Atomic cells (written by
   * Paxos) are ignored even if their stamp is higher, because a Paxos round that missed the plain
   * write may have rewritten the older value.
   * @param datacenter The client's datacenter. By default this node's.
   * @throws CassioError CASSIO_UNAVAILABLE.
   */
  async newestPlain(
    key: Buffer,
    level: ConsistencyCode,
    deadlineMs: number,
    datacenter?: string,
  ): Promise<Buffer | undefined> {
    const plain: Buffer[] = []
    const collect = async (peer: Acceptor, look: Step) => {
      const { cell } = await askReplica(peer, look)
      if (cell !== undefined && !isSerial(cell, 0)) plain.push(cell)
    }
    const causes = await this.askUntilMet(key, level, deadlineMs, collect, datacenter)
    if (causes === undefined) return newestOf(plain)
    const message = 'too few of the replicas outside the home have answered for this level'
    const advice = 'At QUORUM, atomic operations need only the home.'
    throw new CassioError('CASSIO_UNAVAILABLE', message, { causes, advice })
  }

  /** Whether a local quorum has an atomic cell whose last change is at or after `since`. */
  async hasAtomicChange(key: Buffer, since: StampText, deadlineMs: number): Promise<boolean> {
    let isFound = false
    await this.askUntilMet(key, ConsistencyLevel.LOCAL_QUORUM, deadlineMs, async (peer, look) => {
      const { cell } = await askReplica(peer, look)
      isFound ||= cell !== undefined && isSerial(cell, 0) && precedenceOf(cell, 0) >= since
    })
    return isFound
  }

  /**
   * Rule 2: stores a decided cell. Resolves once the level's replicas have it, or a later value.
   * @throws CassioError CASSIO_TIMEOUT, with an unknown outcome.
   */
  async store(cell: Buffer, level: ConsistencyCode, deadlineMs: number): Promise<void> {
    const key = cellKey(cell, 0)
    let causes = await this.offer(cell, level, deadlineMs)
    if (causes?.some(({ code }) => code === 'CASSIO_STAMP_OLD')) {
      const fresh = await this.parts.decideAgain(key, deadlineMs).catch(() => undefined)
      if (fresh !== undefined) causes = await this.offer(fresh, level, deadlineMs)
    }
    if (causes === undefined) return
    const message = 'the home has decided, but too few replicas outside it have the result'
    throw new CassioError('CASSIO_TIMEOUT', message, { causes, applied: 'unknown' })
  }

  private offer(cell: Buffer, level: ConsistencyCode, deadlineMs: number) {
    return this.askUntilMet(cellKey(cell, 0), level, deadlineMs, async (peer, look) => {
      const accept = stepWith(StepKind.accept, look, cell)
      accept.deadlineMs = deadlineMs
      let refusal: unknown
      try {
        if ((await askReplica(peer, accept)).above === undefined) return
      } catch (error) {
        refusal = error
      }
      const held = (await askReplica(peer, look)).cell
      if (held !== undefined && isAtLeastAsNew(held, cell)) return
      const message = `a repair cutoff or a promise is above ${stampText(cell, CELL_STAMP_AT)}`
      throw refusal ?? new CassioError('CASSIO_STAMP_OLD', message)
    })
  }

  /** @returns undefined once `question` resolves for enough replicas, or else the failures. */
  private async askUntilMet(
    key: Buffer,
    level: ConsistencyCode,
    deadlineMs: number,
    question: (peer: Acceptor, look: Step) => Promise<void>,
    datacenter?: string,
  ): Promise<readonly NodeCause[] | undefined> {
    const { timers, time, acceptorAt } = this.parts
    const leftMs = () => Math.max(0, deadlineMs - time.refresh())
    for (let attempts = 0; ; attempts += 1) {
      const view = this.parts.view()
      const partition = partitionOfKey(key, view.table.partitionBits)
      const row = view.rowOf(partition)
      const outside = outsideQuorumOf(view, row, level, datacenter)
      if (outside === undefined) return undefined
      const seats = seatsAmong(row, outside.replicas)
      const replicas = seats.map((seat) => acceptorAt(view, seat))
      const look = new Step(StepKind.look, view.map.epoch, partition, key)
      look.deadlineMs = deadlineMs
      const asked = { replicas, quorum: quorumAmong(row, outside, seats) }
      const verdict = await within(
        timers,
        leftMs(),
        askQuorum(asked, (peer) => question(peer, look)),
      )
      if (verdict?.isReached === true) return undefined
      const causes = verdict?.causes ?? []
      // Retry only if a replica is busy. Retrying a dead one would just use up the client's time.
      const isBusy = causes.some(({ code }) => isOfKind(code, 'busy'))
      if (!isBusy || leftMs() === 0 || this.parts.isClosed()) return causes
      await sleep(timers, Math.min(leftMs(), backoffMs(attempts, REST_MS_MIN, REST_MS_MAX)))
    }
  }
}

/** Whether `held` is no older than `cell`, or is a plain write that takes precedence over it. */
function isAtLeastAsNew(held: Buffer, cell: Buffer): boolean {
  return versionOf(held, 0) >= versionOf(cell, 0) || precedenceOf(held, 0) > precedenceOf(cell, 0)
}
