import { partitionOfKeyAt } from '@cassiopeia/placement'
import {
  CassioError,
  CellFlag,
  type ConsistencyCode,
  cellBytes,
  cellKey,
  consistencyName,
  keyHash,
  type PackedScanPage,
  type ScanCursor,
  type ScanParams,
  unpackCells,
  ValueKind,
  writeCell,
} from '@cassiopeia/protocol'
import type { Login } from '../../cluster/access/login'
import type { ClusterView } from '../../cluster/topology/cluster-view'
import { isWeak, quorumAbove } from '../../cluster/topology/row-levels'
import type { Coordinator } from './coordinator'
import type { Requester } from './operation'

const IN_FLIGHT_MAX = 256
/** Keys in one page of the scan. The next page is fetched while these are deleted. */
const PAGE_KEYS = 4_096

export interface DeleteKeysOwner {
  readonly coordinator: Coordinator
  nowMs(): number
  notFormed(): CassioError
  scan(params: ScanParams, deadlineMs: number, login: Login): Promise<PackedScanPage>
  /** The node's own login, which the scan uses. So check the client's permission beforehand. */
  readonly access: { readonly own: Login }
}

export interface DeleteKeysOptions {
  /**
   * Only keys with this prefix are deleted. Without it, or if it is empty: all keys of keyspace 0.
   */
  readonly prefix?: Buffer
  /** The consistency level of the scan and the deletes. It is raised to a quorum if weaker. */
  readonly level: ConsistencyCode
  /**
   * The time limit for each page of the scan and for each delete. The whole call may take longer.
   */
  readonly timeoutMs: number
  /** Called before each delete. If it returns false, the client has gone and the work ends. */
  readonly isWanted?: () => boolean
  /** Returns the keys of a page that are to be deleted. By default, all are. */
  readonly select?: (keys: readonly Buffer[]) => readonly Buffer[]
  /** How many keys earlier steps of the same request have deleted. Results and errors count them. */
  readonly deletedBefore?: number
}

/**
 * Deletes all keys of keyspace 0, or the keys that begin with `prefix`, for a client. It scans the
 * cluster, and writes a tombstone for each key that it finds. Its memory is bounded, however many
 * keys there are.
 *
 * Every value that was acknowledged at QUORUM before the call is gone when the call returns, and
 * stays gone even if replicas were down. A value that was written at ONE may be missed, unless the
 * call uses ALL. Keys that are written during the call may be deleted or stay. The call is not a
 * transaction: after a failure some keys are deleted, and another call deletes the others.
 *
 * @returns the number of deleted keys.
 * @throws CassioError as scans and deletes do, and CASSIO_CLOSED if `isWanted` has returned false.
 * No delete is in flight by then. The message says how many keys were deleted.
 */
export async function deleteKeys(
  owner: DeleteKeysOwner,
  options: DeleteKeysOptions,
): Promise<number> {
  const { view } = owner.coordinator.shared
  if (view === undefined) throw owner.notFormed()
  const { prefix, timeoutMs } = options
  const level = deletionLevel(view, options.level)
  const fetch = (cursor: ScanCursor): Promise<PackedScanPage> => {
    const params = {
      ...cursor,
      ...(prefix === undefined ? {} : { prefix }),
      level: consistencyName(level),
      limit: PAGE_KEYS,
      keysOnly: true,
      packed: true,
    }
    return owner.scan(params, owner.nowMs() + timeoutMs, owner.access.own)
  }
  const deletes = new Deletes(owner, level, options)
  try {
    let page = (await fetch({ partition: 0 })) as PackedScanPage | undefined
    while (page !== undefined) {
      const { next, cells } = page
      const following: Promise<PackedScanPage> | undefined = next && fetch(next)
      // Avoids an unhandled rejection if a delete fails first. Otherwise the `await` below throws.
      following?.catch(() => {})
      const keys = unpackCells(cells).map((cell) => cellKey(cell, 0))
      await deletes.run(options.select?.(keys) ?? keys)
      page = await following
    }
  } catch (error) {
    throw withCount(error as CassioError, deletes)
  }
  return deletes.deleted
}

/** Raises a consistency level to a quorum if it is weaker, so that a scan misses no key. */
function deletionLevel(view: ClusterView, level: ConsistencyCode): ConsistencyCode {
  return view.allRows.some((row) => isWeak(row, level)) ? quorumAbove(level) : level
}

/** Deletes keys, a limited number at a time. */
class Deletes implements Requester {
  deleted: number
  /** At least one delete was applied, or may have been. */
  mayBeApplied: boolean
  private keys: readonly Buffer[] = []
  private next = 0
  private inFlight = 0
  private failure: Error | undefined
  private isAsking = false
  private settle: () => void = () => {}
  private readonly epoch: number

  constructor(
    private readonly owner: DeleteKeysOwner,
    private readonly level: ConsistencyCode,
    private readonly options: DeleteKeysOptions,
  ) {
    this.epoch = owner.coordinator.shared.keyspaces.epoch
    this.deleted = options.deletedBefore ?? 0
    this.mayBeApplied = this.deleted > 0
  }

  /** @throws the first failure, once no delete is in flight. */
  async run(keys: readonly Buffer[]): Promise<void> {
    this.keys = keys
    this.next = 0
    await new Promise<void>((resolve) => {
      this.settle = resolve
      this.askMore()
    })
    if (this.failure !== undefined) throw this.failure
  }

  onWritten(): void {
    this.deleted += 1
    this.mayBeApplied = true
    this.onAnswer()
  }

  onFailed(_token: number, error: Error): void {
    this.failure ??= error
    if ((error as CassioError).applied === 'unknown') this.mayBeApplied = true
    this.onAnswer()
  }

  onFound(): void {}

  onNotFound(): void {}

  private onAnswer(): void {
    this.inFlight -= 1
    // If an answer comes synchronously, the loop in `askMore` is still running and goes on.
    if (!this.isAsking) this.askMore()
  }

  private askMore(): void {
    const { keys, options } = this
    this.isAsking = true
    while (this.failure === undefined && this.next < keys.length && this.inFlight < IN_FLIGHT_MAX) {
      if (options.isWanted?.() === false) {
        this.failure = new CassioError('CASSIO_CLOSED', 'the client has gone')
        break
      }
      const key = keys[this.next]!
      const { keyspaces } = this.owner.coordinator.shared
      this.failure = keyspaces.refusalOf(key, 0, key.length, this.epoch)
      if (this.failure !== undefined) break
      this.inFlight += 1
      this.next += 1
      this.delete(key)
    }
    this.isAsking = false
    if (this.inFlight === 0) this.settle()
  }

  private delete(key: Buffer): void {
    const { coordinator } = this.owner
    const hash = keyHash(key, 0, key.length)
    const partition = partitionOfKeyAt(
      key,
      0,
      key.length,
      hash,
      coordinator.shared.view!.table.partitionBits,
    )
    const cell = Buffer.allocUnsafe(cellBytes(key.length, 0))
    writeCell(cell, 0, key, NO_VALUE, CellFlag.tombstone, ValueKind.bytes)
    const deadlineMs = this.owner.nowMs() + this.options.timeoutMs
    coordinator.writes.put(this, 0, this.level, deadlineMs, cell, 0, partition, hash)
  }
}

const NO_VALUE = Buffer.alloc(0)

function withCount(error: CassioError, { deleted, mayBeApplied }: Deletes): CassioError {
  const { code, causes, message, advice } = error
  const applied = mayBeApplied ? 'unknown' : 'none'
  const text = `${deleted} keys were deleted, then: ${message}`
  return new CassioError(code, text, { applied, causes, advice }, { cause: error })
}
