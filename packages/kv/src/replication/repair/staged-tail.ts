import { type Ports, sleep } from '@cassiopeia/env'
import { CassioError, CELL_STAMP_AT, isTombstone, stampMs, totalLength } from '@cassiopeia/protocol'
import type { CellStore, StoreIngestion } from '@cassiopeia/storage'
import type { Counters } from '../../base/common/counters'
import type { LocalReplica } from '../replica/local-replica'
import type { LocalRepairPeer } from './local-repair-peer'
import type { RepairLimits } from './repair-limits'

/** A busy store is asked this many times, because a failure would waste all earlier pages. */
const ATTEMPTS_MAX = 8
const RETRY_MS = 20

export interface StagedTailParts {
  readonly store: CellStore
  readonly local: LocalReplica
  readonly own: LocalRepairPeer
  readonly counters: Counters
  readonly limits: RepairLimits
  readonly ports: Pick<Ports, 'clock' | 'timers'>
}

/**
 * Collects the cells of a stream on its target, and then stores them atomically. A small tail stays
 * in memory and becomes one group of writes. A larger one goes to SSTables that the store ingests.
 */
export class StagedTail {
  private buffered: Buffer[] = []
  private ingestion: StoreIngestion | undefined
  private newest: Buffer | undefined
  private oldestMs = Number.POSITIVE_INFINITY
  /** `Postings.additions` when the ingestion began. */
  private additions: number | undefined
  private isIndexed = false
  private count = 0
  private bytes = 0

  /**
   * @param checkMap Throws if the partition's replicas have changed.
   * @param restoredMs Set if lost cells are restored: see `RepairRestore.provenMs`.
   */
  constructor(
    private readonly parts: StagedTailParts,
    private readonly partition: number,
    private readonly checkMap: () => void,
    private readonly restoredMs?: number,
  ) {}

  /** Takes the next cells in key order. Tombstones split no write, so they are stored now. */
  async add(page: readonly Buffer[]): Promise<void> {
    const { own, store, limits } = this.parts
    const { partition } = this
    await this.writeUnproven(page.filter((cell) => isTombstone(cell, 0)))
    const live = page.filter((cell) => !isTombstone(cell, 0))
    const cells = this.restoredMs === undefined ? live : await own.lacking(partition, live)
    for (const cell of cells) {
      own.admit(partition, cell)
      // A copy, because a few cells of each page would keep all pages in memory.
      this.buffered.push(cells.length < page.length ? Buffer.from(cell) : cell)
      this.oldestMs = Math.min(this.oldestMs, msOf(cell))
      if (this.newest === undefined || msOf(cell) > msOf(this.newest)) this.newest = cell
    }
    this.count += cells.length
    this.bytes += totalLength(cells)
    if (this.bytes <= limits.wholeBytes) return
    this.ingestion ??= store.ingest(partition)
    await this.writePostings()
    await this.ingestion.add(this.buffered.splice(0))
  }

  async commit(): Promise<void> {
    const { own, local, counters } = this.parts
    const { partition, buffered, restoredMs } = this
    if (this.ingestion === undefined) {
      if (restoredMs === undefined) return this.writeUnproven(buffered)
      this.checkMap()
      return own.restoreTogether(partition, buffered, restoredMs)
    }
    if (this.isIndexed) await this.parts.store.sync()
    await this.ingestion.commit(() => {
      this.checkMap()
      if (this.additions !== (local.postings?.additions ?? 0)) {
        throw new CassioError('CASSIO_OVERLOADED', 'an index was added meanwhile')
      }
      // Under a later proof, the tombstone of a staged cell may have been purged.
      if (local.cutoffs.provenOf(partition) > Math.max(restoredMs ?? 0, this.oldestMs - 1)) {
        throw new CassioError('CASSIO_OVERLOADED', 'a comparison has proven more meanwhile')
      }
      local.admitIngested(partition, this.newest!, this.count)
    })
    if (restoredMs !== undefined) counters.cellsRestored += this.count
  }

  /** Discards the cells, unless they were committed. */
  async close(): Promise<void> {
    await this.ingestion?.close()
    if (this.isIndexed) this.parts.local.indexedIngestions -= 1
    this.isIndexed = false
  }

  /** An ingestion bypasses the commit log, so the postings of its cells are stored before it. */
  private async writePostings(): Promise<void> {
    const { local } = this.parts
    const { postings } = local
    this.additions ??= postings?.additions ?? 0
    if (!this.buffered.some((cell) => postings?.indexesOf(cell, 0))) return
    if (!this.isIndexed) local.indexedIngestions += 1
    this.isIndexed = true
    await this.patiently(() => postings!.writeFor(this.buffered))
  }

  private writeUnproven(cells: readonly Buffer[]): Promise<void> {
    const { own, local } = this.parts
    return this.patiently(() => {
      const provenMs = local.cutoffs.provenOf(this.partition)
      const unproven = cells.filter((cell) => msOf(cell) > provenMs)
      return own.applyAll(this.partition, Buffer.concat(unproven))
    })
  }

  private async patiently(write: () => Promise<void>): Promise<void> {
    const { ports } = this.parts
    for (let attempt = 1; ; attempt += 1) {
      this.checkMap()
      try {
        return await write()
      } catch (error) {
        const isBusy = (error as CassioError).code === 'CASSIO_OVERLOADED'
        if (!isBusy || attempt === ATTEMPTS_MAX) throw error
      }
      await sleep(ports.timers, attempt * RETRY_MS)
    }
  }
}

function msOf(cell: Buffer): number {
  return stampMs(cell, CELL_STAMP_AT)
}
