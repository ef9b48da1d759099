import {
  compareStamps,
  invariant,
  KeyMap,
  type KeyPromise,
  type RepairPromised,
  type RepairPromises,
} from '@cassiopeia/protocol'
import type { Promises } from '../replica/promises'
import type { RepairPeer } from './repair-calls'
import { DEFAULT_LIMITS, type RepairLimits } from './repair-limits'

/**
 * Moves Paxos promises along with their partition. A move takes the partition from its present
 * replicas to its next replicas. Some replicas of both sets take part in a comparison
 * (`streaming/comparison-set.ts`). Until these participants have done the following steps, the next
 * replicas may not form a quorum without the present ones:
 *
 * 1. Each participant lists the ballots that it has promised to coordinators of atomic operations.
 * 2. The newest cell of each key is copied to all participants.
 * 3. Each participant promises the highest ballot listed for a key, durably before it confirms.
 *
 * **Why.** A majority promises a ballot before an operation reads the key. From then on nothing may
 * be decided under an older ballot: the coordinator may still send its result, or a single replica
 * may have that result already. The result has the higher ballot, so it would overwrite whatever
 * other operations had decided meanwhile.
 *
 * **Why it holds.** A replica *covers* a ballot if it has promised that ballot or a later one, or
 * holds a cell with a stamp at least as new. Then it refuses older ballots. Two majorities share a
 * replica, so nothing older is decided while a majority covers the ballot. And a majority always
 * covers it:
 *
 * - *While the replicas stay the same*, a promise is lifted (removed) only by a cell at least as
 *   new as the ballot, and that cell is replaced only by a newer cell.
 * - *When the replicas change*, the participants overlap each majority of the present replicas, so
 *   some participant covers the ballot. It did so already before step 1, because from step 1 on it
 *   refuses requests made under earlier versions of the partition's row in the cluster map. If it
 *   still has the promise, all participants get the promise in step 3. If not, a newer cell has
 *   lifted the promise, and all participants get that cell in step 2. The participants include a
 *   majority of the next replicas.
 * - *A ballot that is promised during the comparison* belongs to the new version of the row. Under
 *   that version, a quorum also needs a majority of the next replicas.
 *
 * Step 1 comes before step 2: otherwise both steps would miss a promise that is lifted in between.
 * Step 3 comes last, because a promise keeps out older cells that are still to be copied.
 *
 * Rejected: relying only on coordinators to forget their remembered ballots when a row changes. A
 * result that has already reached a single replica would still win. Coordinators do forget their
 * ballots too (`paxos/proposer/last-cells.ts`).
 *
 * Locks of transactions move in the same way. The lock is stored in the cell, but only a promise
 * makes a replica refuse plain writes. So a replica that takes over a promise marks it as a lock if
 * its own cell is locked.
 */
export class MovedPromises {
  /** Whether a participant has answered in step 1 that it has an incomplete replica. */
  hasIncomplete = false
  /** Whether step 3 has begun. */
  private isHandingOver = false
  /** The promise with the highest ballot found in step 1, by partition and key. */
  private readonly found = new Map<number, Map<string, KeyPromise>>()

  constructor(
    private readonly epoch: number,
    private readonly limits: RepairLimits,
  ) {}

  /** Step 1 for one participant. @param partitions In rising order. @throws CassioError. */
  async gather(peer: RepairPeer, partitions: readonly number[]): Promise<void> {
    let call: RepairPromises = { epoch: this.epoch, partitions }
    for (;;) {
      const { promises, isCut = false, isIncomplete } = await peer.promises(call)
      this.hasIncomplete ||= isIncomplete === true
      for (const promise of promises) this.note(promise)
      const last = promises.at(-1)
      if (!isCut || last === undefined) return
      const left = partitions.filter((partition) => partition >= last.partition)
      call = { epoch: this.epoch, partitions: left, afterKey: last.key }
    }
  }

  /** Step 3 for one participant. @throws CassioError. */
  async handOver(peer: RepairPeer, partitions: readonly number[]): Promise<void> {
    const { epoch } = this
    this.isHandingOver = true
    for (const partition of partitions) {
      const all = [...(this.found.get(partition)?.values() ?? [])]
      for (let at = 0; at < all.length; ) {
        const promises = firstOf(all, at, this.limits)
        invariant(promises.length > 0, 'each message hands over a promise')
        await peer.promise({ epoch, partition, promises })
        at += promises.length
      }
    }
  }

  private note(promise: KeyPromise): void {
    invariant(!this.isHandingOver, 'all promises are gathered before any is handed over')
    const { partition, key, ballot } = promise
    const ofPartition = this.found.get(partition) ?? new KeyMap<KeyPromise>()
    this.found.set(partition, ofPartition)
    const name = key.toString('latin1')
    const known = ofPartition.get(name)
    if (known === undefined || compareStamps(ballot, 0, known.ballot, 0) > 0) {
      ofPartition.set(name, promise)
    }
  }
}

/** Answers step 1 with the promises of this node. */
export function promisesAbout(
  open: Promises,
  { partitions, afterKey }: RepairPromises,
  limits: RepairLimits = DEFAULT_LIMITS,
): RepairPromised {
  if (open.size === 0) return { promises: [] }
  const wanted = new Set(partitions)
  const isLeft = ({ partition, key }: KeyPromise) =>
    afterKey === undefined || partition !== partitions[0] || Buffer.compare(key, afterKey) > 0
  const all = [...open.all()]
    .filter((each) => wanted.has(each.partition) && isLeft(each))
    .sort((a, b) => a.partition - b.partition || Buffer.compare(a.key, b.key))
  const promises = firstOf(all, 0, limits)
  return {
    promises: promises.map(({ partition, key, ballot }) => ({ partition, key, ballot })),
    ...(promises.length < all.length && { isCut: true }),
  }
}

/** Returns as many promises from `from` on as fit into a message, but at least one. */
function firstOf(
  all: readonly KeyPromise[],
  from: number,
  limits: RepairLimits,
): readonly KeyPromise[] {
  const promises = all.slice(from, from + limits.messageKeys)
  let bytes = 0
  const end = promises.findIndex(({ key }, i) => {
    bytes += key.length
    return i > 0 && bytes > limits.messageBytes
  })
  return end < 0 ? promises : promises.slice(0, end)
}
