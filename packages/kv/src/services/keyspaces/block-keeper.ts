import { type Ports, Sleeper } from '@cassiopeia/env'
import {
  CELL_HEADER_BYTES,
  CELL_STAMP_AT,
  type ClusterMap,
  cellKeyLength,
  invariant,
  keyspaceIdOfKey,
  keyspaceNumber,
  ReplicaOutcome,
  stampMs,
} from '@cassiopeia/protocol'
import { type CellStore, Visit } from '@cassiopeia/storage'
import { partitionsFrom } from '../../cluster/topology/keyspace-blocks'
import type { RepairState } from '../../replication/repair/repair-state'
import type { KeyspaceCells, LocalReplica } from '../../replication/replica/local-replica'
import { type StepResult, WorkLoop } from '../../replication/streaming/work-loop'
import { writeBlockRecord } from './block-record'

export interface BlockKeeperParts {
  readonly directory: string
  readonly store: CellStore
  readonly local: LocalReplica
  readonly state: RepairState
  /** The keyspace id of each block of partitions, as on disk at startup (`block-record.ts`). */
  readonly recorded: ReadonlyMap<number, number>
  readonly ports: Pick<Ports, 'disk' | 'timers' | 'random' | 'logger'>
}

/**
 * Assigns each block of this node's partitions to the keyspace that the cluster map names. A
 * *block* is all partitions of one keyspace number. A keyspace's id is unique, but numbers are
 * reused. So a block may still hold the cells of a purged keyspace, and repair's *proofs* that
 * their replicas agree: the node may have been down, or have crashed while it removed them. The
 * node records each block's keyspace id on disk. When the map has another id for a block:
 *
 * 1. The node refuses all cells of the block, and forgets the block's repair cutoffs, proofs and
 *    Paxos promises. An old proof would let the store purge new tombstones that other replicas
 *    lack.
 * 2. It saves that repair state, and drops the block's partitions from the store.
 * 3. It records the new id, and only then accepts cells with this id.
 *
 * Invariant: all cells of a block have the recorded id. After a crash the steps begin again.
 *
 * Reads need no such care, because every key begins with its keyspace's id. A block without a
 * recorded id is not dropped, so the loss of the record deletes nothing.
 *
 * Rejected: emptying the block before the map is used. That needs a flush, so a node with a full
 * disk would be stuck with an old map.
 */
export class BlockKeeper implements KeyspaceCells {
  /** By keyspace number: how many cells have arrived. */
  readonly arrivals: number[] = []
  /** The sum of `arrivals`. */
  allArrivals = 0
  /** Keyspace ids by number: `recorded` as on disk, `wanted` as in the map. */
  private recorded: ReadonlyMap<number, number>
  private wanted: ReadonlyMap<number, number>
  /** By keyspace number: the id whose cells are accepted. */
  private readonly open: (number | undefined)[] = []
  private isListed = false
  private readonly loop: WorkLoop
  private readonly waiting = new Set<Sleeper>()
  private readonly blockSize: number

  constructor(private readonly parts: BlockKeeperParts) {
    this.recorded = parts.recorded
    this.wanted = parts.recorded
    this.blockSize = parts.state.cutoffs.blockSize
    const complaint = 'the partitions of a keyspace cannot be prepared or emptied'
    this.loop = new WorkLoop({ ...parts.ports, complaint, laterMs: 0, step: () => this.step() })
  }

  /** Step 1. Call it before any other part of the node uses the map. */
  setMap({ keyspaces = [], versions }: ClusterMap): void {
    const { state, local } = this.parts
    state.cover(versions.length)
    const wanted = new Map(keyspaces.map(({ id }) => [keyspaceNumber(id), id]))
    for (const [number, id] of this.wanted) {
      if (wanted.get(number) === id) continue
      state.reset(number)
      local.purges?.reset(number * this.blockSize, (number + 1) * this.blockSize)
    }
    this.wanted = wanted
    this.openRecorded()
    this.liftPurgedPromises()
    if (!this.isSettled || !this.isListed) this.loop.wake()
  }

  /**
   * Removes Paxos promises for the keys of purged keyspaces. A round that began before the purge
   * may still get such promises. They would stay for ever, because the cell that ends a promise is
   * refused. Call this once a second.
   */
  liftPurgedPromises(): void {
    const { promises } = this.parts.local
    if (promises.size === 0) return
    for (const promise of promises.all()) {
      const id = keyspaceIdOfKey(promise.key)
      if (id !== 0 && this.wanted.get(keyspaceNumber(id)) !== id) promises.lift(promise)
    }
  }

  refusalOf(cell: Buffer, at: number, partition: number): ReplicaOutcome | undefined {
    const number = Math.floor(partition / this.blockSize)
    const keyAt = at + CELL_HEADER_BYTES
    const id = keyspaceIdOfKey(cell, keyAt, keyAt + cellKeyLength(cell, at))
    if (this.open[number] === id) return undefined
    return this.wanted.get(number) === id ? ReplicaOutcome.overloaded : ReplicaOutcome.invalid
  }

  onCell(cell: Buffer, at: number, partition: number): void {
    const number = Math.floor(partition / this.blockSize)
    invariant(this.open[number] !== undefined, 'a block is recorded before it gets cells')
    this.arrivals[number] = (this.arrivals[number] ?? 0) + 1
    this.allArrivals += 1
    this.parts.state.unproven.add(partition, stampMs(cell, at + CELL_STAMP_AT))
  }

  /** Whether this keyspace's block accepts its cells, and so holds no cells of another keyspace. */
  isOpen(id: number): boolean {
    return id === 0 || this.open[keyspaceNumber(id)] === id
  }

  /** Waits up to `timeoutMs` until all blocks match the map. Returns whether they do. */
  async settle(timeoutMs: number): Promise<boolean> {
    if (this.isSettled) return true
    const sleeper = new Sleeper(this.parts.ports.timers)
    this.waiting.add(sleeper)
    await sleeper.sleep(timeoutMs)
    this.waiting.delete(sleeper)
    return this.isSettled
  }

  close(): Promise<void> {
    for (const sleeper of this.waiting) sleeper.wake()
    return this.loop.close()
  }

  private get isSettled(): boolean {
    const { recorded, wanted } = this
    return recorded.size === wanted.size && this.outdated(wanted).length === 0
  }

  /** The numbers of the blocks that hold another keyspace than the wanted one. */
  private outdated(wanted: ReadonlyMap<number, number>): number[] {
    const { recorded } = this
    return [...recorded.keys()].filter((number) => wanted.get(number) !== recorded.get(number))
  }

  private openRecorded(): void {
    this.open.length = 0
    for (const [number, id] of this.recorded) {
      if (this.wanted.get(number) === id) this.open[number] = id
    }
    if (this.isSettled) for (const sleeper of this.waiting) sleeper.wake()
  }

  private async step(): Promise<StepResult> {
    if (this.isSettled) {
      if (!this.isListed) await this.listUnproven()
      return 'idle'
    }
    const { wanted } = this
    const { ports, directory } = this.parts
    const outdated = this.outdated(wanted)
    if (outdated.length > 0) await this.empty(outdated)
    await writeBlockRecord(ports.disk, directory, wanted)
    this.recorded = wanted
    this.openRecorded()
    return 'more'
  }

  /** Step 2. */
  private async empty(numbers: readonly number[]): Promise<void> {
    const { state, store, ports } = this.parts
    const partitions = ([] as number[]).concat(
      ...numbers.map((number) => this.partitionsOf(number)),
    )
    await state.save()
    await store.drop(partitions)
    // Counting an arrival invalidates the repair digests that were computed before.
    for (const partition of partitions) state.cutoffs.arrivals[partition]! += 1
    ports.logger.info('keyspaces purged', { numbers: numbers.join(', ') })
  }

  /** Finds the partitions that have cells from before this node's start, by one seek in each. */
  private async listUnproven(): Promise<void> {
    const { state, store, recorded } = this.parts
    const newest = store.newestStamp()
    for (const [number, id] of newest === undefined ? [] : recorded) {
      const partitions = this.partitionsOf(number)
      const add = (partition: number) => {
        if (this.isOpen(id)) state.unproven.add(partition, stampMs(newest!, 0))
      }
      await store
        .scanRange({ partitions, withoutValues: true }, (_cell, _at, partition) => {
          add(partition)
          return Visit.nextPartition
        })
        // If the scan fails, as on damaged data, assume that every partition has cells.
        .catch(() => partitions.forEach(add))
    }
    this.isListed = true
  }

  private partitionsOf(number: number): number[] {
    return partitionsFrom(number * this.blockSize, this.blockSize)
  }
}
