import { sleep } from '@cassiopeia/env'
import { partitionOfKey } from '@cassiopeia/placement'
import {
  CassioError,
  ConsistencyLevel,
  type KeyHash,
  keyHash,
  type Partition,
  ReplicaOutcome,
} from '@cassiopeia/protocol'
import { type ClusterView, quorumOf } from '../../cluster/topology/cluster-view'
import { PeerInterface } from '../../cluster/topology/peer-interface'
import { hintIdsFor, keepHints } from '../hints/missed-writes'
import { isWeakCell } from '../replica/weak-writes'
import type { Coordination } from './coordination'
import { WriteOperation } from './operation'

/**
 * Rule 5 of `weak-writes.ts`. A weak write may exist only in its coordinator's hints:
 *
 * 1. Replica C alone accepts the write W, which is acknowledged.
 * 2. A write F that fails replaces W on C. F may also be the cell of a round that is never decided.
 * 3. A round on A and B changes nothing, and its cell replaces F on C.
 *
 * All replicas now have the value before W. Plain calls suffice for this, because a read can become
 * a round. So a request at ALL that meets or runs such a round first has every node deliver the
 * hints of its weak writes (`awaitAll`). Each replica then has W or a later version, by rule 4.
 *
 * Rejected: saving W on C before F is stored. That needs a read before other writes, and a report
 * for each weak write that a majority has. Also rejected: applying F late, which may apply it twice.
 */

/** The size of the hash table of times. A power of two. */
const SLOTS = 4_096
const POLL_MS = 5
/** Limits the wait that another node may ask for. */
const WAIT_MS_MAX = 60_000

interface Delivery {
  /** Absent: all keys. */
  readonly key?: Buffer | undefined
  /** The members whose hints count. */
  readonly seats: readonly number[]
  readonly timeoutMs: number
}

interface HintedPeer {
  /** Whether the hints of the weak writes that this node has acknowledged so far are settled. */
  deliver(call: Delivery): Promise<boolean>
}

export const HINTED_PEERS: PeerInterface<HintedPeer> = new PeerInterface<HintedPeer>({
  deliver: {
    method: 'deliver-hints',
    timeoutMs: ({ timeoutMs }) => timeoutMs,
    isCall: ({ key, seats, timeoutMs }) =>
      (key === undefined || Buffer.isBuffer(key)) &&
      Array.isArray(seats) &&
      seats.every(Number.isSafeInteger) &&
      Number.isFinite(timeoutMs),
    isAnswer: (answer) => typeof answer === 'boolean',
  },
})

/** Version 0.6.0 refuses the call with this code, as any unknown call without an epoch. */
const UNKNOWN_CALL = 'CASSIO_STALE_MAP'

export class HintedWrites implements HintedPeer {
  /** By the key's hash: when a weak write without a majority last got hints, by the wall clock. */
  private keptMs: Float64Array | undefined
  /** The hints of earlier runs may be those of any key. */
  private readonly startMs: number

  /** @param settle Ends an acknowledged write without waiting for more answers. */
  constructor(
    private readonly shared: Coordination,
    private readonly settle: (write: WriteOperation) => void,
  ) {
    this.startMs = shared.ports.clock.wallMs()
  }

  /** Called when an acknowledged write has ended, and has got its usual hints. */
  onSettled(write: WriteOperation): void {
    const { core, view, row, partition, members, cell, cellAt } = write
    if ((core.isHeldByAll && core.accepted === core.holding) || !isAtRisk(write)) return
    // A round's cell has a higher stamp than the write, but may have an older version.
    let missed = 0
    for (let replica = 0; replica < members.length; replica += 1) {
      if (core.outcomeOf(replica) === ReplicaOutcome.serialStands) missed |= 1 << replica
    }
    if (missed === 0 && core.isHeldByAll) return
    const { hints, ports } = this.shared
    if (hints === undefined) return
    keepHints(hints, { view, row, partition, missed, holding: core.holding }, cell, cellAt)
    this.keptMs ??= new Float64Array(SLOTS)
    this.keptMs[write.hash & (SLOTS - 1)] = ports.clock.wallMs()
  }

  /**
   * Has all nodes `deliver`. A node that is down and no replica is passed over, as if its hints
   * were lost: otherwise ALL would need more nodes than the key's replicas.
   * @param key Undefined: all keys. @throws CassioError
   */
  async awaitAll(key: Buffer | undefined, deadlineMs: number): Promise<void> {
    const { ports } = this.shared
    const view = this.shared.view!
    if (!view.marksWeakWrites) return
    const replicas = key && view.rowOf(partitionOf(view, key)).holders
    const seats = replicas ?? view.everyone.filter((seat) => view.isLive(seat))
    const timeoutMs = Math.max(1, deadlineMs - ports.time.refresh())
    const call = { ...(key && { key }), seats, timeoutMs }
    const ask = async (seat: number) => {
      if (seat === view.ownIndex) return this.deliver(call)
      const isNeeded = seats.includes(seat)
      if (!isNeeded && !view.isLive(seat)) return true
      const isPassedOver = ({ code }: CassioError) =>
        code === UNKNOWN_CALL || (!isNeeded && code !== 'CASSIO_TIMEOUT')
      return HINTED_PEERS.remote(ports.calls, view.peers[seat]).deliver(call).catch(isPassedOver)
    }
    if (!(await Promise.all(view.everyone.map(ask))).includes(false)) return
    throw new CassioError('CASSIO_TIMEOUT', 'hints of writes at ONE were not delivered in time')
  }

  async deliver({ key, seats, timeoutMs }: Delivery): Promise<boolean> {
    const { shared } = this
    const { view, hints, local, operations, ports } = shared
    if (view === undefined) return true
    const untilMs = ports.time.refresh() + Math.min(timeoutMs, WAIT_MS_MAX)
    const hash = key && keyHash(key, 0, key.length)
    operations.forEach((write) => {
      if (!(write instanceof WriteOperation) || !write.acknowledged) return
      if ((hash === undefined || hash === write.hash) && isAtRisk(write)) this.settle(write)
    })
    await local.applySaved?.(key && [partitionOf(view, key)])
    const keptMs = this.lastKeptMs(hash)
    const ids = hintIdsFor(view, seats)
    while (!shared.closed && ids.some((id) => hints?.hasKeptBy(id, keptMs))) {
      if (ports.time.refresh() >= untilMs) return false
      await sleep(ports.timers, POLL_MS)
    }
    return !shared.closed
  }

  private lastKeptMs(hash: KeyHash | undefined): number {
    const { keptMs, startMs } = this
    if (keptMs === undefined) return startMs
    return Math.max(startMs, hash === undefined ? Math.max(...keptMs) : keptMs[hash & (SLOTS - 1)]!)
  }
}

/** Whether the write is weak, and no majority is known to have accepted it. */
function isAtRisk({ view, row, core, cell, cellAt }: WriteOperation): boolean {
  if (!view.marksWeakWrites || !isWeakCell(cell, cellAt)) return false
  return !quorumOf(row, ConsistencyLevel.QUORUM).joint.isMet(core.accepted)
}

function partitionOf(view: ClusterView, key: Buffer): Partition {
  return partitionOfKey(key, view.table.partitionBits)
}
