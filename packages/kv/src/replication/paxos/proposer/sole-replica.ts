import {
  CassioError,
  CELL_STAMP_AT,
  cellSize,
  copyBytes,
  invariant,
  isLocked,
  keyHash,
  type ReplicaOutcome,
  stampCounter,
  stampMs,
} from '@cassiopeia/protocol'
import type { CellStore, ReadSink, WriteSink } from '@cassiopeia/storage'
import type { LocalReplica, PlacedCell } from '../../replica/local-replica'

/** The newest cell of a key in this turn of the event loop. Undefined if the key has none. */
export interface OwnCell {
  readonly cell: Buffer | undefined
}

export interface SoleReplicaParts {
  readonly store: Pick<CellStore, 'read' | 'readNow' | 'isPending' | 'settled' | 'group'>
  readonly local: LocalReplica
}

/**
 * `SoleReplica.load` gives up after writes have interrupted it this many times. The key then gets a
 * Paxos round, whose promise keeps plain writes out.
 */
const LOADS_MAX = 4

/**
 * Access to keys whose only replica is this node. Everything in its store is decided, so atomic
 * operations on these keys need neither Paxos promises nor locks:
 *
 * 1. `find` returns the newest cell of a key. It returns nothing while a write to that key is in
 *    progress, because that write may still fail.
 * 2. The operation works on that cell, and `write` passes the result to the store in the same turn
 *    of the event loop. So no other write can come between.
 * 3. The store takes all cells of a call as one group: they become visible together, and survive a
 *    crash together.
 *
 * Plain writes and Paxos rounds may use the same keys at the same time. If a plain write arrives
 * after an atomic operation but has an older stamp, that write is finished as an atomic operation
 * itself. A round whose ballot is older than the atomic operation's cell is refused.
 */
export class SoleReplica {
  constructor(private readonly parts: SoleReplicaParts) {}

  /** @returns undefined if the cell cannot be read synchronously: see `load`. */
  find(key: Buffer, partition: number, hash: number): OwnCell | undefined {
    const { store, local } = this.parts
    // A partition that this node is still joining may hold old cells that were deleted elsewhere.
    if (local.closed.has(partition) || store.isPending(hash)) return undefined
    let found: OwnCell | undefined
    const sink: ReadSink = {
      onRead(_token, cell, at) {
        found = { cell: cell && copyOf(cell, at) }
      },
      onReadFailed() {},
    }
    if (!store.readNow(key, 0, key.length, partition, hash, sink, 0)) return undefined
    // A transaction may have locked the key at a time when the key had other replicas.
    return found?.cell !== undefined && isLocked(found.cell, 0) ? undefined : found
  }

  /**
   * Loads a key from files after `find` has failed, and waits for writes that are in progress.
   * @returns whether `find` will probably succeed now.
   * @throws CassioError as reads do.
   */
  async load(key: Buffer, partition: number): Promise<boolean> {
    const { store } = this.parts
    const hash = keyHash(key, 0, key.length)
    for (let loads = 0; loads < LOADS_MAX; loads += 1) {
      if (store.isPending(hash)) await store.settled()
      const cell = await this.read(key, partition, hash)
      if (cell !== undefined && isLocked(cell, 0)) return false
      if (this.find(key, partition, hash) !== undefined) return true
    }
    return false
  }

  /** If a key has no cell, its operations up to this time may have been purged and forgotten. */
  forgottenMs(partition: number, hash: number): number {
    return this.parts.local.forgottenMs(partition, hash)
  }

  /**
   * Passes all of these cells to the store, or none.
   * @returns undefined if the store refuses them now. Otherwise a promise that resolves once they
   * are durable, and rejects with a CassioError if they are not.
   */
  write(cells: readonly PlacedCell[]): Promise<void> | undefined {
    let sink!: WriteSink
    const written = new Promise<void>((resolve, reject) => {
      let left = cells.length
      sink = {
        // The write counts as done even if the store has received a newer cell since.
        onWritten: () => {
          invariant(left > 0, 'the store confirms each cell once')
          left -= 1
          if (left === 0) resolve()
        },
        onWriteFailed: (_token, error) => reject(error),
      }
    })
    const refusal = this.give(cells, sink)
    if (refusal === undefined) return written
    if (refusal instanceof CassioError && refusal.code !== 'CASSIO_OVERLOADED') {
      return Promise.reject(refusal)
    }
    return undefined
  }

  /**
   * Like `write`, but `sink` gets an answer for each cell, after this call.
   * @returns why the cells are refused, if they are.
   */
  give(cells: readonly PlacedCell[], sink: WriteSink): ReplicaOutcome | CassioError | undefined {
    const { store, local } = this.parts
    invariant(cells.length > 0, 'a group has cells')
    return local.writeTogether(store, cells, sink)
  }

  private read(key: Buffer, partition: number, hash: number): Promise<Buffer | undefined> {
    return new Promise((resolve, reject) => {
      const sink: ReadSink = {
        onRead(_token, cell, at) {
          resolve(cell && copyOf(cell, at))
        },
        onReadFailed: (_token, error) => reject(error),
      }
      this.parts.store.read(key, 0, key.length, partition, hash, sink, 0)
    })
  }
}

function copyOf(cell: Buffer, at: number): Buffer {
  const copy = Buffer.allocUnsafe(cellSize(cell, at))
  copyBytes(cell, at, at + copy.length, copy, 0)
  return copy
}

/** Whether a ballot may follow a cell: its time and counter must be later than the cell's. */
export function mayFollow(ballot: Buffer, { cell }: OwnCell): boolean {
  if (cell === undefined) return true
  const laterMs = stampMs(ballot, 0) - stampMs(cell, CELL_STAMP_AT)
  return (laterMs || stampCounter(ballot, 0) - stampCounter(cell, CELL_STAMP_AT)) > 0
}
